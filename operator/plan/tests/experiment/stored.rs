//! States of runs that an earlier release has stored.

use netsplit_plan::experiment::{State, start};

use crate::world::split_brain_experiment;

/// The operator ends such a run as Invalid (`StateNotReadable`).
#[test]
fn a_state_of_another_version_is_refused() {
    serde_json::from_str::<State>(include_str!("state.json")).unwrap_err();
    let mut stored = serde_json::to_value(start(&split_brain_experiment(), 0)).unwrap();
    serde_json::from_value::<State>(stored.clone()).unwrap();
    stored["format"] = "V1".into();
    serde_json::from_value::<State>(stored).unwrap_err();
}
