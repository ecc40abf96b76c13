//! Starts the duration of a fault that shuts nodes down or cuts their power only once they are down, so that a
//! slow shutdown or power loss does not use up the fault's time.

use netsplit_backend::{NodeState, NodeStatus, ProcessStatus};
use netsplit_observe::NodeView;
use tokio::time::Instant;

use super::{Entries, Fault, FaultTable, upgrades};
use crate::unix_ms;

impl FaultTable {
    /// Begins each such fault whose nodes are all down. An upgrade is only sent to the backend at this
    /// point, so its `for` separates the last log lines of the old version from those of the new one.
    pub(super) async fn begin_after_shutdowns(
        &self,
        entries: &mut Entries,
        nodes: &[NodeStatus],
        views: &[NodeView],
    ) {
        let mut has_begun = false;
        for fault in entries.active.iter_mut().filter(|fault| can_begin(fault, nodes)) {
            if let Some(to) = upgrades::request(fault) {
                fault.versions = upgrades::versions_before(fault, &entries.healed, views);
                if let Err(error) = self.backend.upgrade(fault.nodes(), &to).await {
                    fault.violate(format!("{:#}", anyhow::Error::from(error)));
                }
            }
            fault.begin(Instant::now(), unix_ms());
            has_begun = true;
        }
        if has_begun && let Err(error) = self.send_ends(entries) {
            tracing::error!(%error, "cannot set the end of a fault; it expires with its lease");
        }
    }
}

pub(super) fn can_begin(fault: &Fault, nodes: &[NodeStatus]) -> bool {
    let has_stopped = |node: &NodeStatus| {
        let process = fault.effect.single_process().and_then(|name| node.runs.process(name));
        is_known_to_be_down(node) || process.is_some_and(ProcessStatus::is_kept_down)
    };
    let is_down = |name: &String| nodes.iter().any(|node| node.name == *name && has_stopped(node));
    let awaits_loss = fault.effect.is_power_off()
        && fault.nodes().iter().any(|node| !fault.interposed.losses.contains_key(node));
    fault.applied_at_ms.is_none()
        && fault.effect.begins_when_down()
        && !awaits_loss
        && fault.nodes().iter().all(is_down)
}

/// Returns whether a node is known to be down. After a takeover, a suspended node counts as starting until
/// its agent reports, although it may still be shutting down.
fn is_known_to_be_down(node: &NodeStatus) -> bool {
    match node.state {
        NodeState::Running => false,
        NodeState::Starting => !node.runs.are_exits_unknown,
        NodeState::Exited { .. } | NodeState::Failed { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use netsplit_backend::{ProcessFault, Runs};
    use netsplit_plan::Effect;
    use netsplit_spec::FaultKind;

    use super::*;

    #[test]
    fn a_restart_begins_once_when_its_last_node_is_down() {
        let status = |name: &str, state| NodeStatus {
            name: name.to_owned(),
            state,
            pid: None,
            address: Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            suspension: Some(ProcessFault::Ended),
            runs: Runs::default(),
        };
        let down = |name| status(name, NodeState::Exited { code: Some(0), signal: None });
        let kind = FaultKind::Restart { restart: vec!["a".to_owned(), "b".to_owned()] };
        let mut fault = Fault::new("e", "again", Effect::of(&kind, None), None);
        assert!(!can_begin(&fault, &[down("a"), status("b", NodeState::Running)]));
        let mut unreported = status("b", NodeState::Starting);
        assert!(can_begin(&fault, &[down("a"), unreported.clone()]));
        unreported.runs.are_exits_unknown = true;
        assert!(!can_begin(&fault, &[down("a"), unreported]));
        assert!(can_begin(&fault, &[down("a"), down("b")]));
        fault.begin(Instant::now(), 1);
        assert!(!can_begin(&fault, &[down("a"), down("b")]));
    }
}
