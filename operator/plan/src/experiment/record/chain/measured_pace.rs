//! The mean block interval and time to finality, for the outcome of a run.
//!
//! The limits of a run use [`super::pace`] instead, whose values are bounded by the declared block time.

use serde::{Deserialize, Serialize};

use crate::experiment::{
    Observed, Phase,
    record::{Recorded, step::Step},
};

/// The pace of the chain before the first fault, and on a mined chain also between faults and recoveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MeasuredPace {
    /// The mean time between two blocks, which is at least 1.
    pub block_interval_ms: u64,
    /// The mean time that the chain takes to make a block and to finalize it.
    pub finality_ms: u64,
}

/// Sums over the undisturbed steps of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PaceMeter {
    highest_head: u64,
    lasted_ms: u64,
    blocks: u64,
    /// The time that all blocks together have waited for finality.
    unfinal_ms: u64,
}

impl Recorded {
    pub(crate) fn measure_pace(&mut self, step: &Step<'_>) {
        let (now_ms, observed) = (self.now_ms, step.observed);
        let head = self.chain_head(observed);
        // Only Pending waits for the chain's earlier blocks, and a manual fault skips it.
        let is_up_to_date = self.phase != Phase::Pending && !self.is_manual;
        let is_calm =
            self.calm_since_ms() <= self.last_step_ms && self.recoveries.were_complete_at(self.last_step_ms);
        // A bug can slow the chain down after a fault, so that time only completes a sample that is too small.
        let is_complete = self.requested_faults().next().is_some()
            && self.pace_meter.blocks > u64::from(self.finality.depth);
        let meter = &mut self.pace_meter;
        if is_up_to_date && is_calm && !is_complete && meter.highest_head > 0 {
            let step_ms = now_ms - self.last_step_ms;
            let unfinal = head.saturating_sub(self.nodes.height.max(lowest_final(observed)));
            meter.lasted_ms += step_ms;
            meter.blocks += head.saturating_sub(meter.highest_head);
            meter.unfinal_ms = meter.unfinal_ms.saturating_add(unfinal.saturating_mul(step_ms));
        }
        meter.highest_head = meter.highest_head.max(head);
    }

    /// Returns the chain's pace, or `None` if it has made no block undisturbed.
    pub fn measured_pace(&self) -> Option<MeasuredPace> {
        let PaceMeter { lasted_ms, blocks, unfinal_ms, .. } = self.pace_meter;
        let block_interval_ms = lasted_ms.checked_div(blocks)?.max(1);
        let finality_ms = block_interval_ms.saturating_add(unfinal_ms / blocks);
        // If the nodes do not report their heads, only the steps of finality show the wait.
        let least_ms = if unfinal_ms == 0 { self.pace.epoch_ms(self.block_time_ms) } else { 0 };
        Some(MeasuredPace { block_interval_ms, finality_ms: finality_ms.max(least_ms) })
    }
}

/// Returns a height that is final even if no block has become final during the run.
fn lowest_final(observed: &Observed) -> u64 {
    observed.nodes.iter().map(|seen| seen.final_height).min().unwrap_or(0)
}
