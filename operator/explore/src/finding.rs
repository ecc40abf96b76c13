//! Tracks one failure, from the run that first showed it to its smallest case.
//!
//! A smaller case replaces a larger one only after it has failed in the same way. Too few tries can therefore
//! leave a finding larger than necessary, but never with a case that does not fail.

use std::{collections::BTreeSet, fmt, time::Duration};

use netsplit_plan::experiment::Reason;
use netsplit_spec::Testnet;
use serde::{Deserialize, Serialize};

use crate::{Case, Failure, Programs, Signature, Trial, smaller::Pass};

/// The number of judged runs from which a failure rate is calculated.
pub(crate) const RUNS: u32 = 5;
/// A case that has failed this many times in a row is shrunk without further repeats.
const RELIABLE: u32 = 3;
/// A case is abandoned after this many Invalid runs.
pub(crate) const MOST_INVALID: u32 = 3;
/// The accepted probability that a candidate passes all of its tries although it fails as often as the first
/// case.
const MISS_CHANCE: f64 = 0.2;

/// How often one case has failed with a finding's symptom.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    pub failed: u32,
    /// The number of runs that passed or failed.
    pub runs: u32,
    pub invalid: u32,
}

impl Rate {
    pub(crate) fn count(&mut self, trial: &Trial, has_failed: bool) {
        self.failed += u32::from(has_failed);
        self.runs += u32::from(trial.is_judged());
        self.invalid += u32::from(!trial.is_judged());
    }

    pub(crate) fn is_complete(self) -> bool {
        self.runs >= RUNS || self.invalid >= MOST_INVALID
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "failed in {} of {} run{}", self.failed, self.runs, if self.runs == 1 { "" } else { "s" })
    }
}

/// The next step in the work on a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Stage {
    /// The finding's first case is being repeated.
    Repeating,
    Shrinking,
    /// The finding's smallest case is being repeated.
    Confirming,
    Done,
    /// The finding is a slow recovery that did not recur, and does not count.
    Dismissed,
}

/// A failure that a search has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The finding's number, starting at 1. It is also the name of the finding's folder.
    pub number: u32,
    /// The failure, as the last failing run of `case` showed it.
    pub failure: Failure,
    pub stage: Stage,
    /// The smallest case that has failed.
    pub case: Case,
    pub rate: Rate,
    /// The first case and its rate, once a smaller one has replaced it.
    pub original: Option<Original>,
    /// The number of generated runs that showed this failure.
    pub seen: u32,
    /// The programs of the run that first showed this failure.
    #[serde(default)]
    pub programs: Programs,
    /// Whether one of those programs has changed. Later runs then say nothing about this finding.
    #[serde(default)]
    pub is_outdated: bool,
    /// The signatures of the generated runs that showed this failure. They differ in their crash points.
    #[serde(default)]
    pub signatures: BTreeSet<Signature>,
    /// Whether `--known` accepts all of them.
    #[serde(default)]
    pub is_known: bool,
    /// The duration of the last failing run.
    pub(crate) lasted: Duration,
    /// The time spent on repeating and shrinking this finding.
    pub(crate) spent: Duration,
    pass: Pass,
    /// The number of candidates that were rejected in the current pass.
    rejected: usize,
    candidate: Option<Case>,
    candidate_rate: Rate,
}

/// The case that showed a failure first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    pub case: Case,
    pub rate: Rate,
}

impl Finding {
    /// Creates a finding. `rate` must include the run that failed.
    pub(crate) fn new(number: u32, failure: Failure, mut case: Case, rate: Rate, lasted: Duration) -> Self {
        case.experiment.list_crash_points = false;
        Self {
            signatures: [Signature::of(&failure, &case)].into(),
            is_known: false,
            number,
            failure,
            stage: Stage::Repeating,
            case,
            rate,
            original: None,
            seen: 1,
            programs: Programs::new(),
            is_outdated: false,
            lasted,
            spent: Duration::ZERO,
            pass: Pass::FIRST,
            rejected: 0,
            candidate: None,
            candidate_rate: Rate::default(),
        }
    }

