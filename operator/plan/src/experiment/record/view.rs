//! The record of a run, as every rule and expectation reads it.

use std::ops::Deref;

use netsplit_spec::{Finality, NodeIndex};

use super::{Recorded, faults::history::Condition, nodes::NodeState};
use crate::experiment::{
    FaultState, Problem, Reason,
    limits::{
        AWAITED_PAUSES, BASELINE_WAIT_MS, BUSY_MS, FRESH_MS, REPORT_GRACE_MS, SILENT_PAUSES, STEP_GAP_MS,
        UNWATCHED_MS,
    },
    log::{listed, seconds},
    span::Span,
};

/// A view that can only read. Rules and expectations get nothing else.
pub(crate) struct Record<'a> {
    recorded: &'a Recorded,
    /// When the run's clock was zero.
    pub zero_ms: u64,
    /// The end of the baseline.
    pub running_ms: u64,
    /// Whether the run is over, so that every expectation must be judged now.
    pub at_end: bool,
}

impl Deref for Record<'_> {
    type Target = Recorded;

    fn deref(&self) -> &Recorded {
        self.recorded
    }
}

impl Recorded {
    pub fn record(&self) -> Record<'_> {
        let zero_ms = self.known_zero_ms.unwrap_or(self.now_ms);
        Record { recorded: self, zero_ms, running_ms: zero_ms + self.baseline_ms, at_end: false }
    }

    /// Returns the record of a run that ends with this step.
    pub fn final_record(&self) -> Record<'_> {
        Record { at_end: true, ..self.record() }
    }
}

