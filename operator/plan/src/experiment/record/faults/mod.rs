//! The life cycle of a fault, which is requested, applied, proven, healed, and finally seen to be over.

pub(crate) mod affected;
pub(crate) mod crash_points;
pub(crate) mod failing_disks;
pub(crate) mod halt;
pub(crate) mod history;
pub(crate) mod joins;
pub(crate) mod others;
pub(crate) mod power_losses;
pub(crate) mod reach;
pub(crate) mod recoveries;
pub(crate) mod slowdown;

use std::borrow::Cow;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use self::{crash_points::Arming, failing_disks::Returned, halt::Halt};
use crate::{
    Effect, PlannedFault, SuspensionFault,
    experiment::{
        Action, FaultObserved, Observed, Problem, Reason, TimelineKind,
        limits::{EARLY_MS, MEASUREMENT_AGE_MS, PENDING_MS, PROOF_MS, REPEAT_MS},
        log::{Log, seconds},
        span::Span,
    },
    faults::{Kind, Words},
};

/// The state of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an answer by itself")]
pub struct FaultState {
    pub plan: PlannedFault,
    pub(crate) requested_at_ms: Option<u64>,
    /// When its last rule was in place, once observed.
    pub applied_at_ms: Option<u64>,
    proven_at_ms: Option<u64>,
    /// The last step before its heal at which it was proven.
    pub(crate) confirmed_at_ms: Option<u64>,
    /// How long the run has waited for the fault to be applied, proven, healed or seen to be over. Time
    /// without an observation does not count, because another operator may have taken over the run.
    waited_ms: u64,
    /// Whether the fault has failed to do what was configured.
    violated: bool,
    /// When its heal began.
    pub heal_requested_at_ms: Option<u64>,
    /// When its rules were removed, once observed.
    pub healed_at_ms: Option<u64>,
    pub(crate) open_at_ms: Option<u64>,
    /// When its pending action was last sent to the caller.
    given_at_ms: Option<u64>,
    /// Whether the next step must repeat the action, because the caller has restarted.
    again: bool,
    /// The fault's nodes on which it has had no effect so far.
    pub(crate) unaffected: Vec<NodeIndex>,
    /// For an upgrade, the nodes whose new process has neither answered nor exited so far.
    pub(crate) unanswered: Vec<NodeIndex>,
    /// Whether the fault shapes links, and other faults have cut all of these links so far.
    pub(crate) is_covered: bool,
    /// How much longer than usual its nodes may take to exit, because of sidecars and `gracePeriod`.
    extra_shutdown_ms: u64,
    /// How much longer a clock may take to prove, because a node with a slow disk reports its time late.
    extra_disk_ms: u64,
    /// Whether the fault is a healed upgrade that waits for [its proof](FaultObserved::is_proof_pending).
    pub(crate) awaits_proof: bool,
    /// The halt that an upgrade waits for.
    pub(crate) halt: Option<Halt>,
    pub(crate) returned: Returned,
    /// The state of the fault's crash point, once that is armed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) arming: Option<Arming>,
}

/// Returns a problem with this text, followed by the evidence that is missing.
fn not_proven(text: String, seen: &FaultObserved) -> Problem {
    let text = match &seen.doubt {
        Some(doubt) => format!("{text}: {doubt}"),
        None => text,
    };
    Problem::new(Reason::FaultNotProven, text)
}

/// Returns whether a write that `disk` delays may be in progress during the other fault or its proof. This is
/// assumed if either fault has a trigger, because its time is then unknown.
fn may_slow_down(disk: &PlannedFault, other: &PlannedFault) -> bool {
    let span = |fault: &PlannedFault| {
        let proof_ms = PROOF_MS + fault.effect.kind().extra_proof_ms();
        Span::new(fault.at_ms, fault.at_ms.saturating_add(fault.lasts_ms).saturating_add(proof_ms))
    };
    disk.trigger.is_some() || other.trigger.is_some() || span(disk).overlaps(span(other))
}

impl FaultState {
    /// Creates the state of a fault that has not been requested yet.
    pub(crate) fn new(plan: PlannedFault, extra_shutdown_ms: u64) -> Self {
        let may_shut_down = plan.effect.is_shutdown() || plan.effect.disk_failure().is_some();
        let mut state = Self {
            arming: None,
            extra_disk_ms: 0,
            extra_shutdown_ms: if may_shut_down { extra_shutdown_ms } else { 0 },
            halt: Halt::of(&plan),
            returned: Returned::new(),
            plan,
            requested_at_ms: None,
            applied_at_ms: None,
            proven_at_ms: None,
            confirmed_at_ms: None,
            waited_ms: 0,
            violated: false,
            heal_requested_at_ms: None,
            healed_at_ms: None,
            open_at_ms: None,
            given_at_ms: None,
            again: false,
            unaffected: Vec::new(),
            unanswered: Vec::new(),
            is_covered: false,
            awaits_proof: false,
        };
        // The node waits for its first orders, so these must have the point.
        state.arming = state.is_in_first_start().then(Arming::default);
        state
    }

