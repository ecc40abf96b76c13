//! Ends a fault under which nodes may exit.
//!
//! An error from the fault's last moment may end a node only after the heal. A node that is still running
//! therefore keeps its permission to exit until it finalizes blocks again, or has had the time of a whole
//! shutdown. A node that has exited is released at once, and starts.

use std::collections::BTreeMap;

use netsplit_backend::{NodeState, NodeStatus};
use netsplit_observe::NodeView;

use super::{Entries, Fault, FaultTable};
use crate::unix_ms;

/// How long after the heal a node may begin to shut down. Only a later block shows that it keeps working.
const LATE_EXIT_MS: u64 = 2_000;
/// The fault is over this long after the last release. An experiment reads the nodes less often than the
/// faults, and has to see a restart while the fault still explains it.
const RESTART_NOTICED_MS: u64 = 600;

#[derive(Clone, Debug, Default)]
pub(super) struct Aftermath {
    /// The nodes that may still exit after the heal, each with its final height at the end of [`LATE_EXIT_MS`].
    running: BTreeMap<String, u64>,
    released_at_ms: u64,
}

impl Aftermath {
    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        self.running.keys()
    }

    pub fn is_over(&self, now_ms: u64) -> bool {
        self.running.is_empty() && now_ms >= self.released_at_ms + RESTART_NOTICED_MS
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
    let is_running =
        |node: &String| nodes.iter().any(|status| status.name == *node && status.state == NodeState::Running);
    let height =
        |node: &String| views.iter().find(|view| view.name == *node).map_or(0, |view| view.final_height);
    let Some(healed_at_ms) = fault.healed_at_ms else {
        let running = fault
            .nodes()
            .iter()
            .filter(|node| is_running(node))
            .map(|node| (node.clone(), height(node)))
            .collect();
        fault.aftermath = Aftermath { running, released_at_ms: now_ms };
        return false;
    };
    let late_ms = healed_at_ms + LATE_EXIT_MS;
    let before = fault.aftermath.running.len();
    fault.aftermath.running.retain(|node, known_height| {
        if now_ms < late_ms {
            *known_height = height(node);
        }
        is_running(node) && height(node) <= *known_height && now_ms < late_ms + shutdown_ms
    });
    let releases = fault.aftermath.running.len() < before;
    if releases {
        fault.aftermath.released_at_ms = now_ms;
    }
    releases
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
        if releases && let Err(error) = self.apply_all(entries).await {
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
        assert!(releases(&mut healed(&running), &down, 5, 1_100));
        let mut works = healed(&running);
        let steps = [(6, 2_999), (6, 3_500), (7, 4_000)];
        assert_eq!(
            steps.map(|(height, now_ms)| releases(&mut works, &running, height, now_ms)),
            [false, false, true]
        );
        assert_eq!([4_599, 4_600].map(|now_ms| works.aftermath.is_over(now_ms)), [false, true]);
        let mut hangs = healed(&running);
        assert_eq!([22_999, 23_000].map(|now_ms| releases(&mut hangs, &running, 5, now_ms)), [false, true]);
    }
}
