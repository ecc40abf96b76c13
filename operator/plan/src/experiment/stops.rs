//! Tracks the nodes that stand still. A *stop* is a time without a new block that is longer than any limit allows.
//!
//! A node's standstill is observed in three ways:
//! - Its next block ends it. Such a stop counts against the fault that was healed last before it, or else a longer
//!   `settle` or a later restart could turn a failure into a pass.
//! - It answers the final audit with the same height again and again, although it is behind.
//! - It does not answer at all. The module `hangs` decides when that proves anything.

mod blame;
mod hangs;

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use self::{
    blame::{Blame, Surroundings},
    hangs::Silence,
};
use super::{
    NodeObserved, Observed, Problem, Reason,
    block_time::Fresh,
    limits::{AUDIT_FINALITIES, FINAL_AUDIT_MS},
    log::{listed, seconds},
    record::Record,
    span::Span,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stops {
    nodes: Vec<Standstill>,
    /// The value of [`Record::stop_ms`] at the first heal. Repeated stops would otherwise become the usual pause.
    least_ms: Option<u64>,
    /// The longest stop that has ended after each fault, by the fault's index.
    proven: BTreeMap<usize, Ended>,
    /// The same, but including the time in which the node was not read, or which only an unlikely cause excuses.
    possible: BTreeMap<usize, Ended>,
    /// A node that was allowed to exit, and was down during the final audit. It may have been another node's only
    /// peer, or the only node with the newest blocks.
    down_node: Option<NodeIndex>,
    /// Whether the timeline has said that the run waits for a silent node.
    pub is_hang_announced: bool,
}

/// What is known about one node since its last block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Standstill {
    since_ms: Option<u64>,
    /// By how much slow polls may have delayed that block, so that the standstill began earlier.
    lag_ms: u64,
    /// When the node last ended an unusual pause, with which it may have delayed the nodes behind it.
    slow_until_ms: Option<u64>,
    /// This is set once the standstill has become a stop.
    surroundings: Option<Surroundings>,
    behind: Option<Behind>,
    silence: Option<Silence>,
}

/// A node that answers the final audit with a height below the one that it has to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Behind {
    /// The highest height with which the node has answered. A node that replays its blocks shows progress only here.
    height: u64,
    /// The time in which it is proven not to have exceeded that height. An audit waits for the slowest node, so an
    /// answer may be as old as the end of the previous audit.
    still: Span,
    audited_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Ended {
    /// The node, unless the whole chain had stopped.
    node: Option<NodeIndex>,
    /// The time without a new block that no other fault can explain.
    still: Span,
    /// A fault that is an unlikely cause of the stop, but cannot be ruled out.
    excuse: Option<usize>,
}

/// A stop that is too long for an expectation.
pub(crate) struct Stop {
    /// The nodes that still stand. The list is empty if the stop is over.
    pub nodes: Vec<NodeIndex>,
    pub still: Span,
    pub allowed_ms: u64,
    /// Whether the stop is too long even without the time in which the node was not read, or has a doubtful excuse.
    pub is_proven: bool,
    /// The problem for a run in which no expectation fails because of the stop.
    pub problem: Problem,
}

impl Record<'_> {
    /// Returns the longest standstill that is no stop, whatever the limit is. The time to finality includes the
    /// depth of a mined chain, whose individual pauses vary too much.
    fn stop_ms(&self) -> u64 {
        FINAL_AUDIT_MS.max(AUDIT_FINALITIES * self.finality_ms())
    }
}

impl Stops {
    /// Records one step, once the record has its blocks and its audit.
    pub fn see(&mut self, record: &Record<'_>, observed: &Observed, fresh: &[Fresh]) {
        self.nodes.resize_with(record.nodes.list.len(), Standstill::default);
        self.see_blocks(record, fresh);
        if record.final_audit.began_ms.is_some() {
            let down = record.honest().find(|(_, node)| node.is_known_down());
            self.down_node = self.down_node.or(down.map(|(index, _)| index));
        }
        // If every node is lower, there is no chain left to follow, which fails the run by itself.
        let has_chain = record.final_audit.lost_blocks(record).is_none();
        let has_attackers = record.honest().count() < self.nodes.len();
        let gone = NodeObserved::default();
        for (index, node) in record.honest() {
            let seen = observed.node(index, &node.name).unwrap_or(&gone);
            let is_eclipsed = has_attackers && !seen.has_honest_peer;
            let height = record.final_audit.height_if_behind(index, node);
            let height = height.filter(|_| has_chain && !is_eclipsed && !node.is_known_down());
            let one = &mut self.nodes[index];
            one.behind = height.map(|height| match one.behind.filter(|before| height <= before.height) {
                Some(before) if observed.audit.is_none() => before,
                Some(Behind { height, still, audited_ms }) => {
                    Behind { height, still: Span::new(still.from_ms, audited_ms), audited_ms: record.now_ms }
                }
                None => Behind { height, still: Span::at(record.now_ms), audited_ms: record.now_ms },
            });
            one.silence = Silence::next(one.silence, record, index, seen);
        }
    }

