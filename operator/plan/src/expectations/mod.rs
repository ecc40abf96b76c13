//! The expectations of an experiment. Each has its own file, which defines what it records, what evidence it
//! needs, and how it is judged.

mod agreement;
mod anonymity;
mod checks;
mod converge;
mod delay;
mod download;
mod earlier_turns;
mod forks;
mod honest_peer;
mod latency;
mod pauses;
mod progress;
mod recover;
mod ruling;
mod stall;
mod throughput;
mod validity;
mod watch;

use netsplit_spec::{LatencyLimits, ValidExpectation};
use serde::{Deserialize, Serialize};

pub(crate) use self::{
    agreement::fork,
    checks::{Check, Turn},
    validity::states_differ,
};
use self::{
    anonymity::Anonymity, converge::Converge, delay::Delay, download::Download, earlier_turns::EarlierTurns,
    forks::Forks, honest_peer::HonestPeer, progress::Progress, recover::Recover, ruling::Ruling,
    stall::Stall, watch::Watch,
};
use crate::experiment::{
    ExpectationResult, Expected, Observed, Outcome, Problem, Reason, TimelineKind,
    log::Log,
    record::{
        chain::agreement::Conflict,
        nodes::{
            Nodes,
            block_time::{BlockTime, Fresh},
        },
        view::Record,
    },
    rules::stops::Stop,
    span::Span,
};

/// The state of one expectation in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Judge {
    text: String,
    expected: Expected,
    rule: Rule,
    pub result: Option<ExpectationResult>,
    /// The time of the miss, if the result is not Passed.
    missed_at_ms: Option<u64>,
    earlier: EarlierTurns,
    /// The watch that runs from a miss that an overload explains until the result is decided.
    watch: Option<Watch>,
}

/// What an expectation assumes about the quorum during a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuorumNeed {
    /// One side has a quorum.
    Present,
    /// No side has a quorum.
    Absent,
    /// Either is fine, but netsplit must know which side has one.
    Known,
}

/// The kind of an expectation, with its state. Times are in milliseconds, and `fault` is an index into the
/// list of faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Rule {
    Stall(Stall),
    Recover(Recover),
    Progress(Progress),
    Agreement,
    Validity,
    Latency(LatencyLimits),
    Throughput { at_least: u32 },
    HonestPeer(HonestPeer),
    Anonymity(Anonymity),
    Converge(Converge),
    Forks(Forks),
    Download(Download),
    Check(Box<Check>),
}

impl Judge {
    /// Creates the judge for the expectation at `index` in the experiment's list.
    pub fn new(index: usize, expectation: &ValidExpectation, fault_ids: &[String]) -> Self {
        let (text, rule) = match *expectation {
            ValidExpectation::Stall { within, fault } => {
                (stall::text(within, &fault_ids[fault]), Rule::Stall(Stall::new(within, fault)))
            }
            ValidExpectation::Recover { within, fault } => {
                (recover::text(within, &fault_ids[fault]), Rule::Recover(Recover::new(within, fault)))
            }
            ValidExpectation::Progress { within } => {
                (progress::text(within), Rule::Progress(Progress::new(within)))
            }
            ValidExpectation::HonestPeer { ref of, within } => {
                (honest_peer::text(within), Rule::HonestPeer(HonestPeer::new(of, within)))
            }
            ValidExpectation::Anonymity { guessed_at_most } => {
                (anonymity::text(guessed_at_most), Rule::Anonymity(Anonymity::new(guessed_at_most)))
            }
            ValidExpectation::Converge { within, fault } => {
                (converge::text(within, &fault_ids[fault]), Rule::Converge(Converge::new(within, fault)))
            }
            ValidExpectation::Forks(limits) => (forks::text(limits), Rule::Forks(Forks::new(limits))),
            ValidExpectation::Download(wanted) => {
                (download::text(wanted), Rule::Download(Download::new(wanted)))
            }
            ValidExpectation::Check(ref check) => {
                (checks::text(check, fault_ids), Rule::Check(Box::new(Check::new(index, check))))
            }
            ValidExpectation::Agreement => ("agreement".to_owned(), Rule::Agreement),
            ValidExpectation::Validity => ("validity".to_owned(), Rule::Validity),
            ValidExpectation::Latency(limits) => (latency::text(&limits), Rule::Latency(limits)),
            ValidExpectation::Throughput { at_least } => {
                (throughput::text(at_least), Rule::Throughput { at_least })
            }
        };
        Self {
            text,
            expected: Expected::of(expectation, fault_ids),
            rule,
            result: None,
            missed_at_ms: None,
            earlier: EarlierTurns::default(),
            watch: None,
        }
    }

