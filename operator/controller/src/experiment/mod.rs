//! Reconciles Experiment objects, and takes each one to its verdict.
//!
//! [`validate`] checks the object against its testnet, and [`drive`] runs it in the testnet's session.
//! [`admission`] holds it back while the cluster would not run what the user applied.
//! [`journal`] saves the run's state and observations in the status before the run acts. [`witness`] checks
//! that the nodes' pods are not replaced. [`over`] prevents a finished experiment from running again, and
//! [`expiry`] deletes it after its time to live. [`crashes`] adds what the cluster knows about crashed nodes.

mod admission;
mod crashes;
mod drive;
mod expiry;
mod journal;
mod memory;
mod over;
mod validate;
mod verdict_status;
mod witness;

use std::{sync::Arc, time::Duration};

use kube::{
    Api, Resource as _, ResourceExt as _,
    runtime::{
        Controller,
        controller::Action,
        events::EventType,
        reflector::{ObjectRef, Store},
    },
};
use netsplit_plan::experiment::Reason;
use netsplit_spec::crd::{Experiment, ExperimentStatus, Testnet, set_condition, set_progress_of_verdict};

pub use self::over::is_over;
use self::{
    over::write_unless_over,
    validate::{Ready, Refused},
};
use super::{
    context::{Context, Written, condition, known_status, watching},
    fleet::{Followed, Guarded},
    reconciler::{self, Shared},
    time,
};

/// The requeue interval of an experiment that is waiting for its testnet, or for another experiment.
const REQUEUE_WAITING: Duration = Duration::from_millis(500);
/// The requeue interval of a running experiment, in case its task ends without a verdict or belongs to an
/// earlier object with the same name.
const REQUEUE_RUNNING: Duration = Duration::from_secs(1);

