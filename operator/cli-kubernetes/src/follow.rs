//! Turns an Experiment's status into the events of a run.

use anyhow::{Context as _, Result};
use netsplit_control::progress::RunEvent;
use netsplit_engine::faults::Stage;
use netsplit_host::Usage;
use netsplit_outcome::{FaultOutcome, Recovery, RunOutcome, migration};
use netsplit_plan::experiment::{TimelineEvent, Verdict};
use netsplit_spec::crd::{Experiment, ExperimentStatus};
use serde::Deserialize;

use super::state::of_rfc3339;

/// The keys that a run's state has in every version of the operator.
#[derive(Deserialize)]
struct State {
    started_ms: u64,
    timeline: Timeline,
}

#[derive(Deserialize)]
struct Timeline {
    events: Vec<TimelineEvent>,
}

/// A reader of an Experiment's successive states, which returns each event only once.
#[derive(Debug, Default)]
pub struct Follower {
    /// The number of timeline events that have been returned.
    events: usize,
    /// The time of the last event that was returned.
    last_ms: u64,
    waits: Vec<String>,
}

impl Follower {
    /// Returns the events that are new in this state of the object. The last event of a run carries the
    /// verdict. Fails if the operator has rejected the experiment.
    pub fn events_of(&mut self, object: &Experiment) -> Result<Vec<RunEvent>> {
        let Some(status) = &object.status else { return Ok(Vec::new()) };
        match status.phase.as_deref() {
            // Only a run that began has a verdict.
            Some("Invalid") if status.started_at.is_none() => Err(Usage(status.reasons.join("\n")).into()),
            _ if status.finished_at.is_some() => self.end(object, status),
            Some("Waiting") => Ok(self.wait(&status.reasons)),
            _ => Ok(self.go_on(status)),
        }
    }

    fn wait(&mut self, reasons: &[String]) -> Vec<RunEvent> {
        if self.waits == reasons {
            return Vec::new();
        }
        self.waits = reasons.to_vec();
        reasons.iter().map(|text| RunEvent::note(self.last_ms, text.clone())).collect()
    }

    /// Returns the new events of a run in progress. If its state is unreadable, they are reported when the run ends.
    fn go_on(&mut self, status: &ExperimentStatus) -> Vec<RunEvent> {
        let state = status.state.as_deref().and_then(|state| serde_json::from_str::<State>(state).ok());
        let Some(State { started_ms: since, timeline }) = state else { return Vec::new() };
        let timeline = timeline.events.iter();
        let timeline: Vec<_> = timeline
            .map(|event| TimelineEvent { at_ms: event.at_ms.saturating_sub(since), ..event.clone() })
            .collect();
        self.new_events(&timeline)
    }

    fn new_events(&mut self, timeline: &[TimelineEvent]) -> Vec<RunEvent> {
        let fresh = timeline.get(self.events..).unwrap_or_default();
        self.events = self.events.max(timeline.len());
        self.last_ms = fresh.last().map_or(self.last_ms, |last| last.at_ms);
        fresh.iter().cloned().map(RunEvent::Timeline).collect()
    }

    fn end(&mut self, object: &Experiment, status: &ExperimentStatus) -> Result<Vec<RunEvent>> {
        let outcome = match &status.outcome {
            Some(outcome) => read_outcome(outcome).context("the outcome in the status is malformed")?,
            None => without_outcome(object, status)?,
        };
        let mut events = self.new_events(&outcome.timeline);
        events.push(RunEvent::Ended(Box::new(outcome)));
        Ok(events)
    }
}

/// Reads the outcome in a status, which an earlier operator may have written.
fn read_outcome(text: &str) -> serde_json::Result<RunOutcome> {
    let mut json = serde_json::from_str(text)?;
    migration::outcome(&mut json);
    serde_json::from_value(json)
}

