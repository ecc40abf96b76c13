//! Tracks the chain as a whole: its highest final block, and its elections.

use crate::experiment::{
    ConductObserved, NodeObserved, Observed, Phase, TimelineKind,
    log::{Log, seconds},
    record::{
        Recorded,
        load::made_blocks::Heights,
        nodes::block_time::{BlockTime, Fresh},
        step::Change,
    },
};

fn followed_honest(observed: &Observed) -> impl Iterator<Item = &NodeObserved> {
    observed.nodes.iter().filter(|seen| seen.following && seen.conduct == ConductObserved::Honest)
}

/// Returns the highest head among the honest nodes that have blocks which are not final yet, or 0 if there is
/// no such node.
pub(crate) fn highest_head(observed: &Observed) -> u64 {
    let ahead = followed_honest(observed).filter(|seen| seen.unfinal_blocks > 0);
    ahead.map(|seen| seen.final_height.saturating_add(seen.unfinal_blocks)).max().unwrap_or(0)
}

impl Recorded {
    pub(crate) fn note_election(&mut self, log: &mut Log, now: &[String]) {
        if now.is_empty() || now == self.validators {
            return;
        }
        let before = std::mem::replace(&mut self.validators, now.to_vec());
        for (these, others, verb) in
            [(now, &before[..], "is elected"), (&before[..], now, "is no longer elected")]
        {
            for node in these.iter().filter(|node| !others.is_empty() && !others.contains(node)) {
                log.note(TimelineKind::Note, format!("{node} {verb}"));
            }
        }
    }

    /// Follows the distance between the honest nodes' heads and their final heights.
    pub(crate) fn note_head(&mut self, now_ms: u64, observed: &Observed) {
        let unfinal = followed_honest(observed).map(|seen| seen.unfinal_blocks).max().unwrap_or(0);
        self.pace.see_head(now_ms, unfinal.saturating_sub(self.finality.depth.into()));
    }

    pub(crate) fn heights(&self, observed: &Observed) -> Heights {
        let (final_height, depth) = (self.nodes.height, u64::from(self.finality.depth));
        let head = if depth > 0 {
            final_height.saturating_add(depth)
        } else {
            highest_head(observed).max(final_height)
        };
        Heights { final_height, head, widest_distance: depth.saturating_add(self.pace.most_unfinal()) }
    }

    /// Returns when the last fault ended, including faults from outside the run. Returns `u64::MAX` while one
    /// of the run's own faults is in force.
    pub(crate) fn calm_since_ms(&self) -> u64 {
        let ends = self.requested_faults().map(|fault| fault.open_at_ms.unwrap_or(u64::MAX));
        ends.chain(self.others.last_end_ms()).max().unwrap_or(0)
    }

    /// Follows the chain's highest final height, and returns its new heights after the baseline.
    pub(crate) fn note_finality(&mut self, log: &mut Log, fresh: &[Fresh]) -> Vec<Change> {
        let mut changes = Vec::new();
        let mut blocks: Vec<&Fresh> = fresh.iter().collect();
        blocks.sort_by_key(|block| (block.height, block.time.latest_ms()));
        for block in blocks {
            if block.height <= self.nodes.height {
                continue;
            }
            self.nodes.height = block.height;
            // The run's zero moves with a long baseline, and must not shorten a pause that began in it.
            let before = BlockTime::or_start(self.nodes.advanced, self.started_ms);
            let time = self.nodes.advanced.map_or(block.time, |lower| block.time.after(lower));
            self.nodes.advanced = Some(time);
            // Until the baseline, streams may still deliver the chain's history.
            if self.phase != Phase::Pending {
                let calm_since_ms = self.calm_since_ms();
                let watched_since_ms = before.latest_ms().max(self.known_zero_ms.unwrap_or(0));
                self.pace.see_block(block.time, self.block_time_ms, watched_since_ms, calm_since_ms);
            }
            if self.phase.is_after_baseline() {
                changes.push(Change::Advanced { height: block.height, before, time });
            }
            if std::mem::take(&mut self.is_silence_noted) {
                let text = format!("finality resumed at height {}", block.height);
                log.note_at(time.latest_ms(), TimelineKind::FinalityResumed, text);
            }
        }
        let silent_ms = log.now_ms.saturating_sub(self.nodes.advanced_at_ms().unwrap_or(u64::MAX));
        if !self.is_silence_noted && silent_ms > self.record().quiet_ms() {
            self.is_silence_noted = true;
            let text =
                format!("no block finalized after height {} for {}", self.nodes.height, seconds(silent_ms));
            log.note(TimelineKind::FinalityStopped, text);
        }
        changes
    }
}
