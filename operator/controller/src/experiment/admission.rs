//! Keeps an experiment from beginning if its verdict would not be about what the user applied.

use netsplit_spec::crd::Experiment;

use super::{NotRunning, validate::Ready};
use crate::{
    context::Context,
    definitions::{self, Definitions, UPDATE_COMMAND},
    testnet::outdated,
};

/// Refuses a new experiment if the API server may have dropped some of its fields, or of its testnet's. An experiment
/// that has to wait is checked at once too, because updating the definitions does not bring those fields back.
pub async fn definitions(context: &Context, experiment: &Experiment, is_ready: bool) -> Option<NotRunning> {
    let status = experiment.status.as_ref();
    let has_begun = status.is_some_and(|status| status.started_at.is_some() && status.finished_at.is_none());
    let is_new = status.and_then(|status| status.observed_generation) != experiment.metadata.generation;
    if has_begun || !(is_new || is_ready) {
        return None;
    }
    match definitions::examine(&context.client).await {
        Definitions::Complete => None,
        Definitions::Missing(fields) => Some(NotRunning::invalid(vec![format!(
            "the cluster's custom resource definitions are outdated, so the API server drops {fields}: update them with \
             the files of the operator's release, `{UPDATE_COMMAND}`. Then apply the Chain and the Testnet again, and \
             delete and recreate this Experiment"
        )])),
        Definitions::Unknown(why) => Some(NotRunning::waits(format!(
            "waits until the custom resource definitions can be checked: {why}"
        ))),
    }
}

/// Refuses a run that has not begun, or holds it back, if its testnet cannot take it.
pub async fn testnet(ready: &Ready) -> Option<NotRunning> {
    if ready.status.started_at.is_some() {
        return None;
    }
    match pods(ready).or_else(|| agents(ready)) {
        None => secrets(ready).await,
        refused => refused,
    }
}

/// Refuses a judged run on pods that still run an earlier spec of the testnet.
fn pods(ready: &Ready) -> Option<NotRunning> {
    if ready.valid.is_manual {
        return None;
    }
    let (namespace, testnet) = &ready.testnet;
    let Some(mut pods) = ready.backend.outdated_pods() else {
        return Some(NotRunning::waits(format!("waits until the pods of testnet {testnet} are known")));
    };
    pods.retain(|pod| pod.runs_other_spec);
    let why = || format!("testnet {testnet}: {}", outdated::report(&pods, namespace, None).message);
    (!pods.is_empty()).then(|| NotRunning::invalid(vec![why()]))
}

/// Refuses a run, also that of a manual fault, whose faults another release would have to apply and prove.
fn agents(ready: &Ready) -> Option<NotRunning> {
    match ready.backend.agents() {
        Ok(agents) => outdated::agents(&agents)
            .map(|why| NotRunning::invalid(vec![format!("testnet {}: {why}", ready.testnet.1)])),
        Err(error) => Some(NotRunning::waits(format!("waits for the link agents: {error}"))),
    }
}

/// Holds a run back until the Secrets that it refers to can be read.
async fn secrets(ready: &Ready) -> Option<NotRunning> {
    let (wanted, written) = &ready.secrets;
    let error = ready.backend.keep_secrets(wanted, written).await.err()?;
    Some(NotRunning::waits(format!("waits for a Secret: {error}")))
}
