//! `recover`: within a time limit after a fault's heal, every node finalizes a block that is higher than all
//! blocks that were final before the heal. A node's limit is paused while other faults suspend it or cut it
//! off.

use std::{collections::BTreeMap, time::Duration};

use netsplit_spec::{NodeFault, NodeIndex, units::format_duration};
use serde::{Deserialize, Serialize};

use super::{
    delay::{CATCHING_UP, Delay},
    pauses::Pauses,
    ruling::Ruling,
};
use crate::experiment::{
    Problem, Reason,
    limits::{FINAL_AUDIT_MS, REPORT_GRACE_MS, UNWATCHED_MS},
    log::{listed, seconds},
    record::{
        faults::history::Condition,
        nodes::block_time::{BlockTime, Doubt, Fresh, OldBlocks},
        view::Record,
    },
    rules::evidence::Need,
    span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recover {
    pub within_ms: u64,
    pub fault: usize,
    /// The blocks from before the heal, once that has begun.
    old: Option<OldBlocks>,
    /// Each node's first block that may be new. A node without one in time has missed the limit.
    first: FirstBlocks,
    /// Each node's first block that is certainly new. The expectation is met if all nodes have one in time.
    first_certain: FirstBlocks,
}

/// The height and the time of each node's first block above some height.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FirstBlocks(BTreeMap<NodeIndex, (u64, BlockTime)>);

impl FirstBlocks {
    /// Records one step. A late report may have raised `above`.
    fn see(&mut self, fresh: &[Fresh], above: u64) {
        self.0.retain(|_, (height, _)| *height > above);
        for block in fresh.iter().filter(|block| block.height > above) {
            self.0.entry(block.node).or_insert((block.height, block.time));
        }
    }

    /// Counts a higher block for the node's first one, so that a later doubt about the first does not remove both.
    fn raise(&mut self, block: &Fresh) {
        if let Some((height, _)) = self.0.get_mut(&block.node) {
            *height = block.height;
        }
    }

    fn time(&self, node: NodeIndex) -> Option<BlockTime> {
        self.0.get(&node).map(|(_, time)| *time)
    }

    fn is_in_time(&self, one: &Recovery) -> bool {
        self.time(one.node).is_some_and(|time| time.latest_ms() <= one.window.to_ms)
    }
}

/// One honest node's recovery.
struct Recovery {
    node: NodeIndex,
    pauses: Pauses,
    /// The time that the node has to recover.
    window: Span,
    /// The time from the heal until its first block, excluding pauses.
    took_ms: Option<u64>,
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("recover within {} of the heal of `{fault}`", format_duration(within))
}

impl Recover {
    pub fn new(within: Duration, fault: usize) -> Self {
        let (first, first_certain) = Default::default();
        Self { within_ms: within.as_millis() as u64, fault, old: None, first, first_certain }
    }

    pub fn heal_requested(&mut self, healed: usize, height: u64) {
        if self.fault == healed {
            self.old.get_or_insert(OldBlocks::up_to(height));
        }
    }

    pub fn has_doubtful_block(&self) -> bool {
        self.old.and_then(OldBlocks::doubtful).is_some()
    }

    pub fn forget_above(&mut self, height: u64) {
        self.old.iter_mut().for_each(|old| old.forget_above(height));
    }

    pub fn see(&mut self, record: &Record<'_>, fresh: &[Fresh]) {
        let fault = &record.faults[self.fault];
        // An old version that is slow to exit keeps finalizing, so nothing counts before the new one has
        // started.
        let heal_ms = if fault.plan.effect.upgrade().is_some() {
            fault.healed_at_ms
        } else {
            fault.heal_requested_at_ms
        };
        self.see_blocks(fresh, heal_ms.unwrap_or(u64::MAX));
        let Some(healed_ms) = fault.healed_at_ms else { return };
        for block in fresh {
            let pauses = Pauses::of(record, block.node, Condition::BlockedWithout(self.fault));
            if block.time.latest_ms() <= pauses.window(healed_ms, self.within_ms).to_ms {
                self.first_certain.raise(block);
            }
        }
    }

    fn see_blocks(&mut self, fresh: &[Fresh], heal_ms: u64) {
        let Some(old) = &mut self.old else { return };
        for block in fresh {
            old.see(block.height, block.time, heal_ms);
        }
        self.first.see(fresh, old.height);
        self.first_certain.see(fresh, old.highest());
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let healed_ms = record.faults[self.fault].healed_at_ms?;
        let recovery = |(node, _)| {
            let back_ms = self.first_certain.time(node).map_or(u64::MAX, BlockTime::latest_ms);
            let pauses = Pauses::of(record, node, Condition::BlockedWithout(self.fault)).until(back_ms);
            let took_ms =
                self.first.time(node).map(|time| pauses.counted_ms(Span::new(healed_ms, time.latest_ms())));
            Recovery { node, window: pauses.window(healed_ms, self.within_ms), pauses, took_ms }
        };
        let all: Vec<Recovery> = record.honest().map(recovery).collect();
        if all.iter().all(|one| self.first.is_in_time(one)) {
            return self.passed(record, &all, healed_ms);
        }
        let is_due = |one: &&Recovery| {
            let limit_ms = one.window.to_ms;
            one.took_ms.is_some()
                || (record.now_ms >= limit_ms + REPORT_GRACE_MS && !record.awaits_poll(one.node, limit_ms))
        };
        let due: Vec<&Recovery> =
            all.iter().filter(|one| !self.first.is_in_time(one)).filter(is_due).collect();
        self.missed(record, &due, healed_ms)
    }

    fn passed(&self, record: &Record<'_>, all: &[Recovery], healed_ms: u64) -> Option<Ruling> {
        let evidence = record.evidence(&[Need::Proof(self.fault), Need::Heal(self.fault)]).ok()?;
        if let Some(block) = self.old?.doubtful()
            && let Some(one) = all.iter().find(|one| !self.first_certain.is_in_time(one))
        {
            let is_over = record.at_end || record.now_ms >= one.window.to_ms + REPORT_GRACE_MS;
            let name = record.nodes.name(one.node);
            let doubt = format!("it may be from before the heal, and {name} had no higher one in time");
            let problem = block.problem(record, &doubt).on_nodes([name]);
            return is_over.then(|| Ruling::invalid_because(problem).missed_at(one.window.to_ms));
        }
        if let Some(problem) = self.wiped_before_recovery(record) {
            return Some(Ruling::invalid_because(problem));
        }
        let slowest_ms = all.iter().filter_map(|one| one.took_ms).max().unwrap_or_default();
        let nodes = if all.len() < record.nodes.list.len() { "every honest node" } else { "every node" };
        let mut detail = format!("{nodes} finalized a new block {} after the heal", seconds(slowest_ms));
        let limit_ms = healed_ms + self.within_ms;
        if all.iter().any(|one| one.window.to_ms > limit_ms) {
            detail.push_str(", or after the other faults that blocked it");
        }
        let windows = all.iter().map(|one| one.window);
        Some(
            Ruling::passed(evidence, detail, Some(slowest_ms))
                .unless_all_paused(windows, limit_ms, "recover"),
        )
    }

    /// Returns a problem if a `join` has deleted what a crash left, before the node had shown that it can run on it.
    fn wiped_before_recovery(&self, record: &Record<'_>) -> Option<Problem> {
        let own = &record.faults[self.fault];
        let crash = own.plan.effect.process().filter(|crash| crash.what.is_kill())?;
        record.faults.iter().filter(|other| other.requested_at_ms > own.requested_at_ms).find_map(|other| {
            let join = other.plan.effect.process().filter(|it| it.what == NodeFault::Join)?;
            let down_ms = other.applied_at_ms?;
            let is_late = |node: &&NodeIndex| self.first.time(**node).is_some_and(|time| time.latest_ms() > down_ms);
            let name = record.nodes.name(*crash.nodes.iter().filter(|node| join.nodes.contains(node)).find(is_late)?);
            let text = format!(
                "`{}` has deleted the data of {name} before it had a new block: start that fault with `after` and \
                 `awaits: progress`",
                other.plan.id
            );
            Some(Problem::new(Reason::AllNodesHeld, text).on_nodes([name]))
        })
    }

    /// Returns the ruling for the nodes in `due`, whose limits have expired.
    fn missed(&self, record: &Record<'_>, due: &[&Recovery], healed_ms: u64) -> Option<Ruling> {
        let node = |one: &Recovery| &record.nodes.list[one.node];
        let (unsure, sure): (Vec<&Recovery>, Vec<&Recovery>) =
            due.iter().partition(|one| self.may_be_back_unseen(record, one, healed_ms));
        let Some(worst) = sure.iter().max_by_key(|one| one.took_ms.unwrap_or(u64::MAX)) else {
            let is_given_up = unsure.iter().any(|one| record.now_ms >= one.window.to_ms + UNWATCHED_MS);
            let nodes: Vec<_> = unsure.into_iter().map(node).collect();
            return is_given_up.then(|| {
                Ruling::invalid_because(record.not_watched(&nodes, Span::new(healed_ms, record.now_ms)))
            });
        };
        let since = worst.pauses.origin(Span::new(healed_ms, worst.window.to_ms));
        let without_block = || sure.iter().filter(|one| one.took_ms.is_none()).map(|one| node(one));
        let detail = if let Some(took_ms) = worst.took_ms {
            format!("{} finalized a new block only {} after {since}", node(worst).name, seconds(took_ms))
        } else {
            let names =
                without_block().map(|it| format!("{}{}", it.name, if it.up { "" } else { " (not running)" }));
            format!("no new final block within {} of {since} on {}", seconds(self.within_ms), listed(names))
        };
        let named = without_block().chain([node(worst)]).map(|node| &node.name);
        let miss = Problem::new(Reason::NotRecovered, detail).on_nodes(named);
        Some(Ruling::late(record, self.delay(record, worst, healed_ms), miss).measured(worst.took_ms))
    }

    /// Returns whether a node was not watched, so that neither its silence nor the arrival of its block counts. The same
    /// is true if its API is behind, or if another fault suspended it before a poll could show the block.
    fn may_be_back_unseen(&self, record: &Record<'_>, one: &Recovery, healed_ms: u64) -> bool {
        let node = &record.nodes.list[one.node];
        let had_gap = |span| record.history.was(one.node, Condition::Unwatched, span);
        let was_unwatched = had_gap(Span::new(healed_ms, one.window.to_ms));
        let was_interrupted = record.was_suspended_unread(one.node, Span::new(healed_ms, one.window.to_ms));
        if let Some(time) = self.first.time(one.node) {
            return was_unwatched
                || (was_interrupted && time.hidden.is_some())
                || node.unseen.is_catching_up(time.latest_ms())
                || matches!(time.may_be_before(one.window.to_ms), Some(Doubt::Unwatched(_)));
        }
        let is_suspended = record.is_suspended(one.node);
        // A gap hides when a node got its block. It cannot hide that the node still has none long afterwards.
        let has_caught_up = record.now_ms >= one.window.to_ms + UNWATCHED_MS
            && node.backlog.is_none()
            && !had_gap(record.lately());
        let has_advanced = node.last_final_at_ms > Some(record.lately().from_ms);
        !(node.is_watched() || node.is_known_down() || is_suspended)
            || (node.unseen.is_catching_up(record.now_ms) && (has_advanced || !has_caught_up))
            || (was_unwatched && !has_caught_up)
            || (was_interrupted && (is_suspended || !has_caught_up))
    }

    /// Returns the delay of the slowest node. The delay goes on while any node has not recovered, even one
    /// that still has time.
    fn delay(&self, record: &Record<'_>, worst: &Recovery, healed_ms: u64) -> Delay {
        let so_far_ms = worst.pauses.counted_ms(Span::new(healed_ms, record.now_ms));
        let by_ms = worst.took_ms.unwrap_or(so_far_ms).saturating_sub(self.within_ms);
        let awaited = || record.honest().filter(|(index, _)| self.first.time(*index).is_none());
        let lately_ms = record.now_ms.saturating_sub(FINAL_AUDIT_MS);
        Delay {
            awaited: awaited().map(|(index, _)| index).collect(),
            limit_ms: self.within_ms,
            hindrance: awaited()
                .all(|(_, node)| node.last_final_at_ms > Some(lately_ms))
                .then_some(CATCHING_UP),
            poll_lag_ms: self
                .first
                .time(worst.node)
                .map_or(record.nodes.list[worst.node].polls.lag_ms, |time| time.read.lasts_ms()),
            ..Delay::new(record, worst.window, by_ms)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that was cut off first fetches the blocks that the others finalized meanwhile.
    #[test]
    fn only_heights_above_those_before_the_heal_count_as_recovery() {
        let mut recover = Recover::new(Duration::from_secs(5), 0);
        recover.heal_requested(0, 20);
        let mut see = |node, height, at_ms| {
            recover.see_blocks(&[Fresh { node, height, time: BlockTime::exact(at_ms) }], 2_000);
            recover.first.time(0).map(BlockTime::latest_ms)
        };
        assert_eq!(see(0, 20, 2_100), None, "catching up is not progress");
        assert_eq!(see(0, 21, 2_150), Some(2_150));
        assert_eq!(see(1, 21, 1_900), None, "that block turns out to be from before the heal");
        assert_eq!(see(0, 22, 2_200), Some(2_200));
        assert_eq!(see(0, 23, 2_300), Some(2_200), "the first one counts");
    }
}
