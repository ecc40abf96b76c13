//! Status conditions, in the form that other controllers and `kubectl wait` expect.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One fact about an object, with the time when it last changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// The name of the condition, such as `Ready`.
    #[serde(rename = "type")]
    pub type_: String,
    pub status: ConditionStatus,
    /// A one-word reason that programs can match.
    pub reason: String,
    /// A human-readable sentence that describes the state and what to do about it.
    pub message: String,
    /// When the status last changed.
    #[schemars(extend("format" = "date-time"))]
    pub last_transition_time: String,
    /// The generation of the spec that this condition describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ConditionStatus {
    True,
    False,
    Unknown,
}

impl From<bool> for ConditionStatus {
    fn from(is_true: bool) -> Self {
        if is_true { Self::True } else { Self::False }
    }
}

/// Adds a condition or replaces the one of its type. The transition time only changes with the status.
pub fn set_condition(conditions: &mut Vec<Condition>, mut new: Condition) {
    match conditions.iter_mut().find(|old| old.type_ == new.type_) {
        Some(old) => {
            if old.status == new.status {
                new.last_transition_time.clone_from(&old.last_transition_time);
            }
            *old = new;
        }
        None => conditions.push(new),
    }
}

/// An object's progress towards its spec, in the terms of kstatus. Flux and other tools use kstatus to wait
/// for objects of any kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The object matches its spec.
    Current,
    /// The operator is still working towards the spec.
    Reconciling,
    /// The object stays as it is until a user acts.
    Stalled,
}

/// Sets `Reconciling` and `Stalled`, of which at most one is true. Both copy reason, message, time and
/// generation from `why`.
pub fn set_progress(conditions: &mut Vec<Condition>, progress: Progress, why: &Condition) {
    for (type_, of) in [("Reconciling", Progress::Reconciling), ("Stalled", Progress::Stalled)] {
        let status = (progress == of).into();
        set_condition(conditions, Condition { type_: type_.to_owned(), status, ..why.clone() });
    }
}

/// Sets `Ready`, `Reconciling` and `Stalled` of an experiment from `Complete` and `Passed`, which other tools
/// do not know. An experiment that has ended without passing is stalled.
pub fn set_progress_of_verdict(conditions: &mut Vec<Condition>) {
    let find = |type_: &str| conditions.iter().find(|condition| condition.type_ == type_).cloned();
    let is_true = |condition: &Condition| condition.status == ConditionStatus::True;
    let (Some(complete), passed) = (find("Complete"), find("Passed")) else { return };
    let progress = if !is_true(&complete) {
        Progress::Reconciling
    } else if passed.is_some_and(|passed| is_true(&passed)) {
        Progress::Current
    } else {
        Progress::Stalled
    };
    let is_ready = (progress == Progress::Current).into();
    set_condition(conditions, Condition { type_: "Ready".to_owned(), status: is_ready, ..complete.clone() });
    set_progress(conditions, progress, &complete);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ready(status: bool, time: &str) -> Condition {
        Condition {
            type_: "Ready".to_owned(),
            status: status.into(),
            reason: "Because".to_owned(),
            message: String::new(),
            last_transition_time: time.to_owned(),
            observed_generation: None,
        }
    }

    #[test]
    fn a_condition_keeps_its_time_until_its_status_changes() {
        let mut all = Vec::new();
        for (status, time) in [(false, "1"), (false, "2"), (true, "3")] {
            set_condition(&mut all, ready(status, time));
        }
        assert_eq!(all, [ready(true, "3")]);
        set_condition(&mut all, ready(true, "4"));
        assert_eq!(all, [ready(true, "3")]);
    }

    #[test]
    fn an_experiment_is_ready_when_it_has_passed_and_stalled_when_it_has_not() {
        let conditions = |complete: bool, passed: Option<bool>| {
            let named = |type_: &str, status| Condition { type_: type_.to_owned(), ..ready(status, "1") };
            let mut all = vec![named("Complete", complete)];
            all.extend(passed.map(|passed| named("Passed", passed)));
            set_progress_of_verdict(&mut all);
            ["Ready", "Reconciling", "Stalled"].map(|type_| {
                let found = all.iter().find(|condition| condition.type_ == type_).unwrap();
                found.status == ConditionStatus::True
            })
        };
        assert_eq!(conditions(false, None), [false, true, false]);
        assert_eq!(conditions(true, Some(true)), [true, false, false]);
        assert_eq!(conditions(true, Some(false)), [false, false, true]);
        let mut none = Vec::new();
        set_progress_of_verdict(&mut none);
        assert!(none.is_empty(), "without `Complete` nothing is set");
    }
}
