//! Explains on the timeline that an upgrade waits for the kubelet, which restarts containers with a back-off.

use std::{collections::BTreeSet, time::Duration};

use netsplit_backend::NodeStatus;
use netsplit_plan::experiment::{Observed, State};
use tokio::time::Instant;

use crate::{
    collectors::{Collector, Snapshot},
    faults::Fault,
};

/// A restart without a back-off takes less time than this.
const NOTE_AFTER: Duration = Duration::from_secs(3);

/// Records which nodes an upgrade is waiting for.
pub(crate) fn update(fault: &mut Fault, nodes: &[NodeStatus]) {
    if fault.effect.upgrade().is_none() {
        return;
    }
    for node in nodes {
        if node.runs.awaits_kubelet && fault.nodes().contains(&node.name) && !fault.is_open() {
            fault.awaits_kubelet.entry(node.name.clone()).or_insert_with(Instant::now);
        } else {
            fault.awaits_kubelet.remove(&node.name);
        }
    }
}

/// The names of the faults and the nodes whose waits have been noted.
#[derive(Default)]
pub(crate) struct KubeletWaits(BTreeSet<(String, String)>);

impl KubeletWaits {
    fn new_notes(&mut self, fault: &Fault) -> Vec<String> {
        let mut notes = Vec::new();
        for (node, since) in &fault.awaits_kubelet {
            if since.elapsed() >= NOTE_AFTER && self.0.insert((fault.name.clone(), node.clone())) {
                notes.push(format!(
                    "{} waits for the kubelet to restart the container of {node}; after repeated exits, its \
                     back-off takes 10s to 5m",
                    fault.name
                ));
            }
        }
        notes
    }
}

impl Collector for KubeletWaits {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        let faults = snapshot.session.faults.watch();
        for fault in faults.borrow().iter().filter(|fault| fault.owner == snapshot.valid.name) {
            observed.notes.extend(self.new_notes(fault));
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_backend::{NodeState, Runs};
    use netsplit_plan::Effect;
    use netsplit_spec::FaultKind;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_long_wait_for_an_upgraded_node_is_noted_and_only_once() {
        let upgrade = vec!["a-0".to_owned()];
        let kind = FaultKind::Upgrade { upgrade, process: None, to: Box::default(), in_turn: None };
        let mut fault = Fault::new("e", "up", Effect::of(&kind, None), None);
        let mut waits = KubeletWaits::default();
        for (awaits_kubelet, expected) in [(true, 0), (false, 0), (true, 0), (true, 1), (true, 0)] {
            let nodes = ["a-0", "a-1"].map(|name| NodeStatus {
                name: name.to_owned(),
                state: NodeState::Exited { code: Some(1), signal: None },
                pid: None,
                address: std::net::Ipv4Addr::LOCALHOST.into(),
                restarts: 1,
                paused: false,
                suspension: None,
                runs: Runs { awaits_kubelet, ..Runs::default() },
            });
            update(&mut fault, &nodes);
            assert_eq!(waits.new_notes(&fault).len(), expected);
            tokio::time::advance(NOTE_AFTER).await;
        }
    }
}
