//! Finds the reasons for which the new runs fail and the old ones never did. This module does no I/O.

use netsplit_explore::{Failure, Symptom, Trial, may_be_one_crash};
use netsplit_plan::experiment::{ExitMoment, Reason, Verdict};
use serde::Deserialize as _;
use serde_json::Value;

/// What two failures have in common if they are the same.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Sign {
    symptom: Symptom,
    /// A known crash during a shutdown must not hide one with the same exit status during the run.
    is_in_shutdown: bool,
}

impl Sign {
    fn of(failure: Failure) -> Self {
        let is_in_shutdown = failure.facts.exit.is_some_and(|exit| exit.moment == ExitMoment::InShutdown);
        Self { symptom: failure.symptom, is_in_shutdown }
    }

    fn title(&self) -> String {
        let Symptom { reason, what } = &self.symptom;
        let moment = if self.is_in_shutdown { ", in its shutdown" } else { "" };
        if what.is_empty() { reason.to_string() } else { format!("{reason} ({what}{moment})") }
    }
}

/// The ways in which the runs of one experiment failed. Two failures are the same under the rule that
/// `explore` uses: they have the same reason code, and either the same expectation or the same exit status
/// and crash message.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The distinct signs of the failures.
    signs: Vec<Sign>,
    /// The signs whose report shows only the first of possibly several problems.
    partial: Vec<Sign>,
    /// The expectations of the runs that failed, as a symptom names them.
    expectations: Vec<String>,
}

/// The failures of NEW that OLD does not have, each as a title such as `Fork`.
#[derive(Debug, Default)]
pub(super) struct Unmatched {
    /// The failures that OLD never had.
    pub new: Vec<String>,
    /// The failures that OLD may have had. This is uncertain if a report has no reason codes, the expectation
    /// was changed, a panic may have moved, or a known log line or series may hide a new one.
    pub uncertain: Vec<String>,
}

impl Failures {
    /// Adds a run that failed. `outcome` is its migrated JSON, which may lack keys.
    pub fn add(&mut self, outcome: &Value) {
        let Ok(verdict) = Verdict::deserialize(&outcome["verdict"]) else {
            let symptom = Symptom { reason: Reason::Unspecified, what: String::new() };
            self.insert(Sign { symptom, is_in_shutdown: false });
            return;
        };
        let logs = outcome["logs"].as_array().into_iter().flatten();
        let logs: Vec<(&str, Vec<String>)> = logs
            .filter_map(|log| Some((log["node"].as_str()?, Vec::deserialize(&log["lines"]).ok()?)))
            .collect();
        let lines_of = |node: &str| logs.iter().find(|(name, _)| *name == node).map(|(_, lines)| &lines[..]);
        if let Trial::Failed(failures) = Trial::of(&verdict).with_crash_messages_of_any_build(lines_of) {
            for failure in failures {
                let is_partial = may_hide_others(&failure);
                let sign = Sign::of(failure);
                if is_partial && !self.partial.contains(&sign) {
                    self.partial.push(sign.clone());
                }
                self.insert(sign);
            }
        }
        self.expectations.extend(verdict.expectations.iter().map(Symptom::name_of));
    }

    fn insert(&mut self, sign: Sign) {
        if !self.signs.contains(&sign) {
            self.signs.push(sign);
        }
    }

    /// Returns the failures in `self` that `old` does not have.
    pub fn unmatched_in(&self, old: &Self) -> Unmatched {
        let mut unmatched = Unmatched::default();
        let is_known = |sign: &Sign| old.signs.contains(sign) && !self.partial.contains(sign);
        for sign in self.signs.iter().filter(|sign| !is_known(sign)) {
            if old.signs.contains(sign) || old.may_have(sign) {
                unmatched.uncertain.push(sign.title());
            } else {
                unmatched.new.push(sign.title());
            }
        }
        unmatched
    }

    /// Returns whether one of these failures may be the given one, although it is described differently.
    fn may_have(&self, other: &Sign) -> bool {
        let Symptom { reason, what } = &other.symptom;
        let is_changed_expectation =
            *reason != Reason::NodeExited && !what.is_empty() && !self.expectations.contains(what);
        self.signs.iter().any(|Sign { symptom: own, is_in_shutdown }| {
            let may_be_one = *is_in_shutdown == other.is_in_shutdown && may_be_one_crash(&own.what, what);
            [&own.reason, reason].contains(&&Reason::Unspecified)
                || (own.reason == *reason && (is_changed_expectation || may_be_one))
        })
    }
}

/// Returns whether a failure may hide others. One pattern may match the log lines of many bugs, and one
/// selector may match many series, but a report contains only the first match.
fn may_hide_others(failure: &Failure) -> bool {
    match failure.symptom.reason {
        Reason::LineLogged => true,
        // The series of a range may be too high in one version and too low in the other.
        Reason::MetricOutOfBounds => {
            failure.expected.is_range
                || failure.facts.series.is_none()
                || failure.facts.series != failure.expected.selector
        }
        _ => false,
    }
}