    /// Returns whether this finding makes the search fail. A slow recovery does so until its repeats have
    /// cleared it.
    pub fn counts(&self) -> bool {
        self.stage != Stage::Dismissed && !self.is_known
    }

    /// Returns whether a run on a new testnet has shown the failure again.
    pub fn has_recurred(&self) -> bool {
        self.rate.failed > 1 || self.original.is_some()
    }

    /// Returns whether the failures of two experiments look the same. Their limits for recovery may differ,
    /// because those follow the chain's pace.
    pub(crate) fn looks_like(&self, other: &Self) -> bool {
        // Without a crash message or a check, only the crash point tells two bugs apart.
        let is_specific = self.failure.has_crash_message() || self.failure.is_of_check();
        let has_same_place =
            self.signatures.iter().any(|own| other.signatures.iter().any(|it| it.has_place_of(own)));
        if self.is_known != other.is_known || !(is_specific || has_same_place) {
            return false;
        }
        if [self, other].iter().all(|one| one.failure.symptom.reason == Reason::NotRecovered) {
            return self.has_missed_longest_limit() == other.has_missed_longest_limit();
        }
        self.failure.symptom == other.failure.symptom
    }

    /// A run may end before its longer limit is judged. It has then shown no more than a slow recovery does.
    fn has_missed_longest_limit(&self) -> bool {
        let longest_ms = self.case.recovery_limits().max().map(|limit| limit.as_millis() as u64);
        longest_ms.is_some() && longest_ms == self.failure.expected.limit_ms
    }

    /// Records that another experiment has shown this failure. The finding then counts, even if its own
    /// repeats had cleared it.
    pub(crate) fn see_again(&mut self, other: Self) {
        self.seen += other.seen;
        self.signatures.extend(other.signatures);
        if self.stage == Stage::Dismissed {
            self.stage = Stage::Done;
        }
    }

    /// Describes how far the finding has been shrunk.
    pub fn progress(&self) -> String {
        match (self.stage, &self.original) {
            _ if self.is_known => "it is known, so it is not repeated and does not count".to_owned(),
            (Stage::Dismissed, _) => "it did not recur, so it does not count".to_owned(),
            _ if self.is_outdated => "found with other programs, so no longer repeated or shrunk".to_owned(),
            _ if self.failure.is_hang() => {
                "it needs no fault; the totals count the first hang as invalid".to_owned()
            }
            (Stage::Done, None) if self.rate.failed == 1 => "too rare to be shrunk".to_owned(),
            (Stage::Done, None) if self.needs_its_faults() => {
                "not shrunk: any chain would miss this expectation with weaker faults".to_owned()
            }
            (Stage::Done, None) => "no smaller experiment failed".to_owned(),
            (Stage::Done | Stage::Confirming, Some(first)) => {
                let count = first.case.experiment.faults.len();
                format!(
                    "shrunk from {count} fault{}, which {}",
                    if count == 1 { "" } else { "s" },
                    first.rate
                )
            }
            (_, Some(_)) => "shrunk in part: the search ended first".to_owned(),
            (_, None) => "not shrunk: the search ended first".to_owned(),
        }
    }

    /// Returns the case to run next for this finding.
    pub(crate) fn wanted(&self) -> Option<&Case> {
        match self.stage {
            _ if self.is_outdated || self.is_known => None,
            Stage::Repeating | Stage::Confirming => Some(&self.case),
            Stage::Shrinking => self.candidate.as_ref(),
            Stage::Done | Stage::Dismissed => None,
        }
    }

