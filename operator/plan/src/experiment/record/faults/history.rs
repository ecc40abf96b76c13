//! The history of each node: when it was down, paused, cut off, unwatched or allowed to exit.
//!
//! This module alone derives these conditions from the run's faults. All other rules query it.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use netsplit_spec::{MAIN_PROCESS, NodeFault, NodeIndex};
use serde::{Deserialize, Serialize};

use super::reach;
use crate::{
    Effect, SuspensionFault,
    experiment::{
        FaultState, Observed, OtherFault,
        limits::GAP_MS,
        record::{Recorded, view::Record},
        span::Span,
    },
};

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
    /// A fault is ending the node with signals, and so explains no exit that came before a signal. No fault from outside
    /// the run is in force, which might.
    Signalled,
    /// The node's disk fails, which allows it to exit.
    FailingDisk,
    /// A disk fault in this stage may explain an exit of the node's last known process.
    MayExit(FailingDisk),
    /// A fault explains why a process does not exit within its grace period.
    MayHang,
    /// The node could make no progress even without the fault that has this index, because other faults suspend it
    /// or cut it off from a quorum. This is recorded only while an expectation about that fault is undecided.
    BlockedWithout(usize),
    /// A fault keeps the node from making progress, or changes its links, its clock or its disk.
    Affected,
    /// The node ran for more than [`GAP_MS`] without a block stream. This is recorded once that time is over.
    Unwatched,
}

/// The stage of a disk fault under which a node may exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum FailingDisk {
    /// The disk works again, but an earlier error may still end the process that got it.
    Healing,
    Active,
}

/// The conditions of all nodes at the start of a step. The step that shows a node running again also shows the restart
/// that its fault caused, so a node's reports are read under these, and not under the ones that the step leaves.
#[derive(Default)]
pub(crate) struct BeforeStep(BTreeMap<NodeIndex, Vec<Condition>>);

impl BeforeStep {
    pub fn of(&self, node: NodeIndex) -> Conditions<'_> {
        Conditions(self.0.get(&node).map_or(&[], Vec::as_slice))
    }
}

/// The conditions that one node has at one time.
#[derive(Clone, Copy)]
pub(crate) struct Conditions<'a>(pub &'a [Condition]);

impl Conditions<'_> {
    pub fn is(self, condition: Condition) -> bool {
        self.0.contains(&condition)
    }

    /// Returns whether the node cannot make blocks, although no fault keeps the whole node down.
    pub fn is_frozen(self) -> bool {
        self.is(Condition::Stopped) && !self.is(Condition::Down)
    }

    /// Returns whether only sidecars or the disk are affected, so that the node may still make progress.
    pub fn is_partial(self) -> bool {
        self.is(Condition::Suspended) && !self.is(Condition::Stopped)
    }

    pub fn failing_disk(self) -> Option<FailingDisk> {
        [FailingDisk::Active, FailingDisk::Healing]
            .into_iter()
            .find(|stage| self.is(Condition::MayExit(*stage)))
    }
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

impl Recorded {
    /// Returns the nodes that are suspended by the faults which `applies` accepts.
    fn suspended_by(&self, applies: fn(&FaultState, &SuspensionFault) -> bool) -> BTreeSet<NodeIndex> {
        let faults = self.faults.iter().filter_map(|fault| Some((fault, fault.process()?)));
        let faults = faults.filter(|(fault, process)| applies(fault, process));
        faults
            .flat_map(|(fault, process)| process.nodes.iter().copied().filter(|node| fault.suspends(*node)))
            .collect()
    }

    /// Updates the conditions that explain the exits which a step may show, and returns those of all nodes.
    pub(crate) fn conditions_before_step(&mut self, observed: &Observed) -> BeforeStep {
        let nodes = || 0..self.nodes.list.len();
        let disks: Vec<Option<FailingDisk>> = nodes().map(|node| self.failing_disk(node, observed)).collect();
        let in_stage = |stage| nodes().filter(|node| disks[*node] == Some(stage)).collect();
        let shut_down = |node| self.faults.iter().any(|it| it.plan.effect.is_shutdown() && it.suspends(node));
        // The exit of one process under a failing disk also stops the others, whose disk fails too.
        let may_hang = |node: &NodeIndex| {
            (disks[*node].is_some() && !shut_down(*node))
                || self.faults.iter().any(|it| it.holds_call_of(*node))
        };
        // These faults make the node end its own process.
        let ends_itself = self.suspended_by(|_, it| {
            matches!(it.what, NodeFault::FailingDisk | NodeFault::FullDisk | NodeFault::Join)
        });
        let is_alone = observed.other_faults.iter().all(|other| other.healed_at_ms.is_some());
        let mut signalled = self.suspended_by(|fault, it| fault.is_active() && it.ends_processes());
        signalled.retain(|node| is_alone && !ends_itself.contains(node));
        for (condition, nodes) in [
            (Condition::MayExit(FailingDisk::Active), in_stage(FailingDisk::Active)),
            (Condition::MayExit(FailingDisk::Healing), in_stage(FailingDisk::Healing)),
            (Condition::MayHang, nodes().filter(may_hang).collect()),
            (Condition::Signalled, signalled),
        ] {
            self.history.set(self.now_ms, condition, nodes);
        }
        let mut before = BeforeStep::default();
        for period in &self.history.current {
            for node in &period.nodes {
                before.0.entry(*node).or_default().push(period.condition);
            }
        }
        before
    }

    /// Updates the conditions that follow from the faults alone.
    pub(crate) fn note_suspensions(&mut self, others: &[OtherFault]) {
        let suspended = |applies| self.suspended_by(applies);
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
            (Condition::FailingDisk, suspended(|_, it| it.failure.is_some())),
        ] {
            self.history.set(self.now_ms, condition, nodes);
        }
    }

    /// Updates the conditions that also depend on quorums and on halts. `judged` has the faults about which an
    /// expectation is undecided.
    pub(crate) fn note_obstacles(&mut self, judged: &BTreeSet<usize>) {
        let now_ms = self.now_ms;
        let record = self.record();
        let mut affected = record.blocked_by(|_| true);
        let effects: Vec<_> = record.effects(|_| true).filter(|effect| effect.cut().is_none()).collect();
        affected.extend(effects.iter().flat_map(|effect| effect.touched()));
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

    /// Returns whether a difference in this node's blocks would fail the run now, because no fault can excuse it.
    pub fn may_audit(&self, node: NodeIndex) -> bool {
        self.phase.is_after_baseline()
            && !self.is_manual
            && !self.history.is(node, Condition::Affected)
            && !self.excuses_answer(node, self.now_ms)
            && self.others.last_end_ms().is_none_or(|end_ms| end_ms + GAP_MS < self.now_ms)
            && !self.lost_blocks.is_undecided(&self.nodes)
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
        let goes_on = reach::can_progress(&self.nodes.list, &self.finality, &effects);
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
