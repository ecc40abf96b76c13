//! The history of each node: when it was down, paused, cut off, unwatched or allowed to exit.
//!
//! This module alone derives these conditions from the run's faults. All other rules query it.

use std::{borrow::Cow, collections::BTreeSet};

use netsplit_spec::{MAIN_PROCESS, NodeFault, NodeIndex};
use serde::{Deserialize, Serialize};

use super::{FaultState, OtherFault, State, limits::GAP_MS, reach, record::Record, span::Span};
use crate::{Effect, SuspensionFault, expectations::Judge};

/// The maximum number of periods in which a node was not watched. Any further one is merged into the last, which errs
/// towards Invalid. The other periods are bounded by the number of faults.
const MAX_UNWATCHED: usize = 256;

/// A condition that a fault causes lasts from the fault's request until its end has been observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Condition {
    /// A fault acts on any of the node's processes, or makes its disk fail. Nothing is expected of the node. A node that
    /// still runs when its disk works again is not suspended, although it may yet exit.
    Suspended,
    /// A fault keeps the whole node down.
    Down,
    /// The node can make no block, because a fault has paused it or has stopped its own process.
    Stopped,
    /// A fault acts only on one process or on the disk, so the node may answer without having any data. Only this
    /// condition also follows from faults outside the run.
    Impaired,
    /// A fault keeps one process down. Like a restart, that may set the node's height back.
    PartlyDown,
    /// A fault is ending the node with signals, and so explains no exit that came before a signal.
    Signalled,
    /// The node's disk fails, which allows it to exit.
    FailingDisk,
    /// The node could make no progress even without the fault that has this index, because other faults suspend it
    /// or cut it off from a quorum. This is recorded only while an expectation about that fault is undecided.
    BlockedWithout(usize),
    /// A fault keeps the node from making progress, or changes its links, its clock or its disk.
    Affected,
    /// The node ran for more than [`GAP_MS`] without a block stream. This is recorded once that time is over.
    Unwatched,
}

/// Nodes that enter and leave a condition together share a period, so that the history of 200 nodes stays small.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    condition: Condition,
    /// The nodes, in ascending order.
    #[serde(with = "crate::spans")]
    nodes: Vec<NodeIndex>,
    /// The time from the first step that showed the condition to the last.
    span: Span,
    /// The first step that no longer showed it.
    ended_ms: Option<u64>,
}

impl Period {
    fn is(&self, node: NodeIndex, condition: Condition) -> bool {
        self.condition == condition && self.nodes.binary_search(&node).is_ok()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    current: Vec<Period>,
    ended: Vec<Period>,
}

impl History {
    pub fn is(&self, node: NodeIndex, condition: Condition) -> bool {
        self.current.iter().any(|period| period.is(node, condition))
    }

    /// Returns the times in which the node certainly had this condition, oldest first.
    pub fn spans(&self, node: NodeIndex, condition: Condition) -> impl Iterator<Item = Span> {
        self.periods().filter(move |period| period.is(node, condition)).map(|period| period.span)
    }

    /// Returns whether the node may have had this condition in any part of `span`.
    pub fn was(&self, node: NodeIndex, condition: Condition, span: Span) -> bool {
        self.periods().filter(|period| period.is(node, condition)).any(|period| {
            period.span.from_ms <= span.to_ms
                && period.ended_ms.is_none_or(|ended_ms| span.from_ms < ended_ms)
        })
    }

    /// Returns how long, within `span`, at least one of these nodes certainly did not have the condition.
    pub fn time_without(&self, nodes: &[NodeIndex], condition: Condition, span: Span) -> u64 {
        let changes =
            self.periods().flat_map(|period| [Some(period.span.from_ms), period.ended_ms]).flatten();
        let changes: BTreeSet<u64> =
            changes.filter(|at_ms| span.from_ms < *at_ms && *at_ms < span.to_ms).collect();
        let starts = [span.from_ms].into_iter().chain(changes.iter().copied());
        let parts = starts.zip(changes.iter().copied().chain([span.to_ms]));
        let is_free = |at_ms: u64| nodes.iter().any(|node| !self.was(*node, condition, Span::at(at_ms)));
        parts
            .filter(|(from_ms, _)| is_free(*from_ms))
            .map(|(from_ms, to_ms)| to_ms.saturating_sub(from_ms))
            .sum()
    }