    /// Makes this judge also cover the earlier turns of the fault that the expectation is about.
    pub fn add_earlier_turns(&mut self, expectation: &ValidExpectation, fault_ids: &[String]) {
        self.earlier = EarlierTurns::before(expectation, fault_ids);
    }

    /// Returns the result. If none is decided, that is `NotJudged`, or Invalid during a watch.
    pub fn result(&self) -> ExpectationResult {
        let undecided = || self.watch.as_ref().map_or_else(Ruling::not_judged, Watch::excused);
        self.result.clone().unwrap_or_else(|| undecided().of(&self.text, &self.expected))
    }

    /// Records that the heal of the fault `healed` was requested. `height` was the highest final height at that time.
    pub fn heal_requested(&mut self, healed: usize, height: u64) {
        self.earlier.judges().for_each(|judge| judge.heal_requested(healed, height));
        if let Rule::Recover(recover) = &mut self.rule {
            recover.heal_requested(healed, height);
        }
    }

    /// Records that all nodes have lost the blocks above this height, so that any block there is a new one.
    pub fn forget_above(&mut self, height: u64, record: &Record<'_>) {
        self.earlier.judges().for_each(|judge| judge.forget_above(height, record));
        match &mut self.rule {
            Rule::Recover(rule) => rule.forget_above(height),
            Rule::Stall(rule) => rule.forget_above(height, record),
            Rule::Converge(rule) => rule.forget_above(height + u64::from(record.finality.depth)),
            _ => {}
        }
    }

    /// Records that another process has taken over the run.
    pub fn resume(&mut self) {
        match &mut self.rule {
            Rule::Forks(rule) => rule.resume(),
            Rule::Check(check) => check.resume(),
            _ => {}
        }
    }

    pub fn check(&self) -> Option<&Check> {
        if let Rule::Check(check) = &self.rule { Some(check) } else { None }
    }

    pub fn check_mut(&mut self) -> Option<&mut Check> {
        if let Rule::Check(check) = &mut self.rule { Some(check) } else { None }
    }

    /// Records one step after the baseline.
    pub fn see(&mut self, record: &Record<'_>, observed: &Observed, fresh: &[Fresh]) {
        self.earlier.judges().for_each(|judge| judge.see(record, observed, fresh));
        match &mut self.rule {
            Rule::Stall(rule) => rule.see(record, observed, fresh),
            Rule::Recover(rule) => rule.see(record, fresh),
            Rule::HonestPeer(rule) => rule.see(record, observed),
            Rule::Anonymity(rule) => rule.see(observed.guesses),
            Rule::Converge(rule) => rule.see(record, observed, fresh),
            Rule::Forks(rule) => rule.see(observed.branches),
            Rule::Check(check) => check.see(record, observed),
            Rule::Download(rule) => rule.see(record.now_ms, observed.downloaded.as_ref()),
            _ => {}
        }
    }

    /// Records one step of the baseline.
    pub fn see_baseline(&mut self, record: &Record<'_>, observed: &Observed) {
        if let Some(check) = self.check_mut().filter(|check| check.forbids_lines()) {
            check.see(record, observed);
        }
    }

    /// Records that the chain has reached this final height at `time`, and the previous one at `before`.
    pub fn advanced(&mut self, height: u64, before: BlockTime, time: BlockTime) {
        if let Rule::Progress(progress) = &mut self.rule {
            progress.advanced(height, before, time);
        }
    }

    /// Tries to decide the expectation, and returns whether this call has decided it.
    pub fn judge(&mut self, record: &Record<'_>) -> bool {
        if self.result.is_some() {
            return false;
        }
        self.earlier.judge(record);
        if let Some(failure) = self.earlier.failure() {
            self.result = Some(ExpectationResult {
                text: self.text.clone(),
                expected: self.expected.clone(),
                ..failure.result.clone()
            });
            self.missed_at_ms = failure.at_ms;
            return true;
        }
        if !self.earlier.are_decided() {
            return false;
        }
        self.decide(self.ruling(record), record);
        if let Some(result) = &mut self.result {
            self.earlier.add_to(record, result);
        }
        self.result.is_some()
    }

