//! States of runs that an earlier release has stored.

use netsplit_plan::experiment::State;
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

/// The operator ends such a run as Invalid (`StateNotReadable`).
#[test]
fn a_state_whose_ending_has_only_sentences_is_refused() {
    let mut stored: Value = serde_json::from_str(include_str!("state.json")).unwrap();
    stored["ending"] = json!({ "phase": "Invalid", "reasons": ["the disk is full"], "waited_ms": 5_000 });
    assert!(serde_json::from_value::<State>(stored).is_err());
}
