//! Makes a run wait for the shutdowns that an earlier run has begun.
//!
//! A run that ends early heals its faults, but a shutdown cannot be taken back. The node still counts as
//! running until its last process has exited, and the next run would see a restart without a fault.

use std::collections::BTreeMap;

use netsplit_backend::{NodeStatus, ProcessFault, ProcessStatus};
use netsplit_plan::experiment::{NodeObserved, Observed, Phase, State, limits::PENDING_MS};
use tokio::time::Instant;

use crate::collectors::{Collector, Snapshot};

/// The longest wait after a fault. The fault may have been healed before it reached the node, and the next
/// run must then still have time to begin.
const MAX_WAIT_MS: u128 = PENDING_MS as u128 * 3 / 4;

#[derive(Default)]
pub(crate) struct Stopping {
    /// The nodes that a fault has recently kept down.
    kept_down: BTreeMap<String, KeptDown>,
    /// The nodes in which a single process is shutting down.
    in_part: Vec<String>,
}

struct KeptDown {
    /// The node's restarts when the fault was first seen, or `None` once the node has been seen down.
    restarts: Option<u32>,
    last_seen: Instant,
}

impl Stopping {
    pub fn note_processes(&mut self, nodes: &[NodeStatus]) {
        let is_stopping =
            |process: &ProcessStatus| process.runs && process.suspension == Some(ProcessFault::Ended);
        let stopping = nodes.iter().filter(|node| node.runs.processes.iter().any(is_stopping));
        self.in_part = stopping.map(|node| node.name.clone()).collect();
    }

    /// Records an observation, and returns whether a healed fault is still stopping the node.
    fn see(&mut self, node: &NodeObserved) -> bool {
        let running = node.up.then_some(node.restarts);
        if node.is_kept_down {
            let first = self.kept_down.get(&node.name).map_or(running, |known| known.restarts);
            let restarts = first.filter(|_| node.up);
            self.kept_down.insert(node.name.clone(), KeptDown { restarts, last_seen: Instant::now() });
            return false;
        }
        let is_stopping = self.kept_down.get(&node.name).is_some_and(|known| {
            node.up && known.restarts == running && known.last_seen.elapsed().as_millis() < MAX_WAIT_MS
        });
        if !is_stopping {
            self.kept_down.remove(&node.name);
        }
        is_stopping || self.in_part.contains(&node.name)
    }
}

pub(crate) struct EarlierShutdowns;

impl Collector for EarlierShutdowns {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        let is_pending = state.phase() == Phase::Pending;
        let mut stopping = snapshot.session.stopping.lock();
        for node in &mut observed.nodes {
            if stopping.see(node) && is_pending {
                node.up = false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_stopping_from_the_heal_until_it_has_gone_down_or_restarted() {
        let after = |steps: &[(bool, bool, u32)]| {
            let mut stopping = Stopping::default();
            let node = |&(is_kept_down, up, restarts)| NodeObserved {
                up,
                restarts,
                is_kept_down,
                ..NodeObserved::default()
            };
            steps.iter().map(|step| stopping.see(&node(step))).collect::<Vec<_>>()
        };
        assert_eq!(after(&[(true, true, 3), (false, true, 3), (false, true, 4)]), [false, true, false]);
        assert_eq!(after(&[(true, false, 3), (true, true, 4), (false, true, 4)]), [false; 3]);
    }
}