    /// Records a time in which the node's blocks were not observed, unless it was as short as a usual reconnection.
    pub fn add_unwatched(&mut self, node: NodeIndex, span: Span) {
        if span.lasts_ms() <= GAP_MS {
            return;
        }
        let ended_ms = Some(span.to_ms + 1);
        let mut known = self.ended.iter_mut().filter(|period| period.condition == Condition::Unwatched);
        if let Some(last) = known.nth(MAX_UNWATCHED - 1) {
            last.span = Span::new(last.span.from_ms.min(span.from_ms), span.to_ms);
            last.ended_ms = ended_ms;
            if let Err(place) = last.nodes.binary_search(&node) {
                last.nodes.insert(place, node);
            }
        } else {
            self.ended.push(Period { condition: Condition::Unwatched, nodes: vec![node], span, ended_ms });
        }
    }

    fn periods(&self) -> impl Iterator<Item = &Period> {
        self.ended.iter().chain(&self.current)
    }

    /// Records that exactly these nodes have the condition now.
    fn set(&mut self, now_ms: u64, condition: Condition, mut nodes: BTreeSet<NodeIndex>) {
        for period in self.current.iter_mut().filter(|period| period.condition == condition) {
            let gone: Vec<NodeIndex> = period.nodes.extract_if(.., |node| !nodes.remove(node)).collect();
            if !gone.is_empty() {
                self.ended.push(Period { condition, nodes: gone, span: period.span, ended_ms: Some(now_ms) });
            }
            period.span.to_ms = now_ms;
        }
        let nodes = nodes.into_iter().collect();
        self.current.push(Period { condition, nodes, span: Span::at(now_ms), ended_ms: None });
        self.current.retain(|period| !period.nodes.is_empty());
    }
}

impl State {
    /// Updates the conditions that follow from the faults alone. Call it whenever a fault may have changed.
    pub(super) fn note_suspensions(&mut self, now_ms: u64, others: &[OtherFault]) {
        let suspended = |applies: fn(&FaultState, &SuspensionFault) -> bool| -> BTreeSet<NodeIndex> {
            let faults = self.faults.iter().filter_map(|fault| Some((fault, fault.process()?)));
            let faults = faults.filter(|(fault, process)| applies(fault, process));
            faults
                .flat_map(|(fault, process)| {
                    process.nodes.iter().copied().filter(|node| fault.suspends(*node))
                })
                .collect()
        };
        // These faults make the node end its own process.
        let may_exit = suspended(|_, it| {
            matches!(it.what, NodeFault::FailingDisk | NodeFault::FullDisk | NodeFault::Join)
        });
        let mut impaired = suspended(|_, it| it.is_partial());
        impaired.extend(others.iter().filter(|it| it.healed_at_ms.is_none()).flat_map(|it| &it.impaired));
        let mut held = suspended(|_, _| true);
        let unhealed = suspended(|fault, it| it.failure.is_none() || fault.is_outstanding());
        held.retain(|node| unhealed.contains(node) || !self.nodes.list[*node].up);
        for (condition, nodes) in [
            (Condition::Suspended, held),
            (Condition::Down, suspended(|_, it| it.ends_processes())),
            // No sidecar makes blocks without the node's own process.
            (
                Condition::Stopped,
                suspended(|_, it| {
                    it.failure.is_none() && it.process.as_ref().is_none_or(|name| name == MAIN_PROCESS)
                }),
            ),
            (Condition::Impaired, impaired),
            (Condition::PartlyDown, suspended(|_, it| it.ends_one_process())),
            (
                Condition::Signalled,
                &suspended(|fault, it| fault.is_active() && it.ends_processes()) - &may_exit,
            ),
            (Condition::FailingDisk, suspended(|_, it| it.failure.is_some())),
        ] {
            self.history.set(now_ms, condition, nodes);
        }
    }

