//! States of runs that an earlier release has stored.

use netsplit_plan::experiment::{Observed, Reason, State, step};
use serde_json::{Value, json};

/// During an upgrade, operators of both releases may read each other's states.
#[test]
fn a_state_of_an_earlier_release_is_read_and_written_as_it_was() {
    let text = include_str!("state.json");
    let state: State = serde_json::from_str(text).unwrap();
    let mut expected: Value = serde_json::from_str(text).unwrap();
    // No release has read this field.
    for node in expected["nodes"]["list"].as_array_mut().unwrap() {
        node.as_object_mut().unwrap().remove("away_since_ms");
    }
    // Every release has a default for these.
    for judge in expected["expect"].as_array_mut().unwrap() {
        if let Some(recover) = judge.pointer_mut("/rule/Recover").and_then(Value::as_object_mut) {
            recover.retain(|field, _| field != "excused" && field != "taken");
        }
    }
    assert_eq!(serde_json::to_value(&state).unwrap(), expected);
    assert_eq!(state.faults().count(), 3, "the fourth is not due yet");
}

#[test]
fn an_ending_without_codes_is_written_as_it_was_and_gets_them_in_the_verdict() {
    let mut stored: Value = serde_json::from_str(include_str!("state.json")).unwrap();
    stored["ending"] = json!({ "phase": "Invalid", "reasons": ["the disk is full"], "waited_ms": 5_000 });
    let state: State = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(serde_json::to_value(&state).unwrap()["ending"], stored["ending"]);
    let (state, _) = step(&state, 10_000, &Observed::default());
    let verdict = state.verdict().expect("the heals were waited for");
    assert_eq!(verdict.reasons[0], "the disk is full");
    assert_eq!(verdict.reason_codes[..2], [Reason::Unspecified, Reason::FaultNotHealed]);
    assert_eq!(verdict.reason_codes.len(), verdict.reasons.len());
}
