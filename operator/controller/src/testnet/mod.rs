//! Reconciles Testnet objects in four steps.
//!
//! [`validate`] reads the spec, and [`build`] renders its objects. Neither sends a request. [`apply`] applies
//! the objects with server-side apply, and starts a session that observes the nodes; the testnet is then said
//! to be *followed*. For as long as it is followed, [`status`] reports its state, including the
//! [`conditions`].
//!
//! If the chain has a ceremony, nothing is applied until [`setup`] has stored its result. If it has a
//! [`genesis`] time, that is chosen first.
//!
//! The values of [`secrets`] are read only for the build.
//!
//! After a [`refusal`] of the newest spec, the spec that was accepted before goes through the same steps.

mod apply;
mod build;
mod chain;
mod chain_copy;
mod chain_status;
mod conditions;
mod expressions;
mod facts;
mod failed_builds;
mod file_budget;
mod genesis;
mod load;
mod nodes;
pub mod outdated;
mod owned;
mod refusal;
mod rules;
mod secrets;
mod setup;
mod status;
mod validate;

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, Secret, Service},
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Resource as _, ResourceExt as _,
    core::ApiResource,
    runtime::{Controller, controller::Action, reflector::Store},
};
use netsplit_backend::BackendError;
use netsplit_backend_kubernetes::{Names, Trouble, delete_earlier, names};
use netsplit_spec::crd::{Experiment, Testnet};

pub use self::{facts::Facts, failed_builds::FailedBuilds};
use self::{refusal::Refusal, validate::Valid};
use super::{
    context::{Context, known_status, watching},
    fleet::{Followed, Guarded},
    reconciler::{self, Shared},
};

/// Objects are applied again after this time, in case a change to them was missed.
const APPLY_AGAIN: Duration = Duration::from_mins(10);
/// The interval at which object names are checked while an earlier testnet still uses them. They will be free
/// soon.
const CHECK_EARLIER: Duration = Duration::from_millis(500);
/// The interval at which object names are checked while unrelated objects use them. The deletion of those
/// objects is not watched.
const CHECK_TAKEN: Duration = Duration::from_secs(5);