    /// Returns the ruling that the record supports now. Any result except a failure can still be replaced at
    /// the end, if a node has stopped following the chain.
    fn ruling(&self, record: &Record<'_>) -> Option<Ruling> {
        match &self.result {
            None => self.ruling_of_rule(record).map(|ruling| {
                let stopped = self.stopped_nodes(record);
                stopped.filter(|stopped| record.at_end && stopped.is_worse_than(&ruling)).unwrap_or(ruling)
            }),
            Some(result) if result.outcome == Outcome::Passed => {
                self.stopped_nodes(record).or_else(|| self.watch.as_ref().map(Watch::excused))
            }
            Some(result) if result.outcome == Outcome::Invalid => {
                self.stopped_nodes(record).filter(|stopped| stopped.has_failed() || stopped.is_open())
            }
            Some(_) => None,
        }
    }

    fn ruling_of_rule(&self, record: &Record<'_>) -> Option<Ruling> {
        match &self.rule {
            Rule::Stall(stall) => stall.judge(record),
            Rule::Recover(recover) => recover.judge(record),
            Rule::Progress(progress) => progress.judge(record),
            Rule::HonestPeer(rule) => rule.judge(record, self.watch.as_ref()),
            Rule::Anonymity(rule) => rule.judge(record),
            Rule::Converge(rule) => rule.judge(record),
            Rule::Forks(rule) => rule.judge(record),
            Rule::Download(rule) => rule.judge(record),
            Rule::Check(check) => check.judge(record),
            Rule::Agreement => agreement::judge(record),
            Rule::Validity => validity::judge(record),
            Rule::Latency(limits) => latency::judge(record, limits),
            Rule::Throughput { at_least } => throughput::judge(record, *at_least),
        }
    }

    /// Makes the ruling the result, unless the run can still watch whether the chain recovers.
    fn decide(&mut self, ruling: Option<Ruling>, record: &Record<'_>) {
        let reviewed = ruling.map(|ruling| Watch::review(&mut self.watch, ruling, record));
        if let Some(ruling) = reviewed.filter(|ruling| record.at_end || !ruling.is_open()) {
            self.missed_at_ms = ruling.missed_at_ms(record.now_ms);
            self.result = Some(ruling.of(&self.text, &self.expected));
            self.watch = None;
        }
    }

    /// Returns whether a run that could end now has to keep watching for this expectation. It does not decide
    /// the result.
    pub fn keeps_watching(&mut self, record: &Record<'_>) -> bool {
        self.ruling(record).is_some_and(|ruling| Watch::review(&mut self.watch, ruling, record).is_open())
    }

    pub fn is_watching(&self) -> bool {
        self.watch.is_some() || (self.result.is_none() && self.earlier.are_watching())
    }

    /// Updates the watch, which also goes on if the expectation is met. `step_ms` is the observed time since the last step.
    pub fn see_watch(&mut self, log: &mut Log, record: &Record<'_>, observed: &Observed, step_ms: u64) {
        self.earlier.judges().for_each(|judge| judge.see_watch(log, record, observed, step_ms));
        let Some(watch) = &mut self.watch else { return };
        watch.see(record, observed, step_ms);
        if let Some(text) = watch.announce() {
            log.note(TimelineKind::Note, format!("{}: {text}", self.text));
        }
    }

    /// Returns the expectation's limit, if it is one that fails when a node stops following the chain.
    pub fn limit_for_nodes_ms(&self) -> Option<u64> {
        match &self.rule {
            Rule::Recover(Recover { within_ms, .. }) | Rule::Progress(Progress { within_ms, .. }) => {
                Some(*within_ms)
            }
            _ => None,
        }
    }

    pub fn has_failed(&self) -> bool {
        self.result.as_ref().is_some_and(|result| result.outcome == Outcome::Failed)
    }

    /// Returns the fault of a `recover` that has passed, or whose blocks may have been old. If the
    /// chain then stops for good, it has failed in either case.
    pub fn recovered_fault(&self) -> Option<usize> {
        let Rule::Recover(recover) = &self.rule else { return None };
        let result = self.result.as_ref()?;
        let is_in_doubt = result.outcome == Outcome::Invalid && recover.has_doubtful_block();
        (result.outcome == Outcome::Passed || is_in_doubt).then_some(recover.fault)
    }

