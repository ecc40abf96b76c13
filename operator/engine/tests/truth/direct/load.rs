//! A load that sends ten transfers a second to the model, and counts them as the engine's load does.

use netsplit_plan::experiment::{Accepted, CommittedAt, LatencyHistogram, LoadObserved};

use crate::{
    chain::Chain,
    history::{Fate, Transfer},
    world::{NODES, STEP_MS, name},
};

/// The time after which a transfer counts as lost. It is much shorter than in the real load, so that short
/// worlds have lost transfers, too.
const GIVE_UP_MS: u64 = 4_000;

#[derive(Default)]
pub struct Load {
    pub observed: LoadObserved,
    pub accepted: Accepted,
    pub committed_by_height: Vec<CommittedAt>,
    /// The indices of the pending transfers in the history.
    pending: Vec<usize>,
    /// How long each node has been paused.
    hangs_ms: [u64; NODES],
}

impl Load {
    /// Advances the load by one step. Call this every [`STEP_MS`], after the chain has advanced.
    pub fn advance(&mut self, chain: &mut Chain, now_ms: u64) {
        for index in 0..NODES {
            let node = chain.nodes[index];
            let hangs = node.is_up() && node.is_paused;
            self.hangs_ms[index] = if hangs { self.hangs_ms[index] + STEP_MS } else { 0 };
            if (now_ms / STEP_MS + index as u64).is_multiple_of(2) {
                self.send(chain, index, now_ms);
            }
        }
        self.count_pending(chain, now_ms);
    }

    fn send(&mut self, chain: &mut Chain, node: usize, now_ms: u64) {
        let observed = &mut self.observed;
        observed.offered += 1;
        if !chain.nodes[node].answers() {
            observed.not_sent += 1;
            if self.hangs_ms[node] > 0 {
                observed.due_in_hangs.record(self.hangs_ms[node] * 1_000, 1);
            }
            return;
        }
        let fate = chain.make_transfer(node, now_ms, now_ms).fate;
        match fate {
            Fate::Taken | Fate::Lost => {
                self.accepted.count += 1;
                self.pending.push(chain.history.transfers.len() - 1);
            }
            Fate::Refused | Fate::RefusedWhenCutOff => {
                observed.send_errors.entry(name(node)).or_default().refused += 1;
            }
            Fate::RefusedAsDuplicate => observed.not_sent += 1,
        }
        if let Some(error) = fate.error() {
            observed.most_frequent_error = Some(error.to_owned());
            self.accepted.most_frequent_error = Some(error.to_owned());
        }
    }

    fn count_pending(&mut self, chain: &Chain, now_ms: u64) {
        let final_height = chain.nodes.iter().map(|node| node.height).max().unwrap_or(0);
        let counted_height = self.committed_by_height.last().map_or(0, |count| count.height);
        for height in counted_height + 1..=final_height {
            let is_included = |transfer: &&Transfer| transfer.height.is_some_and(|own| own <= height);
            let committed = chain.history.transfers.iter().filter(is_included).count() as u64;
            self.committed_by_height.push(CommittedAt { height, committed });
        }
        let observed = &mut self.observed;
        observed.waiting = LatencyHistogram::default();
        self.pending.retain(|place| {
            let transfer = chain.history.transfers[*place];
            let age_ms = now_ms - transfer.sent_ms;
            let is_final = transfer.height.is_some_and(|height| height <= final_height);
            let is_given_up = transfer.fate == Fate::Lost && age_ms >= GIVE_UP_MS;
            let spread = if is_final {
                observed.committed += 1;
                &mut observed.latencies
            } else if is_given_up {
                &mut observed.lost
            } else {
                &mut observed.waiting
            };
            spread.record(age_ms * 1_000, 1);
            !is_final && !is_given_up
        });
    }
}
