//! Reports each fault with the proof that the engine's fault table would have for it.

use std::collections::BTreeMap;

use netsplit_plan::experiment::{Fate, FaultObserved, NodeObserved};

use crate::{
    chain::Chain,
    world::{NODES, STEP_MS, What, name},
};

const PROOF_TAKES_MS: u64 = 750;
/// A node has survived a failing disk once it finalizes a block this long after the heal.
const LATE_EXIT_MS: u64 = 2_000;
/// Without such a block, the engine also waits for the time of a shutdown.
const GRACE_MS: u64 = 5_000;

/// The evidence of one fault.
#[derive(Clone, Default)]
pub struct Proof {
    /// Whether each node has run while the fault was in force.
    has_run: [bool; NODES],
    /// Each node's final height at the end of [`LATE_EXIT_MS`].
    heights: [u64; NODES],
    fates: BTreeMap<String, Fate>,
}

/// Records the faults that have taken full effect in this step. A shutdown does so once its nodes are down.
pub fn note_effects(chain: &mut Chain, now_ms: u64) {
    for (index, fault) in chain.world.faults.iter().enumerate() {
        let is_stopping = fault.what.is_shutdown()
            && fault.what.nodes().iter().any(|node| chain.nodes[*node].is_stopping());
        if chain.history.applied_ms[index].is_some() && !is_stopping {
            chain.history.effective_ms[index].get_or_insert(now_ms - STEP_MS);
        }
    }
}

impl Proof {
    pub fn observe(
        &mut self,
        chain: &Chain,
        fault: usize,
        nodes: &[NodeObserved],
        now_ms: u64,
    ) -> Option<FaultObserved> {
        chain.history.applied_ms[fault]?;
        let what = &chain.world.faults[fault].what;
        let applied_at_ms = chain.history.effective_ms[fault];
        let healed_at_ms = chain.history.healed_ms[fault];
        let until_ms = healed_at_ms.map_or(now_ms, |healed_ms| healed_ms - 1);
        for node in what.nodes() {
            self.has_run[*node] |= healed_at_ms.is_none() && chain.nodes[*node].answers();
            if what.reaction().is_some() {
                self.see_fate(*node, &nodes[*node], now_ms - until_ms);
            }
        }
        let awaits_node = what.is_setting() && what.nodes().iter().any(|node| !self.has_run[*node]);
        let awaits_fate = what.reaction().is_some() && self.fates.len() < what.nodes().len();
        let has_leaked = what.is_cut() && chain.leaks(until_ms);
        Some(FaultObserved {
            id: format!("f{fault}"),
            applied_at_ms,
            proven: match what {
                // Only the program that runs afterwards proves an upgrade.
                What::Upgrade(_) => healed_at_ms.is_some(),
                _ => !awaits_node && applied_at_ms.is_some_and(|at_ms| until_ms >= at_ms + PROOF_TAKES_MS),
            },
            violations: has_leaked.then(|| "a probe has crossed".to_owned()).into_iter().collect(),
            healed_at_ms,
            confirmed_open: healed_at_ms.is_some() && !awaits_fate,
            is_proof_pending: awaits_node && healed_at_ms.is_none(),
            fates: self.fates.clone(),
            ..FaultObserved::default()
        })
    }

    fn see_fate(&mut self, node: usize, seen: &NodeObserved, since_heal_ms: u64) {
        if since_heal_ms < LATE_EXIT_MS {
            self.heights[node] = seen.final_height;
        }
        if !seen.up {
            self.fates.entry(name(node)).or_insert(Fate::Exited { restarts: seen.restarts });
        } else if seen.final_height > self.heights[node] || since_heal_ms >= LATE_EXIT_MS + GRACE_MS {
            self.fates.entry(name(node)).or_insert(Fate::Survived);
        }
    }
}