impl Record<'_> {
    /// Returns the time from the beginning of the baseline until now.
    pub fn so_far(&self) -> Span {
        Span::new(self.zero_ms, self.now_ms)
    }

    /// Returns the usual pause between two steps of finality.
    pub fn usual_pause_ms(&self) -> u64 {
        self.pace.usual_pause_ms(self.block_time_ms)
    }

    /// Returns how long a block usually takes to become final.
    pub fn finality_ms(&self) -> u64 {
        self.usual_pause_ms() + self.block_time_ms * u64::from(self.finality.depth)
    }

    /// Returns the length of `blocks` block times, or of [`SILENT_PAUSES`] usual pauses if that is longer.
    pub fn silence_ms(&self, blocks: u64) -> u64 {
        (blocks * self.block_time_ms).max(SILENT_PAUSES * self.usual_pause_ms())
    }

    /// Returns the maximum age that the last final block can have on a chain that makes progress.
    pub fn fresh_ms(&self) -> u64 {
        FRESH_MS.max(self.silence_ms(4))
    }

    /// Returns the time without a final block after which the timeline says that finality has stopped.
    pub fn quiet_ms(&self) -> u64 {
        self.fresh_ms() + REPORT_GRACE_MS / 2
    }

    /// Returns whether it is time to give up waiting for finality after `waited_ms`. The wait lasts at least
    /// `blocks` block times.
    pub fn has_waited_enough(&self, waited_ms: u64, blocks: u64) -> bool {
        let least_ms = BASELINE_WAIT_MS.max(blocks * self.block_time_ms);
        waited_ms > least_ms.max(AWAITED_PAUSES * self.usual_pause_ms())
            && !self.pace.may_step(self.now_ms.saturating_sub(least_ms))
    }

    /// Returns the time from the last step until now.
    pub fn step(&self) -> Span {
        Span::new(self.last_step_ms, self.now_ms)
    }

    /// Returns the last [`UNWATCHED_MS`], which is how long the run waits for a node that is not watched.
    pub fn lately(&self) -> Span {
        Span::new(self.now_ms.saturating_sub(UNWATCHED_MS), self.now_ms)
    }

    /// Returns the honest nodes, which are the ones that a verdict is about.
    pub fn honest(&self) -> impl Iterator<Item = (NodeIndex, &NodeState)> {
        self.nodes.list.iter().enumerate().filter(|(_, node)| node.is_honest())
    }

    /// Returns whether a limit that expired at `limit_ms` cannot count as missed yet, because this node's
    /// polls are still open or failing. The wait ends after [`UNWATCHED_MS`].
    pub fn awaits_poll(&self, node: NodeIndex, limit_ms: u64) -> bool {
        let state = &self.nodes.list[node];
        state.up
            && state.polls.may_show_block_of(limit_ms)
            && !self.is_suspended(node)
            && !self.at_end
            && self.now_ms < limit_ms + UNWATCHED_MS
    }

    /// Returns whether [`Self::awaits_poll`] is true for any honest node.
    pub fn awaits_polls(&self, limit_ms: u64) -> bool {
        self.honest().any(|(node, _)| self.awaits_poll(node, limit_ms))
    }

    /// Returns whether a fault suspended the node after the start of `window`, and before polls had shown all of its
    /// blocks from that window.
    pub fn was_suspended_unread(&self, node: NodeIndex, window: Span) -> bool {
        self.nodes.list[node].polls.may_have_missed_block_of(window.to_ms)
            && self.history.spans(node, Condition::Suspended).any(|span| span.from_ms > window.from_ms)
    }

    pub fn is_suspended(&self, node: NodeIndex) -> bool {
        self.history.is(node, Condition::Suspended)
    }

    /// Returns the period in which a line of this node counts as logged after the fault. If the fault upgrades
    /// the node, only the lines of its new version count.
    pub fn times_after(&self, fault: usize, node: NodeIndex) -> Option<std::ops::Range<u64>> {
        let own = &self.faults[fault];
        let from_ms =
            if own.upgraded().contains(&node) { own.earliest_release_ms() } else { own.requested_at_ms };
        Some(from_ms?..self.replaced_at_ms(fault, node).unwrap_or(u64::MAX))
    }

    /// Returns when a later upgrade began to replace the version that `upgrade` installed on the node.
    pub fn replaced_at_ms(&self, upgrade: usize, node: NodeIndex) -> Option<u64> {
        let own = Some(&self.faults[upgrade]).filter(|own| own.upgraded().contains(&node))?;
        let own_ms = own.requested_at_ms?;
        let upgrades = self.faults.iter().filter(|fault| {
            let processes = own.plan.effect.single_process().zip(fault.plan.effect.single_process());
            fault.upgraded().contains(&node) && processes.is_none_or(|(own, other)| own == other)
        });
        upgrades.filter_map(|fault| fault.requested_at_ms).filter(|at_ms| *at_ms > own_ms).min()
    }

    /// Returns the first honest node that may be running, and finalizing blocks, without being observed.
    pub fn unwatched(&self) -> Option<&NodeState> {
        let is_unwatched = |(index, node): &(NodeIndex, &NodeState)| {
            !(self.is_suspended(*index) || node.is_watched() || node.is_known_down())
        };
        self.honest().find(is_unwatched).map(|(_, node)| node)
    }

    /// Returns whether a reconnected stream may still have to deliver blocks from before `to_ms`.
    pub fn has_backlog_before(&self, to_ms: u64) -> bool {
        self.honest().any(|(_, node)| node.backlog.is_some_and(|backlog| backlog.from_ms < to_ms))
    }

    /// Returns whether a new operator is still reading the blocks from the time without an operator. Limits
    /// may have expired in that time, so nothing is judged until it has finished.
    pub fn catches_up(&self) -> bool {
        self.gaps.of_run(self.lately()).is_some_and(|gap| gap.lasts_ms() > STEP_GAP_MS)
            && self.has_backlog_before(self.now_ms)
    }

    /// Returns what may have disturbed the run in this window. A missed time limit has a stricter rule, in
    /// `expectations::delay`.
    pub fn invalidating_cause(&self, window: Span) -> Option<Problem> {
        self.invalidating_cause_lasting(window, BUSY_MS)
    }

    /// Returns [`Self::invalidating_cause`], but counts a shortage of CPU only if it has lasted at least
    /// `busy_ms` and at least [`BUSY_MS`].
    pub fn invalidating_cause_lasting(&self, window: Span, busy_ms: u64) -> Option<Problem> {
        self.interference(window).or_else(|| {
            let overload =
                self.pressure.excuse_lasting(window.from_ms, window.to_ms, busy_ms.max(BUSY_MS))?;
            Some(Problem::new(Reason::HostOverloaded, overload))
        })
    }

    /// Returns why the faults in this window were not the planned ones: either no operator drove the run, or
    /// someone added a fault.
    pub fn interference(&self, window: Span) -> Option<Problem> {
        // A gap matters even if the blocks have known times, because no fault began or ended on schedule.
        let gap = self.gaps.of_run(window).filter(|gap| gap.lasts_ms() > STEP_GAP_MS);
        gap.map(|gap| self.not_driven(gap)).or_else(|| self.other_fault(window))
    }

    /// Returns a problem that names a fault from outside the run, if one was in force during this window.
    pub fn other_fault(&self, window: Span) -> Option<Problem> {
        let text = format!("a fault from outside this run was in force ({})", self.others.during(window)?);
        Some(Problem::new(Reason::OtherFault, text))
    }

    pub fn not_driven(&self, gap: Span) -> Problem {
        Problem::new(Reason::RunNotWatched, format!("no operator watched the run {}", self.during(gap)))
    }

    /// Formats a span in the times of the timeline, such as `for 7.10s from 6.00s on`.
    pub fn during(&self, span: Span) -> String {
        let from = seconds(span.from_ms.saturating_sub(self.started_ms));
        format!("for {} from {from} on", seconds(span.lasts_ms()))
    }

    /// Adds to a miss what the faults were doing in the middle of this window.
    pub fn with_causes(&self, mut miss: Problem, window: Span) -> Problem {
        let middle_ms = window.from_ms + window.lasts_ms() / 2;
        let during = |span: Span| {
            let overlaps =
                move |fault: &&FaultState| fault.span(self.now_ms).is_some_and(|own| own.overlaps(span));
            self.faults.iter().filter(overlaps)
        };
        let (suspending, others): (Vec<&FaultState>, Vec<&FaultState>) =
            during(Span::at(middle_ms)).partition(|fault| fault.plan.effect.process().is_some());
        if let ([only], []) | ([], [only]) = (&suspending[..], &others[..]) {
            miss = miss.of_fault(&only.plan.id);
        }
        let mut parts = Vec::new();
        if !suspending.is_empty() {
            let (suspended, nodes) = self.describe_suspended(&suspending);
            parts.push(format!("{} suspended {suspended}", names(&suspending)));
            miss = miss.on_nodes(nodes);
        }
        if !others.is_empty() {
            parts.push(format!(
                "{} {} in force",
                names(&others),
                if others.len() == 1 { "was" } else { "were" }
            ));
        }
        let causes = match during(window).collect::<Vec<_>>().as_slice() {
            _ if !parts.is_empty() => parts.join("; "),
            [] if self.others.during(window).is_some() => "no fault of this run was in force".to_owned(),
            [] => "no fault was in force".to_owned(),
            some => format!("for a part of that time: {}", names(some)),
        };
        miss.reworded(|text| format!("{text}; {causes}"))
    }

    /// Names the faults that are in force or, if there are none, the faults that have been healed.
    pub fn faults_so_far(&self) -> String {
        let applied = self.faults.iter().filter(|fault| fault.applied_at_ms.is_some());
        let (in_force, healed): (Vec<&FaultState>, Vec<&FaultState>) =
            applied.partition(|fault| fault.is_outstanding());
        match (in_force.len(), healed.len()) {
            (0, 0) => "no fault had begun".to_owned(),
            (0, _) => format!("seen after {}", names(&healed)),
            _ => format!("seen during {}", names(&in_force)),
        }
    }

    /// Describes the nodes that these faults suspend, such as `2 of 4 validators, and a block needs 3`. Also
    /// returns the nodes that the description names.
    fn describe_suspended(&self, faults: &[&FaultState]) -> (String, Vec<&str>) {
        let is_suspended =
            |node: &NodeIndex| faults.iter().any(|fault| fault.plan.effect.kind().nodes().contains(node));
        let Finality { makers, stakes, quorum, .. } = &self.finality;
        let suspended = self.finality.votes(makers.iter().filter(|node| is_suspended(node)));
        if let Some(quorum) = quorum.filter(|_| suspended > 0) {
            let unit = if stakes.is_empty() { "validators" } else { "units of stake" };
            let all = self.finality.votes(makers);
            return (format!("{suspended} of {all} {unit}, and a block needs {quorum}"), Vec::new());
        }
        let nodes: Vec<&str> = self.nodes.names((0..self.nodes.list.len()).filter(is_suspended)).collect();
        (listed(nodes.iter().map(|name| (*name).to_owned())), nodes)
    }
}

fn names(faults: &[&FaultState]) -> String {
    listed(faults.iter().map(|fault| format!("`{}`", fault.plan.id)))
}
