//! The findings that apply to every run, regardless of its expectations.

use netsplit_plan::experiment::Reason;

use super::{
    Demand, Finding, SLACK_MS,
    checks::missing_evidence,
    delays::{POLLED_SLACK_MS, Wait},
    past::{Past, steps},
    polls::UNTIMED,
};
use crate::{
    chain::{FIRST_HEIGHT, are_apart, is_suspended},
    world::{BASELINE_MS, Defect, Expect, NODES, STEP_MS, Sight, What},
};

/// A node that is behind has stopped if it gains no block for at least this long.
pub const STOPPED_MS: u64 = 10_000;

/// Checks whether the faults did what the experiment specifies.
pub fn faults(past: &Past<'_>) -> Finding {
    let has_leaked = past.history.has_leaked;
    let has_void_fault = (0..past.world.faults.len()).any(|fault| is_void(past, fault));
    let restarts_killed_node = |slack_ms: u64| {
        (0..past.world.faults.len()).any(|fault| is_restart_of_killed_node(past, fault, slack_ms))
    };
    Finding::default()
        .require(Demand::NoPass, has_leaked || restarts_killed_node(0))
        .may_be_invalid(&[Reason::FaultViolated], has_leaked)
        .may_be_invalid(&[Reason::FaultNotProven], has_void_fault || restarts_killed_node(2 * SLACK_MS))
        .may_be_invalid(&[Reason::FaultNotApplied, Reason::FaultViolated], has_crashed_at_its_fault(past))
}

/// Returns whether other faults suspended one of this fault's nodes throughout, so that it had no effect on
/// that node, or cut all the links that it slows down.
fn is_void(past: &Past<'_>, fault: usize) -> bool {
    let Some(during) = past.time_of(fault) else { return false };
    // Faults that are planned for one instant begin and end a moment apart.
    let inner = during.start + 2 * SLACK_MS..during.end.saturating_sub(2 * SLACK_MS);
    let is_covered = |node: usize| {
        let runs = |at_ms: &u64| !is_suspended(&past.history.in_force(past.world, *at_ms, Some(fault)), node);
        // A node that runs for one step between two other faults may never be seen running.
        steps(inner.clone()).filter(runs).count() <= 1
    };
    let what = &past.world.faults[fault].what;
    let are_links_cut = |at_ms: u64| {
        let faults = past.faults_at(at_ms);
        what.nodes().iter().all(|one| what.others().iter().all(|other| are_apart(&faults, *one, *other)))
    };
    let is_void = match what {
        What::Link(_) => steps(inner.clone()).all(are_links_cut),
        _ => !what.is_cut() && what.nodes().iter().any(|node| is_covered(*node)),
    };
    steps(inner.clone()).next().is_some() && is_void
}

/// Returns whether this fault restarts a node that has not run since it was killed, so that the node never
/// shuts down gracefully. A node that runs for no longer than `slack_ms` counts as not having run.
fn is_restart_of_killed_node(past: &Past<'_>, fault: usize, slack_ms: u64) -> bool {
    let (What::Restart(nodes), Some(restart)) = (&past.world.faults[fault].what, past.time_of(fault)) else {
        return false;
    };
    let stays_suspended = |node: usize, from_ms: u64| {
        let runs = |at_ms: &u64| !is_suspended(&past.history.in_force(past.world, *at_ms, Some(fault)), node);
        steps(from_ms..restart.start).filter(runs).count() as u64 * STEP_MS <= slack_ms
    };
    past.world.faults.iter().enumerate().any(|(other, planned)| {
        let (What::Kill(killed) | What::PowerOff(killed), Some(kill)) = (&planned.what, past.time_of(other))
        else {
            return false;
        };
        kill.start <= restart.start + slack_ms
            && nodes.iter().any(|node| killed.contains(node) && stays_suspended(*node, kill.start))
    })
}

/// Returns whether a node crashed just when a fault was due to suspend it, so that the fault could not begin.
fn has_crashed_at_its_fault(past: &Past<'_>) -> bool {
    let (Some(Defect::Crash { node, .. }), Some(crashed_ms)) = (&past.world.defect, past.history.crashed_ms)
    else {
        return false;
    };
    let mut faults = past.world.faults.iter().zip(&past.history.applied_ms);
    faults.any(|(fault, applied_ms)| {
        let due_ms = past.from_ms + fault.at_ms - BASELINE_MS;
        applied_ms.is_none() && fault.what.suspends(*node) && due_ms.abs_diff(crashed_ms) <= SLACK_MS
    })
}

