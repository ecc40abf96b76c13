//! The fault in which the last node loses all its data, and may continue from a neighbour's snapshot.

use std::time::Duration;

use bytes::Bytes;
use netsplit_bft::Application as _;
use netsplit_chain::InvalidSnapshot;
use netsplit_core::{CommitError, Height, error_chain};

use super::World;
use crate::app::SimApp;
use crate::node::{Durable, Slot};
use crate::scenario::Topology;

pub(super) struct Snapshot {
    donor: usize,
    height: Height,
    bytes: Bytes,
}

impl World {
    fn app(&self, node: usize) -> Option<&SimApp> {
        let Slot::Up(live, _) = &self.slots[node] else { return None };
        Some(live.engine.app())
    }

    pub(super) fn wipe(&mut self) {
        let node = self.slots.len() - 1;
        if self.app(node).is_some() {
            self.crash(node);
        }
        self.slots[node] = Slot::Down(Durable::default());
        self.checker.begins_anew(node, 1);
        self.out.wipes += 1;
        let of_donor = |&donor: &usize| {
            let (height, bytes) = self.app(donor)?.chain.snapshot(usize::MAX).ok()??;
            Some(Snapshot { donor, height, bytes })
        };
        let takes_snapshot = self.scenario.wipe.is_some_and(|wipe| wipe.takes_snapshot);
        self.snapshot = self.neighbours[node].iter().filter(|_| takes_snapshot).find_map(of_donor);
    }

    /// Returns whether restoring a snapshot of `height` could leave another node unable to catch up.
    ///
    /// A Byzantine node relays nothing, so it turns a ring into a line. If the wiped node skips to `height`,
    /// it does not have the earlier blocks, which only it could pass on to a node that lags behind. That node
    /// gets no snapshot either, if the chain is waiting for its votes.
    fn would_strand_a_node(&self, wiped: usize, height: Height) -> bool {
        let Some(byzantine) = self.scenario.byzantine else { return false };
        let mut others = (0..self.slots.len()).filter(|node| ![wiped, byzantine].contains(node));
        matches!(self.scenario.topology, Topology::Ring)
            && others.any(|node| self.app(node).is_none_or(|app| app.height() + 1 < height))
    }

    /// Restores the pending snapshot after the wiped node has booted. If the header that proves the snapshot
    /// is not available, the node fetches all blocks instead.
    pub(super) fn restore(&mut self, node: usize) {
        let is_wiped = node + 1 == self.slots.len();
        let Some(Snapshot { donor, height, bytes }) = self.snapshot.take_if(|_| is_wiped) else { return };
        if self.would_strand_a_node(node, height) {
            return;
        }
        let next = self.app(donor).and_then(|donor| donor.chain.certified_header(height + 1).ok()?);
        let (Some(next), Slot::Up(live, _)) = (next, &mut self.slots[node]) else { return };
        let snapshot = match live.engine.app().chain.check_snapshot(&bytes, &next) {
            Ok(snapshot) => snapshot,
            // Elections have replaced too many of the validators that the node knows.
            Err(InvalidSnapshot::Commit(CommitError::Strangers(_))) => return,
            Err(error) => {
                return self
                    .checker
                    .fail(format!("snapshot: node {node} refused it: {}", error_chain(&error)));
            }
        };
        let commit = snapshot.last_block().1.clone();
        let now = Duration::from_micros(self.now);
        let restored = live.engine.app_mut().restore(snapshot);
        let result = restored.and_then(|validators| live.engine.skip_to(now, commit, validators));
        if live.engine.app().height() == height {
            self.checker.begins_anew(node, height);
            self.out.snapshots += 1;
        }
        self.go_on(node, result);
    }
}
