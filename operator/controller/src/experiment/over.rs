//! Prevents a finished experiment from being run or overwritten. A backup tool creates an object and writes
//! its status a moment later, so an experiment can turn out to be finished after the operator has started it.

use kube::{
    Api,
    core::{ApiResource, Object},
};
use netsplit_spec::crd::{Experiment, ExperimentStatus};
use serde_json::Value;

use crate::context::{Expected, Written, write_status_if};

/// Returns whether the experiment has a verdict, or was refused and has not been changed since.
pub fn is_over(experiment: &Experiment) -> bool {
    experiment.status.as_ref().is_some_and(|status| has_ended(status, experiment.metadata.generation))
}

fn has_ended(status: &ExperimentStatus, generation: Option<i64>) -> bool {
    let is_refused = status.started_at.is_none();
    // A restored object counts its generations from 1 again, so its status may name a higher one.
    let is_corrected = status.observed_generation < generation;
    status.finished_at.is_some() && !(is_refused && is_corrected)
}

/// Returns whether two statuses contain the verdict of the same run.
fn is_same_verdict(one: &ExperimentStatus, other: &ExperimentStatus) -> bool {
    one.started_at.is_some()
        && one.started_at == other.started_at
        && one.finished_at == other.finished_at
        && one.phase == other.phase
}

/// Replaces the status, unless the stored status says that the experiment is over, in which case the result
/// is [`Written::Changed`]. Writing the same verdict again succeeds, because an earlier write whose response
/// was lost may have been stored.
pub async fn write_unless_over(
    api: &Api<Experiment>,
    name: &str,
    uid: &str,
    status: &ExperimentStatus,
) -> kube::Result<Written> {
    let write = |finished_at: Option<String>| {
        let expected = Expected { path: "/status/finishedAt", value: finished_at.into() };
        write_status_if(api, name, uid, Some(expected), status)
    };
    let written = write(None).await?;
    if written != Written::Changed {
        return Ok(written);
    }
    // The spec is read as untyped JSON, because its schema may be newer than this operator.
    let kind = ApiResource::erase::<Experiment>(&());
    let namespace = api.namespace().unwrap_or_default();
    let any: Api<Object<Value, ExperimentStatus>> =
        Api::namespaced_with(api.clone().into_client(), namespace, &kind);
    let Some(stored) = any.get_opt(name).await? else { return Ok(Written::Gone) };
    let old = stored.status.unwrap_or_default();
    if has_ended(&old, stored.metadata.generation) {
        return Ok(if is_same_verdict(&old, status) { Written::Yes } else { Written::Changed });
    }
    // The stored status is the refusal of a spec that has since been corrected, so it may be replaced.
    write(old.finished_at).await
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Method, Request, Response};
    use kube::{Client, client::Body};
    use serde_json::json;

    use super::*;

    /// Returns a mock API whose experiment has this status, and on which the `test` operation of every patch
    /// fails.
    fn holding(status: &ExperimentStatus) -> Api<Experiment> {
        let object = json!({ "metadata": { "uid": "1", "generation": 1 }, "spec": {}, "status": status });
        let answer = move |request: Request<Body>| {
            let is_patch = request.method() == Method::PATCH;
            let code = if is_patch { 422 } else { 200 };
            let body = if is_patch { json!({ "status": "Failure", "code": code }) } else { object.clone() };
            let response = Response::builder().status(code).body(Body::from(body.to_string().into_bytes()));
            async { Ok::<_, Infallible>(response.unwrap()) }
        };
        Api::namespaced(Client::new(tower::service_fn(answer), "n"), "n")
    }

    #[tokio::test]
    async fn a_verdict_that_is_written_again_is_distinguished_from_that_of_an_earlier_run() {
        let verdict = |started_at: &str| ExperimentStatus {
            phase: Some("Passed".to_owned()),
            started_at: Some(started_at.to_owned()),
            finished_at: Some("2026-01-01T00:00:09Z".to_owned()),
            ..ExperimentStatus::default()
        };
        let stored = verdict("2026-01-01T00:00:00Z");
        let api = holding(&stored);
        assert_eq!(write_unless_over(&api, "e", "1", &stored).await.unwrap(), Written::Yes);
        let later = verdict("2026-01-01T00:00:05Z");
        assert_eq!(write_unless_over(&api, "e", "1", &later).await.unwrap(), Written::Changed);
    }

    #[test]
    fn only_a_refused_spec_that_was_changed_runs_again() {
        let time = || Some("2026-01-01T00:00:00Z".to_owned());
        let refused = ExperimentStatus {
            finished_at: time(),
            observed_generation: Some(2),
            ..ExperimentStatus::default()
        };
        let judged = ExperimentStatus { started_at: time(), ..refused.clone() };
        let running = ExperimentStatus { finished_at: None, ..judged.clone() };
        let ended = |status| [1, 2, 3].map(|generation| has_ended(status, Some(generation)));
        assert_eq!(ended(&refused), [true, true, false]);
        assert_eq!(ended(&judged), [true; 3]);
        assert_eq!(ended(&running), [false; 3]);
    }
}