/// Checks whether netsplit could observe everything that happened.
pub fn record(past: &Past<'_>) -> Finding {
    let world = past.world;
    let was_away = world.takeover.as_ref().is_some_and(|away| away.start <= past.end_ms);
    let was_cut = world.stream_break.as_ref().is_some_and(|it| it.during.start <= past.end_ms);
    let was_hidden = world.check.as_ref().is_some_and(|check| check.was_hidden(past.end_ms));
    let of_check: Vec<Reason> = world.check.iter().map(|check| missing_evidence(check.kind)).collect();
    // Only a node's answer shows that its new version works.
    let has_upgrade = world.faults.iter().any(|fault| matches!(fault.what, What::Upgrade(_)));
    // Without an operator, no fault is applied, proven, renewed or healed.
    let of_faults = [
        Reason::FaultNotApplied,
        Reason::FaultNotProven,
        Reason::FaultViolated,
        Reason::FaultEndedEarly,
        Reason::FaultNotHealed,
        Reason::HealNotProven,
    ];
    Finding::default()
        .may_be_invalid(&[Reason::NodeNotWatched, Reason::BlocksNotCompared], was_away || was_cut)
        .may_be_invalid(
            &[Reason::HostOverloaded],
            (was_away || was_cut) && past.was_overloaded(0..past.end_ms),
        )
        .may_be_invalid(&UNTIMED, was_cut && world.declared.is_some())
        .may_be_invalid(&[Reason::HealNotProven], was_cut && has_upgrade)
        .may_be_invalid(&[Reason::RunNotWatched], was_away)
        .may_be_invalid(&of_faults, was_away && !world.faults.is_empty())
        .may_be_invalid(&[Reason::LoadReplaced], was_away && world.load.is_some())
        .may_be_invalid(&of_check, was_away || was_cut || was_hidden)
}

/// Checks a node that has stopped answering. Only `recover` and `progress` can fail for that, and only if nothing but
/// the node explains its silence. Returns the finding, and whether netsplit can prove the hang.
pub fn hang(past: &Past<'_>) -> (Finding, bool) {
    let Some(Defect::Hangs { at_ms, sight, .. }) = past.world.defect else {
        return (Finding::default(), true);
    };
    let has_hung = at_ms <= past.end_ms;
    let is_judged =
        past.world.expect.iter().any(|expect| matches!(expect, Expect::Progress | Expect::Recover(_)));
    // A hang before the first fault stays Invalid, but netsplit needs a moment to notice that a node is silent.
    let first_fault_ms = past.history.applied_ms.iter().flatten().min();
    let began_by = |at_ms: u64| {
        sight == Sight::Idle && is_judged && first_fault_ms.is_some_and(|first_ms| *first_ms <= at_ms)
    };
    let is_provable = began_by(at_ms - POLLED_SLACK_MS);
    let finding = Finding::default()
        .violated(at_ms + SLACK_MS < past.settled_ms.min(past.end_ms), !is_provable)
        .may_fail(Reason::NodeHung, has_hung && began_by(at_ms + 2 * POLLED_SLACK_MS))
        .may_be_invalid(&[Reason::NodeNotWatched, Reason::BlocksNotCompared], has_hung);
    (finding, is_provable || !has_hung)
}

/// Checks the baseline. A run cannot begin on a chain that the defect or the host has already stopped.
pub fn baseline(past: &Past<'_>) -> Finding {
    let world = past.world;
    let end_ms = past.end_ms;
    let is_stopped = |node: usize| world.is_stuck(node, end_ms) || world.is_delayed(Some(node), end_ms);
    let has_not_begun =
        past.history.baseline_end_ms.is_none() && (world.is_halted(end_ms) || (0..NODES).any(is_stopped));
    Finding::default()
        .may_be_invalid(&[Reason::NoProgressInBaseline], has_not_begun)
        .may_be_invalid(&[Reason::HostOverloaded], has_not_begun && past.was_overloaded(0..end_ms))
}

pub fn exits(past: &Past<'_>) -> Finding {
    let has_crashed =
        past.history.crashed_ms.is_some() || past.history.has_crashed_in_shutdown && !past.world.allows_exits;
    // Exits count from the start of the baseline. An earlier one keeps the run from beginning.
    let pending_until_ms = past.history.pending_until_ms;
    let is_early = past.history.crashed_ms.is_some_and(|at_ms| at_ms <= pending_until_ms);
    // A node whose sidecar has exited runs until its own shutdown is over.
    let was_down_early =
        past.history.crashed_ms.is_some_and(|at_ms| at_ms + past.world.shutdown_ms() <= pending_until_ms);
    Finding::default()
        .violated(has_crashed, is_early)
        .may_fail(Reason::NodeExited, has_crashed && !was_down_early)
        .may_be_invalid(&[Reason::NodeNotReady, Reason::NodeExited], is_early)
}

