//! Runs one experiment to its verdict, from the beginning or from the state that another operator left.

use std::sync::Arc;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Api, Resource as _, ResourceExt as _, runtime::events::EventType};
use netsplit_engine::experiment::{Progress, run};
use netsplit_outcome::RunOutcome;
use netsplit_plan::experiment::{Phase, Problem, Reason, State, TimelineKind, Verdict};
use netsplit_spec::crd::Experiment;
use tokio::sync::mpsc;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    crashes,
    journal::{Finished, Journal, WriteError},
    validate::Ready,
    witness::Witness,
};
use crate::{context::Context, slim};

/// The capacity of the channel that carries a run's progress.
const PENDING_EVENTS: usize = 64;

/// Spawns the task of a run, and registers it with the fleet.
pub fn start(context: &Arc<Context>, ready: Ready) {
    let cancel = CancellationToken::new();
    let (uid, object, testnet) = (ready.uid.clone(), ready.object.clone(), ready.testnet.clone());
    let task = tokio::spawn(drive(Arc::clone(context), ready, cancel.clone()));
    context.fleet.put_run(uid, object, testnet, cancel, AbortOnDropHandle::new(task));
}

async fn drive(context: Arc<Context>, ready: Ready, cancel: CancellationToken) {
    let Ready { experiment, uid, session, backend, valid, status, .. } = ready;
    let name = valid.name.clone();
    let api: Api<Experiment> =
        Api::namespaced(context.client.clone(), &experiment.namespace().unwrap_or_default());
    let reference = experiment.object_ref(&());
    let generation = experiment.metadata.generation;
    let journal = Journal::new(api, name.clone(), uid, generation, Arc::clone(&session), status.clone());
    let left = match status.state.as_deref().map(serde_json::from_str::<State>).transpose() {
        Ok(left) => left,
        Err(error) => {
            let why = format!(
                "cannot read the state that another version of the operator wrote ({error}): delete the Experiment and apply it again"
            );
            let end = End::early(Phase::Invalid, Problem::new(Reason::StateNotReadable, why));
            conclude(&context, &journal, &reference, end, &cancel).await;
            return;
        }
    };
    if let Some(state) = &left {
        tracing::info!(experiment = name, since = state.started_ms(), "taking over an experiment");
        let note = "this operator has resumed the run, because another operator began it".to_owned();
        context.publish_event(&reference, EventType::Normal, "Resumed", note).await;
    }
    // A manual fault draws no conclusion about the chain, and also applies to new pods, so its pods may be replaced.
    let witness = (!valid.is_manual)
        .then(|| Witness::new(Arc::clone(&backend), valid.nodes.clone(), status.state.as_deref()));
    let (events, mut progress) = mpsc::channel(PENDING_EVENTS);
    let running = run(session, valid, left, journal.writer(witness), events);
    let follow = async {
        let mut outcome = None;
        loop {
            let next = tokio::select! {
                next = progress.recv() => next,
                () = cancel.cancelled() => None,
            };
            match next {
                // Dropping the receiver aborts the run, which heals its faults.
                None => break,
                Some(Progress::Waits) => journal.waits().await,
                Some(Progress::Event(event)) => {
                    tracing::info!(experiment = name, at_ms = event.at_ms, "{}", event.text);
                    if let Some((type_, reason)) = worth_an_event(event.kind) {
                        let (context, reference) = (Arc::clone(&context), reference.clone());
                        // The timeline must not wait for the API server.
                        tokio::spawn(async move {
                            context.publish_event(&reference, type_, reason, event.text).await;
                        });
                    }
                }
                Some(Progress::Ended(ended)) => outcome = Some(*ended),
            }
        }
        drop(progress);
        outcome
    };
    let (ended, outcome) = tokio::join!(running, follow);
    let end = match (ended, outcome) {
        (_, Some(mut outcome)) => {
            let pods = Api::namespaced(context.client.clone(), &experiment.namespace().unwrap_or_default());
            crashes::explain(&mut outcome, &pods, backend.changes()).await;
            End::of(outcome)
        }
        (Err(error), None) if !matches!(error.downcast_ref(), Some(WriteError::Gone)) => {
            let why = format!("the run stopped with an error: {error:#}");
            End::early(Phase::Invalid, Problem::new(Reason::RunBrokeOff, why))
        }
        // The object or its testnet is gone; the faults are healed.
        (_, None) => {
            let why = Problem::new(Reason::Interrupted, "the run was stopped before it reached a verdict");
            End::early(Phase::Aborted, why)
        }
    };
    conclude(&context, &journal, &reference, end, &cancel).await;
}

/// The result of a run, as it is written to the status.
pub struct End {
    pub verdict: Verdict,
    pub summary: Option<String>,
    /// The whole outcome, as JSON.
    pub outcome: Option<String>,
}

impl End {
    fn of(outcome: RunOutcome) -> Self {
        let json = slim::to_json(&outcome)
            .inspect_err(|error| tracing::error!(%error, "cannot write the outcome as JSON"));
        Self {
            summary: Some(netsplit_report::summary(&outcome)),
            outcome: json.ok(),
            verdict: outcome.verdict,
        }
    }

    /// Creates the result of a run that ended before it reached a verdict of its own.
    fn early(phase: Phase, why: Problem) -> Self {
        let verdict = Verdict::unjudged(phase, why, 0);
        Self { verdict, summary: None, outcome: None }
    }
}

async fn conclude(
    context: &Context,
    journal: &Journal,
    reference: &ObjectReference,
    end: End,
    cancel: &CancellationToken,
) {
    let phase = end.verdict.phase;
    if journal.finish(&end, cancel).await == Finished::Before {
        let note = "the experiment's status shows that it had finished earlier, so the new run was stopped \
                    and its faults were healed";
        context.publish_event(reference, EventType::Normal, "FinishedBefore", note.to_owned()).await;
        return;
    }
    context.metrics.verdicts.with_label_values(&[phase.as_str()]).inc();
    let type_ = if phase == Phase::Passed { EventType::Normal } else { EventType::Warning };
    let note =
        if end.verdict.problems.is_empty() { phase.to_string() } else { end.verdict.reasons().join("\n") };
    context.publish_event(reference, type_, phase.as_str(), note).await;
}

fn worth_an_event(kind: TimelineKind) -> Option<(EventType, &'static str)> {
    Some(match kind {
        TimelineKind::Phase => (EventType::Normal, "Phase"),
        TimelineKind::FaultApplied => (EventType::Normal, "FaultApplied"),
        TimelineKind::FaultProven => (EventType::Normal, "FaultProven"),
        TimelineKind::FaultHealed => (EventType::Normal, "FaultHealed"),
        TimelineKind::FaultViolated => (EventType::Warning, "FaultViolated"),
        TimelineKind::Fork => (EventType::Warning, "Fork"),
        TimelineKind::NodeDown => (EventType::Warning, "NodeDown"),
        TimelineKind::HostOverloaded => (EventType::Warning, "HostOverloaded"),
        _ => return None,
    })
}
