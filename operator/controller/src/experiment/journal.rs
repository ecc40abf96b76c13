//! Writes an experiment's status: the run's state, which is saved before the run acts, and its observations.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use kube::{Api, core::Status};
use netsplit_engine::{
    Session,
    faults::{Fault, Stage},
};
use netsplit_plan::{
    Effect,
    experiment::{Observed, Phase, State},
};
use netsplit_spec::{
    NodeFault,
    crd::{
        Experiment, ExperimentStatus, FaultStatus, SuspensionStatus, set_condition, set_progress_of_verdict,
    },
};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{drive::End, over::write_unless_over, verdict_status, witness::Witness};
use crate::{
    context::{Written, condition},
    slim::shorten,
    time,
};

/// The timeout for writing the state. It is well below the pause between two steps that counts as an
/// overloaded host.
const WRITE_TIMEOUT: Duration = Duration::from_millis(700);
/// The timeout for writing the verdict. It is longer because no step waits for this write, and because the
/// write takes three requests if the object already has a verdict.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval at which the state is saved while the run takes no action. A successor continues from a state
/// that is at most this old.
const KEEP_EVERY: Duration = Duration::from_secs(2);
/// The longest wait for the links of healed faults to be observed open.
const SEEN_OPEN_WITHIN: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The pause before a failed write of the verdict is retried.
const PAUSE: Duration = Duration::from_secs(1);
/// The size limits, in bytes, for the summary in a status and for each sentence there. The whole object has
/// to fit into etcd.
const SIZE_LIMITS: (usize, usize) = (100_000, 2_000);

/// The writer of one experiment's status. It is cheap to clone, and clones share their state.
#[derive(Clone)]
pub struct Journal {
    api: Api<Experiment>,
    name: String,
    uid: String,
    generation: Option<i64>,
    session: Arc<Session>,
    kept: Arc<Mutex<Kept>>,
}

struct Kept {
    /// The status that was written last.
    status: ExperimentStatus,
    next: Instant,
}

impl Journal {
    pub fn new(
        api: Api<Experiment>,
        name: String,
        uid: String,
        generation: Option<i64>,
        session: Arc<Session>,
        status: ExperimentStatus,
    ) -> Self {
        let kept = Arc::new(Mutex::new(Kept { status, next: Instant::now() }));
        Self { api, name, uid, generation, session, kept }
    }

    /// Returns the writer through which the run saves its state. `witness` is set if the run has
    /// expectations.
    pub fn writer(&self, witness: Option<Witness>) -> Writer {
        Writer { journal: self.clone(), witness }
    }

    async fn write(&self, mut status: ExperimentStatus, within: Duration) -> Result<(), WriteError> {
        status.observed_generation = self.generation;
        set_progress_of_verdict(&mut status.conditions);
        let written = timeout(within, write_unless_over(&self.api, &self.name, &self.uid, &status)).await;
        let mut kept = self.kept.lock();
        kept.next = Instant::now() + KEEP_EVERY;
        match written {
            Ok(Ok(Written::Yes)) => {
                kept.status = status;
                Ok(())
            }
            Ok(Ok(Written::Gone)) => Err(WriteError::Gone),
            Ok(Ok(Written::Changed)) => Err(WriteError::Over),
            Ok(Err(kube::Error::Api(status))) if is_too_large(&status) => Err(WriteError::TooLarge),
            Ok(Err(error)) => Err(WriteError::Failed(error.to_string())),
            Err(_) => Err(WriteError::Failed("the API server did not answer in time".to_owned())),
        }
    }

    /// Reports in the status that the experiment is waiting for another one.
    pub async fn waits(&self) {
        let mut status = self.kept.lock().status.clone();
        status.phase = Some("Waiting".to_owned());
        status.reason = None;
        status.reasons = vec!["waits for another experiment on this testnet to finish".to_owned()];
        let waits = condition("Complete", false, "Waiting", status.reasons.join("\n"), self.generation);
        set_condition(&mut status.conditions, waits);
        if let Err(error) = self.write(status, WRITE_TIMEOUT).await {
            tracing::warn!(experiment = self.name, %error, "cannot write the status");
        }
    }

