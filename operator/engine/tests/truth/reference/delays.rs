//! The expectations that limit how long something may take: `progress`, `recover`, `converge` and `honestPeer`.

use std::ops::Range;

use netsplit_plan::experiment::Reason;

use super::{
    Demand, Finding, SLACK_MS,
    past::{Past, steps},
    polls::UNTIMED,
    run::STOPPED_MS,
};
use crate::{
    chain::{has_honest_peer, is_suspended},
    world::{BLOCK_MS, Defect, HONEST_PEER_MS, NEVER, NODES, STEP_MS, What},
};

/// The slack for a node's unfinal blocks and peers. They are polled twice a second instead of streamed, so
/// changes are seen later.
pub const POLLED_SLACK_MS: u64 = 1_000;

/// A period in which the run waited for a block or a peer.
pub struct Wait {
    pub time: Range<u64>,
    /// The steps that count against the limit, each with whether the overload caused the delay in it.
    counted: Vec<(u64, bool)>,
    /// Whether the wait has not ended, and never would have.
    is_permanent: bool,
}

impl Wait {
    /// Creates the wait for a block of one node, or of any node. The limit is paused while a fault affects
    /// the node.
    pub fn for_block(past: &Past<'_>, node: Option<usize>, time: Range<u64>, is_over: bool) -> Self {
        let counts = |at_ms: &u64| node.is_none_or(|node| past.could_progress(*at_ms)[node]);
        let counted = steps(time.clone()).filter(counts);
        let is_stuck = node.is_some_and(|node| past.world.is_stuck(node, past.end_ms));
        Self {
            time,
            counted: counted.map(|at_ms| (at_ms, past.world.is_delayed(node, at_ms + STEP_MS))).collect(),
            is_permanent: !is_over && (is_stuck || past.has_stopped_permanently()),
        }
    }

    pub fn exceeds(&self, limit_ms: u64) -> bool {
        self.counted.len() as u64 * STEP_MS > limit_ms
    }

    fn lasts_at_least(&self, time_ms: u64) -> bool {
        self.counted.len() as u64 * STEP_MS >= time_ms
    }

    /// Returns when the wait exceeded the limit, not counting the time that the overload cost.
    pub fn own_miss_ms(&self, limit_ms: u64) -> Option<u64> {
        let mut own = self.counted.iter().filter(|(_, is_delayed)| !is_delayed);
        own.nth((limit_ms / STEP_MS) as usize).map(|(at_ms, _)| at_ms + STEP_MS)
    }

    fn judge(&self, past: &Past<'_>, code: Reason, limit_ms: u64, slack_ms: u64) -> Finding {
        // An overload that begins after the miss does not excuse it.
        let missed_ms = self.own_miss_ms(limit_ms + slack_ms);
        let until_miss = self.time.start..missed_ms.unwrap_or(self.time.end);
        let is_excused = past.is_excused(until_miss, self.is_permanent && missed_ms.is_some());
        let uncertainty_ms = past.uncertainty_ms(self.time.end, None);
        // An old block that is shown late may look as if it had ended the wait, however long that is.
        let is_clear = self.exceeds(limit_ms + slack_ms + uncertainty_ms) && !past.history.has_late_block;
        let is_near = uncertainty_ms > 0 && self.lasts_at_least(limit_ms.saturating_sub(uncertainty_ms));
        Finding::default()
            .violated(self.exceeds(limit_ms + slack_ms), is_excused || !is_clear)
            .may_be_invalid(&UNTIMED, is_near)
            .may_fail(code, self.own_miss_ms(limit_ms - slack_ms).is_some())
            .may_be_invalid(&[Reason::HostOverloaded], is_excused && self.exceeds(limit_ms - slack_ms))
    }
}

fn judge_all(past: &Past<'_>, waits: &[Wait], code: &Reason, limit_ms: u64, slack_ms: u64) -> Finding {
    let findings = waits.iter().map(|wait| wait.judge(past, code.clone(), limit_ms, slack_ms));
    findings.fold(Finding::default(), Finding::and)
}