    fn see_blocks(&mut self, record: &Record<'_>, fresh: &[Fresh]) {
        let heal_ms = record.faults.iter().filter_map(|fault| fault.healed_at_ms).min();
        self.least_ms = heal_ms.map(|_| self.least_ms.unwrap_or_else(|| record.stop_ms()));
        // An attacker, or a peer that was allowed to exit, may have cut a node off.
        let is_fair = record.nodes.list.iter().all(|node| node.is_honest() && node.exit.is_none());
        let least_ms = self.least_ms.filter(|_| is_fair);
        let stop = |one: &Standstill, to_ms: u64| {
            let still = Span::new(one.since_ms?, to_ms);
            (still.from_ms >= heal_ms? && still.lasts_ms() + one.lag_ms > least_ms?).then_some(still)
        };
        let unusual_ms = record.fresh_ms();
        for &Fresh { node, time, .. } in fresh {
            let since_ms = self.nodes[node].since_ms;
            if let Some(still) = stop(&self.nodes[node], time.latest_ms()) {
                self.add(record, node, still, time.earliest_ms());
            }
            let one = &mut self.nodes[node];
            if heal_ms.is_some() && since_ms.is_some_and(|at_ms| time.latest_ms() > at_ms + unusual_ms) {
                one.slow_until_ms = Some(time.latest_ms());
            }
            (one.since_ms, one.surroundings) = (since_ms.max(Some(time.latest_ms())), None);
            one.lag_ms = time.read.lasts_ms().min(record.nodes.list[node].polls.lag_ms);
        }
        for (index, node) in record.honest() {
            let Some(still) = stop(&self.nodes[index], record.now_ms) else { continue };
            if self.nodes[index].surroundings.is_none() {
                self.nodes[index].surroundings = Some(Surroundings::of(record, index, still, &self.nodes));
            }
            // The audit can end the run before a poll has delivered the block that ends the stop.
            if let Some(read_ms) = node.polls.read_until_ms
                && record.final_audit.audited_height(index) > Some(node.height)
            {
                self.add(record, index, still, read_ms);
            }
        }
    }

    /// Records a stop that has ended. The node certainly had no new block until `read_ms`.
    fn add(&mut self, record: &Record<'_>, node: NodeIndex, still: Span, read_ms: u64) {
        let surroundings = self.nodes[node].surroundings.clone().unwrap_or_default();
        let named = (!surroundings.has_chain_stopped).then_some(node);
        let keep_longest = |all: &mut BTreeMap<usize, Ended>, fault, still: Span, excuse| {
            if Some(still.lasts_ms()) > all.get(&fault).map(|known| known.still.lasts_ms()).or(self.least_ms)
            {
                all.insert(fault, Ended { node: named, still, excuse });
            }
        };
        let Blame { faults, until_ms } = surroundings.certain_blame(record, still);
        for fault in faults {
            keep_longest(&mut self.proven, fault, Span::new(still.from_ms, until_ms.min(read_ms)), None);
        }
        let Blame { faults, until_ms } = surroundings.likely_blame(record, still);
        // The node is not under suspicion for a time in which no operator asked it.
        let asked_ms = until_ms.saturating_sub(record.gaps.of_run(still).map_or(0, Span::lasts_ms));
        let possible = Span::new(still.from_ms.saturating_sub(self.nodes[node].lag_ms), asked_ms);
        for fault in faults {
            let excuse = surroundings.unlikely_excuse(record, fault, Span::new(still.from_ms, until_ms));
            keep_longest(&mut self.possible, fault, possible, excuse);
        }
    }

