//! Watches for nodes that hang, whenever the testnet has no active fault.

use netsplit_backend::{NodeState, NodeStatus};
use netsplit_observe::NodeView;
use netsplit_plan::{Hang, HangDetector, PlannedNode, Pulse, experiment::limits::STOPPED_MS};

use crate::{
    Session,
    cpu_waits::{self, Totals},
    unix_ms,
};

const LOOK_EVERY_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct HangWatch {
    detector: HangDetector,
    looked_at_ms: u64,
    cpu_waits: Totals,
    has_had_fault: bool,
}

impl Session {
    /// Returns the nodes that hang now. After a fault, only silent nodes are listed, because the experiment's
    /// expectations judge a node that answers.
    pub async fn hangs(&self) -> Vec<Hang> {
        let watch = self.hang_watch.lock().await;
        if watch.has_had_fault {
            watch.detector.silent_nodes()
        } else {
            watch.detector.hangs(self.plan.block_time)
        }
    }

    pub(crate) async fn watch_for_hangs(&self) {
        let mut watch = self.hang_watch.lock().await;
        let faults = self.faults.watch();
        watch.has_had_fault |= !faults.borrow().is_empty();
        let has_active_fault = faults.borrow().iter().any(|fault| fault.healed_at_ms.is_none());
        if has_active_fault || !self.plan.nodes.iter().all(PlannedNode::is_honest) {
            watch.detector = HangDetector::default();
            return;
        }
        let now_ms = unix_ms();
        if now_ms.abs_diff(watch.looked_at_ms) < LOOK_EVERY_MS {
            return;
        }
        watch.looked_at_ms = now_ms;
        let views = self.views();
        if has_other_cause(&self.state.read().await.nodes, &views, now_ms) {
            watch.detector = HangDetector::default();
            return;
        }
        // A sample reads every thread of every node, which a healthy testnet should not pay for.
        let totals =
            if watch.detector.has_suspects() { cpu_waits::sample(&*self.backend).await } else { None };
        let totals = totals.unwrap_or_default();
        let pulses = views.iter().map(|view| Pulse {
            node: &view.name,
            head: view.height.saturating_sub(1).max(view.told_final_height).max(view.final_height),
            answered_at_ms: view.answered_at_ms,
            is_mute: view.is_mute(now_ms),
            cpu_wait: cpu_waits::growth(watch.cpu_waits.get(&view.name), totals.get(&view.name))
                .unwrap_or_default(),
        });
        let pulses: Vec<_> = pulses.collect();
        watch.detector.see(now_ms, &pulses);
        watch.cpu_waits = totals;
    }
}

/// Returns whether a sound node may seem to stand still. A node that is down may be its only neighbour, and an
/// unusable answer points to an error in the Chain.
fn has_other_cause(nodes: &[NodeStatus], views: &[NodeView], now_ms: u64) -> bool {
    let running = nodes.iter().filter(|node| node.state == NodeState::Running && !node.paused);
    let mut unusable = views.iter().filter_map(|view| view.unusable.as_ref());
    running.count() < views.len() || unusable.any(|complaint| now_ms < complaint.at_ms + STOPPED_MS)
}
