//! Records one step, in four parts: the faults, the nodes, the chain, and what follows from all of them.
//!
//! Each part returns a value that the next one needs. A function that takes an [`Arrival`] therefore sees the nodes as
//! they were before the step, and one that takes a [`Step`] sees them with the step's blocks.

use std::{collections::BTreeSet, ops::Deref};

use super::{
    Recorded,
    chain::finality::highest_head,
    faults::{
        halt::Halt,
        history::{BeforeStep, Condition},
    },
    nodes::{
        NodeState, Trackers,
        block_time::{BlockTime, Fresh},
    },
};
use crate::experiment::{
    Fate, FaultState, Observed, Phase, Problem, TimelineKind, limits::STEP_GAP_MS, log::Log, span::Span,
};

/// A step of which nothing is recorded yet.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub observed: &'a Observed,
    /// The observed time since the last step.
    pub watched_ms: u64,
    /// Whether the run only waits for its heals and listeners.
    pub is_ending: bool,
}

/// A step whose faults are recorded.
pub(crate) struct Arrival<'a> {
    pub input: Input<'a>,
    pub before: BeforeStep,
    pub changes: Vec<Change>,
    had_faults: bool,
    broken_faults: Vec<Problem>,
}

/// A step whose faults, nodes and blocks are recorded.
pub(crate) struct Step<'a> {
    input: Input<'a>,
    /// The nodes' new blocks.
    pub fresh: Vec<Fresh>,
    /// The chain's height without them.
    pub height_before: u64,
    pub phase_before: Phase,
    pub changes: Vec<Change>,
    /// The faults that have stopped working as configured, and the halts that cannot be proven any more.
    pub broken_faults: Vec<Problem>,
    pub broken_halts: Vec<Problem>,
    /// Whether any fault was not yet over at the previous step.
    had_faults: bool,
}

impl<'a> Deref for Step<'a> {
    type Target = Input<'a>;

    fn deref(&self) -> &Input<'a> {
        &self.input
    }
}

impl Step<'_> {
    /// Returns whether the step has answers about voting power that can still matter.
    pub fn has_voting_powers(&self, recorded: &Recorded) -> bool {
        !(self.observed.voting_powers.is_empty() || recorded.is_manual || self.is_ending)
    }
}

/// A step whose audit and halts are recorded too, and with them the nodes that faults keep from making progress.
pub(crate) struct Settled<'s, 'a>(&'s Step<'a>);

impl<'a> Deref for Settled<'_, 'a> {
    type Target = Step<'a>;

    fn deref(&self) -> &Step<'a> {
        self.0
    }
}

/// An event within a step that the record does not keep, but that an expectation may need.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    /// The heal of a fault has begun. The blocks up to this height show no recovery from it.
    HealRequested { fault: usize, height: u64 },
    /// All nodes have lost the blocks above this height.
    LostAbove(u64),
    /// The chain has reached this final height at `time`, and the previous one at `before`.
    Advanced { height: u64, before: BlockTime, time: BlockTime },
}

