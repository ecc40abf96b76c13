//! The reasons for not applying a spec, and the status of a refused testnet that has no earlier spec to fall
//! back on.

use std::time::Duration;

use kube::{Api, Resource as _, ResourceExt as _, runtime::events::EventType};
use netsplit_backend_kubernetes::Trouble;
use netsplit_spec::crd::{Condition, Progress, Testnet, TestnetStatus, set_condition, set_progress};

use super::conditions::TRANSIENT_REASONS;
use crate::{
    context::{Context, Written, condition, known_status, write_status},
    fleet::Guarded,
};

/// The reason why a spec is not applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The machine-readable reason, as it appears in conditions and events.
    pub reason: &'static str,
    /// The problems, each as a sentence.
    problems: Vec<String>,
    /// Whether the refusal is temporary: the spec is valid, and will be applied as it is.
    is_temporary: bool,
    /// Whether a user has to act.
    is_stalled: bool,
    /// The delay before the next attempt. If it is `None`, the next attempt is made when the object changes.
    pub again: Option<Duration>,
}

impl Refusal {
    pub fn invalid(problems: Vec<String>) -> Self {
        Self { reason: "Invalid", problems, is_temporary: false, is_stalled: true, again: None }
    }

    pub fn taken(why: String, again: Duration) -> Self {
        Self::failed("NameTaken", why, again)
    }

    pub fn failed(reason: &'static str, why: String, again: Duration) -> Self {
        Self { reason, again: Some(again), ..Self::invalid(vec![why]) }
    }

    /// Describes an obstacle in the cluster, which a user may have to remove.
    pub fn blocked(Trouble { reason, message }: Trouble, again: Duration) -> Self {
        Self { is_stalled: !TRANSIENT_REASONS.contains(&reason), ..Self::temporary(reason, message, again) }
    }

    pub fn temporary(reason: &'static str, why: String, again: Duration) -> Self {
        Self { reason, problems: vec![why], is_temporary: true, is_stalled: false, again: Some(again) }
    }

    /// Returns all problems, one per line.
    pub fn text(&self) -> String {
        self.problems.join("\n")
    }

    pub fn progress(&self) -> Progress {
        if self.is_stalled { Progress::Stalled } else { Progress::Reconciling }
    }
}

/// Returns the `Accepted` condition for this generation.
pub fn accepted(refusal: Option<&Refusal>, generation: Option<i64>) -> Condition {
    match refusal.filter(|refusal| !refusal.is_temporary) {
        Some(refusal) => condition("Accepted", false, refusal.reason, refusal.text(), generation),
        None => condition("Accepted", true, "Valid", "the spec is valid", generation),
    }
}

/// Reports the refusal of a testnet that is not followed, both in its status and as an event.
pub async fn write(context: &Context, object: &Guarded<Testnet>, refusal: &Refusal) -> kube::Result<()> {
    let old = known_status(&context.client, object, |testnet| testnet.status.as_ref()).await?;
    let status = status(&old, refusal, object.meta().generation);
    if status == old {
        return Ok(());
    }
    let api = Api::<Testnet>::namespaced(context.client.clone(), &object.namespace().unwrap_or_default());
    let uid = object.uid().unwrap_or_default();
    if write_status(&api, &object.name_any(), &uid, &status).await? == Written::Yes {
        let type_ = if refusal.is_stalled { EventType::Warning } else { EventType::Normal };
        context.publish_event(&object.object_ref(&()), type_, refusal.reason, refusal.text()).await;
    }
    Ok(())
}

/// Returns the status of a refused testnet. No node is observed, so the old status's information about nodes,
/// links and experiments is dropped.
fn status(old: &TestnetStatus, refusal: &Refusal, generation: Option<i64>) -> TestnetStatus {
    let why = if refusal.reason == "Invalid" { "the spec is not valid".to_owned() } else { refusal.text() };
    let ready = condition("Ready", false, refusal.reason, why, generation);
    let mut conditions = old.conditions.clone();
    conditions.retain(|old| ["Accepted", "Ready", "Reconciling", "Stalled"].contains(&old.type_.as_str()));
    set_progress(&mut conditions, refusal.progress(), &ready);
    set_condition(&mut conditions, accepted(Some(refusal), generation));
    set_condition(&mut conditions, ready);
    TestnetStatus {
        phase: Some(if refusal.is_temporary { "Starting" } else { "Invalid" }.to_owned()),
        observed_generation: generation,
        problem: refusal.problems.first().cloned(),
        ready: 0,
        experiment: None,
        hangs: Vec::new(),
        links: None,
        conditions,
        ..old.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This happens when a backup tool restores the status that the testnet had in another cluster.
    #[test]
    fn a_refused_testnet_keeps_no_word_about_nodes_that_are_not_observed() {
        let old = TestnetStatus {
            phase: Some("Running".to_owned()),
            ready: 4,
            experiment: Some("split".to_owned()),
            conditions: ["Ready", "LinksSupported"]
                .map(|type_| condition(type_, true, "", "", Some(1)))
                .into(),
            ..TestnetStatus::default()
        };
        let refusal = Refusal::taken("taken".to_owned(), Duration::ZERO);
        let new = status(&old, &refusal, Some(1));
        assert_eq!((new.phase.as_deref(), new.ready, &new.experiment), (Some("Invalid"), 0, &None));
        let true_conditions = new.conditions.iter().filter(|condition| condition.status == true.into());
        assert_eq!(
            true_conditions.map(|condition| condition.type_.as_str()).collect::<Vec<_>>(),
            ["Stalled"]
        );
        assert_eq!(status(&new, &refusal, Some(1)), new, "it is written once");
    }
}