/// Builds an outcome from the status alone, for an experiment that ended before its run began.
fn without_outcome(object: &Experiment, status: &ExperimentStatus) -> Result<RunOutcome> {
    let time = |time: &Option<String>| time.as_deref().map_or(0, of_rfc3339);
    let (started_ms, finished_ms) = (time(&status.started_at), time(&status.finished_at));
    let fault = |fault: &netsplit_spec::crd::FaultStatus| FaultOutcome {
        id: fault.id.clone(),
        description: String::new(),
        applied_at_ms: fault.applied_at.as_deref().map(|at| of_rfc3339(at).saturating_sub(started_ms)),
        healed_at_ms: fault.healed_at.as_deref().map(|at| of_rfc3339(at).saturating_sub(started_ms)),
        links: fault.links.unsigned_abs(),
        nodes: Vec::new(),
        dropped: fault.dropped.unsigned_abs(),
        // The status of a healed fault no longer says whether it was proven.
        proven: Stage::of(fault) == Some(Stage::Proven),
        evidence: fault.evidence.clone(),
        recovery: Recovery::default(),
    };
    // The status has the keys of a verdict's JSON, and the migration fills in what the operator has left out.
    let mut verdict = serde_json::json!({
        "phase": status.phase.as_deref().filter(|phase| ["Passed", "Failed", "Aborted"].contains(phase)).unwrap_or("Invalid"),
        "expectations": status.expectations,
        "reasons": status.reasons,
        "reasonCodes": status.reason.as_slice(),
        "problems": status.problems,
        "lastedMs": finished_ms.saturating_sub(started_ms),
    });
    migration::verdict(&mut verdict);
    let verdict: Verdict =
        serde_json::from_value(verdict).context("the verdict in the status is malformed")?;
    let experiment = object.metadata.name.clone().unwrap_or_default();
    Ok(RunOutcome {
        faults: status.faults.iter().map(fault).collect(),
        ..RunOutcome::new(experiment, object.spec.testnet().to_owned(), started_ms, verdict)
    })
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::{Phase, TimelineKind};

    use super::*;

    fn object(status: &serde_json::Value) -> Experiment {
        serde_json::from_value(serde_json::json!({
            "apiVersion": "netsplit.dev/v1alpha1",
            "kind": "Experiment",
            "metadata": { "name": "one" },
            "spec": { "testnet": "net", "expect": [{ "agreement": {} }] },
            "status": status,
        }))
        .unwrap()
    }

    fn outcome(events: usize) -> RunOutcome {
        let event = |n: usize| TimelineEvent {
            at_ms: n as u64,
            kind: TimelineKind::Phase,
            text: format!("event {n}"),
        };
        let status = ExperimentStatus { phase: Some("Passed".to_owned()), ..ExperimentStatus::default() };
        RunOutcome {
            timeline: (0..events).map(event).collect(),
            ..without_outcome(&object(&serde_json::json!({})), &status).unwrap()
        }
    }

    fn only(events: Result<Vec<RunEvent>>) -> TimelineEvent {
        let events = events.unwrap();
        let [RunEvent::Timeline(event)] = events.as_slice() else { panic!("{events:?}") };
        event.clone()
    }

    #[test]
    fn each_event_is_returned_once_and_the_verdict_last() {
        let mut follower = Follower::default();
        assert!(follower.events_of(&object(&serde_json::Value::Null)).unwrap().is_empty());
        let waits = object(&serde_json::json!({ "phase": "Waiting", "reasons": ["waits for testnet net"] }));
        assert_eq!(only(follower.events_of(&waits)).text, "waits for testnet net");
        assert!(follower.events_of(&waits).unwrap().is_empty(), "returned already");
        assert_eq!(follower.new_events(&outcome(2).timeline).len(), 2);
        let again = object(&serde_json::json!({ "phase": "Waiting", "reasons": ["goes on later"] }));
        assert_eq!(only(follower.events_of(&again)).at_ms, outcome(2).timeline[1].at_ms);
        let text = serde_json::to_string(&outcome(3)).unwrap();
        let ended = object(
            &serde_json::json!({ "phase": "Passed", "finishedAt": "2026-01-01T00:00:05Z", "outcome": text }),
        );
        let events = follower.events_of(&ended).unwrap();
        let [RunEvent::Timeline(third), RunEvent::Ended(outcome)] = events.as_slice() else {
            panic!("{events:?}")
        };
        assert_eq!((third.kind, third.text.as_str()), (TimelineKind::Phase, "event 2"));
        assert_eq!((outcome.verdict.phase, outcome.timeline.len()), (Phase::Passed, 3));
    }

    #[test]
    fn an_experiment_that_the_operator_refuses_is_a_usage_error() {
        let refused = object(&serde_json::json!({
            "phase": "Invalid", "reasons": ["no node is called so"], "finishedAt": "2026-01-01T00:00:05Z",
        }));
        let error = Follower::default().events_of(&refused).unwrap_err();
        assert!(error.is::<Usage>() && error.to_string() == "no node is called so", "{error}");
        // An experiment that started and then became Invalid has a verdict.
        let ended = object(&serde_json::json!({
            "phase": "Invalid", "reasons": ["it broke off"], "startedAt": "2026-01-01T00:00:05Z",
            "finishedAt": "2026-01-01T00:00:07.500Z",
        }));
        let events = Follower::default().events_of(&ended).unwrap();
        let [RunEvent::Ended(outcome)] = events.as_slice() else { panic!("{events:?}") };
        assert_eq!((outcome.verdict.phase, outcome.verdict.lasted_ms), (Phase::Invalid, 2_500));
    }
}
