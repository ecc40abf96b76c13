//! Questions about a world's history that several findings share.

use std::{collections::BTreeMap, ops::Range};

use super::SLACK_MS;
use crate::{
    chain::can_progress,
    history::{History, Transfer},
    world::{Defect, NEVER, NODES, Overload, STEP_MS, What, World},
};

pub struct Past<'a> {
    pub world: &'a World,
    pub history: &'a History,
    /// When the baseline ended.
    pub from_ms: u64,
    /// When the last fault was healed; without faults, when the baseline ended.
    pub healed_ms: u64,
    /// When `settle` ended. No run passes earlier.
    pub settled_ms: u64,
    pub end_ms: u64,
    /// The time at which the first node finalized each height.
    pub firsts: BTreeMap<u64, u64>,
}

/// Returns the start of each whole step in this period.
pub fn steps(time: Range<u64>) -> impl Iterator<Item = u64> {
    (time.start..(time.end + 1).saturating_sub(STEP_MS)).step_by(STEP_MS as usize)
}

impl<'a> Past<'a> {
    pub fn new(world: &'a World, history: &'a History) -> Self {
        let mut firsts: BTreeMap<u64, u64> = BTreeMap::new();
        for (height, at_ms) in history.finals.iter().flatten() {
            let first_ms = firsts.entry(*height).or_insert(*at_ms);
            *first_ms = (*first_ms).min(*at_ms);
        }
        let from_ms = history.baseline_end_ms.unwrap_or(history.end_ms);
        let healed_ms = history.healed_ms.iter().flatten().copied().max().unwrap_or(from_ms);
        let settled_ms = healed_ms + world.settle_ms;
        Self { world, history, from_ms, healed_ms, settled_ms, end_ms: history.end_ms, firsts }
    }

    pub fn faults_at(&self, at_ms: u64) -> Vec<&'a What> {
        self.history.in_force(self.world, at_ms, None)
    }

    /// Returns for each node whether the faults allowed it to make progress at `at_ms`.
    pub fn could_progress(&self, at_ms: u64) -> [bool; NODES] {
        can_progress(&self.faults_at(at_ms), |_| false)
    }

    /// Returns the period in which a fault was active, or `None` if it never began.
    pub fn time_of(&self, fault: usize) -> Option<Range<u64>> {
        Some(self.history.applied_ms[fault]?..self.history.healed_ms[fault].unwrap_or(self.end_ms))
    }

    pub fn had_fault(&self, time: &Range<u64>) -> bool {
        let mut times = (0..self.world.faults.len()).filter_map(|fault| self.time_of(fault));
        times.any(|during| during.start < time.end && time.start < during.end)
    }

    /// Returns the periods between two increases of the final height, from the beginning of the world to the
    /// end of the run.
    pub fn silences(&self) -> Vec<Range<u64>> {
        let mut times = vec![0];
        times.extend(self.firsts.values().copied().filter(|at_ms| *at_ms < self.end_ms));
        times.push(self.end_ms);
        times.dedup();
        times.windows(2).map(|pair| pair[0]..pair[1]).collect()
    }

    /// Returns when a node first had a final block above `height`.
    pub fn passed_ms(&self, node: usize, height: u64) -> Option<u64> {
        self.history.finals[node].iter().find(|(own, _)| *own > height).map(|(_, at_ms)| *at_ms)
    }

    /// Returns the highest block of the run that was final on any node before `at_ms`, or 0 if there was
    /// none.
    pub fn final_height_before(&self, at_ms: u64) -> u64 {
        self.firsts.iter().rfind(|(_, first_ms)| **first_ms < at_ms).map_or(0, |(height, _)| *height)
    }

    /// Returns when a transfer became final on the first node.
    pub fn final_ms(&self, transfer: &Transfer) -> Option<u64> {
        self.firsts.get(&transfer.height?).copied()
    }

    /// Returns when the block at this height was made, or 0 if that was before the run. It accounts for the
    /// depth at which blocks become final.
    pub fn made_ms(&self, height: u64) -> u64 {
        self.firsts.get(&height.saturating_sub(self.world.depth)).copied().unwrap_or(0)
    }

    /// Returns whether the defect has stopped the chain permanently.
    pub fn has_stopped_permanently(&self) -> bool {
        matches!(&self.world.defect, Some(Defect::Stall(during)) if during.start <= self.end_ms && during.end == NEVER)
    }

    /// Returns whether the host was overloaded at any moment of this period, or just before or after it.
    pub fn was_overloaded(&self, time: Range<u64>) -> bool {
        self.world.overload.as_ref().is_some_and(|overload| {
            overload.during.start <= time.end + 2 * SLACK_MS
                && time.start <= overload.during.end.saturating_add(2 * SLACK_MS)
        })
    }

    /// Returns how late netsplit may have read a block around `at_ms`, if the chain does not report when its
    /// blocks became final.
    pub fn read_lag_ms(&self, at_ms: u64) -> Option<u64> {
        let lag_ms = self.world.overload.as_ref()?.lag_ms();
        let applies =
            !self.world.reports_times && self.was_overloaded(at_ms.saturating_sub(lag_ms)..at_ms + lag_ms);
        (applies && lag_ms > 0).then_some(lag_ms)
    }

    /// Returns whether netsplit was delayed so much that it cannot know whether a block was finalized before
    /// or after `at_ms`.
    pub fn has_lagged_block_after(&self, at_ms: u64) -> bool {
        self.read_lag_ms(at_ms).is_some_and(|lag_ms| {
            let unclear = at_ms.saturating_sub(SLACK_MS)..=at_ms + lag_ms + SLACK_MS;
            self.firsts.values().any(|first_ms| unclear.contains(first_ms))
        })
    }

    /// Returns whether an overload in this period can explain a miss. An overload can delay a chain, but
    /// cannot stop it permanently unless it starves the nodes.
    pub fn is_excused(&self, time: Range<u64>, is_permanent: bool) -> bool {
        self.was_overloaded(time)
            && (!is_permanent || self.world.overload.as_ref().is_some_and(Overload::may_starve))
    }

    /// Returns for how much of this period the overload kept the chain from making blocks.
    pub fn delayed_ms(&self, time: Range<u64>) -> u64 {
        let delay = self.world.overload.as_ref().map_or(0..0, |overload| overload.delay_of(None));
        time.end.min(delay.end).saturating_sub(time.start.max(delay.start))
    }
}
