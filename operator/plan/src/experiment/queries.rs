//! What the caller can ask about a run.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;

use super::{
    ArmedPoint, Crash, ExitEvent, FaultState, MeasuredPace, Phase, PowerLoss, Recovery, State, TimelineEvent,
    Verdict,
    limits::{BASELINE_AUDIT_MS, STALE_LOAD_MS},
    rules::interception::failure_of,
    span::Span,
};
use crate::{PlannedFault, expectations::Judge};

impl State {
    pub fn phase(&self) -> Phase {
        self.recorder.phase
    }

    /// Returns the time at which the run began.
    pub fn started_ms(&self) -> u64 {
        self.started_ms
    }

    /// Returns the time of the last step. The state contains no later observation.
    pub fn last_step_ms(&self) -> u64 {
        self.recorder.record().step().to_ms
    }

    /// Returns every fault that has been requested so far.
    pub fn faults(&self) -> impl Iterator<Item = &FaultState> {
        self.recorder.requested_faults()
    }

    /// Returns the events so far, in the order in which they were observed. Their number is bounded.
    pub fn timeline(&self) -> &[TimelineEvent] {
        &self.timeline.events
    }

    /// Returns the exits of the nodes' processes so far. Their number is bounded.
    pub fn process_exits(&self) -> &[ExitEvent] {
        self.recorder.nodes.exits.events()
    }

    /// Returns the highest final height that the node has reported, or 0 if it has reported none.
    pub fn final_height(&self, node: &str) -> u64 {
        self.recorder.nodes.list.iter().find(|known| known.name == node).map_or(0, |known| known.height)
    }

    /// Returns the zero of the run's clock, once the baseline has begun. It may still move until the baseline
    /// is over.
    pub fn zero_ms(&self) -> Option<u64> {
        self.recorder.known_zero_ms
    }

    /// Returns the requested faults whose heal has not begun. The caller must renew their leases.
    pub fn active_faults(&self) -> impl Iterator<Item = &PlannedFault> {
        self.recorder.faults.iter().filter(|fault| fault.is_active()).map(|fault| &fault.plan)
    }

    /// Returns whether the run is waiting for an [audit](super::Observed::audit). It does so at its end, and also
    /// when the baseline is overdue, because a node that makes no progress may be on a different chain.
    pub fn wants_audit(&self) -> bool {
        let is_overdue =
            |zero_ms: u64| self.recorder.now_ms > zero_ms + self.recorder.baseline_ms + BASELINE_AUDIT_MS;
        let is_stuck =
            self.recorder.phase == Phase::Baseline && self.recorder.known_zero_ms.is_some_and(is_overdue);
        (is_stuck || self.recorder.final_audit.began_ms.is_some())
            && !self.is_ending()
            && !self.recorder.is_manual
    }

    /// Returns whether the run is watching a silent node, or a miss on an overloaded host. It then needs
    /// [`NodeObserved::cpu_wait`](super::NodeObserved::cpu_wait).
    pub fn is_watching(&self) -> bool {
        !self.is_ending()
            && (self.recorder.stops.has_silent_node() || self.judges.iter().any(Judge::is_watching))
    }

    /// Returns the age up to which a transfer counts as [stranded](super::Observed::stranded) if a fault ends its node
    /// now. An older one has missed every limit of `latency`, or is from before the measured time.
    pub fn max_stranded_ms(&self) -> Option<u64> {
        let measured_ms =
            self.recorder.now_ms.checked_sub(self.recorder.known_zero_ms? + self.recorder.baseline_ms)?;
        let limit_ms = self.judges.iter().filter_map(Judge::latency_limit_ms).max()?;
        self.recorder.phase.is_after_baseline().then_some(limit_ms.min(measured_ms + STALE_LOAD_MS))
    }

    /// Returns whether any node has reported a block to this run.
    pub fn has_blocks(&self) -> bool {
        self.recorder.nodes.height > 0
    }

