//! Rewrites the JSON of an outcome from any earlier release into the current format. Call it wherever a report or an
//! Experiment's status is read, so that no type has to know an earlier format.
//!
//! It works on JSON because `netsplit compare` reads only some keys, and accepts reports that lack the others. It
//! leaves alone what it does not understand, and the reader then reports that.

mod sentences;

use netsplit_plan::experiment::{Facts, Reason};
use serde::Serialize;
use serde_json::{Value, json};

pub use self::sentences::{expected, facts};

/// Migrates the JSON of a [`RunOutcome`](crate::RunOutcome), which `report.json` contains. A current one stays as it is.
pub fn outcome(outcome: &mut Value) {
    items(outcome, "exits").for_each(exit_status);
    if let Some(stored) = outcome.get_mut("verdict") {
        verdict(stored);
    }
}

/// Migrates the JSON of a verdict. An Experiment's status has the same keys, but only its first problems, and has
/// their sentences only under `reasons`.
pub fn verdict(verdict: &mut Value) {
    items(verdict, "expectations").for_each(complete_result);
    let Some(reasons) = verdict["reasons"].as_array() else { return };
    let problem = |(index, text): (usize, &Value)| {
        let mut problem = verdict["problems"][index].clone();
        if !problem.is_object() {
            let reason = verdict["reasonCodes"][index].as_str().map_or(Reason::Unspecified, Reason::from);
            problem = problem_of(&reason, text.as_str().unwrap_or_default(), &verdict["expectations"]);
        }
        problem["text"] = text.clone();
        problem.get_mut("exit").into_iter().for_each(exit_status);
        problem
    };
    let problems: Vec<Value> = reasons.iter().enumerate().map(problem).collect();
    if !problems.is_empty() || verdict["problems"].is_array() {
        verdict["problems"] = problems.into();
    }
}

/// Adds `code` or `signal` to an exit that has only the text of its `status`.
pub fn exit_status(exit: &mut Value) {
    if let Some(text) = exit["status"].as_str()
        && exit["code"].is_null()
        && exit["signal"].is_null()
    {
        let status = sentences::exit_status(text);
        add_keys(exit, &status);
    }
}

/// Fills in the typed fields of an expectation's result that has none.
fn complete_result(result: &mut Value) {
    result.get_mut("exit").into_iter().for_each(exit_status);
    let Some(text) = result["text"].as_str().filter(|_| result["kind"].is_null()) else { return };
    let expected = expected(text);
    let detail = result["detail"].as_str().unwrap_or_default();
    let mut facts = result["reason"].as_str().map_or_default(|reason| facts(&reason.into(), detail));
    if let Some(id) = &expected.after {
        facts.set_fault(id);
    }
    add_keys(result, &expected);
    add_keys(result, &facts);
}

/// Returns the problem for an entry of a verdict's `reasons`. The `results` must be complete.
fn problem_of(reason: &Reason, text: &str, results: &Value) -> Value {
    let is_source = |result: &Value| {
        let rest = result["text"].as_str().and_then(|own| text.strip_prefix(own));
        result["outcome"] != "Passed" && rest.is_some_and(|rest| rest.starts_with(": "))
    };
    let mut problem = json!({ "reason": reason });
    match results.as_array().into_iter().flatten().position(is_source) {
        Some(index) => {
            problem["expectation"] = index.into();
            // A result with malformed facts is reported when the verdict is read.
            if let Ok(facts) = serde_json::from_value::<Facts>(results[index].clone()) {
                add_keys(&mut problem, &facts);
            }
        }
        None => add_keys(&mut problem, &facts(reason, text)),
    }
    problem
}

/// Adds those keys of `fields` to an object that it does not have yet.
fn add_keys(object: &mut Value, fields: &impl Serialize) {
    if let (Value::Object(object), Value::Object(fields)) = (object, json!(fields)) {
        for (key, value) in fields {
            if object.get(&key).is_none_or(Value::is_null) {
                object.insert(key, value);
            }
        }
    }
}

fn items<'a>(object: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::{ExitStatus, Verdict};

    use super::*;

    #[test]
    fn an_exit_gets_the_number_in_its_status() {
        for (text, status) in [
            ("exited (101)", ExitStatus::Code(101)),
            ("killed (9)", ExitStatus::Signal(9)),
            ("failed: no file", ExitStatus::Other("failed: no file".to_owned())),
        ] {
            let mut stored = json!({"exits": [{"status": text}]});
            outcome(&mut stored);
            assert_eq!(stored, json!({"exits": [status]}));
        }
    }

    #[test]
    fn a_verdict_without_problems_is_refused_until_it_is_migrated() {
        let mut stored = json!({
            "phase": "Failed", "expectations": [], "reasons": ["fork: at height 7", "and more"],
            "reasonCodes": ["Fork"], "lastedMs": 1,
        });
        serde_json::from_value::<Verdict>(stored.clone()).unwrap_err();
        verdict(&mut stored);
        let read: Verdict = serde_json::from_value(stored).unwrap();
        assert_eq!(read.reason_codes(), [Reason::Fork, Reason::Unspecified]);
        assert_eq!(read.reasons(), ["fork: at height 7", "and more"]);

        let mut current = json!(read);
        verdict(&mut current);
        assert_eq!(current, json!(read));
    }

    #[test]
    fn json_of_another_shape_is_left_alone() {
        for other in [
            json!(null),
            json!([1]),
            json!({"verdict": 1, "exits": [1, {"status": 1}]}),
            json!({"verdict": {"expectations": [1, {"text": 1, "exit": 1}], "reasons": 1}}),
        ] {
            let mut stored = other.clone();
            outcome(&mut stored);
            assert_eq!(stored, other);
        }
    }
}
