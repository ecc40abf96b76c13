//! Ends a fault under which nodes may exit.
//!
//! An error from the fault's last moment may end a node only after the heal. A node that is still running
//! therefore keeps its permission to exit until it finalizes blocks again, or has had the time of a whole
//! shutdown. The time of a pause does not count. A node that has exited is released at once, and starts.
//!
//! The [`Fate`] of each node tells the experiment which of these has happened, however late it sees an exit.

use std::collections::BTreeMap;

use netsplit_backend::{NodeState, NodeStatus};
use netsplit_observe::NodeView;
use netsplit_plan::experiment::Fate;

use super::{Entries, Fault, FaultTable};
use crate::unix_ms;

/// How long after the heal a node may begin to shut down. Only a later block shows that it keeps working.
const LATE_EXIT_MS: u64 = 2_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Aftermath {
    /// The nodes that may still exit after the heal.
    running: BTreeMap<String, Exposed>,
    updated_at_ms: u64,
    pub fates: BTreeMap<String, Fate>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Exposed {
    /// The time since the heal in which none of the node's processes was paused.
    ran_ms: u64,
    /// The node's final height at the end of [`LATE_EXIT_MS`].
    height: u64,
}

impl Aftermath {
    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        self.running.keys()
    }

    pub fn is_over(&self) -> bool {
        self.running.is_empty()
    }

    pub fn has_survived(&self, node: &str) -> bool {
        self.fates.get(node) == Some(&Fate::Survived)
    }
}

/// Updates the nodes that may still exit, and returns whether the backend has to release one.
fn update(
    fault: &mut Fault,
    nodes: &[NodeStatus],
    views: &[NodeView],
    shutdown_ms: u64,
    now_ms: u64,
) -> bool {
    if fault.healed_at_ms.is_none() {
        let running = fault.nodes().iter().map(|node| (node.clone(), Exposed::default())).collect();
        fault.aftermath = Aftermath { running, ..Aftermath::default() };
    }
    let Aftermath { running, updated_at_ms, fates } = &mut fault.aftermath;
    let elapsed_ms = now_ms.saturating_sub(fault.healed_at_ms.unwrap_or(now_ms).max(*updated_at_ms));
    *updated_at_ms = now_ms;
    let before = running.len();
    running.retain(|node, exposed| {
        let Some(status) = nodes.iter().find(|status| status.name == *node) else { return false };
        if !status.paused && !status.runs.processes.iter().any(|process| process.paused) {
            exposed.ran_ms += elapsed_ms;
        }
        let height = views.iter().find(|view| view.name == *node).map_or(0, |view| view.final_height);
        if exposed.ran_ms < LATE_EXIT_MS {
            exposed.height = height;
        }
        let may_exit = height <= exposed.height && exposed.ran_ms < LATE_EXIT_MS.saturating_add(shutdown_ms);
        let fate = match status.state {
            NodeState::Running if may_exit => return true,
            NodeState::Running => Fate::Survived,
            NodeState::Exited { .. } => Fate::Exited { restarts: status.restarts },
            NodeState::Starting | NodeState::Failed { .. } => return false,
        };
        fates.insert(node.clone(), fate);
        false
    });
    fault.healed_at_ms.is_some() && running.len() < before
}

impl FaultTable {
    pub(super) async fn release_after_failing_disks(
        &self,
        entries: &mut Entries,
        nodes: &[NodeStatus],
        views: &[NodeView],
    ) {
        let shutdown_ms = self.book().shutdown_ms;
        let mut releases = false;
        for fault in entries.active.iter_mut().chain(&mut entries.healed) {
            releases |=
                fault.effect.disk_failure().is_some() && update(fault, nodes, views, shutdown_ms, unix_ms());
        }
        if !releases {
            return;
        }
        // The experiment must stop excusing an exit before the backend stops restarting the node.
        self.publish(entries);
        if let Err(error) = self.apply_all(entries).await {
            tracing::error!(%error, "cannot release a node after a disk fault; it is released when its lease expires");
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_plan::Effect;
    use netsplit_spec::{DiskErrors, FaultKind};

    use super::*;
    use crate::faults::settings::tests::status;

    #[test]
    fn a_node_may_exit_shortly_after_its_disk_was_healed() {
        let kind = FaultKind::FailingDisk { disk: vec!["a-0".to_owned()], errors: DiskErrors::All };
        let running = [status()];
        let down = [NodeStatus { state: NodeState::Exited { code: Some(1), signal: None }, ..status() }];
        let releases = |fault: &mut Fault, nodes: &[NodeStatus], final_height, now_ms| {
            let view = NodeView { name: "a-0".to_owned(), final_height, ..NodeView::default() };
            update(fault, nodes, &[view], 20_000, now_ms)
        };
        let healed = |nodes: &[NodeStatus]| {
            let mut fault = Fault::new("e", "eio", Effect::of(&kind, None), None);
            releases(&mut fault, nodes, 5, 900);
            Fault { healed_at_ms: Some(1_000), ..fault }
        };
        assert_eq!(healed(&down).aftermath.nodes().count(), 0, "it starts with the heal");
        let mut exits = healed(&running);
        assert!(releases(&mut exits, &down, 5, 1_100));
        assert_eq!(exits.observed().fates["a-0"], Fate::Exited { restarts: down[0].restarts });
        let mut works = healed(&running);
        let steps = [(6, 2_999), (6, 3_500), (7, 4_000)];
        assert_eq!(
            steps.map(|(height, now_ms)| releases(&mut works, &running, height, now_ms)),
            [false, false, true]
        );
        assert!(!releases(&mut works, &down, 7, 4_001));
        assert!(works.aftermath.is_over() && works.aftermath.has_survived("a-0"));
        let mut hangs = healed(&running);
        assert_eq!([22_999, 23_000].map(|now_ms| releases(&mut hangs, &running, 5, now_ms)), [false, true]);
        let mut sleeps = healed(&running);
        assert!(!releases(&mut sleeps, &running, 5, 1_500));
        assert!(!releases(&mut sleeps, &[NodeStatus { paused: true, ..status() }], 5, 60_000));
        assert!(!releases(&mut sleeps, &running, 6, 61_499), "a pause does not count");
        assert!(releases(&mut sleeps, &running, 7, 61_500));
    }
}