    pub fn verdict(&self) -> Option<&Verdict> {
        self.verdict.as_ref()
    }

    /// Returns whether a difference in this node's blocks would fail the run now, because no fault can excuse it.
    /// The caller may then audit the node before the end of the run.
    pub fn may_audit(&self, node: NodeIndex) -> bool {
        !self.is_ending() && self.recorder.may_audit(node)
    }

    /// Returns the nodes that keep answering with one height, although the chain is further and no fault can be the
    /// reason. Each comes with the time since which it has been at that height.
    pub fn stuck_nodes(&self) -> impl Iterator<Item = (NodeIndex, u64)> {
        self.recorder.stops.stuck()
    }

    /// Returns whether the node may have lacked data at that time because of a fault, so that an unusable answer
    /// says nothing about the Chain.
    pub fn excuses_answer(&self, node: NodeIndex, at_ms: u64) -> bool {
        self.recorder.excuses_answer(node, at_ms)
    }

    /// Returns the checks that the caller has to work on now, as indices into the expectations. From the next
    /// step on, the caller reports on each of them in [`Observed::checks`](super::Observed::checks).
    ///
    /// The caller starts two kinds of checks before they are due: it follows the logs for log checks, and
    /// samples the metrics of checks with `when: always`.
    pub fn due_checks(&self) -> Vec<usize> {
        let undecided = self.judges.iter().filter(|judge| judge.result.is_none() && !self.is_ending());
        undecided.filter_map(|judge| judge.check()?.due()).collect()
    }

    /// Returns whether the script of this expectation may keep running after its deadline, because an
    /// overload may excuse the delay.
    pub fn may_overrun(&self, index: usize) -> bool {
        let due_ms = self.judges.get(index).and_then(|judge| judge.check()?.due_ms());
        due_ms.is_some_and(|due_ms| {
            self.recorder.pressure.overload_in(Span::new(due_ms, self.last_step_ms())).is_some()
        })
    }

    /// Returns whether a `download` expectation is still undecided, in which case the caller has to keep its
    /// download running.
    pub fn awaits_download(&self) -> bool {
        self.judges.iter().any(Judge::awaits_download)
    }

    /// Returns the crash points that the caller has to keep armed.
    pub fn armed_points(&self) -> impl Iterator<Item = ArmedPoint<'_>> {
        self.recorder.armed_points(self.is_ending())
    }

    /// Returns the calls at which nodes have died, in the order of their faults.
    pub fn crashes(&self) -> impl Iterator<Item = &Crash> {
        self.recorder.crashes()
    }

    /// Returns the power losses so far. Their number is bounded.
    pub fn power_losses(&self) -> &[PowerLoss] {
        self.recorder.power_losses()
    }

    /// Returns how many power losses each node of this active fault had had before it. An operator that takes over
    /// needs these counts to prove a `powerOff`.
    pub fn earlier_power_losses(&self, fault: &FaultState) -> BTreeMap<String, u32> {
        self.recorder.earlier_power_losses(fault)
    }

    /// Returns why a fault whose time is over is not proven, although its nodes or links were in the requested state.
    pub fn no_effect(&self, fault: &FaultState) -> Option<String> {
        self.recorder.no_effect(fault)
    }

    /// Returns the measurements for the fault with this id, once it is healed.
    pub fn recovery(&self, id: &str) -> Option<Recovery> {
        self.recorder.recovery(id)
    }

    /// Returns the chain's pace, or `None` if it has made no block undisturbed.
    pub fn measured_pace(&self) -> Option<MeasuredPace> {
        self.recorder.measured_pace()
    }

    /// Returns what is known about a node's failure, if the run is about to fail and the node has exited or is
    /// named in a reason. The caller searches the text for effects of the interception, such as `EINTR`.
    pub fn failure_of(&self, node: NodeIndex) -> Option<String> {
        failure_of(&self.recorder.record(), self.schedule.ending.as_ref()?, node)
    }
}