/// The reason why a testnet could not be reconciled. Failed reconciliations are retried.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Backend(#[from] BackendError),
    #[error("{0:#}")]
    Session(#[from] anyhow::Error),
    #[error("cannot read the Chain: {0}")]
    Chain(#[source] kube::Error),
    #[error("cannot list the experiments: {0}")]
    Experiments(#[source] kube::Error),
    #[error("cannot read or write the status: {0}")]
    Status(#[source] kube::Error),
}

/// Runs the controllers of testnets and of their chains until the future is dropped.
pub async fn controller(context: &Arc<Context>, experiments: Store<Guarded<Experiment>>) {
    let mut controller = Controller::new(context.watched::<Guarded<Testnet>>(), watching());
    for kind in [
        ApiResource::erase::<StatefulSet>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<ConfigMap>(&()),
        ApiResource::erase::<Secret>(&()),
        ApiResource::erase::<PodDisruptionBudget>(&()),
    ] {
        controller = owned::watch(controller, context, kind);
    }
    context.fleet.watch_objects(controller.store(), experiments.clone());
    let shared = || Shared { context: Arc::clone(context), experiments: experiments.clone() };
    tokio::select! {
        () = reconciler::run("testnet", controller, shared(), reconcile) => {}
        () = chain_status::controller(shared()) => {}
    }
}

async fn reconcile(object: Arc<Guarded<Testnet>>, shared: Arc<Shared>) -> Result<Action, Error> {
    let context = &shared.context;
    if object.meta().deletion_timestamp.is_some() {
        // Kubernetes deletes the testnet's objects with it, and `Fleet::sweep` ends its session.
        return Ok(Action::await_change());
    }
    let newest = match validate::validate(&object) {
        Ok(newest) => {
            chain::resolve(context, newest, accepted_before(context, &object).await?.as_ref()).await?
        }
        Err(problems) => Err(Refusal::invalid(problems)),
    };
    let newest = match newest {
        Ok(newest) => rules::resolve(context, newest).await?,
        refused => refused,
    };
    let refusal = match newest {
        Ok(newest) => {
            // A new leader must follow the spec that is running, and for a paused testnet that may not be the
            // newest one.
            let is_deferred = newest.is_paused && followed(context, &object).is_none();
            let earlier = if is_deferred { accepted_before(context, &object).await? } else { None };
            match Box::pin(attempt(context, &object, &earlier.unwrap_or(newest))).await? {
                Attempt::Applied(action) => return Ok(action),
                Attempt::Refused(refusal) => refusal,
            }
        }
        Err(refusal) => refusal,
    };
    let again = refusal.again.map(Action::requeue);
    if let Some(earlier) = accepted_before(context, &object).await? {
        let earlier = Valid { refused: Some(refusal.clone()), ..earlier };
        if let Attempt::Applied(action) = Box::pin(attempt(context, &object, &earlier)).await? {
            return Ok(again.unwrap_or(action));
        }
    }
    refusal::write(context, &object, &refusal).await.map_err(Error::Status)?;
    Ok(again.unwrap_or_else(Action::await_change))
}

enum Attempt {
    Applied(Action),
    Refused(Refusal),
}

/// Builds a spec that is not running yet, and applies it if its names are free.
async fn attempt(context: &Arc<Context>, object: &Guarded<Testnet>, valid: &Valid) -> Result<Attempt, Error> {
    if let Some(followed) = apply::current(context, valid) {
        return apply::maintain(context, valid, &followed).await.map(Attempt::Applied);
    }
    let built = match Box::pin(build_whole(context, valid)).await? {
        Ok(built) => built,
        Err(refusal) => return Ok(Attempt::Refused(refusal)),
    };
    // The names are checked before the nodes are followed, because the nodes of an earlier testnet have the
    // same names.
    let refusal = match names(&context.client, &built.config, &built.objects).await {
        Ok(Names::Free) => None,
        Ok(Names::Awaited(why)) => {
            if exists_now(context, object).await {
                delete_earlier(&context.client, &built.config).await?;
            }
            Some(Refusal::temporary("EarlierTestnet", why, CHECK_EARLIER))
        }
        Ok(Names::Taken(why)) => Some(Refusal::taken(why, CHECK_TAKEN)),
        Err(BackendError::Refused(why)) => Some(Refusal::temporary("NotApplied", why, CHECK_TAKEN)),
        // A brief outage of the API server is no reason to refuse a running testnet.
        Err(error) => return Err(error.into()),
    };
    if let Some(refusal) = refusal {
        return Ok(Attempt::Refused(refusal));
    }
    apply::apply(context, valid, &built).await.map(Attempt::Applied)
}

/// Builds a testnet's objects, with the result of its ceremony if it has one.
async fn build_whole(context: &Context, valid: &Valid) -> Result<Result<build::Built, Refusal>, Error> {
    let whole = async {
        let spec = secrets::resolve(context, valid).await?;
        let build = |genesis| {
            valid
                .check_size()
                .and_then(|()| build::build(valid, &spec, genesis, context))
                .map_err(|problem| not_built(valid, problem))
        };
        let genesis = genesis::resolve(context, valid, || build(None)).await?;
        if valid.spec.declaration.as_ref().is_none_or(|chain| chain.setup.is_none()) {
            return build(genesis).map_err(setup::Incomplete::Refused);
        }
        setup::complete(context, valid, || build(genesis.clone())).await
    };
    match Box::pin(whole).await {
        Ok(built) => Ok(Ok(built)),
        Err(setup::Incomplete::Refused(refusal)) => Ok(Err(refusal)),
        Err(setup::Incomplete::Api(BackendError::Refused(why) | BackendError::Invalid(why))) => {
            Ok(Err(Refusal::blocked(Trouble { reason: "NotApplied", message: why }, CHECK_TAKEN)))
        }
        Err(setup::Incomplete::Api(error)) => Err(error.into()),
    }
}

/// Returns the refusal of a spec that cannot be built.
fn not_built(valid: &Valid, problem: String) -> Refusal {
    if valid.spec.declaration.is_none() {
        Refusal::invalid(vec![problem])
    } else if valid.was_accepted() {
        // An earlier leader has built this spec, and its nodes are running, so it is not called invalid.
        Refusal::temporary("NotApplied", problem, failed_builds::FIRST_BACKOFF)
    } else {
        chain::until_chain_is_fixed(vec![problem])
    }
}

/// Returns the followed testnet that has this object's name and UID, if there is one.
fn followed(context: &Context, object: &Guarded<Testnet>) -> Option<Followed> {
    let key = (object.namespace().unwrap_or_default(), object.name_any());
    context.fleet.testnet(&key).filter(|followed| Some(&followed.uid) == object.meta().uid.as_ref())
}

/// Returns the testnet with the spec that this operator, or another one, accepted before the newest spec.
async fn accepted_before(context: &Context, object: &Guarded<Testnet>) -> Result<Option<Valid>, Error> {
    let status = known_status(&context.client, object, |testnet| testnet.status.as_ref()).await;
    let status = status.map_err(Error::Status)?;
    let accepted = match followed(context, object) {
        Some(followed) => Some(Arc::clone(&followed.facts.borrow().accepted)),
        None => status.accepted.clone().map(Arc::new),
    };
    Ok(accepted.and_then(|accepted| validate::earlier(object.meta(), &accepted, status)))
}

/// Asks the API server whether the Testnet with this UID still exists, which implies that all others with its
/// name are gone. The watch is not used, because it may lag behind.
async fn exists_now(context: &Context, object: &Guarded<Testnet>) -> bool {
    let api =
        kube::Api::<Testnet>::namespaced(context.client.clone(), &object.namespace().unwrap_or_default());
    let now = api.get_metadata(&object.name_any()).await;
    now.is_ok_and(|now| now.metadata.uid.is_some() && now.metadata.uid == object.uid())
}
