//! `converge`: within a time limit after a fault's heal, the best branches of all nodes share a block that is
//! higher than every block from before the heal.
//!
//! A node's limit is paused while other faults suspend it or cut it off. Before its limit expires, the node
//! has to agree with all nodes that have had at least as much time. The expectation is met once all honest
//! nodes agree at the same moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use netsplit_spec::{NodeIndex, units::format_duration};
use serde::{Deserialize, Serialize};

use super::{delay::Delay, pauses::Pauses, ruling::Ruling};
use crate::experiment::{
    Branches, NodeObserved, Observed, Problem, Reason,
    limits::{UNREAD_MS, UNWATCHED_MS},
    log::{listed, seconds},
    record::{
        faults::history::Condition,
        nodes::block_time::{Doubt, Fresh, OldBlocks},
        view::Record,
    },
    rules::evidence::Need,
    span::Span,
};

const MAY_BE_OLD: &str = "it may be from before the heal, and the nodes agreed on no higher one in time";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Converge {
    within_ms: u64,
    pub fault: usize,
    /// The blocks from before the heal, whether or not they are final.
    old: OldBlocks,
    seen: Branches,
    /// The nodes that have converged, in time or not, and how long each took.
    took_ms: BTreeMap<NodeIndex, u64>,
    /// A node whose blocks a new operator was still reading, and the last step at which that prevented
    /// judging.
    unread: Option<(NodeIndex, u64)>,
    /// When each node first agreed on a block that may be new. Only this can show that the node was late.
    first: BTreeMap<NodeIndex, Agreed>,
    /// Whether all honest nodes have agreed at one moment, but only on a block that may be from before the
    /// heal.
    is_in_doubt: bool,
    /// The nodes that have answered a poll that was sent after the heal.
    polled: BTreeSet<NodeIndex>,
    /// When the oldest of the polls was sent that last showed the nodes not to agree.
    apart_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Agreed {
    took_ms: u64,
    /// How much earlier the node may have agreed, because polls were slow.
    lag_ms: u64,
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("converge within {} of the heal of `{fault}`", format_duration(within))
}

impl Converge {
    pub fn new(within: Duration, fault: usize) -> Self {
        Self {
            within_ms: within.as_millis() as u64,
            fault,
            old: OldBlocks::default(),
            seen: Branches::default(),
            took_ms: BTreeMap::new(),
            unread: None,
            first: BTreeMap::new(),
            is_in_doubt: false,
            polled: BTreeSet::new(),
            apart_ms: None,
        }
    }

    pub fn see(&mut self, record: &Record<'_>, observed: &Observed, fresh: &[Fresh]) {
        self.seen = observed.branches;
        if record.catches_up() {
            let unread = record.honest().find(|(_, node)| node.backlog.is_some());
            self.unread = unread.map(|(node, _)| (node, record.now_ms));
        }
        let Some(healed_ms) = record.faults[self.fault].healed_at_ms else {
            // Branches are polled and may be stale. Final blocks are streamed, and each has `depth` blocks
            // above it.
            let implied = record.nodes.height + u64::from(record.finality.depth);
            self.old.height = self.old.height.max(observed.branches.top).max(implied);
            return;
        };
        self.see_replays(record, healed_ms);
        self.see_late_reports(record, fresh, healed_ms);
        if record.finality.depth == 0 {
            self.see_first_polls(record, observed, healed_ms);
        }
        self.is_in_doubt |= (self.old.height + 1..=self.old.highest()).contains(&self.seen.agreed);
        let free = self.free_nodes(record, healed_ms);
        let lag_ms = self.poll_lag_ms(record);
        let waiting = free.iter().filter(|(node, _)| !self.took_ms.contains_key(node));
        let times: BTreeSet<u64> = waiting.map(|(_, used_ms)| *used_ms).collect();
        for took_ms in times {
            let group = nodes_that_used(&free, took_ms);
            if !self.do_agree(record, observed, &group, self.old.height) {
                continue;
            }
            let is_certain = self.do_agree(record, observed, &group, self.old.highest());
            for (node, _) in free.iter().filter(|(_, used_ms)| **used_ms == took_ms) {
                self.first.entry(*node).or_insert(Agreed { took_ms, lag_ms });
                if is_certain {
                    self.took_ms.entry(*node).or_insert(took_ms);
                }
            }
        }
        if self.seen.agreed <= self.old.height {
            let running = free.keys().map(|node| &record.nodes.list[*node]).filter(|node| node.up);
            self.apart_ms = running.filter_map(|node| node.polls.read_until_ms).min();
        }
    }

    /// Handles blocks from before the heal that are reported in the step that sees the heal, or later.
    fn see_late_reports(&mut self, record: &Record<'_>, fresh: &[Fresh], healed_ms: u64) {
        for block in fresh {
            let top = block.height + u64::from(record.finality.depth);
            // The times of nodes that have converged already cannot be measured again.
            if self.took_ms.is_empty() {
                self.old.see(top, block.time, healed_ms);
            } else if let Some(why) = block.time.may_be_before(healed_ms) {
                self.old.doubt(
                    top,
                    if block.time.latest_ms() < healed_ms { Doubt::Unwatched(block.node) } else { why },
                );
            }
        }
    }

    /// Marks the blocks of a replay as doubtful. Branches show a replayed block before it is final, and
    /// before its report arrives.
    fn see_replays(&mut self, record: &Record<'_>, healed_ms: u64) {
        for (index, node) in record.honest().filter(|(index, node)| node.up && !record.is_suspended(*index)) {
            if let Some(replay) = node.unseen.replay.filter(|replay| replay.since_ms < healed_ms) {
                self.old.doubt(replay.head, Doubt::Suspended(index));
            }
        }
    }

    /// Marks the heads in the first polls after the heal as doubtful. If the head does not follow from the
    /// final height, as with epochs, only polls show when a block was made.
    fn see_first_polls(&mut self, record: &Record<'_>, observed: &Observed, healed_ms: u64) {
        for (index, node) in record.honest() {
            if let Some(seen) = observed.node(index, &node.name)
                && let Some(asked_at_ms) = seen.branch_asked_at_ms
                && !self.polled.contains(&index)
            {
                self.old
                    .doubt(seen.branch.iter().map(|block| block.height).max().unwrap_or(0), Doubt::FirstPoll);
                self.polled.extend((asked_at_ms >= healed_ms).then_some(index));
            }
        }
    }

    pub fn forget_above(&mut self, top: u64) {
        self.old.forget_above(top);
    }

    fn pauses(&self, record: &Record<'_>, node: NodeIndex) -> Pauses {
        Pauses::of(record, node, Condition::BlockedWithout(self.fault))
    }

    /// Returns the honest nodes whose limit is running now, and how much of it each has used.
    fn free_nodes(&self, record: &Record<'_>, healed_ms: u64) -> BTreeMap<NodeIndex, u64> {
        let since_heal = Span::new(healed_ms, record.now_ms);
        let free = record
            .honest()
            .map(|(node, _)| node)
            .filter(|node| !record.history.is(*node, Condition::BlockedWithout(self.fault)));
        free.map(|node| (node, self.pauses(record, node).counted_ms(since_heal))).collect()
    }

    /// Returns whether the nodes of `group` have a block above `target` in common.
    fn do_agree(&self, record: &Record<'_>, observed: &Observed, group: &[NodeIndex], target: u64) -> bool {
        if !group.iter().all(|node| record.nodes.list[*node].is_watched()) {
            return false;
        }
        let all_agree = self.seen.agreed > target;
        if all_agree || group.len() == record.honest().count() {
            return all_agree;
        }
        let find = |node: &NodeIndex| observed.node(*node, record.nodes.name(*node));
        let group: Vec<&NodeObserved> = group.iter().filter_map(find).collect();
        let mut new_blocks =
            group.iter().take(1).flat_map(|first| &first.branch).filter(|block| block.height > target);
        group.iter().all(|node| node.final_height > target)
            || new_blocks.any(|block| group.iter().all(|node| node.branch.contains(block)))
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let healed_ms = record.faults[self.fault].healed_at_ms?;
        let since_heal = Span::new(healed_ms, record.now_ms);
        let free = self.free_nodes(record, healed_ms);
        let took = |(node, used_ms): (&NodeIndex, &u64)| (*node, *self.took_ms.get(node).unwrap_or(used_ms));
        let late = free.iter().map(took).filter(|(_, used_ms)| *used_ms > self.within_ms);
        let is_in_doubt =
            |node: &NodeIndex| self.first.get(node).is_some_and(|first| first.took_ms <= self.within_ms);
        let limit = |node: NodeIndex| self.pauses(record, node).window(healed_ms, self.within_ms);
        let was_interrupted =
            |node: NodeIndex| record.was_suspended_unread(node, Span::new(healed_ms, limit(node).to_ms));
        let least_excused = |(node, _): &(NodeIndex, u64)| {
            (is_in_doubt(node), was_interrupted(*node), self.first.contains_key(node))
        };
        if let Some((node, used_ms)) = late.min_by_key(least_excused) {
            if let Some(block) = self.old.doubtful().filter(|_| is_in_doubt(&node)) {
                return Some(Ruling::invalid_because(block.problem(record, MAY_BE_OLD)));
            }
            let limit = limit(node);
            let first = self.first.get(&node).copied().filter(|_| !is_in_doubt(&node));
            // The node may have agreed before its suspension, and shows that once it has replayed its blocks.
            let may_replay = was_interrupted(node) && record.now_ms < limit.to_ms + UNWATCHED_MS;
            if first.is_none() && (may_replay || record.awaits_polls(limit.to_ms)) {
                return None;
            }
            if may_replay {
                return Some(Ruling::invalid_because(record.not_watched(&[&record.nodes.list[node]], limit)));
            }
            let agreed = first.unwrap_or(Agreed { took_ms: used_ms, lag_ms: self.poll_lag_ms(record) });
            let used_ms = agreed.took_ms;
            let window = Span::new(limit.from_ms, record.now_ms);
            let after =
                format!("{} after {}", seconds(used_ms), self.pauses(record, node).origin(since_heal));
            // Nodes that are still suspended count too. Otherwise this miss would hide that they never
            // converge.
            let goes_on = record.honest().any(|(node, _)| !self.took_ms.contains_key(&node));
            let delay = self.delay(record, window, agreed, goes_on);
            return Some(self.missed(record, &nodes_that_used(&free, used_ms), delay, &after));
        }
        if free.len() < record.honest().count() {
            return None;
        }
        // Nodes that converged at different times may still be on different branches.
        let all: Vec<NodeIndex> = free.into_keys().collect();
        let pause_ends = all.iter().filter_map(|node| self.pauses(record, *node).end_of_last_longer_than(0));
        let all_free = Span::new(pause_ends.fold(healed_ms, u64::max), record.now_ms);
        if all_free.lasts_ms() > self.within_ms {
            if let Some(block) = self.old.doubtful().filter(|_| self.is_in_doubt) {
                return Some(Ruling::invalid_because(block.problem(record, MAY_BE_OLD)));
            }
            let origin = if all_free.from_ms > healed_ms { "the other faults" } else { "the heal" };
            let after = format!("{} after {origin}", seconds(all_free.lasts_ms()));
            let agreed = Agreed { took_ms: all_free.lasts_ms(), lag_ms: self.poll_lag_ms(record) };
            let delay = self.delay(record, all_free, agreed, self.seen.agreed <= self.old.height);
            return Some(self.missed(record, &all, delay, &after));
        }
        let evidence = record.evidence(&[Need::Proof(self.fault), Need::Streams]).ok()?;
        let is_met =
            self.seen.agreed > self.old.highest() && record.honest().all(|(_, node)| node.is_watched());
        let (slowest, took_ms) =
            self.took_ms.iter().max_by_key(|(_, took_ms)| **took_ms).filter(|_| is_met)?;
        if all.len() < 2 {
            let detail = "the testnet has one honest node, which can only agree with itself: add another";
            return Some(Ruling::invalid(Reason::BlocksNotCompared, detail));
        }
        let converged_ms = self.pauses(record, *slowest).window(healed_ms, *took_ms).to_ms;
        let origin = self.pauses(record, *slowest).origin(Span::new(healed_ms, converged_ms));
        let detail = self.agreement(&format!("{} after {origin}", seconds(*took_ms)));
        let windows = all.iter().map(|node| self.pauses(record, *node).window(healed_ms, self.within_ms));
        let passed = Ruling::passed(evidence, detail, Some(*took_ms));
        Some(passed.unless_all_paused(windows, healed_ms + self.within_ms, "converge"))
    }

    /// Returns how long the nodes may already have agreed without a poll showing it.
    fn poll_lag_ms(&self, record: &Record<'_>) -> u64 {
        let lag_ms = record.nodes.poll_lags_ms().max().unwrap_or(0);
        // Branches come with a node's status, which a slow node can delay for longer than its blocks.
        let unread_ms = self.apart_ms.map_or(0, |at_ms| record.now_ms.saturating_sub(at_ms));
        if lag_ms > 0 || unread_ms > UNREAD_MS { lag_ms.max(unread_ms) } else { 0 }
    }

    fn delay(&self, record: &Record<'_>, window: Span, agreed: Agreed, goes_on: bool) -> Delay {
        let delay = Delay::new(record, window, agreed.took_ms - self.within_ms);
        Delay { poll_lag_ms: agreed.lag_ms, ..delay }.awaiting_chain(record, self.within_ms, goes_on)
    }

    /// Returns the ruling for a `group` of nodes that have not agreed in time.
    fn missed(&self, record: &Record<'_>, group: &[NodeIndex], delay: Delay, after: &str) -> Ruling {
        let nodes = || group.iter().map(|node| &record.nodes.list[*node]);
        // A node whose stream has only just returned may have agreed in time.
        let unread = self.unread.filter(|(_, at_ms)| *at_ms >= record.last_step_ms);
        let has_just_returned = || {
            nodes().find(|node| node.backlog.is_some()).or(unread.map(|(node, _)| &record.nodes.list[node]))
        };
        let unwatched = nodes().find(|node| !node.is_watched());
        let (detail, named) = match unwatched
            .or_else(|| has_just_returned().filter(|_| record.interference(delay.window).is_none()))
        {
            Some(node) if !node.is_known_down() => {
                return Ruling::invalid_because(record.not_watched(&[node], delay.window));
            }
            Some(node) => (format!("{} does not run", node.name), vec![&node.name]),
            None if self.seen.agreed > self.old.height => (self.agreement(after), Vec::new()),
            None if group.len() < record.honest().count() => {
                let names = listed(nodes().map(|node| node.name.clone()));
                let text = format!("{names} had no block above {} in common {after}", self.old.height);
                (text, nodes().map(|node| &node.name).collect())
            }
            None => (format!("{}, and on none above {}", self.agreement(after), self.old.height), Vec::new()),
        };
        Ruling::late(record, delay, Problem::new(Reason::NotConverged, detail).on_nodes(named))
    }

    fn agreement(&self, after: &str) -> String {
        let Branches { top, agreed, .. } = self.seen;
        format!("the nodes agree on block {agreed}, at depth {}, {after}", top.saturating_sub(agreed))
    }
}

/// Returns the nodes that have used at least `time_ms` of their limit.
fn nodes_that_used(free: &BTreeMap<NodeIndex, u64>, time_ms: u64) -> Vec<NodeIndex> {
    free.iter().filter(|(_, used_ms)| **used_ms >= time_ms).map(|(node, _)| *node).collect()
}
