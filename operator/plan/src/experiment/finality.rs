//! What the chain as a whole does: its highest final block, and its elections.

use super::{
    Phase, State, TimelineKind,
    limits::{FRESH_MS, REPORT_GRACE_MS},
    log::{Log, seconds},
    nodes::Fresh,
    span::{Pause, Span},
};

impl State {
    pub(super) fn note_election(&mut self, log: &mut Log, now: &[String]) {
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

    /// Follows the chain's highest final height.
    pub(super) fn note_finality(&mut self, log: &mut Log, fresh: &[Fresh]) {
        let mut blocks: Vec<&Fresh> = fresh.iter().collect();
        blocks.sort_by_key(|block| (block.height, block.at_ms));
        for block in blocks {
            if block.height <= self.nodes.height {
                continue;
            }
            self.nodes.height = block.height;
            let earliest_before_ms = self.nodes.advanced_earliest_ms().max(self.zero_ms);
            let before_ms = self.nodes.advanced_at_ms.max(self.zero_ms);
            // Nodes may report blocks out of order; the time of the last one must not decrease.
            let at_ms = block.at_ms.max(self.nodes.advanced_at_ms.unwrap_or(0));
            let earliest_ms = block.earliest_ms.max(earliest_before_ms.unwrap_or(0));
            self.nodes.advanced_at_ms = Some(at_ms);
            self.nodes.advanced_earliest_ms = Some(earliest_ms).filter(|earliest_ms| *earliest_ms < at_ms);
            if matches!(self.phase, Phase::Running | Phase::Recovering) {
                let pause = Pause {
                    most: Span::new(earliest_before_ms.unwrap_or(at_ms), at_ms),
                    least_ms: earliest_ms.saturating_sub(before_ms.unwrap_or(at_ms)),
                };
                self.expect.iter_mut().for_each(|judge| judge.advanced(pause));
            }
            if std::mem::take(&mut self.silent) {
                let text = format!("finality resumed at height {}", block.height);
                log.note_at(at_ms, TimelineKind::FinalityResumed, text);
            }
        }
        let quiet_ms = FRESH_MS.max(4 * self.block_time_ms) + REPORT_GRACE_MS / 2;
        let silent_ms = log.now_ms.saturating_sub(self.nodes.advanced_at_ms.unwrap_or(u64::MAX));
        if !self.silent && silent_ms > quiet_ms {
            self.silent = true;
            let text =
                format!("no block finalized after height {} for {}", self.nodes.height, seconds(silent_ms));
            log.note(TimelineKind::FinalityStopped, text);
        }
    }
}