    /// Returns the faults from which a `recover` expects the chain to recover.
    pub fn recovery_faults(&self) -> impl Iterator<Item = usize> {
        let own = if let Rule::Recover(rule) = &self.rule { Some(rule.fault) } else { None };
        own.into_iter().flat_map(|own| self.earlier.faults.iter().copied().chain([own]))
    }

    /// Returns the worst miss by nodes that have stopped following the chain, for good or for too long.
    fn stopped_nodes(&self, record: &Record<'_>) -> Option<Ruling> {
        let limit_ms = self.limit_for_nodes_ms()?;
        let reason = if matches!(self.rule, Rule::Recover(_)) {
            Reason::NotRecovered
        } else {
            Reason::NoBlockFinalized
        };
        let ruling = |Stop { nodes, still, allowed_ms, is_proven, problem }| {
            let measured_ms = nodes.is_empty().then(|| still.lasts_ms());
            if !is_proven {
                return Ruling::invalid_because(problem.with_excuse(record.invalidating_cause(still)))
                    .measured(measured_ms);
            }
            let window = Span::new(still.from_ms, still.from_ms + allowed_ms);
            let delay = Delay::new(record, window, still.to_ms - window.to_ms);
            let delay = Delay { awaited: nodes, limit_ms, until_ms: still.to_ms, ..delay };
            Ruling::late(record, delay, Problem { reason: reason.clone(), ..problem }).measured(measured_ms)
        };
        let misses =
            record.stops.longer_than(record, limit_ms, self.recovery_faults()).into_iter().map(ruling);
        misses.reduce(|worst, miss| if miss.is_worse_than(&worst) { miss } else { worst })
    }

    /// Returns the expectation's limit, if a node that hangs now would miss it.
    pub fn limit_for_hangs_ms(&self, record: &Record<'_>) -> Option<u64> {
        let applies = matches!(self.rule, Rule::Progress(_))
            || self.recovery_faults().any(|fault| record.faults[fault].healed_at_ms.is_some());
        self.limit_for_nodes_ms().filter(|_| applies)
    }

    /// Replaces any result but a failure if a node hangs. Returns whether it did.
    pub fn fail_for_hang(&mut self, record: &Record<'_>) -> bool {
        let hang = self.limit_for_hangs_ms(record).and_then(|limit_ms| record.stops.hang(record, limit_ms));
        let miss = hang.filter(|_| self.result().outcome != Outcome::Failed).map(Ruling::failed);
        let is_replaced = miss.is_some();
        self.decide(miss, record);
        is_replaced
    }

    /// Replaces an earlier result if a node has stopped following the chain. Returns whether it did.
    pub fn miss_for_stopped_nodes(&mut self, record: &Record<'_>) -> bool {
        let miss = self.result.as_ref().and_then(|_| self.ruling(record));
        let is_replaced = miss.is_some();
        self.decide(miss, record);
        is_replaced
    }

    /// Fails an expectation that is normally judged at the end, if it was missed by `by_ms`. This is for a
    /// run that ends early.
    pub fn fail_if_missed_by(&mut self, record: &Record<'_>, by_ms: u64) {
        if let Rule::Progress(progress) = &self.rule {
            let is_in_time = |ruling: &Ruling| ruling.missed_at_ms(record.now_ms) <= Some(by_ms);
            self.decide(progress.failure_so_far(record).filter(is_in_time), record);
        }
    }

    /// Fails a `log` check that has found a forbidden line. This is for a run that ends early, possibly in
    /// its baseline.
    pub fn fail_for_forbidden_line(&mut self, record: &Record<'_>) {
        let ruling = self.check().filter(|check| check.forbids_lines()).and_then(|check| check.judge(record));
        self.decide(ruling.filter(Ruling::has_failed), record);
    }

    /// Makes a failure Invalid if it happened after the time from which this problem may have existed.
    pub fn invalidate_after(&mut self, since_ms: u64, problem: &Problem) {
        let is_later = self.missed_at_ms.is_none_or(|at_ms| at_ms > since_ms);
        if let Some(result) = &mut self.result
            && result.outcome == Outcome::Failed
            && is_later
        {
            result.invalidate(problem);
        }
    }

