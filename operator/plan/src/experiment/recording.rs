//! The format of a recording, which has everything that the state machine was given in one run.
//!
//! A recording is a file with one [`Line`] of JSON on each line. It has no [`State`](super::State), so that it
//! stays usable when the state changes its shape.

use netsplit_spec::ValidExperiment;
use serde::{Deserialize, Serialize};

use super::{Observed, Verdict};
use crate::Effect;

/// One line of a recording.
// The tag must stay external: with an internal tag, serde cannot read the maps whose keys are numbers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// The arguments of [`start`](super::start). This is the first line.
    Start {
        /// The name of the test that made the recording. It may be empty.
        label: String,
        now_ms: u64,
        experiment: Box<ValidExperiment>,
    },
    /// The arguments of one [`step`](super::step).
    Step {
        now_ms: u64,
        /// The calls to make before the step, in this order.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        aims: Vec<Aim>,
        observed: Box<Observed>,
    },
    /// The verdict that the previous step returned. It is missing if the run ended with an error or was killed.
    ///
    /// Any later steps are for a judge that watches longer. Nobody acted on them, so they have no new fault,
    /// audit or check. They begin after a gap, in which the caller built the run's outcome.
    Verdict(Box<Verdict>),
}

/// The arguments of one call of [`State::aim`](super::State::aim).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aim {
    pub fault: usize,
    pub effect: Effect,
}

/// Serializes the values of a [`Sample`](super::Sample) as text, because JSON has no NaN and no infinity.
pub(super) mod sample_values {
    use netsplit_spec::SeriesValue;
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    type Values = Result<Vec<SeriesValue>, String>;

    pub fn serialize<S: Serializer>(values: &Values, serializer: S) -> Result<S::Ok, S::Error> {
        let written = |one: &SeriesValue| (one.series.clone(), one.value.to_string());
        values.as_ref().map(|values| values.iter().map(written).collect::<Vec<_>>()).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Values, D::Error> {
        let read = |(series, text): (String, String)| {
            text.parse().map(|value| SeriesValue { series, value }).map_err(D::Error::custom)
        };
        match Result::<Vec<(String, String)>, String>::deserialize(deserializer)? {
            Ok(values) => values.into_iter().map(read).collect::<Result<_, _>>().map(Ok),
            Err(problem) => Ok(Err(problem)),
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_spec::SeriesValue;

    use super::*;
    use crate::experiment::{Checked, Sample};

    #[test]
    fn a_step_keeps_numeric_keys_and_values_that_are_not_finite() {
        let values = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 0.1]
            .map(|value| SeriesValue { series: "up".to_owned(), value });
        let samples = [Ok(values.to_vec()), Err("refused".to_owned())]
            .map(|values| Checked::Sample(Sample { node: 0, at_ms: 1, values }));
        let observed = Observed { checks: [(3, samples.to_vec())].into(), ..Observed::default() };
        let line = Line::Step { now_ms: 2, aims: Vec::new(), observed: Box::new(observed) };
        let read: Line = serde_json::from_str(&serde_json::to_string(&line).unwrap()).unwrap();
        // NaN is not equal to itself.
        assert_eq!(format!("{read:?}"), format!("{line:?}"));
    }
}