/// The reason why a reconciliation failed. Failed reconciliations are retried.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read or write the status: {0}")]
    Status(#[source] kube::Error),
    #[error("cannot read the testnet: {0}")]
    Testnet(#[source] kube::Error),
    #[error("cannot delete the finished object, or update its status: {0}")]
    Expiry(#[source] kube::Error),
}

/// The experiment controller before it is started, so that other controllers can obtain its store first.
pub struct Experiments {
    controller: Controller<Guarded<Experiment>>,
    context: Arc<Context>,
}

pub fn controller(context: &Arc<Context>) -> Experiments {
    let api = context.watched::<Guarded<Experiment>>();
    let controller = Controller::new(api, watching());
    Experiments { controller, context: Arc::clone(context) }
}

impl Experiments {
    pub fn store(&self) -> Store<Guarded<Experiment>> {
        self.controller.store()
    }

    /// Runs the controller until the future is dropped.
    pub async fn run(self) {
        let shared = Shared { context: self.context, experiments: self.controller.store() };
        reconciler::run("experiment", self.controller, shared, reconcile).await;
    }
}

async fn reconcile(object: Arc<Guarded<Experiment>>, shared: Arc<Shared>) -> Result<Action, Error> {
    let context = &shared.context;
    if object.meta().deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    if let Some(experiment) = object.0.as_ref().ok().filter(|experiment| is_over(experiment)) {
        return expiry::delete_or_requeue(context, experiment).await.map_err(Error::Expiry);
    }
    if context.fleet.is_running(&ObjectRef::from_obj(&*object)) {
        return Ok(Action::requeue(REQUEUE_RUNNING));
    }
    let validated = validate::validate(&object, &shared.experiments, &context.fleet);
    let outdated = match &object.0 {
        Ok(experiment) => admission::definitions(context, experiment, validated.is_ok()).await,
        Err(_) => None,
    };
    let not_running = match validated {
        _ if let Some(outdated) = outdated => outdated,
        Ok(ready) if pods_will_be_replaced(context, &ready).await? => NotRunning::waits(format!(
            "waits until testnet {} is updated; its pods are replaced one at a time",
            ready.testnet.1
        )),
        Ok(ready) if let Some(held) = admission::testnet(&ready).await => held,
        Ok(ready) => {
            drive::start(context, ready);
            return Ok(Action::await_change());
        }
        Err(Refused::Waits(why)) => NotRunning::waits(why),
        Err(Refused::Invalid(why)) => NotRunning::invalid(why),
        Err(Refused::Unfit(followed, why)) => {
            if is_newest(context, &object.namespace().unwrap_or_default(), &followed).await? {
                NotRunning::invalid(why)
            } else {
                NotRunning::waits(format!("waits until testnet {} is updated", followed.session.plan.name))
            }
        }
    };
    let action = if not_running.accepted { Action::requeue(REQUEUE_WAITING) } else { Action::await_change() };
    write_not_running(context, &object, not_running).await?;
    Ok(action)
}

/// Returns whether a judged run would begin on pods that the operator is about to replace.
async fn pods_will_be_replaced(context: &Context, ready: &Ready) -> Result<bool, Error> {
    if ready.status.started_at.is_some() || ready.valid.is_manual {
        return Ok(false);
    }
    let Some(followed) = context.fleet.testnet(&ready.testnet) else { return Ok(true) };
    let is_changing = followed.facts.borrow().is_changing();
    let is_replaced = !Arc::ptr_eq(&followed.session, &ready.session);
    Ok(is_changing || is_replaced || !is_newest(context, &ready.testnet.0, &followed).await?)
}

/// Returns whether the session follows the newest generation of the Testnet object. If the Testnet and the
/// Experiment were applied together, the experiment's watch event may arrive before the testnet's.
async fn is_newest(context: &Context, namespace: &str, followed: &Followed) -> Result<bool, Error> {
    let api = Api::<Testnet>::namespaced(context.client.clone(), namespace);
    let now = api.get_metadata_opt(&followed.session.plan.name).await.map_err(Error::Testnet)?;
    let generation = followed.facts.borrow().newest_generation;
    Ok(now.is_some_and(|now| {
        now.metadata.uid.as_ref() == Some(&followed.uid) && now.metadata.generation == generation
    }))
}

/// The reason why an experiment is not running.
struct NotRunning {
    phase: &'static str,
    why: Vec<String>,
    accepted: bool,
}

impl NotRunning {
    fn waits(why: String) -> Self {
        Self { phase: "Waiting", why: vec![why], accepted: true }
    }

    fn invalid(why: Vec<String>) -> Self {
        Self { phase: "Invalid", why, accepted: false }
    }
}

/// Writes the status of an experiment that is not running. A refused experiment is marked complete
/// immediately, so that clients that wait for its end do not hang.
async fn write_not_running(
    context: &Context,
    object: &Guarded<Experiment>,
    not_running: NotRunning,
) -> Result<(), Error> {
    let old = known_status(&context.client, object, |experiment| experiment.status.as_ref()).await;
    let old = old.map_err(Error::Status)?;
    let generation = object.meta().generation;
    // The caller could not check whether the experiment is over if the object cannot be deserialized.
    if old.finished_at.is_some() && old.observed_generation == generation {
        return Ok(());
    }
    let text = not_running.why.join("\n");
    // The status of a refused spec does not apply to its correction.
    let known = if old.finished_at.is_some() { ExperimentStatus::default() } else { old.clone() };
    let mut status = ExperimentStatus {
        phase: Some(not_running.phase.to_owned()),
        observed_generation: generation,
        reason: (!not_running.accepted).then(|| Reason::SpecNotValid.to_string()),
        reasons: not_running.why,
        finished_at: (!not_running.accepted).then(time::now),
        ..known
    };
    let mut set = |type_, is_true, reason, message: &str| {
        set_condition(&mut status.conditions, condition(type_, is_true, reason, message, generation));
    };
    if not_running.accepted {
        set("Accepted", true, "Valid", "the spec is valid");
    } else {
        set("Accepted", false, not_running.phase, &text);
        set("Passed", false, not_running.phase, &text);
    }
    set("Complete", !not_running.accepted, not_running.phase, &text);
    set_progress_of_verdict(&mut status.conditions);
    if status == old {
        return Ok(());
    }
    let namespace = object.namespace().unwrap_or_default();
    let api = Api::<Experiment>::namespaced(context.client.clone(), &namespace);
    let written =
        write_unless_over(&api, &object.name_any(), &object.uid().unwrap_or_default(), &status).await;
    if written.map_err(Error::Status)? != Written::Yes {
        return Ok(());
    }
    let type_ = if not_running.accepted { EventType::Normal } else { EventType::Warning };
    context.publish_event(&object.object_ref(&()), type_, not_running.phase, text).await;
    Ok(())
}