    /// Records a run of the [wanted](Self::wanted) case. Returns whether that case has replaced a larger one.
    pub(crate) fn record(&mut self, trial: &Trial, lasted: Duration, testnet: &Testnet) -> bool {
        let failure = trial.shows(&self.failure.symptom);
        self.spent += lasted;
        if self.stage != Stage::Shrinking {
            self.rate.count(trial, failure.is_some());
            self.advance(testnet);
            return false;
        }
        self.candidate_rate.count(trial, failure.is_some());
        let first = self.original.as_ref().map_or(self.rate, |original| original.rate);
        // If the failure is intermittent, a single failure of the candidate may be luck. Accepting it could
        // replace a case that often fails with one that rarely does.
        let needed = if first.failed == first.runs { 1 } else { 2 };
        let accepted = failure.filter(|_| self.candidate_rate.failed >= needed);
        if let Some(failure) = accepted
            && let Some(candidate) = self.candidate.take()
        {
            let case = std::mem::replace(&mut self.case, candidate);
            self.original.get_or_insert(Original { case, rate: self.rate });
            self.rate = self.candidate_rate;
            self.failure = failure.clone();
            self.lasted = lasted;
            // A shorter list yields new candidates, at the positions of the rejected ones.
            if matches!(self.pass, Pass::HalfOfFaults | Pass::Nodes) {
                self.rejected = 0;
            }
            self.choose_candidate(testnet);
            return true;
        }
        let allowed = tries(first) * (self.candidate_rate.failed + 1);
        if self.candidate_rate.runs >= allowed || self.candidate_rate.invalid >= MOST_INVALID - 1 {
            self.rejected += 1;
            self.choose_candidate(testnet);
        }
        false
    }

    /// Moves on to the next stage once there have been enough repeats.
    pub(crate) fn advance(&mut self, testnet: &Testnet) {
        if self.failure.is_hang() {
            // No fault was applied, and each further run of the search is a repeat.
            self.case.experiment.faults.clear();
            self.stage = Stage::Done;
            return;
        }
        let rate = self.rate;
        let is_reliable = self.stage == Stage::Repeating && rate.failed == rate.runs && rate.runs >= RELIABLE;
        if !rate.is_complete() && !is_reliable {
            return;
        }
        if self.stage == Stage::Confirming {
            self.stage = Stage::Done;
        } else if rate.failed == 1 {
            let is_cleared = self.failure.is_slow_recovery && rate.runs >= RUNS && self.seen == 1;
            self.stage = if is_cleared { Stage::Dismissed } else { Stage::Done };
        } else if self.needs_its_faults() {
            self.confirm();
        } else {
            self.stage = Stage::Shrinking;
            self.choose_candidate(testnet);
        }
    }

    /// Returns whether the missed expectation demands an effect of the faults. Such a finding is not shrunk,
    /// because any chain would miss the expectation once the fault is weak enough.
    fn needs_its_faults(&self) -> bool {
        matches!(self.failure.symptom.reason, Reason::NotStalled | Reason::LineNotLogged)
    }

    fn choose_candidate(&mut self, testnet: &Testnet) {
        self.candidate_rate = Rate::default();
        loop {
            self.candidate = self.pass.candidates(&self.case, testnet).nth(self.rejected);
            if self.candidate.is_some() {
                return;
            }
            let Some(next) = self.pass.next() else { return self.confirm() };
            self.pass = next;
            self.rejected = 0;
        }
    }

    fn confirm(&mut self) {
        self.stage = if self.rate.is_complete() { Stage::Done } else { Stage::Confirming };
    }
}

/// Returns the number of passing runs after which a candidate is rejected.
fn tries(first: Rate) -> u32 {
    let pass_chance = 1.0 - f64::from(first.failed) / f64::from(first.runs);
    let tries = (MISS_CHANCE.ln() / pass_chance.ln()).ceil();
    (tries as u32).clamp(1, RUNS)
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::migration;
    use netsplit_plan::experiment::Problem;

    use super::*;
    use crate::{
        testing::{FOUR, generator},
        trial::unconditional,
    };

    #[test]
    fn misses_of_the_shorter_limit_look_alike_whether_or_not_the_longer_one_was_judged() {
        let case = generator("", FOUR, &[]).unwrap().preview(None).next().unwrap().case;
        let missed = |limit: &str, is_slow_recovery: bool| {
            let mut failure =
                Failure { is_slow_recovery, ..unconditional(Problem::new(Reason::NotRecovered, "")) };
            failure.symptom.what = format!("recover within {limit}");
            failure.expected = migration::expected(&failure.symptom.what);
            Finding::new(1, failure, case.clone(), Rate::default(), Duration::ZERO)
        };
        assert!(missed("20s", true).looks_like(&missed("20s", false)));
        assert!(!missed("20s", true).looks_like(&missed("1m", false)));
    }
}