pub fn forks(past: &Past<'_>) -> Finding {
    let (Some(Defect::Fork { node, .. }), Some((made_ms, height))) = (&past.world.defect, past.history.fork)
    else {
        return Finding::default();
    };
    let others = (0..NODES).filter(|other| other != node);
    let on_other_ms = others.filter_map(|other| past.passed_ms(other, height - 1)).min();
    let final_ms =
        past.passed_ms(*node, height - 1).zip(on_other_ms).map(|(own_ms, other_ms)| own_ms.max(other_ms));
    // A busy host delays the blocks of miners, which can make them fork.
    let is_excused = past.world.depth > 0 && past.was_overloaded(0..past.end_ms);
    // A run has to wait for the blocks that were made until the last heal.
    let was_made_under_faults = !past.world.faults.is_empty() && made_ms < past.healed_ms;
    // The last blocks that polls are sure to show are those from before the final audit.
    let seen_until_ms =
        if past.world.declared.is_some() { past.settled_ms.min(past.end_ms) } else { past.end_ms };
    let seen_ms = final_ms.filter(|at_ms| past.world.declared.is_none() || *at_ms < seen_until_ms);
    Finding::default()
        .violated(seen_ms.is_some_and(|at_ms| at_ms + SLACK_MS < seen_until_ms), is_excused)
        .require(Demand::NoPass, seen_ms.is_some() || was_made_under_faults)
        .may_fail(Reason::Fork, final_ms.is_some())
        .may_be_invalid(&[Reason::HostOverloaded], final_ms.is_some() && is_excused)
}

/// Checks that every node followed the chain to the end.
pub fn final_blocks(past: &Past<'_>) -> Finding {
    // Blocks that wait for finality stay uncompared if the chain does not go on.
    let has_unfinal_blocks = past.world.depth > 0 || past.world.epoch > 1;
    let was_delayed = has_unfinal_blocks && past.delayed_ms(past.healed_ms..past.end_ms) > 0;
    let has_stopped = has_unfinal_blocks && past.has_stopped_permanently();
    let has_paused =
        has_unfinal_blocks && steps(past.healed_ms..past.end_ms).any(|at_ms| past.world.is_halted(at_ms));
    let of_chain = Finding::default()
        .may_be_invalid(&[Reason::BlocksNotCompared], has_paused || has_stopped)
        .may_be_invalid(
            &[Reason::HostOverloaded],
            was_delayed || has_stopped && past.was_overloaded(past.healed_ms..past.end_ms),
        );
    (0..NODES).map(|node| following(past, node)).fold(of_chain, Finding::and)
}

fn following(past: &Past<'_>, node: usize) -> Finding {
    let expects = |is_it: fn(&Expect) -> bool| past.world.expect.iter().any(is_it);
    let expects_progress = expects(|expect| *expect == Expect::Progress);
    let expects_recovery = expects(|expect| matches!(expect, Expect::Recover(_)));
    let height = past.history.finals[node].last().map_or(FIRST_HEIGHT, |(height, _)| *height);
    let is_behind = height < past.final_height_before(past.end_ms);
    let has_missed_the_end = height < past.final_height_before(past.settled_ms - 2 * SLACK_MS);

    let lags = lags(past, node);
    let is_stuck = is_behind && past.world.is_stuck(node, past.end_ms);
    let has_stopped = lags.iter().any(|lag| {
        lag.own_miss_ms(STOPPED_MS - SLACK_MS).is_some()
            || is_stuck && lag.time.end - lag.time.start >= STOPPED_MS
    });
    let has_lagged = is_behind || lags.iter().any(|lag| lag.exceeds(STOPPED_MS - SLACK_MS));
    let is_excused = lags.iter().any(|lag| past.is_excused(lag.time.clone(), is_stuck));
    let was_overloaded = lags.iter().any(|lag| past.was_overloaded(lag.time.clone()));
    let is_judged = (expects_progress || expects_recovery) && past.settled_ms <= past.end_ms;
    Finding::default()
        .violated(has_missed_the_end, !is_judged || !is_stuck || is_excused)
        .may_fail(Reason::NoBlockFinalized, has_stopped && expects_progress)
        .may_fail(Reason::NotRecovered, has_stopped && expects_recovery)
        .may_be_invalid(&[Reason::BlocksNotCompared], has_lagged)
        .may_be_invalid(&[Reason::HostOverloaded], has_lagged && was_overloaded)
}

/// Returns the periods without a new block in which a node fell behind, if they lasted beyond `settle`.
fn lags(past: &Past<'_>, node: usize) -> Vec<Wait> {
    let mut lags = Vec::new();
    let mut last = (FIRST_HEIGHT, 0);
    let finals = past.history.finals[node].iter().copied().map(Some);
    for next in finals.chain([None]) {
        let (height, since_ms) = last;
        let until_ms = next.map_or(past.end_ms, |(_, at_ms)| at_ms).max(since_ms);
        let was_behind = past.firsts.get(&(height + 1)).is_some_and(|first_ms| *first_ms < until_ms);
        if was_behind && until_ms + STEP_MS > past.settled_ms {
            lags.push(Wait::for_block(past, Some(node), since_ms..until_ms, next.is_some()));
        }
        last = next.unwrap_or(last);
    }
    lags
}