pub fn progress(past: &Past<'_>) -> Finding {
    let wait = |silence: Range<u64>| {
        let is_over = silence.end < past.end_ms;
        Wait::for_block(past, None, silence, is_over)
    };
    let silences = past.silences().into_iter().filter(|silence| silence.end > past.from_ms);
    let waits: Vec<Wait> = silences.map(wait).collect();
    let limit_ms = past.world.progress_ms();
    let is_within_lag = |wait: &Wait| {
        let lag_ms = past.read_lag_ms(wait.time.start);
        lag_ms.is_some_and(|lag_ms| wait.exceeds(limit_ms.saturating_sub(lag_ms + SLACK_MS)))
    };
    let judge = |wait: &Wait| {
        let finding = wait.judge(past, Reason::NoBlockFinalized, limit_ms, SLACK_MS);
        if !past.may_hide_split(&wait.time, limit_ms + POLLED_SLACK_MS) {
            return finding;
        }
        Finding { demand: finding.demand.min(Demand::NoPass), ..finding }
            .may_be_invalid(&UNTIMED, wait.exceeds(limit_ms))
    };
    waits
        .iter()
        .map(judge)
        .fold(Finding::default(), Finding::and)
        .may_be_invalid(&[Reason::HostOverloaded], waits.iter().any(is_within_lag))
}

/// Returns whether the only new block within the limit came so soon after the heal that a delayed observer
/// cannot distinguish it from an older one.
fn rests_on_lagged_block(past: &Past<'_>, fault: usize) -> bool {
    past.history.healed_ms[fault].is_some_and(|healed_ms| {
        let unclear_until_ms = healed_ms + past.read_lag_ms(healed_ms).unwrap_or(0) + SLACK_MS;
        let limit_ms = past.world.recover_ms() - SLACK_MS;
        let waits = waits_above(past, past.final_height_before(unclear_until_ms + 1), healed_ms);
        past.has_lagged_block_after(healed_ms)
            && waits.iter().any(|wait| wait.exceeds(limit_ms) || wait.time.end == past.end_ms)
    })
}

pub fn recover(past: &Past<'_>, fault: usize) -> Finding {
    after_heal(past, fault, Reason::NotRecovered, SLACK_MS)
        .may_be_invalid(&[Reason::HostOverloaded], rests_on_lagged_block(past, fault))
        .may_be_invalid(&[Reason::HostOverloaded], was_stopped_by_host(past, fault))
        .may_be_invalid(&[Reason::OtherFault], has_stopped_beside_slowdown(past, fault))
        .and(stopped_again(past, fault))
        .and(stopped_for_a_while(past, fault))
}

/// Returns whether the overload has stopped a chain that had already recovered.
fn was_stopped_by_host(past: &Past<'_>, fault: usize) -> bool {
    let is_stop = |silence: Range<u64>| {
        Some(silence.start) > past.history.healed_ms[fault]
            && silence.end - silence.start + SLACK_MS >= STOPPED_MS
            && past.delayed_ms(silence) > 0
    };
    past.history.healed_ms[fault].is_some() && past.silences().into_iter().any(is_stop)
}

/// Returns whether the chain stopped after this fault, and a slow link or disk ended later than the fault.
fn has_stopped_beside_slowdown(past: &Past<'_>, fault: usize) -> bool {
    let is_stop = |silence: Range<u64>| {
        let lag_ms = past.poll_lag_ms(silence.start) + past.poll_lag_ms(silence.end) + POLLED_SLACK_MS;
        Some(silence.start + lag_ms) > past.history.healed_ms[fault]
            && silence.end - silence.start + lag_ms >= STOPPED_MS
    };
    later_faults(past, fault).iter().any(|what| what.is_slowdown())
        && past.silences().into_iter().any(is_stop)
}

/// Returns the other faults that ended after this one, or at about the same time.
fn later_faults<'a>(past: &Past<'a>, fault: usize) -> Vec<&'a What> {
    let is_later = |other: &usize| {
        let end_ms = past.time_of(*other).map(|time| time.end + SLACK_MS);
        *other != fault && end_ms.is_some() && end_ms >= past.history.healed_ms[fault]
    };
    (0..past.world.faults.len()).filter(is_later).map(|other| &past.world.faults[other].what).collect()
}

fn is_only_slowed_after(past: &Past<'_>, fault: usize) -> bool {
    let later = later_faults(past, fault);
    !later.is_empty() && later.iter().all(|what| what.is_slowdown())
}

