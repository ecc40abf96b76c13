//! Deletes the object of a finished experiment after `ttlSecondsAfterFinished`, as for a Job.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::{
    Api, ResourceExt as _,
    api::{DeleteParams, Preconditions},
    runtime::controller::Action,
};
use netsplit_engine::unix_ms;
use netsplit_spec::crd::{Experiment, ExperimentStatus};

use crate::context::{Context, write_status};

/// The longest requeue delay. The controller's queue does not accept a delay of years.
const LONGEST_REQUEUE: Duration = Duration::from_hours(24);

/// Deletes the object if its time to live has passed, and otherwise requeues it until then.
pub async fn delete_or_requeue(context: &Context, experiment: &Experiment) -> kube::Result<Action> {
    let namespace = experiment.namespace().unwrap_or_default();
    let api = Api::<Experiment>::namespaced(context.client.clone(), &namespace);
    let left = time_left(experiment, unix_ms());
    if left == Some(Duration::ZERO) {
        delete(&api, experiment).await?;
        return Ok(Action::await_change());
    }
    acknowledge(&api, experiment).await?;
    Ok(left.map_or_else(Action::await_change, |left| Action::requeue(left.min(LONGEST_REQUEUE))))
}

/// Returns the object's remaining time to live, or `None` if it stays until a user deletes it.
fn time_left(experiment: &Experiment, now_ms: u64) -> Option<Duration> {
    let seconds = experiment.spec.ttl_seconds_after_finished()?;
    let finished: Timestamp = experiment.status.as_ref()?.finished_at.as_ref()?.parse().ok()?;
    let finished_ms = u64::try_from(finished.as_millisecond()).ok()?;
    Some(Duration::from_millis((finished_ms + seconds * 1_000).saturating_sub(now_ms)))
}

async fn delete(api: &Api<Experiment>, experiment: &Experiment) -> kube::Result<()> {
    // The object is not deleted if it has changed in the meantime, because its new spec may have a longer
    // time to live.
    let seen = Preconditions { uid: experiment.uid(), resource_version: experiment.resource_version() };
    match api.delete(&experiment.name_any(), &DeleteParams::background().preconditions(seen)).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        answer => answer.map(drop),
    }
}

/// Updates `observedGeneration` in the status and its conditions, for clients that wait for it. Only the time
/// to live can change after the start, so the verdict is still valid for the changed object.
async fn acknowledge(api: &Api<Experiment>, experiment: &Experiment) -> kube::Result<()> {
    let generation = experiment.metadata.generation;
    let Some(old) = &experiment.status else { return Ok(()) };
    let mut status = ExperimentStatus { observed_generation: generation, ..without_leftovers(old) };
    for condition in &mut status.conditions {
        condition.observed_generation = generation;
    }
    if status == *old {
        return Ok(());
    }
    let uid = experiment.uid().unwrap_or_default();
    write_status(api, &experiment.name_any(), &uid, &status).await.map(drop)
}

/// Returns the status without the fields that contradict it. When a backup tool merges a restored status into
/// the one that the operator wrote, the operator's fields remain wherever the restored status has none.
fn without_leftovers(old: &ExperimentStatus) -> ExperimentStatus {
    let mut status = ExperimentStatus { state: None, ..old.clone() };
    let says = |type_: &str, is_true: bool| {
        old.conditions.iter().any(|condition| condition.type_ == type_ && condition.status == is_true.into())
    };
    if says("Accepted", false) {
        status.started_at = None;
        status.faults.clear();
    }
    if says("Passed", true) && status.reasons.is_empty() {
        status.reason = None;
    }
    if status.faults.is_empty() {
        status.fault_summary = None;
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::condition;

    #[test]
    fn a_restored_status_keeps_nothing_of_the_one_that_it_was_merged_into() {
        let status = |type_, is_true: bool| ExperimentStatus {
            conditions: vec![condition(type_, is_true, "", "", Some(1))],
            ..ExperimentStatus::default()
        };
        let text = |text: &str| Some(text.to_owned());
        let refused = status("Accepted", false);
        let over_a_run = ExperimentStatus {
            started_at: text("2026-01-01T00:00:00Z"),
            fault_summary: text("split proven"),
            state: text("{}"),
            ..refused.clone()
        };
        assert_eq!(without_leftovers(&over_a_run), refused);
        let passed = status("Passed", true);
        assert_eq!(
            without_leftovers(&ExperimentStatus { reason: text("SpecNotValid"), ..passed.clone() }),
            passed
        );
    }

    #[test]
    fn an_object_stays_for_its_time_to_live() {
        let left = |ttl: Option<i32>, finished: Option<&str>| {
            let experiment: Experiment = serde_json::from_value(serde_json::json!({
                "apiVersion": "netsplit.dev/v1alpha1",
                "kind": "Experiment",
                "metadata": { "name": "e" },
                "spec": { "testnet": "t", "ttlSecondsAfterFinished": ttl },
                "status": { "finishedAt": finished },
            }))
            .unwrap();
            // 1970-01-01T00:01:40Z
            time_left(&experiment, 100_000)
        };
        assert_eq!(left(Some(60), Some("1970-01-01T00:01:30Z")), Some(Duration::from_secs(50)));
        assert_eq!(left(Some(10), Some("1970-01-01T00:01:30Z")), Some(Duration::ZERO));
        assert_eq!(left(Some(0), Some("1970-01-01T00:01:30.5Z")), Some(Duration::ZERO));
        assert_eq!(left(None, Some("1970-01-01T00:01:30Z")), None);
        assert_eq!(left(Some(60), None), None);
    }
}
