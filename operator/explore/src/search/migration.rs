//! Reads the state of a search that any earlier release has stored, so that no other type has to know an earlier format.

use netsplit_outcome::migration;
use netsplit_plan::experiment::Reason;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Job, Search};
use crate::Signature;

/// The open experiments that earlier releases kept apart from the backlog.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OpenExperiments {
    history: FollowUps,
    silences: Silences,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FollowUps {
    follow_ups: Vec<Job>,
}

/// The experiments in which a node went silent.
#[derive(Default, Deserialize)]
struct Silences {
    experiments: u32,
    is_confirmed: bool,
}

impl Search {
    /// Reads a stored search. Plain deserialization would lose the open experiments of an earlier release, which keep
    /// its search from passing.
    pub fn from_stored(mut stored: Value) -> serde_json::Result<Self> {
        let findings = stored.get_mut("findings").and_then(Value::as_array_mut).into_iter().flatten();
        findings.filter_map(|finding| finding.get_mut("failure")).for_each(complete_failure);
        let OpenExperiments { history, silences } = OpenExperiments::deserialize(&stored)?;
        let mut search: Self = serde_json::from_value(stored)?;
        search.backlog.extend(history.follow_ups);
        if !silences.is_confirmed {
            search.backlog.add_unresolved(Reason::NodeHung.to_string(), silences.experiments);
        }
        for finding in search.findings.iter_mut().filter(|finding| finding.signatures.is_empty()) {
            finding.signatures.insert(Signature::of(&finding.failure, &finding.case));
        }
        Ok(search)
    }
}

/// Fills in the typed fields of a failure that has none.
fn complete_failure(failure: &mut Value) {
    let [Some(reason), Some(what), Some(detail)] =
        ["reason", "what", "detail"].map(|key| failure[key].as_str())
    else {
        return;
    };
    let (expected, facts) = (migration::expected(what), migration::facts(&reason.into(), detail));
    for (key, recovered) in [("expected", json!(expected)), ("facts", json!(facts))] {
        if failure[key].is_null() {
            failure[key] = recovered;
        }
    }
    failure.pointer_mut("/facts/exit").into_iter().for_each(migration::exit_status);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Failure;

    #[test]
    fn a_stored_failure_of_an_earlier_release_gets_its_typed_fields() {
        let read = |reason: &str, what: &str, detail: &str| {
            let mut stored =
                json!({"reason": reason, "what": what, "detail": detail, "isSlowRecovery": false});
            complete_failure(&mut stored);
            let failure: Failure = serde_json::from_value(stored).unwrap();
            assert_eq!(failure.symptom.what, what);
            assert_eq!(serde_json::from_value::<Failure>(json!(failure)).unwrap(), failure);
            failure
        };
        let missed =
            read("NotRecovered", "recover within 1m", "no new final block within 60.0s of the heal on n-1");
        assert_eq!((missed.expected.limit_ms, missed.facts.nodes), (Some(60_000), vec!["n-1".to_owned()]));
        let exit =
            read("NodeExited", "exited (2), panic: no", "n-2 exited during the run, at 3.10s: exited (2)");
        assert_eq!(exit.facts.exited_node(), Some("n-2"));
    }
}