    /// Writes the verdict, and retries until that succeeds or the object is gone.
    pub async fn finish(&self, end: &End, cancel: &CancellationToken) -> Finished {
        // An interrupted run does not wait until its links are observed open. This is the last status that is
        // written, so the wait happens here.
        let deadline = Instant::now() + SEEN_OPEN_WITHIN;
        while self.faults().iter().any(|fault| Stage::of(fault) == Some(Stage::Healing))
            && Instant::now() < deadline
        {
            sleep(LOOK_EVERY).await;
        }
        let mut status = self.ended(end);
        loop {
            match self.write(status.clone(), VERDICT_TIMEOUT).await {
                Err(WriteError::Over) => return Finished::Before,
                Ok(()) | Err(WriteError::Gone) => return Finished::Now,
                // Retrying the same status would fail again, so the outcome is dropped, and then the summary.
                // The phase, reasons and expectations have their own fields.
                Err(WriteError::TooLarge)
                    if status.outcome.take().or_else(|| status.summary.take()).is_some() =>
                {
                    tracing::warn!(
                        experiment = self.name,
                        "the outcome is too large for the status: leaving out a part"
                    );
                    continue;
                }
                Err(error) => tracing::warn!(experiment = self.name, %error, "cannot write the verdict"),
            }
            tokio::select! {
                () = sleep(PAUSE) => {}
                () = cancel.cancelled() => return Finished::Now,
            }
        }
    }

    fn ended(&self, end: &End) -> ExperimentStatus {
        let verdict = &end.verdict;
        let mut status = self.kept.lock().status.clone();
        let is_passed = verdict.phase == Phase::Passed;
        status.reason = verdict.problems.first().map(|problem| problem.reason.to_string());
        status.reasons = verdict.problems.iter().map(|problem| problem.text.clone()).collect();
        status.reasons.iter_mut().for_each(|reason| shorten(reason, SIZE_LIMITS.1));
        status.problems = verdict_status::problems(verdict);
        let mut reasons = match status.reasons.as_slice() {
            [] if is_passed => "every expectation was met, every fault was proven".to_owned(),
            reasons => reasons.join("\n"),
        };
        shorten(&mut reasons, SIZE_LIMITS.1);
        status.phase = Some(verdict.phase.as_str().to_owned());
        status.started_at.get_or_insert_with(time::now);
        status.finished_at = Some(time::now());
        status.expectations = verdict.expectations.iter().map(verdict_status::expectation).collect();
        status.faults = self.faults();
        status.fault_summary = summary(&status.faults);
        status.summary.clone_from(&end.summary);
        if let Some(summary) = &mut status.summary {
            shorten(summary, SIZE_LIMITS.0);
        }
        status.outcome.clone_from(&end.outcome);
        status.state = None;
        let phase = verdict.phase.as_str();
        let generation = self.generation;
        let complete = condition("Complete", true, phase, reasons.clone(), generation);
        set_condition(&mut status.conditions, complete);
        set_condition(&mut status.conditions, condition("Passed", is_passed, phase, reasons, generation));
        status
    }

    fn faults(&self) -> Vec<FaultStatus> {
        let seen = self.session.faults.watch();
        let faults = seen.borrow();
        faults.iter().filter(|fault| fault.owner == self.name).map(fault_status).collect()
    }
}

/// Whether an experiment got its verdict from this run or from an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finished {
    Now,
    /// The object has the verdict of an earlier run, and keeps it.
    Before,
}

/// The engine's journal for one run, which saves the run's state in the Experiment's status.
pub struct Writer {
    journal: Journal,
    witness: Option<Witness>,
}

impl Writer {
    /// Serializes the state together with the pods that the witness recorded, which a successor could not
    /// find out afterwards.
    fn text(&mut self, state: &State) -> Result<String> {
        let mut all = serde_json::to_value(state)?;
        if let Some(witness) = &mut self.witness
            && let (Some(all), Value::Object(kept)) =
                (all.as_object_mut(), serde_json::to_value(witness.see(state))?)
        {
            all.extend(kept);
        }
        Ok(all.to_string())
    }
}

#[async_trait]
impl netsplit_engine::experiment::Journal for Writer {
    async fn save(&mut self, state: &State, acts: bool) -> Result<bool> {
        let journal = self.journal.clone();
        let mut status = journal.kept.lock().status.clone();
        let before = status.clone();
        status.phase = Some(state.phase().as_str().to_owned());
        status.observed_generation = journal.generation;
        status.reason = None;
        status.reasons.clear();
        status.problems.clear();
        status.started_at.get_or_insert_with(|| time::of_unix_ms(state.started_ms()));
        status.faults = journal.faults();
        status.fault_summary = summary(&status.faults);
        set_condition(
            &mut status.conditions,
            condition("Accepted", true, "Valid", "the spec is valid", journal.generation),
        );
        set_condition(
            &mut status.conditions,
            condition("Complete", false, "Running", "the experiment is running", journal.generation),
        );
        // `finish` writes the verdict.
        if state.phase().is_final() {
            return Ok(true);
        }
        let is_news = status.phase != before.phase || status.fault_summary != before.fault_summary;
        if !acts && !is_news && Instant::now() < journal.kept.lock().next {
            return Ok(true);
        }
        status.state = Some(self.text(state).context("cannot write the experiment's state as JSON")?);
        match journal.write(status, WRITE_TIMEOUT).await {
            Ok(()) => Ok(true),
            // The error makes the run stop and heal its faults.
            Err(error @ (WriteError::Gone | WriteError::Over)) => Err(error.into()),
            Err(error) => {
                tracing::warn!(experiment = journal.name, %error, acts, "cannot write the state");
                Ok(false)
            }
        }
    }