/// A long stop after the last heal fails `recover`, even if the chain goes on afterwards. The model's slow links and
/// disks only halve the pace, so a stop must not pass because of them. netsplit cannot rule them out, though.
fn stopped_for_a_while(past: &Past<'_>, fault: usize) -> Finding {
    let (Some(Defect::Stall(stall)), Some(healed_ms)) = (&past.world.defect, past.history.healed_ms[fault])
    else {
        return Finding::default();
    };
    let silences = past.silences();
    let Some(stop) =
        silences.iter().find(|silence| silence.contains(&stall.start) && silence.start > healed_ms)
    else {
        return Finding::default();
    };
    let is_slowed = is_only_slowed_after(past, fault);
    // The other findings cover a permanent stop, and one that an overload or another fault prolongs.
    if stall.end == NEVER || past.world.overload.is_some() || (past.had_fault(stop) && !is_slowed) {
        return Finding::default();
    }
    let limit_ms = |pause_ms: u64| STOPPED_MS.max(3 * (pause_ms + past.world.depth * BLOCK_MS));
    let wait = Wait::for_block(past, None, stop.clone(), true);
    // The limit follows the measured pause, and slow polls from before the first heal show the blocks in larger steps.
    let first_heal_ms = past.history.healed_ms.iter().flatten().copied().fold(healed_ms, u64::min);
    let is_beyond_measured = wait.exceeds(limit_ms(past.world.pause_ms() + past.poll_lag_ms(first_heal_ms)));
    let is_evident = stop.end <= past.settled_ms && is_beyond_measured;
    let finding = wait.judge(past, Reason::NotRecovered, limit_ms(past.world.pause_ms()), SLACK_MS);
    let demand = match is_evident {
        true if is_slowed => finding.demand.min(Demand::NoPass),
        true if healed_ms == past.healed_ms => finding.demand,
        _ => Demand::Nothing,
    };
    Finding { demand, ..finding }
}

/// A chain that has stopped for good has not recovered. If only slow links or disks followed, the run has to notice
/// that if the silence was longer than the limit of `recover` when `settle` ended.
fn stopped_again(past: &Past<'_>, fault: usize) -> Finding {
    let has_stopped = past.has_stopped_permanently();
    let is_slowed = is_only_slowed_after(past, fault);
    let is_evident = past.history.healed_ms[fault].is_some_and(|at_ms| at_ms == past.healed_ms || is_slowed)
        && past.silences().last().is_some_and(|last| last.start + past.world.recover_ms() < past.settled_ms);
    let is_seen_clearly = past.world.overload.is_none() && past.world.declared.is_none();
    Finding::default()
        .may_fail(Reason::NotRecovered, has_stopped)
        .violated(has_stopped && is_evident, !is_slowed || !is_seen_clearly)
}

/// Returns the finding for `converge`. A node of the model shares a new block with the others exactly when it
/// finalizes one.
pub fn converge(past: &Past<'_>, fault: usize) -> Finding {
    let Some(healed_ms) = past.history.healed_ms[fault] else { return Finding::default() };
    let slack_ms = if past.world.depth > 0 { POLLED_SLACK_MS } else { SLACK_MS };
    let last_ms = waits_after(past, healed_ms).iter().map(|wait| wait.time.end).max().unwrap_or(healed_ms);
    // If a node leaves the chain before the last one has arrived, there may be no moment at which all agree.
    let until_ms = last_ms + slack_ms;
    let has_one_left = match &past.world.defect {
        Some(Defect::Fork { at_ms, .. } | Defect::Stuck { at_ms, .. } | Defect::Hangs { at_ms, .. }) => {
            *at_ms <= until_ms
        }
        Some(Defect::Strays { during, .. }) => {
            during.start <= until_ms && during.end + slack_ms > healed_ms + past.world.recover_ms()
        }
        _ => false,
    };
    after_heal(past, fault, Reason::NotConverged, slack_ms)
        .may_fail(Reason::NotConverged, has_one_left)
        .may_be_invalid(&[Reason::HostOverloaded], rests_on_lagged_block(past, fault))
        .may_be_invalid(
            &[Reason::HostOverloaded],
            has_one_left && past.was_overloaded(healed_ms..past.end_ms),
        )
}

/// Returns each node's wait for a final block that is higher than all blocks before the heal.
fn waits_after(past: &Past<'_>, healed_ms: u64) -> Vec<Wait> {
    waits_above(past, past.final_height_before(healed_ms), healed_ms)
}

/// Returns each node's wait, starting at the heal, for a final block above `height`.
fn waits_above(past: &Past<'_>, height: u64, healed_ms: u64) -> Vec<Wait> {
    let wait = |node: usize| {
        let back_ms = past.passed_ms(node, height).map(|at_ms| at_ms + 1);
        Wait::for_block(past, Some(node), healed_ms..back_ms.unwrap_or(past.end_ms), back_ms.is_some())
    };
    (0..NODES).map(wait).collect()
}