    /// Gives a clock more time for its proof if one of these faults slows down the disk of its node.
    pub(crate) fn allow_for_slow_disks(&mut self, all: &[PlannedFault]) {
        let clocks = self.plan.effect.clock().map_or(&[][..], |clock| &clock.nodes);
        let disks = all.iter().filter(|other| matches!(other.effect, Effect::Disk(_)));
        let disks = disks.filter(|disk| may_slow_down(disk, &self.plan)).map(|disk| disk.effect.kind());
        let slowing = disks.filter(|disk| disk.nodes().iter().any(|node| clocks.contains(node)));
        self.extra_disk_ms = slowing.map(Kind::extra_proof_ms).fold(self.extra_disk_ms, u64::max);
    }

    /// Returns when the fault was first proven.
    pub fn proven_at_ms(&self) -> Option<u64> {
        self.proven_at_ms
    }

    /// Returns whether the fault was ever proven.
    pub fn was_proven(&self) -> bool {
        self.proven_at_ms.is_some()
    }

    /// Returns the time since which nothing shows that the fault worked as planned, or `None` if it is
    /// confirmed up to now.
    pub(crate) fn unconfirmed_since_ms(&self, now_ms: u64) -> Option<u64> {
        let requested_ms = self.requested_at_ms?;
        let Some(proven_ms) = self.proven_at_ms else { return Some(requested_ms) };
        let confirmed_ms = self.confirmed_at_ms.unwrap_or(proven_ms);
        let is_healing = self.heal_requested_at_ms.is_some();
        if self.violated || (!is_healing && confirmed_ms < now_ms) {
            return Some(confirmed_ms.saturating_sub(MEASUREMENT_AGE_MS).max(requested_ms));
        }
        self.heals_from_ms().filter(|_| is_healing && !self.is_over())
    }

    /// Returns the time from the fault's start until its heal, or until now.
    pub(crate) fn span(&self, now_ms: u64) -> Option<Span> {
        Some(Span::new(self.applied_at_ms?, self.healed_at_ms.unwrap_or(now_ms)))
    }

    /// Returns whether the fault was requested, and has not been seen to be over.
    pub(crate) fn has_effect(&self) -> bool {
        self.requested_at_ms.is_some() && self.open_at_ms.is_none()
    }