    /// Returns the faults for which this expectation still has to be judged.
    pub fn undecided_faults(&self) -> Vec<usize> {
        let (Rule::Stall(Stall { fault, .. })
        | Rule::Recover(Recover { fault, .. })
        | Rule::Converge(Converge { fault, .. })) = &self.rule
        else {
            return Vec::new();
        };
        self.earlier.undecided_faults().chain([*fault]).filter(|_| self.result.is_none()).collect()
    }

    /// Returns whether this is a safety expectation, whose violation fails the run at once and in every
    /// phase.
    pub fn is_safety_property(&self) -> bool {
        matches!(self.rule, Rule::Agreement | Rule::Validity)
    }

    /// Returns how the result depends on the quorum while these faults are in force, if it does.
    pub fn quorum_need(&self, record: &Record<'_>, in_force: &[usize]) -> Option<QuorumNeed> {
        let own = self.undecided_faults();
        match self.rule {
            Rule::Progress(_) | Rule::Latency(_) | Rule::Throughput { .. } => Some(QuorumNeed::Present),
            Rule::Stall(_) => own.iter().any(|fault| in_force.contains(fault)).then_some(QuorumNeed::Absent),
            // The limit runs from the heal, so only the other faults can block a node.
            Rule::Recover(_) | Rule::Converge(_) => {
                let may_pause =
                    |own: &usize| record.faults[*own].heal_requested_at_ms.is_some() && in_force != [*own];
                own.iter().any(may_pause).then_some(QuorumNeed::Known)
            }
            _ => None,
        }
    }

    /// Returns whether this is the `latency` expectation.
    pub fn is_latency(&self) -> bool {
        matches!(self.rule, Rule::Latency(_))
    }

    /// Returns the largest limit, if this is the `latency` expectation.
    pub fn latency_limit_ms(&self) -> Option<u64> {
        if let Rule::Latency(limits) = &self.rule { Some(latency::largest_ms(limits)) } else { None }
    }

    pub fn awaits_download(&self) -> bool {
        self.result.is_none() && matches!(self.rule, Rule::Download(_))
    }

    /// Returns whether the expectation is judged at the end of the run.
    pub fn waits_for_end(&self) -> bool {
        match &self.rule {
            Rule::Stall(_) | Rule::Recover(_) | Rule::Converge(_) => false,
            Rule::Download(rule) => rule.has_finding(),
            Rule::Check(check) => check.turn() != Turn::Own,
            Rule::HonestPeer(rule) => rule.can_end(),
            _ => true,
        }
    }

    /// Returns whether a run in its final audit has shown enough to judge this expectation.
    pub fn can_end(&self, record: &Record<'_>) -> bool {
        match &self.rule {
            _ if self.result.is_some() => true,
            Rule::Check(_) => false,
            Rule::Progress(rule) => rule.can_end(record),
            Rule::Latency(limits) => latency::can_end(record, limits),
            Rule::Throughput { .. } => throughput::can_end(record),
            _ => true,
        }
    }
}

/// Two nodes and what they reported.
struct Sides {
    first: String,
    second: String,
    one: String,
    other: String,
}

impl Sides {
    fn of(conflict: &Conflict, nodes: &Nodes) -> Self {
        let ((first, second), (one, other)) = (conflict.nodes, &conflict.reports);
        Self {
            first: nodes.with_chains(&[first]),
            second: nodes.with_chains(&[second]),
            one: short(one, other),
            other: short(other, one),
        }
    }
}

/// Returns the beginning of `id`. If it differs from `other` only further on, that part is shown too.
fn short(id: &str, other: &str) -> String {
    const SHOWN: usize = 12;
    const CONTEXT: usize = 4;
    let part = |from: usize, length: usize| id.chars().skip(from).take(length).collect::<String>();
    let common = id.chars().zip(other.chars()).take_while(|(ours, theirs)| ours == theirs).count();
    if common < SHOWN {
        return part(0, SHOWN);
    }
    format!("{}...{}", part(0, CONTEXT), part(common - CONTEXT, SHOWN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_that_begin_alike_are_shown_where_they_differ() {
        assert_eq!(short("0123456789abcdef", "1123456789abcdef"), "0123456789ab");
        assert_eq!(short("0000000000000000a1", "0000000000000000b2"), "0000...0000a1");
        assert_eq!(short("0123456789abcdef", "0123456789abcdef!"), "0123...cdef");
        assert_eq!(short("0123456789abcdef!", "0123456789abcdef"), "0123...cdef!");
    }
}
