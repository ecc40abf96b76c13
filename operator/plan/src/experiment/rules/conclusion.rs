//! Decides when a run has seen enough, and what its verdict says beside the expectations.

use super::{
    evidence::{Evidence, Need},
    exits::{exit_problem, exits, possible_crash},
    judges::Judges,
    soundness::without_effect,
};
use crate::{
    expectations::Judge,
    experiment::{
        FaultState, Observed, Outcome, Phase, Problem, Reason,
        limits::{PENDING_MS, UNWATCHED_MS},
        record::view::Record,
    },
};

/// Returns whether the faults are over, and the chain has had its time to settle.
pub fn has_settled(record: &Record<'_>, judges: &Judges) -> bool {
    let healed_ms = record.faults.iter().filter_map(|fault| fault.healed_at_ms).max();
    // A crash in a first start is healed before the baseline.
    let from_ms = healed_ms.unwrap_or_default().max(record.running_ms);
    let settled_ms = from_ms.saturating_add(record.settle_ms);
    let awaits_refusals = record.final_audit.began_ms.is_none()
        && record.load.awaits_recovery(record.now_ms, &record.nodes)
        && judges.iter().any(Judge::is_latency);
    record.faults.iter().all(FaultState::is_over)
        && record.now_ms >= settled_ms
        && !awaits_refusals
        && !awaits_replays(record, judges, settled_ms)
        && !awaits_new_version(record, judges)
        && !record.awaits_lost_blocks(from_ms)
}

/// Returns whether the final audit has to wait for the blocks that the chain may have made unseen. While the nodes
/// replay them, their answers would make the audit's height too low.
fn awaits_replays(record: &Record<'_>, judges: &Judges, settled_ms: u64) -> bool {
    record.nodes.unseen_ms() > 0
        && record.final_audit.began_ms.is_none()
        && record.now_ms < settled_ms.saturating_add(UNWATCHED_MS)
        && !record.is_manual
        && !judges.has_failed()
}

/// Returns whether the final audit has to wait for the first answer of an upgraded node. Without an expectation
/// that sets a limit, a new version gets as long as a first start.
fn awaits_new_version(record: &Record<'_>, judges: &Judges) -> bool {
    let may_answer = |fault: &FaultState| {
        !fault.unanswered.is_empty()
            && fault.healed_at_ms.is_some_and(|at_ms| record.now_ms < at_ms + PENDING_MS)
    };
    judges.is_empty() && record.faults.iter().any(may_answer)
}

/// Returns whether the record is as complete as it will get.
pub fn can_conclude(record: &Record<'_>, judges: &Judges) -> bool {
    // More blocks or lines could not change the verdict.
    let has_failed = judges.has_failed();
    let awaits_line = !has_failed && record.awaits_resume_line();
    if awaits_line || record.faults.iter().any(|fault| fault.awaits_proof) {
        return false;
    }
    if record.is_manual {
        return without_effect(record).is_none();
    }
    // Each of these problems ends the run at a later step.
    if exits(record).next().is_some() || !record.falls.is_empty() || without_effect(record).is_some() {
        return false;
    }
    let has_blocks = record.evidence(&[Need::Blocks, Need::CaughtUp, Need::Load]).is_ok()
        && record.final_audit.lost_blocks(record).is_none()
        && !judges.awaits_voting_powers()
        && record.unproven_skip().is_none();
    let may_catch_up = record.stops.may_catch_up(record, judges.longest_limit_ms());
    let gives_up = record.final_audit.gives_up(record) && !may_catch_up;
    let awaits_longer_limit =
        may_catch_up && !record.stops.longer_than(record, 0, std::iter::empty()).is_empty();
    let is_final =
        has_blocks || (has_failed && record.final_audit.is_audited() && !awaits_longer_limit) || gives_up;
    is_final && judges.iter().all(|judge| judge.can_end(record))
}

/// Returns what keeps a complete run from passing, whatever it expects.
pub fn doubts_at_end(record: &Record<'_>) -> Vec<Problem> {
    let recorded = [
        record.final_audit.doubt.as_ref(),
        record.lost_blocks.doubt.as_ref().filter(|_| !record.is_manual),
        record.misbehaviour.doubt.as_ref(),
        record.joins.doubt.as_ref(),
    ];
    let idle = record.nodes.list.iter().filter(|node| node.attack_acts == Some(0) && !record.is_manual).map(
        |node| {
            let text = format!("{} is Byzantine, but has not attacked during the run", node.name);
            Problem::new(Reason::AttackNotSeen, text).on_nodes([&node.name])
        },
    );
    possible_crash(record).into_iter().chain(recorded.into_iter().flatten().cloned()).chain(idle).collect()
}

/// Returns the evidence that every run needs in order to pass, or the first part of it that is missing.
pub fn evidence_for_run(record: &Record<'_>) -> Result<Evidence, Problem> {
    let mut needs: Vec<Need> =
        (0..record.faults.len()).flat_map(|n| [Need::Proof(n), Need::Heal(n), Need::Answers(n)]).collect();
    // A fork fails every judged run, so every such run has to rule out a fork.
    if !record.is_manual {
        needs.extend([Need::Blocks, Need::CaughtUp, Need::Load]);
    }
    needs.push(Need::Halts);
    record.evidence(&needs).and_then(|evidence| record.unproven_skip().map_or(Ok(evidence), Err))
}

/// Returns what the reader of a verdict with this phase should know, although it does not change the outcome.
pub fn remarks(record: &Record<'_>, judges: &Judges, observed: &Observed, phase: Phase) -> Vec<Problem> {
    let is_withdrawn = |id: &str| observed.faults.iter().any(|seen| seen.id == id && seen.is_withdrawn);
    let unhealed =
        record.faults.iter().filter(|fault| fault.is_outstanding()).map(|fault| fault.plan.id.as_str());
    let heals = unhealed.filter(|id| !is_withdrawn(id)).map(|id| {
        let text = format!("the heal of `{id}` was not confirmed: the fault ends with its lease");
        Problem::new(Reason::FaultNotHealed, text).of_fault(id)
    });
    let nodes = || record.nodes.list.iter();
    let exited = nodes().filter_map(|node| Some(exit_problem(record, node, node.exit.as_ref()?)));
    let host =
        if phase == Phase::Passed { record.links.late.remark() } else { busy_host_remark(record, judges) };
    let excused = nodes().filter_map(|node| node.excused_exits.remark(&node.name));
    let genesis = record.genesis_difference.as_deref().filter(|_| phase != Phase::Passed);
    let genesis = genesis.map(|text| Problem::new(Reason::GenesisDiffers, text));
    let blocks = record.lost_blocks_remarks();
    genesis.into_iter().chain(heals).chain(exited).chain(host).chain(blocks).chain(excused).collect()
}

/// Returns a remark if the host was busy when a user-defined check failed. The check fails on any host,
/// but the reader should know about the overload.
fn busy_host_remark(record: &Record<'_>, judges: &Judges) -> Option<Problem> {
    let mut failed = judges.iter().filter(|judge| judge.result().outcome == Outcome::Failed);
    let overload = failed.find_map(|judge| judge.check()?.overload(record))?;
    let text = format!("the host was busy when a check failed, which does not excuse it ({overload})");
    Some(Problem::new(Reason::HostOverloaded, text))
}