    /// Returns what the fault does to the chain now. An expected halt counts as a part of its upgrade, and a node
    /// that has [returned](Returned) from a disk fault is left out.
    pub(crate) fn effect(&self, now_ms: u64) -> Option<Cow<'_, Effect>> {
        let is_halted = self.halt.as_ref().is_some_and(|halt| halt.blocks_node_at(now_ms));
        let mut effect = Cow::Borrowed(&self.plan.effect);
        if !self.returned.is_empty()
            && let Effect::Process(process) = effect.to_mut()
        {
            process.nodes.retain(|node| !self.returned.contains(node));
        }
        ((is_halted || self.requested_at_ms.is_some()) && self.open_at_ms.is_none()).then_some(effect)
    }

    fn kind(&self) -> &dyn Kind<NodeIndex> {
        self.plan.effect.kind()
    }

    pub(crate) fn process(&self) -> Option<&SuspensionFault> {
        self.plan.effect.process()
    }

    /// Returns the fault's nodes if it is an upgrade, and otherwise an empty list.
    pub(crate) fn upgraded(&self) -> &[NodeIndex] {
        if self.plan.effect.upgrade().is_some() { self.kind().nodes() } else { &[] }
    }

    /// Returns the earliest time at which a node that the fault keeps down can start again.
    pub(crate) fn earliest_release_ms(&self) -> Option<u64> {
        Some(self.applied_at_ms? + self.plan.lasts_ms.saturating_sub(EARLY_MS))
    }

    /// Returns the time from which the fault may be healed. The caller's own timer begins the heal when the
    /// fault's time is over, and a released node can report a block before that heal is observed or
    /// requested.
    pub(crate) fn heals_from_ms(&self) -> Option<u64> {
        let planned_ms = self.applied_at_ms?.saturating_add(self.plan.lasts_ms);
        Some(self.heal_requested_at_ms.map_or(planned_ms, |requested_ms| requested_ms.min(planned_ms)))
    }

    /// Returns how long the fault may go without proof.
    fn proof_ms(&self) -> u64 {
        let is_shutting_down = if self.plan.effect.disk_failure().is_some() {
            self.healed_at_ms.is_some()
        } else {
            self.applied_at_ms.is_none() && self.heal_requested_at_ms.is_none()
        };
        PROOF_MS
            + self.kind().extra_proof_ms()
            + self.extra_disk_ms
            + if is_shutting_down { self.extra_shutdown_ms } else { 0 }
    }

    /// Returns whether the fault suspends this node, or did so and the node has not been seen running since.
    /// Nothing is expected of such a node.
    pub(crate) fn suspends(&self, node: NodeIndex) -> bool {
        let is_awaited = self.waits_for_nodes() && !self.returned.contains(&node);
        is_awaited && self.process().is_some_and(|process| process.nodes.contains(&node))
    }

    /// Returns whether the fault [suspends](Self::suspends) this node in a way that leaves it no process.
    pub(crate) fn keeps_down(&self, node: NodeIndex) -> bool {
        self.suspends(node) && self.process().is_some_and(SuspensionFault::ends_processes)
    }

    fn id(&self) -> &str {
        &self.plan.id
    }

    pub(crate) fn resume(&mut self) {
        self.again = true;
    }

    /// Returns whether the fault was requested, and is not known to be healed.
    pub(crate) fn is_outstanding(&self) -> bool {
        self.requested_at_ms.is_some() && self.healed_at_ms.is_none()
    }

    /// Returns whether the fault suspends nodes, or did so and they have not been seen running since. Its
    /// heal may be observed before it is requested.
    pub(crate) fn waits_for_nodes(&self) -> bool {
        self.process().is_some() && self.has_effect()
    }

    /// Returns whether the fault suspends this node now, as far as is known.
    pub(crate) fn suspends_now(&self, node: NodeIndex) -> bool {
        self.is_outstanding() && self.process().is_some_and(|process| process.nodes.contains(&node))
    }

    pub(crate) fn is_active(&self) -> bool {
        self.requested_at_ms.is_some() && self.heal_requested_at_ms.is_none()
    }

    /// Returns whether the fault is healed, and its links have been seen open.
    pub(crate) fn is_over(&self) -> bool {
        self.healed_at_ms.is_some() && self.open_at_ms.is_some()
    }

    /// Records an observation. Returns the problem that makes the run Invalid, if there is one.
    ///
    /// `watched_ms` is the observed time since the last step. `up` says for each node whether the backend
    /// reports it as running, and is `None` for a node that another fault suspends.
    pub(crate) fn see(
        &mut self,
        log: &mut Log,
        watched_ms: u64,
        observed: &Observed,
        up: &[Option<bool>],
    ) -> Option<Problem> {
        let requested_at_ms = self.requested_at_ms?;
        self.waited_ms = self.waited_ms.saturating_add(watched_ms);
        let nothing = FaultObserved::default();
        // A fault that was applied before its request is left from an earlier run and proves nothing about
        // this one.
        let is_own = |seen: &&FaultObserved| {
            seen.id == self.plan.id && seen.applied_at_ms.is_none_or(|at_ms| at_ms >= requested_at_ms)
        };
        let mut seen = Cow::Borrowed(observed.faults.iter().find(is_own).unwrap_or(&nothing));
        if seen.proven && self.awaits_crash() {
            seen.to_mut().proven = false;
            seen.to_mut().doubt =
                Some("its listener has not reported that all held processes are gone".to_owned());
        }
        let seen = &*seen;
        let now_ms = log.now_ms;
        if self.applied_at_ms.is_none()
            && let Some(at_ms) = seen.applied_at_ms
        {
            self.applied_at_ms = Some(at_ms);
            self.given_at_ms = None;
            self.waited_ms = self.waited_ms.min(now_ms.saturating_sub(at_ms));
            log.note_at(at_ms, TimelineKind::FaultApplied, format!("{} applied", self.id()));
        }
        // Only the first violation returns early, so that a later one does not delay the heal.
        if !self.violated
            && self.can_be_violated()
            && let Some(violation) = self.violation(seen)
        {
            self.violated = true;
            let text = format!("fault `{}` was not as configured: {violation}", self.id());
            log.note(TimelineKind::FaultViolated, text.clone());
            return Some(Problem::new(Reason::FaultViolated, text));
        }
        if self.heal_requested_at_ms.is_none()
            && let (Some(applied_at_ms), Some(at_ms)) = (self.applied_at_ms, seen.healed_at_ms)
        {
            let lasted_ms = at_ms.saturating_sub(applied_at_ms);
            if lasted_ms.saturating_add(EARLY_MS) < self.plan.lasts_ms {
                let (lasted, lasts) = (seconds(lasted_ms), seconds(self.plan.lasts_ms));
                let text = format!("fault `{}` ended early, after {lasted} of {lasts}", self.id());
                return Some(Problem::new(Reason::FaultEndedEarly, text));
            }
            // The caller has a timer of its own, which was a little earlier.
            self.heal(at_ms.min(now_ms));
        }
        if self.heal_requested_at_ms.is_some() {
            return self.see_heal(log, seen, up);
        }
        let Some(applied_at_ms) = self.applied_at_ms else {
            return self.is_late().then(|| {
                let within = seconds(self.proof_ms());
                let text = format!("fault `{}` was not applied within {within}", self.id());
                Problem { reason: Reason::FaultNotApplied, ..not_proven(text, seen) }
            });
        };
        // An upgrade is proven only by the program that runs afterwards.
        if self.plan.effect.upgrade().is_some() {
            return None;
        }
        if seen.proven {
            // A proof that lapses has as much time to return as the first one had.
            self.waited_ms = 0;
            self.confirmed_at_ms = Some(now_ms);
            if self.proven_at_ms.is_none() && self.unaffected.is_empty() && !self.is_covered {
                self.proven_at_ms = Some(now_ms);
                let after = seconds(now_ms.saturating_sub(applied_at_ms));
                let proof = self.kind().words().proof;
                log.note(TimelineKind::FaultProven, format!("{} proven after {after}: {proof}", self.id()));
            }
            return None;
        }
        if seen.is_proof_pending {
            self.waited_ms = 0;
        }
        // A ramp can be proven only at its end.
        let grown_at_ms = applied_at_ms + self.kind().growth_ms();
        self.waited_ms = self.waited_ms.min(now_ms.saturating_sub(grown_at_ms));
        self.is_late().then(|| {
            let within = seconds(self.proof_ms());
            let text = format!("fault `{}` was applied, but not proven for {within}", self.id());
            not_proven(text, seen)
        })
    }

    fn is_late(&self) -> bool {
        self.waited_ms > self.proof_ms()
    }

    /// Returns whether a violation still counts. A clock or disk setting is read once more when it is
    /// removed, and a node that answers late reports only then that it has lost the setting.
    fn can_be_violated(&self) -> bool {
        match self.plan.effect {
            Effect::Clock(_)
            | Effect::Disk(_)
            | Effect::Process(SuspensionFault { failure: Some(_), .. }) => self.open_at_ms.is_none(),
            Effect::Cut(_) | Effect::Link(_) | Effect::Process(_) => {
                self.healed_at_ms.is_none() || self.awaits_proof
            }
        }
    }

    fn violation(&self, seen: &FaultObserved) -> Option<String> {
        let again = || match (self.applied_at_ms, seen.applied_at_ms) {
            (Some(first_ms), Some(again_ms)) if again_ms > first_ms => {
                let after = seconds(again_ms - first_ms);
                Some(format!(
                    "it was applied again after {after}, so its {} were unaffected in between",
                    self.kind().words().targets
                ))
            }
            _ => None,
        };
        seen.violations.first().cloned().or_else(again)
    }

    fn see_heal(&mut self, log: &mut Log, seen: &FaultObserved, up: &[Option<bool>]) -> Option<Problem> {
        let now_ms = log.now_ms;
        if self.healed_at_ms.is_none()
            && let Some(at_ms) = seen.healed_at_ms
        {
            self.healed_at_ms = Some(at_ms);
            self.given_at_ms = None;
            self.waited_ms = self.waited_ms.min(now_ms.saturating_sub(at_ms));
            log.note_at(at_ms, TimelineKind::FaultHealed, format!("{} healed", self.id()));
            if seen.proven && self.plan.effect.upgrade().is_some() {
                let proof = self.kind().words().proof;
                log.note_at(at_ms, TimelineKind::FaultProven, format!("{} proven: {proof}", self.id()));
            }
            // It may have been proven while no operator watched.
            if seen.proven {
                self.proven_at_ms.get_or_insert(at_ms);
            }
            self.awaits_proof = self.proven_at_ms.is_none() && seen.is_proof_pending;
            if self.proven_at_ms.is_none() && !self.awaits_proof {
                let text = format!("fault `{}` ended before it was proven", self.id());
                return Some(not_proven(text, seen));
            }
            let lasted_ms = at_ms.saturating_sub(self.applied_at_ms.unwrap_or(at_ms));
            if lasted_ms > self.plan.lasts_ms.saturating_add(self.proof_ms()) {
                let lasted = seconds(lasted_ms);
                let text =
                    format!("fault `{}` lasted {lasted}, not {}", self.id(), seconds(self.plan.lasts_ms));
                return Some(Problem::new(Reason::FaultNotHealed, text));
            }
        }
        if self.healed_at_ms.is_none() {
            return self.is_late().then(|| {
                let within = seconds(self.proof_ms());
                let text = format!("fault `{}` was not healed within {within}", self.id());
                match self.plan.effect.upgrade() {
                    Some(_) => not_proven(text, seen),
                    None => Problem::new(Reason::FaultNotHealed, text),
                }
            });
        }
        if let Some(problem) = self.see_pending_proof(log, seen) {
            return Some(problem);
        }
        if self.open_at_ms.is_none() {
            let is_down = |node: &NodeIndex| up.get(*node).copied().flatten() == Some(false);
            let some_down = self.process().is_some_and(|process| process.nodes.iter().any(is_down));
            // A sidecar has as long to listen again as a node has to answer at the start of a run.
            let start_ms =
                if self.process().is_some_and(SuspensionFault::ends_one_process) { PENDING_MS } else { 0 };
            let limit_ms = self.proof_ms().max(start_ms);
            if seen.confirmed_open && !some_down {
                self.open_at_ms = Some(now_ms);
            } else if self.waited_ms > limit_ms {
                let Words { targets, healed, .. } = self.kind().words();
                let id = self.id();
                let within = seconds(limit_ms);
                let what = format!("its {targets} were not seen {healed} within {within}");
                let text = format!("fault `{id}` was healed, but {what}");
                return Some(Problem::new(Reason::HealNotProven, text));
            }
        }
        None
    }

    /// Waits for the proof of a healed upgrade. A new process has as long to report its version as a node has
    /// to answer at the start of a run.
    fn see_pending_proof(&mut self, log: &mut Log, seen: &FaultObserved) -> Option<Problem> {
        if !self.awaits_proof || (seen.is_proof_pending && self.waited_ms <= PENDING_MS) {
            return None;
        }
        self.awaits_proof = false;
        if !seen.proven {
            return Some(not_proven(
                format!("fault `{}` was not proven after its nodes had started", self.id()),
                seen,
            ));
        }
        self.proven_at_ms = Some(log.now_ms);
        log.note(TimelineKind::FaultProven, format!("{} proven: {}", self.id(), self.kind().words().proof));
        None
    }

    /// Requests the fault once it `is_due`, and its heal when its time is over. The run's clock is zero at
    /// `zero_ms`.
    pub(crate) fn drive(&mut self, log: &mut Log, zero_ms: u64, is_due: bool) {
        let now_ms = log.now_ms;
        if self.requested_at_ms.is_none() {
            if !is_due {
                return;
            }
            if self.plan.trigger.is_some() {
                self.plan.at_ms = now_ms.saturating_sub(zero_ms);
            }
            self.requested_at_ms = Some(now_ms);
            // A held call shows that its node was running.
            self.unaffected = if self.arming.is_some() { Vec::new() } else { self.kind().nodes().to_vec() };
            self.unanswered = self.upgraded().to_vec();
            self.is_covered = self.plan.effect.link().is_some();
        }
        if self.heals_from_ms().is_some_and(|from_ms| now_ms >= from_ms) {
            self.heal(now_ms);
        }
    }

    /// Begins the heal, if the fault was requested.
    pub(crate) fn heal(&mut self, from_ms: u64) {
        if self.requested_at_ms.is_some() && self.heal_requested_at_ms.is_none() {
            self.heal_requested_at_ms = Some(from_ms);
            self.given_at_ms = None;
            self.waited_ms = 0;
        }
    }

    /// Sends the action whose effect has not been observed yet, and repeats it every [`REPEAT_MS`].
    pub(crate) fn act(&mut self, log: &mut Log) {
        let again = std::mem::take(&mut self.again);
        if !self.is_outstanding() {
            return;
        }
        let now_ms = log.now_ms;
        let waited = self.given_at_ms.is_none_or(|at| now_ms.saturating_sub(at) >= REPEAT_MS);
        let action = if self.heal_requested_at_ms.is_some() {
            (waited || again).then(|| Action::HealFault { id: self.plan.id.clone() })
        } else {
            let pending = self.applied_at_ms.is_none();
            ((waited && pending) || again).then(|| Action::ApplyFault(self.plan.clone()))
        };
        if let Some(action) = action {
            self.given_at_ms = Some(now_ms);
            log.actions.push(action);
        }
    }
}
