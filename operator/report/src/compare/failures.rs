//! Finds the reasons for which the new runs fail and the old ones never did. This module does no I/O.

use netsplit_explore::{Failure, Symptom, Trial, may_be_one_crash};
use netsplit_plan::experiment::{Reason, Verdict};
use serde::Deserialize as _;
use serde_json::Value;

/// The phrase with which a verdict says that a node crashed while it was being stopped.
const IN_SHUTDOWN: &str = "in its shutdown";

/// The ways in which the runs of one experiment failed. Two failures are the same under the rule that
/// `explore` uses: they have the same reason code, and either the same expectation or the same exit status
/// and crash message.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The distinct symptoms of the failures.
    symptoms: Vec<Symptom>,
    /// The symptoms whose report shows only the first of possibly several problems.
    partial: Vec<Symptom>,
    /// The texts of the expectations of the runs that failed.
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
    /// Adds a run that failed. `outcome` is its JSON, which any release may have written.
    pub fn add(&mut self, outcome: &Value) {
        let Ok(verdict) = Verdict::deserialize(&outcome["verdict"]) else {
            self.insert(Symptom { reason: Reason::Unspecified, what: String::new() });
            return;
        };
        let logs = outcome["logs"].as_array().into_iter().flatten();
        let logs: Vec<(&str, Vec<String>)> = logs
            .filter_map(|log| Some((log["node"].as_str()?, Vec::deserialize(&log["lines"]).ok()?)))
            .collect();
        let lines_of = |node: &str| logs.iter().find(|(name, _)| *name == node).map(|(_, lines)| &lines[..]);
        if let Trial::Failed(failures) = Trial::of(&verdict).with_crash_messages_of_any_build(lines_of) {
            for failure in failures {
                if may_hide_others(&failure) && !self.partial.contains(&failure.symptom) {
                    self.partial.push(failure.symptom.clone());
                }
                self.insert(symptom_of(failure));
            }
        }
        self.expectations.extend(verdict.expectations.into_iter().map(|result| result.text));
    }

    fn insert(&mut self, symptom: Symptom) {
        if !self.symptoms.contains(&symptom) {
            self.symptoms.push(symptom);
        }
    }

    /// Returns the failures in `self` that `old` does not have.
    pub fn unmatched_in(&self, old: &Self) -> Unmatched {
        let mut unmatched = Unmatched::default();
        let is_known = |symptom: &Symptom| old.symptoms.contains(symptom) && !self.partial.contains(symptom);
        for symptom in self.symptoms.iter().filter(|symptom| !is_known(symptom)) {
            let Symptom { reason, what } = symptom;
            let title = if what.is_empty() { reason.to_string() } else { format!("{reason} ({what})") };
            if old.symptoms.contains(symptom) || old.may_have(symptom) {
                unmatched.uncertain.push(title);
            } else {
                unmatched.new.push(title);
            }
        }
        unmatched
    }

    /// Returns whether one of these failures may be the given one, although it is described differently.
    fn may_have(&self, other: &Symptom) -> bool {
        let is_changed_expectation = other.reason != Reason::NodeExited
            && !self.expectations.iter().any(|text| text.starts_with(&other.what));
        self.symptoms.iter().any(|own| {
            [&own.reason, &other.reason].contains(&&Reason::Unspecified)
                || (own.reason == other.reason && (is_changed_expectation || may_be_one(own, other)))
        })
    }
}

/// Returns whether a failure may hide others. One pattern may match the log lines of many bugs, and one
/// selector may match many series, but a report contains only the first match.
fn may_hide_others(failure: &Failure) -> bool {
    match failure.symptom.reason {
        Reason::LineLogged => true,
        // A series may be too high in one version and too low in the other.
        Reason::MetricOutOfBounds if failure.symptom.what.contains(" and at most ") => true,
        // The detail begins with the series and all its labels, and the expectation quotes the selector.
        Reason::MetricOutOfBounds => failure
            .detail
            .split_once(" was ")
            .is_none_or(|(series, _)| !failure.symptom.what.contains(&format!("`{series}`"))),
        _ => false,
    }
}

fn may_be_one(one: &Symptom, other: &Symptom) -> bool {
    let [one, other] = [one, other].map(|symptom| {
        let in_shutdown = symptom.what.strip_suffix(IN_SHUTDOWN).map(|rest| rest.trim_end_matches(", "));
        (in_shutdown.is_some(), in_shutdown.unwrap_or(&symptom.what))
    });
    one.0 == other.0 && may_be_one_crash(one.1, other.1)
}

/// Returns the symptom of a failure. A crash during shutdown is marked as such, so that a known one cannot
/// hide a crash with the same exit status during the run.
fn symptom_of(failure: Failure) -> Symptom {
    let Failure { mut symptom, detail, .. } = failure;
    if symptom.reason == Reason::NodeExited && detail.contains(IN_SHUTDOWN) {
        symptom.what = format!("{}, {IN_SHUTDOWN}", symptom.what);
    }
    symptom
}
