//! Derives the correct verdicts and reason codes from what has happened in a world.
//!
//! The reference follows `docs/internals/verdicts.md`, and reads nothing of the judge's state. Each code that
//! it allows has a cause in the world, such as a period without an operator. If the judge disagrees, look for
//! such a cause. Never copy one of the judge's thresholds into the reference.

mod checks;
mod delays;
mod load;
mod past;
mod polls;
mod run;
mod stall;

use netsplit_plan::experiment::{Outcome, Phase, Reason, Verdict};

use self::past::Past;
use crate::{
    history::History,
    world::{Expect, Reaction, STEP_MS, World},
};

/// Either verdict is correct if a time is this close to a limit.
const SLACK_MS: u64 = STEP_MS;

/// What a finding requires of the verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Demand {
    #[default]
    Nothing,
    NoPass,
    /// The run must be Failed, provided that its faults are sound and its record is unbroken.
    Failure,
}

/// What the world says about one expectation, or about one aspect of the whole run.
#[derive(Debug, Default, PartialEq)]
struct Finding {
    demand: Demand,
    /// The codes with which the run may be Failed.
    failures: Vec<Reason>,
    /// The codes with which the run may be Invalid.
    doubts: Vec<Reason>,
}

/// The ways in which a verdict can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    WrongPassed,
    WrongFailed,
    /// The run had to be Failed.
    InvalidHidesFailure,
    /// Nothing in the world allows Invalid.
    InvalidWithoutCause,
    /// The verdict is right, but one of its codes names something that has not happened.
    WrongCode,
}

#[derive(Debug)]
pub struct Reference {
    /// The finding for each of the experiment's expectations, in their order.
    expectations: Vec<Finding>,
    /// The non-empty findings about the whole run, each with its subject.
    run: Vec<(&'static str, Finding)>,
    /// Whether the faults are sound and the record is unbroken.
    is_sound: bool,
    /// Codes that are true of the world, but justify no verdict.
    remarks: Vec<Reason>,
}

impl Finding {
    fn require(mut self, demand: Demand, applies: bool) -> Self {
        if applies {
            self.demand = self.demand.max(demand);
        }
        self
    }

    /// Records a violation. A run with a violation must fail unless something excuses it, and must never
    /// pass.
    fn violated(self, is_violated: bool, is_excused: bool) -> Self {
        self.require(if is_excused { Demand::NoPass } else { Demand::Failure }, is_violated)
    }

    fn may_fail(mut self, code: Reason, applies: bool) -> Self {
        self.failures.extend(applies.then_some(code));
        self
    }

    fn may_be_invalid(mut self, codes: &[Reason], applies: bool) -> Self {
        if applies {
            self.doubts.extend_from_slice(codes);
        }
        self
    }

    fn and(mut self, other: Self) -> Self {
        self.demand = self.demand.max(other.demand);
        self.failures.extend(other.failures);
        self.doubts.extend(other.doubts);
        self
    }
}

impl Reference {
    pub fn of(world: &World, history: &History) -> Self {
        let past = &Past::new(world, history);
        let of_expectation = |expect: &Expect| match *expect {
            // A fork fails every run.
            Expect::Agreement => Finding::default(),
            Expect::Progress => delays::progress(past),
            Expect::Recover(fault) => delays::recover(past, fault),
            Expect::Converge(fault) => delays::converge(past, fault),
            Expect::HonestPeer(node) => delays::honest_peer(past, node),
            Expect::Stall(fault) => stall::stall(past, fault),
            // The finding about the load makes such a run Invalid.
            Expect::Latency | Expect::Throughput(_) if load::is_refused_from_start(past) => {
                Finding::default()
            }
            Expect::Latency => load::latency(past),
            Expect::Throughput(at_least) => load::throughput(past, at_least),
        };
        let of_check = world.check.iter().map(|check| checks::check(past, check));
        let faults = run::faults(past);
        let record = run::record(past);
        let (hang, is_provable) = run::hang(past);
        let is_sound = faults.doubts.is_empty() && record.doubts.is_empty() && is_provable;
        let mut run = vec![
            ("faults", faults),
            ("record", record),
            ("hang", hang),
            ("baseline", run::baseline(past)),
            ("exits", run::exits(past)),
            ("forks", run::forks(past)),
            ("final blocks", run::final_blocks(past)),
            ("load", load::acceptance(past)),
        ];
        run.retain(|(_, finding)| *finding != Finding::default());
        let mut remarks = vec![Reason::RunEnded];
        remarks.extend(history.has_crashed_in_shutdown.then_some(Reason::NodeExited));
        let had_failing_disk =
            world.faults.iter().any(|fault| fault.what.reaction() == Some(Reaction::Exits));
        remarks.extend(had_failing_disk.then_some(Reason::ExitExcused));
        remarks.extend(past.was_overloaded(0..history.end_ms).then_some(Reason::HostOverloaded));
        let expectations = world.expect.iter().map(of_expectation).chain(of_check).collect();
        Self { expectations, run, is_sound, remarks }
    }

    pub fn must_not_pass(&self) -> bool {
        self.findings().any(|finding| finding.demand != Demand::Nothing)
    }

    pub fn must_not_fail(&self) -> bool {
        self.findings().all(|finding| finding.failures.is_empty())
    }

    pub fn must_fail(&self) -> bool {
        self.is_sound && self.findings().any(|finding| finding.demand == Demand::Failure)
    }

    pub fn mistake_in(&self, verdict: &Verdict) -> Option<Mistake> {
        let is_failure = |code: &Reason| self.findings().any(|finding| finding.failures.contains(code));
        let is_doubt = |code: &Reason| self.findings().any(|finding| finding.doubts.contains(code));
        let is_true = |code: &Reason| is_doubt(code) || is_failure(code) || self.remarks.contains(code);
        let codes = verdict.reason_codes();
        let has_right_codes = match verdict.phase {
            Phase::Passed if self.must_not_pass() => return Some(Mistake::WrongPassed),
            Phase::Passed => codes.iter().all(is_true),
            Phase::Failed if self.must_not_fail() => return Some(Mistake::WrongFailed),
            // A failure can end a run at once, and further codes then name what it has left unproven.
            Phase::Failed => codes.iter().any(is_failure),
            _ if self.must_fail() => return Some(Mistake::InvalidHidesFailure),
            _ if self.findings().all(|finding| finding.doubts.is_empty()) => {
                return Some(Mistake::InvalidWithoutCause);
            }
            _ => codes.iter().any(is_doubt) && codes.iter().all(is_true),
        };
        (!has_right_codes || !self.explains_failed_expectations(verdict)).then_some(Mistake::WrongCode)
    }

    /// Checks that each failed expectation failed because of its own miss, or because of something that fails
    /// every run.
    fn explains_failed_expectations(&self, verdict: &Verdict) -> bool {
        let results = verdict.expectations.iter().zip(&self.expectations);
        results.filter(|(result, _)| result.outcome == Outcome::Failed).all(|(result, own)| {
            let mut findings = self.run.iter().map(|(_, finding)| finding).chain([own]);
            result.reason.as_ref().is_some_and(|code| findings.any(|finding| finding.failures.contains(code)))
        })
    }

    fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.expectations.iter().chain(self.run.iter().map(|(_, finding)| finding))
    }
}
