//! `recover`: within a time limit after a fault's heal, every node finalizes a block that is higher than all
//! blocks that were final before the heal. A node's limit is paused while other faults suspend it or cut it
//! off.

use std::{collections::BTreeMap, time::Duration};

use netsplit_spec::{NodeIndex, units::format_duration};
use serde::{Deserialize, Serialize};

use super::{
    delay::{CATCHING_UP, Delay},
    pauses::Pauses,
    ruling::Ruling,
};
use crate::experiment::{
    Problem, Reason,
    evidence::Need,
    limits::{FINAL_AUDIT_MS, REPORT_GRACE_MS, UNWATCHED_MS},
    log::{listed, seconds},
    nodes::Fresh,
    read_lag::LaggedBlock,
    record::Record,
    relapses::Relapse,
    span::Span,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recover {
    pub within_ms: u64,
    pub fault: usize,
    /// The highest final height when the heal began.
    target: Option<u64>,
    /// For each node, when it first finalized a block above the target.
    back_ms: Vec<Option<u64>>,
    pauses: Pauses,
    /// The height of each block of `back_ms`: a late report may still raise the target above it.
    back_heights: BTreeMap<NodeIndex, u64>,
    /// The node of a block that has raised the target, though it may be from after the heal.
    untimed: Option<NodeIndex>,
    /// The highest block that seems to be from after the heal only because it may have been read late.
    lagged: Option<LaggedBlock>,
    /// When each node first finalized a block above `lagged`.
    past_lagged_ms: BTreeMap<NodeIndex, u64>,
}

/// One honest node's recovery.
#[derive(Clone, Copy)]
struct Recovery {
    node: NodeIndex,
    /// The time that the node has to recover.
    window: Span,
    back_ms: Option<u64>,
    /// The time from the heal until `back_ms`, excluding pauses.
    took_ms: Option<u64>,
}

impl Recovery {
    fn is_in_time(self) -> bool {
        self.back_ms.is_some_and(|back_ms| back_ms <= self.window.to_ms)
    }
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("recover within {} of the heal of `{fault}`", format_duration(within))
}

impl Recover {
    pub fn new(within: Duration, fault: usize, nodes: usize) -> Self {
        Self {
            within_ms: within.as_millis() as u64,
            fault,
            target: None,
            back_ms: vec![None; nodes],
            pauses: Pauses::default(),
            back_heights: BTreeMap::new(),
            untimed: None,
            lagged: None,
            past_lagged_ms: BTreeMap::new(),
        }
    }

    pub fn heal_requested(&mut self, healed: usize, height: u64) {
        if self.fault == healed {
            self.target.get_or_insert(height);
        }
    }

    pub fn may_have_seen_replay(&self) -> bool {
        self.lagged.is_some_and(|block| block.suspended_node.is_some() && Some(block.height) > self.target)
    }

    pub fn forget_above(&mut self, height: u64) {
        self.target = self.target.min(Some(height));
        self.lagged = self.lagged.filter(|block| block.height <= height);
    }

    pub fn see(&mut self, record: &Record<'_>, fresh: &[Fresh]) {
        let fault = &record.faults[self.fault];
        let Some(mut heal_ms) = fault.heal_requested_at_ms else { return };
        // An old version that is slow to exit keeps finalizing, so nothing counts before the new one has
        // started.
        if fault.plan.effect.upgrade().is_some() {
            let Some(started_ms) = fault.healed_at_ms else { return self.see_blocks(fresh, u64::MAX) };
            heal_ms = started_ms;
        }
        self.see_blocks(fresh, heal_ms);
        self.see_lagged(fresh, heal_ms);
        let is_blocked = record.blocked_nodes(self.fault);
        for (node, _) in record.honest() {
            let is_in_doubt = self.lagged.is_some() && !self.past_lagged_ms.contains_key(&node);
            if is_blocked[node] && (self.back_ms[node].is_none() || is_in_doubt) {
                self.pauses.add(node, record.step());
            }
        }
    }

    fn see_lagged(&mut self, fresh: &[Fresh], heal_ms: u64) {
        let Some(lagged) = LaggedBlock::highest(self.lagged, fresh, heal_ms, Fresh::longest_lag_ms) else {
            return;
        };
        if self.lagged.replace(lagged) != Some(lagged) {
            self.past_lagged_ms.clear();
        }
        for block in fresh.iter().filter(|block| block.height > lagged.height) {
            self.past_lagged_ms.entry(block.node).or_insert(block.at_ms);
        }
    }

    fn see_blocks(&mut self, fresh: &[Fresh], heal_ms: u64) {
        for block in fresh.iter().filter(|block| block.earliest_ms < heal_ms) {
            if Some(block.height) > self.target {
                self.target = Some(block.height);
                self.untimed = Some(block.node);
            }
            if Some(block.height) == self.target && block.at_ms < heal_ms {
                self.untimed = None;
            }
        }
        let target = self.target.unwrap_or_default();
        for (node, _) in self.back_heights.extract_if(.., |_, height| *height <= target) {
            self.back_ms[node] = None;
        }
        for block in fresh.iter().filter(|block| block.height > target) {
            if self.back_ms[block.node].is_none() {
                self.back_ms[block.node] = Some(block.at_ms);
                self.back_heights.insert(block.node, block.height);
            }
        }
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let healed_ms = record.faults[self.fault].healed_at_ms?;
        let recovery = |(node, _)| {
            let back_ms: Option<u64> = self.back_ms[node];
            Recovery {
                node,
                window: self.pauses.window(node, healed_ms, self.within_ms),
                back_ms,
                took_ms: back_ms.map(|back_ms| self.pauses.counted_ms(node, Span::new(healed_ms, back_ms))),
            }
        };
        let all: Vec<Recovery> = record.honest().map(recovery).collect();
        let left: Vec<Recovery> = all.iter().copied().filter(|one| !one.is_in_time()).collect();
        if left.is_empty() {
            return self.passed(record, &all, healed_ms);
        }
        let is_due = |one: &Recovery| {
            let limit_ms = one.window.to_ms;
            one.back_ms.is_some()
                || (record.now_ms >= limit_ms + REPORT_GRACE_MS && !record.awaits_poll(one.node, limit_ms))
        };
        let due: Vec<Recovery> = left.into_iter().filter(is_due).collect();
        self.missed(record, &due, healed_ms)
    }

    fn passed(&self, record: &Record<'_>, all: &[Recovery], healed_ms: u64) -> Option<Ruling> {
        let evidence = record.evidence(&[Need::Proof(self.fault), Need::Heal(self.fault)]).ok()?;
        // A block that may be from before the heal proves nothing, so each node needs a higher one in time.
        let is_in_doubt = |one: &&Recovery| {
            self.past_lagged_ms.get(&one.node).is_none_or(|at_ms| *at_ms > one.window.to_ms)
        };
        if let Some(block) = self.lagged.filter(|block| Some(block.height) > self.target)
            && let Some(one) = all.iter().find(is_in_doubt)
        {
            let is_over = record.at_end || record.now_ms >= one.window.to_ms + REPORT_GRACE_MS;
            let name = record.nodes.name(one.node);
            let doubt = format!("it may be from before the heal, and {name} had no higher one in time");
            let problem = match block.suspended_node {
                Some(node) => record.unseen_before_suspension(node, block.height, &doubt),
                None => record.read_late(Span::new(healed_ms.min(block.at_ms), block.at_ms), &doubt),
            };
            let problem = problem.on_nodes([name]);
            return is_over.then(|| Ruling::invalid_because(problem).missed_at(one.window.to_ms));
        }
        let slowest_ms = all.iter().filter_map(|one| one.took_ms).max().unwrap_or_default();
        let nodes = if all.len() < record.nodes.list.len() { "every honest node" } else { "every node" };
        let mut detail = format!("{nodes} finalized a new block {} after the heal", seconds(slowest_ms));
        if all.iter().any(|one| one.window.to_ms > healed_ms + self.within_ms) {
            detail.push_str(", or after the other faults that blocked it");
        }
        let limit = Span::new(healed_ms, healed_ms + self.within_ms);
        let passed = Ruling::passed(evidence, detail, Some(slowest_ms));
        Some(self.pauses.unless_all_suspended(record, limit, "recover", passed))
    }

    /// Returns the ruling for the nodes in `due`, whose limits have expired.
    fn missed(&self, record: &Record<'_>, due: &[Recovery], healed_ms: u64) -> Option<Ruling> {
        let node = |one: &Recovery| &record.nodes.list[one.node];
        // If a node was not watched, neither its silence nor the arrival time of its reports counts.
        let is_disconnected = |one: &Recovery| {
            !(node(one).is_watched() || node(one).is_known_down() || record.is_suspended(one.node))
        };
        let had_gap = |one: &Recovery| {
            record.gaps.nodes(Span::new(healed_ms, one.window.to_ms)).any(|other| other == one.node)
        };
        // A gap hides when a node got its block. It cannot hide that the node still has none long afterwards.
        let has_caught_up = |one: &Recovery| {
            record.now_ms >= one.window.to_ms + UNWATCHED_MS
                && node(one).backlog.is_none()
                && record.gaps.nodes(record.lately()).all(|other| other != one.node)
        };
        let is_unsure = |one: &Recovery| match one.back_ms {
            Some(_) => had_gap(one),
            None => is_disconnected(one) || (had_gap(one) && !has_caught_up(one)),
        };
        let (unsure, sure): (Vec<Recovery>, Vec<Recovery>) = due.iter().copied().partition(is_unsure);
        let Some(worst) = sure.iter().max_by_key(|one| one.took_ms.unwrap_or(u64::MAX)) else {
            let is_given_up = unsure.iter().any(|one| record.now_ms >= one.window.to_ms + UNWATCHED_MS);
            let nodes: Vec<_> = unsure.iter().map(node).collect();
            return is_given_up.then(|| {
                Ruling::invalid_because(record.not_watched(&nodes, Span::new(healed_ms, record.now_ms)))
            });
        };
        if let Some(node) = self.untimed {
            return Some(Ruling::invalid_because(record.untimed(node)));
        }
        let since = self.pauses.origin(worst.node, Span::new(healed_ms, worst.window.to_ms));
        let detail = if let Some(took_ms) = worst.took_ms {
            format!("{} finalized a new block only {} after {since}", node(worst).name, seconds(took_ms))
        } else {
            let name = |one: &Recovery| {
                if node(one).up {
                    node(one).name.clone()
                } else {
                    format!("{} (not running)", node(one).name)
                }
            };
            let names = listed(sure.iter().filter(|one| one.back_ms.is_none()).map(name));
            format!("no new final block within {} of {since} on {names}", seconds(self.within_ms))
        };
        let delay = self.delay(record, worst, healed_ms);
        let is_named = |one: &&Recovery| one.node == worst.node || one.back_ms.is_none();
        let miss = Problem::new(Reason::NotRecovered, detail)
            .on_nodes(sure.iter().filter(is_named).map(|one| &node(one).name));
        Some(Ruling::late(record, delay, miss).measured(worst.took_ms))
    }

    /// Returns the miss by a node that had a block after this fault, and then stood still for too long.
    pub fn relapse_after(&self, fault: usize, record: &Record<'_>) -> Option<Ruling> {
        let allowed_ms = record.relapses.allowed_ms(self.within_ms);
        let is_too_long = |relapse: &Relapse| relapse.still.lasts_ms() > allowed_ms;
        let Some(relapse) = record.relapses.proven_after(fault).filter(is_too_long) else {
            let relapse = record.relapses.possible_after(fault).filter(is_too_long)?;
            let problem = relapse
                .problem(record, fault, Reason::NodeNotWatched, "may have stopped")
                .reworded(|text| format!("{text}, and no answer for a part of that time"));
            let ruling =
                Ruling::invalid_because(problem.with_excuse(record.invalidating_cause(relapse.still)));
            return Some(ruling.measured(Some(relapse.still.lasts_ms())));
        };
        let still = relapse.still;
        let window = Span::new(still.from_ms, still.from_ms + allowed_ms);
        let delay = Delay { until_ms: still.to_ms, ..Delay::new(record, window, still.to_ms - window.to_ms) };
        let miss = relapse.problem(record, fault, Reason::NotRecovered, "stopped");
        Some(Ruling::late(record, delay, miss).measured(Some(still.lasts_ms())))
    }

    /// Returns the delay of the slowest node. The delay goes on while any node has not recovered, even one
    /// that still has time.
    fn delay(&self, record: &Record<'_>, worst: &Recovery, healed_ms: u64) -> Delay {
        let so_far_ms = self.pauses.counted_ms(worst.node, Span::new(healed_ms, record.now_ms));
        let by_ms = worst.took_ms.unwrap_or(so_far_ms).saturating_sub(self.within_ms);
        let awaited = || record.honest().filter(|(index, _)| self.back_ms[*index].is_none());
        let lately_ms = record.now_ms.saturating_sub(FINAL_AUDIT_MS);
        Delay {
            awaited: awaited().map(|(index, _)| index).collect(),
            limit_ms: self.within_ms,
            hindrance: awaited()
                .all(|(_, node)| node.last_final_at_ms > Some(lately_ms))
                .then_some(CATCHING_UP),
            poll_lag_ms: record.nodes.list[worst.node].polls.lag_ms,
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
        let mut recover = Recover::new(Duration::from_secs(5), 0, 2);
        recover.heal_requested(0, 20);
        let mut see = |node, height, at_ms| {
            recover
                .see_blocks(&[Fresh { node, height, earliest_ms: at_ms, at_ms, ..Fresh::default() }], 2_000);
            recover.back_ms[0]
        };
        assert_eq!(see(0, 20, 2_100), None, "catching up is not progress");
        assert_eq!(see(0, 21, 2_150), Some(2_150));
        assert_eq!(see(1, 21, 1_900), None, "that block turns out to be from before the heal");
        assert_eq!(see(0, 22, 2_200), Some(2_200));
        assert_eq!(see(0, 23, 2_300), Some(2_200), "the first one counts");
    }

    #[test]
    fn the_target_has_a_time_once_a_node_has_reported_it_from_before_the_heal() {
        let mut recover = Recover::new(Duration::from_secs(5), 0, 5);
        recover.heal_requested(0, 20);
        let mut see = |node, height, earliest_ms, at_ms| {
            recover.see_blocks(&[Fresh { node, height, earliest_ms, at_ms, ..Fresh::default() }], 2_000);
            recover.untimed
        };
        assert_eq!(see(0, 22, 2_000, 2_000), None, "a block at the heal is a new one");
        assert_eq!(see(1, 21, 1_000, 2_500), Some(1));
        assert_eq!(see(2, 20, 1_500, 1_500), Some(1), "another block");
        assert_eq!(see(3, 21, 1_000, 2_000), Some(1), "it may be from after the heal");
        assert_eq!(see(4, 21, 1_900, 1_900), None);
    }
}