    /// Invalidates the run if a pod was replaced, or a machine was lost or ran out of memory. A new pod may have
    /// lost its node's data, or belong to another chain.
    fn add_to(&mut self, observed: &mut Observed) {
        let testnet = &self.journal.session.plan.name;
        if let Some(problem) = self.witness.as_mut().and_then(|it| it.problem(testnet, &observed.nodes)) {
            observed.spoiled.get_or_insert(problem);
        }
    }
}

/// Returns whether the API server, or etcd behind it, refused a write because the object is too large.
fn is_too_large(status: &Status) -> bool {
    status.code == 413 || ["too large", "larger than max"].iter().any(|text| status.message.contains(text))
}

#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("the Experiment object is gone")]
    Gone,
    #[error("the Experiment has already finished")]
    Over,
    #[error("the status is too large for an object")]
    TooLarge,
    #[error("{0}")]
    Failed(String),
}

fn fault_status(fault: &Fault) -> FaultStatus {
    let mut evidence = fault.proof_text();
    shorten(&mut evidence, SIZE_LIMITS.1);
    FaultStatus {
        id: fault.name.clone(),
        state: fault.stage().as_str().to_owned(),
        links: fault.links() as i64,
        dropped: fault.dropped() as i64,
        evidence,
        applied_at: fault.applied_at_ms.map(time::of_unix_ms),
        healed_at: fault.healed_at_ms.map(time::of_unix_ms),
        suspends: suspension(&fault.effect, fault.stage()),
    }
}

/// Returns the nodes that a fault keeps from running. A node may survive a failing disk, or the loss of one of its
/// processes. Faults that are over list no nodes, so that repeats do not add to the size of the status.
fn suspension(effect: &Effect<String>, stage: Stage) -> Option<SuspensionStatus> {
    let fault = effect.process()?;
    (stage == Stage::Proven && fault.what != NodeFault::FailingDisk && fault.process.is_none())
        .then(|| SuspensionStatus { by: fault.what, nodes: fault.nodes.clone() })
}

/// Summarizes the faults for a `kubectl get` column, for example as `split proven`. Faults that are not over
/// come first. The state `open` is shown as `healed`, because `split open` reads as if the fault were still
/// active.
fn summary(faults: &[FaultStatus]) -> Option<String> {
    const SHOWN: usize = 3;
    let one = |fault: &FaultStatus| {
        let state = if Stage::of(fault) == Some(Stage::Open) { "healed" } else { fault.state.as_str() };
        format!("{} {state}", fault.id)
    };
    let mut faults: Vec<&FaultStatus> = faults.iter().collect();
    faults.sort_by_key(|fault| Stage::of(fault) == Some(Stage::Open));
    let mut texts: Vec<String> = faults.iter().copied().take(SHOWN).map(one).collect();
    if faults.len() > SHOWN {
        texts.push(format!("and {} more", faults.len() - SHOWN));
    }
    (!texts.is_empty()).then(|| texts.join(", "))
}

#[cfg(test)]
mod tests {
    use netsplit_plan::SuspensionFault;

    use super::*;

    #[test]
    fn only_a_proven_fault_of_whole_nodes_suspends_them() {
        let nodes = vec!["a-0".to_owned()];
        let fault = |what| SuspensionFault::new(what, nodes.clone());
        let suspends = |fault, stage| suspension(&Effect::Process(fault), stage);
        let killed = SuspensionStatus { by: NodeFault::Kill, nodes: nodes.clone() };
        assert_eq!(suspends(fault(NodeFault::Kill), Stage::Proven), Some(killed));
        for stage in [Stage::Applying, Stage::Violated, Stage::Healing, Stage::Open] {
            assert_eq!(suspends(fault(NodeFault::Kill), stage), None, "{stage:?}");
        }
        let of_sidecar = SuspensionFault { process: Some("app".to_owned()), ..fault(NodeFault::Kill) };
        assert_eq!(suspends(of_sidecar, Stage::Proven), None);
        assert_eq!(suspends(fault(NodeFault::FailingDisk), Stage::Proven), None);
    }

    #[test]
    fn the_column_shows_a_fault_in_force_before_healed_ones() {
        let fault = |(n, state): (usize, &str)| FaultStatus {
            id: format!("nap/{}", n + 1),
            state: state.to_owned(),
            links: 0,
            dropped: 0,
            evidence: String::new(),
            applied_at: None,
            healed_at: None,
            suspends: None,
        };
        let faults: Vec<_> = ["open", "open", "open", "proven"].into_iter().enumerate().map(fault).collect();
        assert_eq!(summary(&faults).unwrap(), "nap/4 proven, nap/1 healed, nap/2 healed, and 1 more");
    }
}