impl Recorded {
    pub(super) fn see<'a>(
        &mut self,
        log: &mut Log,
        observed: &'a Observed,
        is_ending: bool,
        judged: &BTreeSet<usize>,
    ) -> Step<'a> {
        self.last_step_ms = std::mem::replace(&mut self.now_ms, log.now_ms);
        self.see_host(log, observed);
        let watched_ms = self.now_ms.saturating_sub(self.last_step_ms).min(STEP_GAP_MS);
        let arrival = self.see_faults(log, Input { observed, watched_ms, is_ending });
        let mut step = self.see_nodes(log, arrival);
        let settled = self.see_chain(log, &mut step, judged);
        self.see_consequences(log, &settled);
        step
    }

    /// Records the pressure on the host, and the reason if this step is late.
    fn see_host(&mut self, log: &mut Log, observed: &Observed) {
        let mut from_ms = self.last_step_ms;
        if std::mem::take(&mut self.is_resumed) {
            let span = Span::new(from_ms, log.now_ms);
            self.gaps.add(span);
            self.nodes.unwatched_since(from_ms, log.now_ms);
            log.note_at(from_ms, TimelineKind::Note, self.record().not_driven(span).text);
            from_ms = log.now_ms;
        } else if log.now_ms.saturating_sub(from_ms) > STEP_GAP_MS {
            // The same process reads the blocks, so the blocks from this gap arrive only now.
            self.nodes.unwatched_since(from_ms, log.now_ms);
        }
        if let Some(text) = self.pressure.record(from_ms, log.now_ms, &observed.host) {
            log.note(TimelineKind::HostOverloaded, format!("host overloaded: {text}"));
        }
    }

    fn see_faults<'a>(&mut self, log: &mut Log, input: Input<'a>) -> Arrival<'a> {
        let observed = input.observed;
        let before = self.conditions_before_step(observed);
        let mut broken_faults = self.see_points(log, input);
        let had_faults = !self.faults.iter().all(FaultState::is_over);
        let mut changes = Vec::new();
        for n in 0..self.faults.len() {
            let up = self.seen_up(observed, n);
            let is_paused = self.awaits_paused_node(n);
            if is_paused {
                self.note_returns(n, observed, &up);
            }
            let watched_ms = if is_paused || self.awaits_its_node(n) { 0 } else { input.watched_ms };
            changes.extend(self.change_fault(n, |fault| {
                let problem = fault.see(log, watched_ms, observed, &up);
                broken_faults.extend(problem.map(|problem| problem.of_fault(&fault.plan.id)));
            }));
        }
        for text in &observed.notes {
            log.note(TimelineKind::Note, text);
        }
        for text in &observed.reconnections {
            log.note(TimelineKind::Reconnect, text);
        }
        self.note_suspensions(&observed.other_faults);
        Arrival { input, before, changes, had_faults, broken_faults }
    }

    fn see_nodes<'a>(&mut self, log: &mut Log, mut arrival: Arrival<'a>) -> Step<'a> {
        let Input { observed, watched_ms, .. } = arrival.input;
        // A manual fault continues whatever other faults and links do.
        if !self.is_manual {
            self.others.see(log, self.started_ms, &observed.other_faults);
            self.others.see_restarts(log, &self.nodes, &arrival);
            self.links.see(log, watched_ms, observed, &mut self.pressure);
        }
        self.note_unseen(&arrival);
        self.see_lost_blocks(log, &mut arrival);
        let Arrival { input, before, mut changes, had_faults, broken_faults } = arrival;
        let trackers = Trackers {
            agreement: &mut self.agreement,
            validity: self.validity.as_mut(),
            history: &mut self.history,
        };
        let fresh = self.nodes.see(log, observed, &before, trackers);
        let height_before = self.nodes.height;
        self.note_head(log.now_ms, observed);
        changes.extend(self.note_finality(log, &fresh));
        let (phase_before, broken_halts) = (self.phase, Vec::new());
        Step { input, fresh, height_before, phase_before, changes, broken_faults, broken_halts, had_faults }
    }

    fn see_chain<'s, 'a>(
        &mut self,
        log: &mut Log,
        step: &'s mut Step<'a>,
        judged: &BTreeSet<usize>,
    ) -> Settled<'s, 'a> {
        let observed = step.observed;
        if self.phase.is_after_baseline() {
            self.agreement.see_earlier(self.nodes.list.iter().enumerate().filter_map(|(index, node)| {
                let block = observed.node(index, &node.name)?.common_block.as_ref()?;
                Some((index, block.height, block.id.as_str()))
            }));
        }
        self.note_answers();
        self.see_listeners(log, step);
        self.final_audit.see(step.watched_ms, observed.audit.as_deref(), &self.nodes, &mut self.agreement);
        self.acceptance.see(observed.accepted.as_ref());
        if !self.is_manual {
            if self.phase != Phase::Pending {
                self.falls.see(self.started_ms, self.finality.depth, &self.nodes, observed);
            }
            self.wrong_success = self.wrong_success.take().or_else(|| observed.accepted.as_ref()?.failure());
            self.see_joins(log, step);
        }
        self.see_misbehaviour(log, step);
        self.see_recoveries(step);
        self.note_outage(step);
        step.broken_halts = self.see_halts(log, step);
        self.note_obstacles(judged);
        Settled(step)
    }

    fn see_consequences(&mut self, log: &mut Log, step: &Settled<'_, '_>) {
        let observed = step.observed;
        self.measure_pace(step);
        let mut stops = std::mem::take(&mut self.stops);
        stops.see(&self.record(), step);
        self.stops = stops;
        self.note_election(log, &observed.validators);
        self.see_voting_powers(log, step);
        if self.phase.is_after_baseline() {
            let top = if self.finality.depth > 0 { observed.branches.top } else { highest_head(observed) };
            let may_be_unseen = |at_ms| self.nodes.may_hide_head_of(log.now_ms, at_ms);
            self.final_audit.see_heights(log.now_ms, step.had_faults, self.nodes.height, top, may_be_unseen);
            self.see_load(step);
        }
    }

    pub(super) fn see_load(&mut self, step: &Step<'_>) {
        let affected: Vec<bool> =
            (0..self.nodes.list.len()).map(|node| self.history.is(node, Condition::Affected)).collect();
        let heights = self.heights(step.observed);
        self.load.see_step(
            self.now_ms,
            step.observed,
            &self.nodes,
            &affected,
            heights,
            self.final_audit.began_ms,
        );
    }

    /// Applies `change` to a fault, and says so if that has begun its heal.
    pub(super) fn change_fault(&mut self, n: usize, change: impl FnOnce(&mut FaultState)) -> Option<Change> {
        let was_healing = self.faults[n].heal_requested_at_ms.is_some();
        change(&mut self.faults[n]);
        self.faults[n].heal_requested_at_ms.filter(|_| !was_healing)?;
        // The validators may have agreed on the block at a halt before they stopped. Each new version then
        // executes that block by itself, even if the chain never makes another.
        let halts = self.faults.iter().filter_map(|fault| fault.halt.as_ref());
        let height = halts.filter_map(Halt::reached_height).fold(self.nodes.height, u64::max);
        Some(Change::HealRequested { fault: n, height })
    }

    /// Returns whether this is a proven manual fault that affects a node which does
    /// not answer now. The fault also applies in a new pod, which may need longer to start than a proof is
    /// allowed to take.
    fn awaits_its_node(&self, fault: usize) -> bool {
        let fault = &self.faults[fault];
        let kind = fault.plan.effect.kind();
        let is_away = |node: &usize| !self.nodes.list[*node].is_watched();
        // The pod of a node that a fault keeps down still exists, and proves its links.
        let has_no_pod = |node: &usize| is_away(node) && !self.nodes.list[*node].is_down_as_asked();
        let mut ends = kind.link_sets().iter().flat_map(|link_set| link_set.from.iter().chain(&link_set.to));
        self.is_manual
            && fault.is_active()
            && fault.was_proven()
            && fault.plan.effect.process().is_none()
            && (kind.nodes().iter().any(is_away) || ends.any(has_no_pod))
    }

    /// Returns for each node whether it runs, or `None` if another fault suspends it or it has exited right
    /// after its start. The list is empty if the fault waits for no node.
    fn seen_up(&self, observed: &Observed, fault: usize) -> Vec<Option<bool>> {
        if !self.faults[fault].waits_for_nodes() {
            return Vec::new();
        }
        let runs = |name: &str| {
            let fate = Fate::of(&self.faults[fault], name, observed);
            let mut running = observed.nodes.iter().filter(|seen| seen.name == name && seen.up);
            // The node's status may be older than the fault's, and still show the process that has exited.
            fate == Some(Fate::Survived)
                || running.any(|seen| fate != Some(Fate::Exited { restarts: seen.restarts }))
        };
        let others = || self.faults.iter().enumerate().filter(|(other, _)| *other != fault);
        let nodes = self.nodes.list.iter().enumerate();
        let is_awaited = |n: usize, node: &NodeState| {
            !node.has_failed_to_return() && !others().any(|(_, other)| other.suspends_now(n))
        };
        nodes.map(|(n, node)| is_awaited(n, node).then(|| runs(&node.name))).collect()
    }
}
