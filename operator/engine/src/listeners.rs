//! Converts the evidence of the nodes' seccomp listeners to what the state machine observes.

use std::collections::BTreeSet;

use netsplit_backend::{
    Evidence,
    interposer::{Cause, CauseKind},
};
use netsplit_plan::{
    PlannedNode,
    experiment::{ListenerObserved, Observed, PowerLoss, Problem, Reason, State},
};

use crate::{
    Session,
    collectors::{Collector, Snapshot},
};

/// Returns the evidence of each node, or an empty list if the testnet has no `interpose`.
pub(crate) async fn evidence(session: &Session) -> Vec<Option<Evidence>> {
    if !session.spec.interpose.is_on() {
        return Vec::new();
    }
    let state = session.state.read().await;
    let of = |node: &PlannedNode| {
        state.nodes.iter().find(|status| status.name == node.name)?.runs.interposed.clone()
    };
    session.plan.nodes.iter().map(of).collect()
}

pub(crate) fn problem(node: &str, cause: &Cause) -> Problem {
    let reason = match cause.kind {
        CauseKind::UnseenSyncs
        | CauseKind::UntrackedFile
        | CauseKind::UnattachedProcess
        | CauseKind::UndoLogFull
        | CauseKind::SharedFile
        | CauseKind::UndoFailed
        | CauseKind::DiskBypassed
        | CauseKind::TooManyCalls => Reason::DiskNotTracked,
        CauseKind::ClockNotShifted => Reason::ClockNotShifted,
        CauseKind::RefusedCall | CauseKind::InterruptedCall => Reason::NodeDisturbed,
        CauseKind::ListenerStopped | CauseKind::ListenerDied => Reason::ListenerLost,
    };
    Problem::new(reason, format!("{node}: {cause} [{}]", cause.kind.code())).on_nodes([node])
}

/// Returns the problems that count whatever the run's faults are. `failure` is the node's last output, if it
/// has failed.
fn problems_of_node(node: &str, evidence: &Evidence, failure: Option<&str>) -> Vec<Problem> {
    // Nothing is intercepted on such a machine.
    if evidence.unsupported.is_some() {
        return Vec::new();
    }
    let status = &evidence.status;
    let causes = failure.map_or_else(|| status.causes.clone(), |output| status.causes_after_failure(output));
    let problems = causes.iter().map(|cause| problem(node, cause));
    problems
        .filter(|problem| matches!(problem.reason, Reason::ListenerLost | Reason::NodeDisturbed))
        .collect()
}

#[derive(Default)]
pub(crate) struct Listeners {
    /// The fault and the node of each power loss that was passed on.
    reported: BTreeSet<(String, String)>,
}

impl Collector for Listeners {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        let seen = &mut observed.listeners;
        let is_about_chain = !snapshot.valid.is_manual;
        for (node, evidence) in snapshot.session.plan.nodes.iter().zip(&snapshot.interposed) {
            seen.nodes.push(evidence.as_ref().map(|evidence| ListenerObserved {
                instance: evidence.instance,
                checks: evidence.checks,
                is_unused: evidence.is_closed || evidence.unsupported.is_some(),
                power_losses: evidence.power_losses,
            }));
            if is_about_chain && let Some(evidence) = evidence {
                seen.problems.extend(problems_of_node(
                    &node.name,
                    evidence,
                    state.failure_of(node.index).as_deref(),
                ));
            }
        }
        for fault in snapshot.session.faults.watch().borrow().iter() {
            let is_own = fault.owner == snapshot.valid.name;
            // A manual power loss that went wrong may have damaged a node of this run.
            if is_own || (is_about_chain && fault.since_ms >= state.started_ms()) {
                seen.problems.extend(fault.interposed.problems.iter().cloned());
            }
            for loss in fault.interposed.losses.values().filter(|_| is_own) {
                if self.reported.insert((loss.fault.clone(), loss.node.clone())) {
                    seen.power_losses.push(PowerLoss::clone(loss));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_or_interrupted_call_counts_only_after_a_failure() {
        let texts = |evidence: &Evidence, failure| -> String {
            problems_of_node("a-0", evidence, failure).into_iter().map(|problem| problem.text).collect()
        };
        let mut evidence = Evidence::default();
        evidence.status.causes.push(Cause::new(CauseKind::SharedFile, "db"));
        assert_eq!(texts(&evidence, Some("panic")), "", "that cause concerns only a power loss");
        assert!(texts(&evidence, Some("write: EINTR")).ends_with("(write: EINTR) [interrupted-call]"));
        evidence.status.refused.insert("io_setup".to_owned());
        assert_eq!(texts(&evidence, None), "");
        assert!(texts(&evidence, Some("panic")).ends_with("(io_setup) [refused-call]"));
        evidence.status.causes.push(Cause::new(CauseKind::ListenerDied, "node"));
        assert!(texts(&evidence, None).ends_with("[listener-died]"));
    }
}