    /// Returns the stops that are too long for this limit: the one that lasts to the end of the run, and the longest
    /// that has ended after each of these faults.
    pub fn longer_than(
        &self,
        record: &Record<'_>,
        limit_ms: u64,
        faults: impl Iterator<Item = usize>,
    ) -> Vec<Stop> {
        let lasting = self.lasting(record, limit_ms).filter(|_| self.down_node.is_none());
        lasting
            .into_iter()
            .chain(faults.filter_map(|fault| self.ended_after(record, limit_ms, fault)))
            .collect()
    }

    fn ended_after(&self, record: &Record<'_>, limit_ms: u64, fault: usize) -> Option<Stop> {
        let allowed_ms = limit_ms.max(self.least_ms?);
        let too_long = |all: &BTreeMap<usize, Ended>| {
            all.get(&fault).copied().filter(|it| it.still.lasts_ms() > allowed_ms)
        };
        let is_proven = too_long(&self.proven).is_some();
        let Ended { node, still, excuse } = too_long(&self.proven).or(too_long(&self.possible))?;
        let (id, name) = (&record.faults[fault].plan.id, node.map(|node| record.nodes.name(node)));
        let (reason, verb, doubt) = match excuse.map(|other| &record.faults[other].plan.id) {
            Some(other) => (
                Reason::OtherFault,
                "stopped",
                format!("; `{other}` is an unlikely cause, so run the experiment without it"),
            ),
            None if is_proven => (Reason::NotRecovered, "stopped", String::new()),
            None => {
                (Reason::NodeNotWatched, "may have stopped", ", and no answer for a part of that time".into())
            }
        };
        let text = format!(
            "{} {verb} again after the heal of `{id}`: no new block {}{doubt}",
            name.unwrap_or("the chain"),
            record.during(still)
        );
        let problem = Problem::new(reason, text).of_fault(id).on_nodes(name).standstill();
        Some(Stop { nodes: Vec::new(), still, allowed_ms, is_proven, problem })
    }

    fn behind(&self) -> impl Iterator<Item = (NodeIndex, Behind)> {
        self.nodes.iter().enumerate().filter_map(|(index, one)| Some((index, one.behind?)))
    }

    fn lasting(&self, record: &Record<'_>, limit_ms: u64) -> Option<Stop> {
        let allowed_ms = limit_ms.max(record.stop_ms());
        let stopped = || self.behind().filter(|(_, behind)| behind.still.lasts_ms() > allowed_ms);
        let still = stopped().map(|(_, behind)| behind.still).min_by_key(|still| still.lasts_ms())?;
        let names =
            listed(stopped().map(|(node, it)| format!("{} at {}", record.nodes.name(node), it.height)));
        let (lasted, needed) = (seconds(still.lasts_ms()), record.final_audit.target_height);
        let mut text = if record.nodes.height < needed {
            format!("the chain stopped again after the heal: no new block for {lasted} on {names}")
        } else {
            format!(
                "{names} stopped following the chain: no new block for {lasted}, although block {needed} is final"
            )
        };
        let silent = record.unaudited_nodes();
        if !silent.is_empty() {
            text = format!("{text}; the cause may be that {} did not answer", listed(silent.iter().cloned()));
        }
        let nodes: Vec<NodeIndex> = stopped().map(|(node, _)| node).collect();
        let problem =
            Problem::new(Reason::BlocksNotCompared, text).on_nodes(record.nodes.names(nodes.iter().copied()));
        Some(Stop {
            nodes,
            still,
            allowed_ms,
            is_proven: true,
            problem: problem.on_nodes(silent).standstill(),
        })
    }

    /// Returns whether a node is behind, but has not stood still for long enough to miss this limit.
    pub fn may_catch_up(&self, record: &Record<'_>, limit_ms: u64) -> bool {
        self.behind().any(|(_, behind)| behind.still.lasts_ms() <= limit_ms.max(record.stop_ms()))
    }

    /// Returns a problem if a node has not reached the height of the final audit.
    pub fn missing_evidence(&self, record: &Record<'_>) -> Option<Problem> {
        let (node, Behind { height, .. }) = self.behind().next()?;
        let behind = || {
            let name = record.nodes.name(node);
            let text = format!("{name} is at {height}, behind block {}", record.final_audit.target_height);
            Problem::new(Reason::BlocksNotCompared, text).on_nodes([name])
        };
        let problem = self.lasting(record, 0).map_or_else(behind, |stop| stop.problem);
        let Some(down) = self.down_node.map(|node| record.nodes.name(node)) else { return Some(problem) };
        Some(
            problem
                .reworded(|text| format!("{text}; {down} was down, which may be the cause"))
                .on_nodes([down]),
        )
    }
}