fn after_heal(past: &Past<'_>, fault: usize, code: Reason, slack_ms: u64) -> Finding {
    let Some(healed_ms) = past.history.healed_ms[fault] else { return Finding::default() };
    let limit_ms = past.world.recover_ms();
    // A fault that begins with the heal may be applied a moment after it.
    let is_chain_blocked = steps(healed_ms + SLACK_MS..healed_ms + limit_ms)
        .all(|at_ms| !past.could_progress(at_ms).contains(&true));
    let finding = judge_all(past, &waits_after(past, healed_ms), &code, limit_ms, slack_ms);
    let finding = if past.is_polled() { as_polled(past, healed_ms, slack_ms, finding) } else { finding };
    finding
        .may_fail(code, past.history.crashed_ms.is_some())
        .may_be_invalid(&[Reason::AllNodesHeld], is_chain_blocked)
}

/// Adapts the finding for the limit after a heal to a chain whose blocks are polled.
fn as_polled(past: &Past<'_>, healed_ms: u64, slack_ms: u64, finding: Finding) -> Finding {
    let limit_ms = past.world.recover_ms();
    // `docs/internals/verdicts.md` disregards a lag of up to 250 ms, so such a recent block may count as new.
    let old_height = past.final_height_before(healed_ms - SLACK_MS);
    let is_missed =
        waits_above(past, old_height, healed_ms).iter().any(|wait| wait.exceeds(limit_ms + slack_ms));
    // Old blocks that are shown late could end a run before its limit, and before a node has a new block.
    let is_unmet = (0..NODES).any(|node| past.passed_ms(node, old_height).is_none());
    // Each node needs a block that is certain to be new. The first blocks look like replays, however late they come.
    let uncertainty_ms = past.uncertainty_ms(past.end_ms, None);
    let resumed_ms = past.firsts.values().copied().find(|at_ms| *at_ms > healed_ms).unwrap_or(healed_ms);
    let waits = waits_above(past, past.final_height_before(resumed_ms + uncertainty_ms), healed_ms);
    let is_unsure = |wait: &Wait| {
        wait.lasts_at_least(limit_ms.saturating_sub(uncertainty_ms)) || wait.time.end == past.end_ms
    };
    Finding { demand: if is_missed { finding.demand } else { Demand::Nothing }, ..finding }
        .require(Demand::NoPass, is_unmet)
        .may_be_invalid(&UNTIMED, uncertainty_ms > 0 && waits.iter().any(is_unsure))
}

pub fn honest_peer(past: &Past<'_>, node: usize) -> Finding {
    let judge = |unseen_ms| {
        let waits = waits_for_peer(past, node, unseen_ms);
        judge_all(past, &waits, &Reason::NoHonestPeer, HONEST_PEER_MS, POLLED_SLACK_MS)
    };
    // A peer that was there only for a moment may not have been seen.
    let as_seen = Finding { demand: Demand::Nothing, ..judge(POLLED_SLACK_MS) };
    // The peers of a node that has been started are unknown until its first report.
    let is_undecided = |wait: &Wait| {
        wait.exceeds(HONEST_PEER_MS - POLLED_SLACK_MS)
            && steps(wait.time.clone()).any(|at_ms| is_suspended(&past.faults_at(at_ms), node))
    };
    judge(0)
        .and(as_seen)
        .may_fail(Reason::NoHonestPeer, past.history.crashed_ms.is_some())
        .may_be_invalid(&[Reason::NodeNotWatched], waits_for_peer(past, node, 0).iter().any(is_undecided))
}

/// Returns the periods without an honest peer. A peer that stays for at most `unseen_ms` does not end such a
/// period.
fn waits_for_peer(past: &Past<'_>, node: usize, unseen_ms: u64) -> Vec<Wait> {
    let mut waits: Vec<Wait> = Vec::new();
    for at_ms in steps(past.from_ms..past.end_ms) {
        let faults = past.faults_at(at_ms);
        if has_honest_peer(past.world, &faults, node, at_ms) {
            continue;
        }
        // A peer that returns at the very moment at which a fault begins was there until the fault took effect.
        let had_one = unseen_ms == 0 && has_honest_peer(past.world, &past.faults_at(at_ms - 1), node, at_ms);
        let current = waits.pop_if(|last| at_ms <= last.time.end + unseen_ms && !had_one);
        let mut wait =
            current.unwrap_or(Wait { time: at_ms..at_ms, counted: Vec::new(), is_permanent: false });
        let added = steps(wait.time.end..at_ms + STEP_MS);
        let counted = added.filter(|step_ms| !is_suspended(&past.faults_at(*step_ms), node));
        wait.counted.extend(counted.map(|step_ms| (step_ms, false)));
        wait.time.end = at_ms + STEP_MS;
        wait.is_permanent =
            past.world.has_lost_peers(node, at_ms) && past.world.has_lost_peers(node, NEVER - 1);
        waits.push(wait);
    }
    waits
}