    /// Updates the conditions that also depend on quorums and on halts.
    pub(super) fn note_obstacles(&mut self, now_ms: u64) {
        let record = self.record(now_ms, false);
        let mut affected = record.blocked_by(|_| true);
        let effects: Vec<_> = record.effects(|_| true).filter(|effect| effect.cut().is_none()).collect();
        affected.extend(effects.iter().flat_map(|effect| effect.touched()));
        let judged: BTreeSet<usize> = self.expect.iter().flat_map(Judge::undecided_faults).collect();
        let begun = judged.iter().filter(|fault| self.faults[**fault].requested_at_ms.is_some());
        let blocked: Vec<_> = begun.map(|own| (*own, record.blocked_by(|other| other != *own))).collect();

        self.history.set(now_ms, Condition::Affected, affected);
        for (fault, nodes) in blocked {
            self.history.set(now_ms, Condition::BlockedWithout(fault), nodes);
        }
        let is_needed = |period: &Period| !matches!(period.condition, Condition::BlockedWithout(fault) if !judged.contains(&fault));
        self.history.current.retain(is_needed);
        self.history.ended.retain(is_needed);
    }

    /// Returns whether the node may have lacked data at that time because of a fault, so that an unusable answer
    /// says nothing about the Chain. Its blocks are read later.
    pub fn excuses_answer(&self, node: NodeIndex, at_ms: u64) -> bool {
        let lately = Span::new(at_ms.saturating_sub(GAP_MS), at_ms);
        self.history.was(node, Condition::Impaired, lately)
            || self.awaits_restart_after_disk_failure(node, at_ms)
    }
}

impl Record<'_> {
    /// Returns the nodes that cannot make progress now under the faults whose index `counts` accepts.
    pub fn blocked_by(&self, counts: impl Fn(usize) -> bool) -> BTreeSet<NodeIndex> {
        let effects: Vec<_> = self.effects(counts).collect();
        if effects.is_empty() {
            return BTreeSet::new();
        }
        let effects: Vec<&Effect> = effects.iter().map(Cow::as_ref).collect();
        let goes_on = reach::can_progress(&self.nodes.list, self.finality, &effects);
        (0..goes_on.len()).filter(|node| !goes_on[*node]).collect()
    }

    fn effects(&self, counts: impl Fn(usize) -> bool) -> impl Iterator<Item = Cow<'_, Effect>> {
        let faults = self.faults.iter().enumerate().filter(move |(index, _)| counts(*index));
        faults.filter_map(|(_, fault)| fault.effect(self.now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::{Condition::*, *};

    /// Node 0 is down from 100 to 300, and node 1 from 100 to 200 and again from 500 on.
    fn history() -> History {
        let mut history = History::default();
        for (now_ms, nodes) in [(100, &[0, 1][..]), (200, &[0, 1]), (300, &[0]), (400, &[]), (500, &[1])] {
            history.set(now_ms, Down, nodes.iter().copied().collect());
        }
        history
    }

    #[test]
    fn each_node_has_whole_spans_although_periods_are_shared() {
        let history = history();
        let spans = |node| history.spans(node, Down).map(|it| (it.from_ms, it.to_ms)).collect::<Vec<_>>();
        assert_eq!([0, 1, 2].map(spans), [vec![(100, 300)], vec![(100, 200), (500, 500)], vec![]]);
        assert_eq!(
            [(0, Down), (1, Down), (1, Stopped)].map(|(node, it)| history.is(node, it)),
            [false, true, false]
        );
    }

    #[test]
    fn the_step_in_which_a_condition_ends_may_still_have_had_it() {
        let history = history();
        assert_eq!(
            [99, 100, 399, 400].map(|at_ms| history.was(0, Down, Span::at(at_ms))),
            [false, true, true, false]
        );
        let free_ms = |nodes: &[NodeIndex]| history.time_without(nodes, Down, Span::new(50, 600));
        assert_eq!([free_ms(&[0]), free_ms(&[1]), free_ms(&[0, 1])], [250, 250, 350]);
    }

    #[test]
    fn unwatched_times_beyond_the_limit_still_count() {
        let mut history = History::default();
        for n in 0..2 * MAX_UNWATCHED {
            history.add_unwatched(n / 400, Span::new(10_000 * n as u64, 10_000 * n as u64 + 3_000));
        }
        assert_eq!(history.ended.len(), MAX_UNWATCHED);
        let was = |(node, at_ms)| history.was(node, Unwatched, Span::at(at_ms));
        assert_eq!(
            [(0, 11_000), (0, 15_000), (1, 11_000), (1, 5_001_000)].map(was),
            [true, false, false, true]
        );
    }
}
