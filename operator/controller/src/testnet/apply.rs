//! The third step of reconciling a testnet: applies its objects, and starts the session that follows it.

use std::{sync::Arc, time::Duration};

use kube::{
    Api, ResourceExt as _,
    api::ListParams,
    runtime::{controller::Action, events::EventType},
};
use netsplit_backend::Backend;
use netsplit_backend_kubernetes::{
    KubernetesBackend, PutBack, is_untouched, put_back, stop_rollouts, tables::AgentStatus, would_take,
};
use netsplit_engine::{Session, changes, experiment::left_by};
use netsplit_plan::experiment::State;
use netsplit_spec::crd::Experiment;
use tokio::{sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    APPLY_AGAIN, Error, build::Built, build_whole, facts::Facts, failed_builds::FIRST_BACKOFF, genesis, load,
    status, validate::Valid,
};
use crate::{
    context::Context,
    fleet::{Followed, Guarded},
};

/// The minimum pause between two checks of the applied objects. StatefulSets change often while their pods
/// start.
const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// Observers begin this many blocks below the last reported height, so that no block is missed that was
/// finalized between two operators.
const HEIGHTS_BACK: u64 = 1_000;

/// The longest wait for link agents to connect. Even added to the leader's Lease, it is well below a fault's
/// lease.
const AGENTS_WITHIN: Duration = Duration::from_secs(15);

/// Returns the followed testnet if its session needs no replacement, because the session has the current spec
/// or the testnet is paused.
pub fn current(context: &Context, valid: &Valid) -> Option<Followed> {
    let followed = context.fleet.testnet(&valid.key).filter(|followed| followed.uid == valid.uid);
    followed.filter(|followed| valid.is_paused || followed.session.spec == valid.spec)
}

/// Keeps the objects of a [`current`] testnet applied. Each write of its status leads here, so the objects are
/// built only if they have to be applied again.
pub async fn maintain(context: &Context, valid: &Valid, followed: &Followed) -> Result<Action, Error> {
    followed.facts.send_if_modified(|facts| facts.update(valid));
    if valid.is_paused {
        return Ok(Action::await_change());
    }
    let facts = followed.facts.borrow().clone();
    let is_applied =
        facts.applied.is_some() && facts.generation == valid.generation && facts.unapplied.is_none();
    if is_applied {
        Box::pin(revert_drift(context, valid, followed, &facts)).await
    } else {
        put_again(context, valid, followed).await
    }
}

/// Starts a session in place of any earlier one, and applies the objects.
pub async fn apply(context: &Arc<Context>, valid: &Valid, built: &Built) -> Result<Action, Error> {
    let followed = context.fleet.testnet(&valid.key);
    if let Some(earlier) = followed.as_ref().filter(|followed| followed.uid != valid.uid) {
        // The experiments on the earlier testnet end with this reason before the new testnet takes its place.
        earlier.session.fail("its object was deleted".to_owned()).await;
        context.fleet.remove_testnet(&valid.key);
    }
    if let Some(followed) = followed.filter(|followed| followed.uid == valid.uid) {
        // A changed spec needs a new session. The experiments on the old session end with this reason, and
        // heal their faults.
        let changed = changes::list(&changes::between(&followed.session.spec, &valid.spec));
        followed.session.fail(format!("its spec was changed: {changed}")).await;
        context.fleet.end_runs(&valid.key).await;
        context.fleet.remove_testnet(&valid.key);
    }
    let followed = follow(context, valid, built).await?;
    if valid.is_paused {
        return Ok(Action::await_change());
    }
    put(context, valid, &followed, built).await
}

/// Applies the objects, and records the result for the status.
async fn put(context: &Context, valid: &Valid, followed: &Followed, built: &Built) -> Result<Action, Error> {
    let links = links_supported(context, built).await;
    let was_applied = followed.facts.borrow().generation == valid.generation;
    let applied = match stop_rollouts(&context.client, &built.config, was_applied).await {
        Ok(()) => followed.backend.update(built.config.clone(), &built.nodes).await,
        Err(error) => Err(error),
    };
    followed.facts.send_modify(|facts| {
        facts.links = links;
        facts.accepted = Arc::clone(&valid.accepted);
        facts.unapplied = applied.as_ref().err().map(ToString::to_string);
        if let Ok(applied) = &applied {
            facts.generation = valid.generation;
            facts.applied = Some(Instant::now());
            facts.looked = facts.applied;
            facts.versions.clone_from(&applied.versions);
            facts.rolling = applied.rolling;
        }
    });
    Ok(Action::requeue(if applied?.rolling { CHECK_PAUSE } else { APPLY_AGAIN }))
}

/// Builds and applies the objects of a running testnet. If the build fails, its nodes and session continue.
async fn put_again(context: &Context, valid: &Valid, followed: &Followed) -> Result<Action, Error> {
    match Box::pin(build_whole(context, valid)).await? {
        Ok(built) => Box::pin(put(context, valid, followed, &built)).await,
        Err(refusal) => {
            followed.facts.send_modify(|facts| facts.unapplied = Some(refusal.text()));
            Ok(Action::requeue(FIRST_BACKOFF))
        }
    }
}

/// Reverts changes that others make to the applied objects.
async fn revert_drift(
    context: &Context,
    valid: &Valid,
    followed: &Followed,
    facts: &Facts,
) -> Result<Action, Error> {
    let since = |at: Option<Instant>| at.map_or_default(|at| at.elapsed());
    if since(facts.looked) < CHECK_PAUSE {
        return Ok(Action::requeue(CHECK_PAUSE.saturating_sub(since(facts.looked))));
    }
    let is_due = facts.rolling || since(facts.applied) >= APPLY_AGAIN;
    let when_due = Action::requeue(APPLY_AGAIN.saturating_sub(since(facts.applied)));
    if !is_due && facts.changes == facts.compared_changes {
        return Ok(when_due);
    }
    let found = followed.backend.versions().await?;
    followed.facts.send_modify(|now| {
        now.looked = Some(Instant::now());
        now.compared_changes = facts.changes;
    });
    if !is_due && is_untouched(&facts.versions, &found) {
        return Ok(when_due);
    }
    let action = put_again(context, valid, followed).await?;
    let (after, rolls) = {
        let now = followed.facts.borrow();
        if now.unapplied.is_some() {
            return Ok(action);
        }
        (now.versions.clone(), now.rolling)
    };
    for PutBack { object, what } in put_back(&facts.versions, &found, &after, facts.rolling || rolls) {
        tracing::info!(testnet = valid.key.1, object, what, "put back");
        let note = format!(
            "{object} {what}, and the operator restored it: change the testnet instead \
             (`kubectl edit testnet {}`)",
            valid.key.1
        );
        context.publish_event(&valid.reference, EventType::Warning, "PutBack", note).await;
    }
    Ok(action)
}

/// Starts the testnet's session, and adopts the faults that an earlier operator left active.
async fn follow(context: &Arc<Context>, valid: &Valid, built: &Built) -> Result<Followed, Error> {
    let backend = KubernetesBackend::new(context.client.clone(), built.config.clone(), &context.hub)?;
    let backend = Arc::new(backend);
    // This evaluates the Chain's `senders`, which may take seconds.
    let session = tokio::task::block_in_place(|| {
        Session::new(
            valid.spec.clone(),
            built.plan.clone(),
            Arc::clone(&built.chain),
            Arc::clone(&backend) as Arc<dyn Backend>,
            context.args.fault_lease,
        )
    })?;
    let seen = u64::try_from(valid.status.final_height).unwrap_or_default();
    session.follow(seen.saturating_sub(HEIGHTS_BACK).max(1))?;
    session.start_hooks(seen == 0);
    let (namespace, name) = &valid.key;
    // The experiments are listed from the API server, because the controller's store may still be empty. If
    // two tasks wait for the store to fill, kube wakes only one (kube-runtime 5.0, `DelayedInit`).
    let experiments = Api::<Guarded<Experiment>>::namespaced(context.client.clone(), namespace);
    let experiments = experiments.list(&ListParams::default()).await.map_err(Error::Experiments)?;
    let mut left = Vec::new();
    for object in experiments {
        let Ok(experiment) = &object.0 else { continue };
        if experiment.spec.testnet() != *name || experiment.metadata.deletion_timestamp.is_some() {
            continue;
        }
        let status = experiment.status.as_ref().filter(|status| status.finished_at.is_none());
        let state = status.and_then(|status| serde_json::from_str::<State>(status.state.as_deref()?).ok());
        if let Some(state) = state {
            let owner = experiment.metadata.name.as_deref().unwrap_or_default();
            left.extend(left_by(owner, &session, &state));
        }
    }
    if !left.is_empty() {
        tracing::info!(testnet = name, faults = left.len(), "adopting the faults of another operator");
        agents_connected(&backend).await;
    }
    if let Err(error) = session.faults.adopt(left).await {
        // This is not fatal: the experiments apply their faults again, and judge the result.
        tracing::error!(testnet = name, "cannot adopt the faults in force: {error:#}");
    }
    session.run().await?;
    let facts = Facts::of(valid);
    let (facts, seen) = watch::channel(facts);
    let (manual_sender, by_hand) = watch::channel(None);
    let load = load::keep(Arc::clone(&session), seen.clone(), manual_sender);
    let publish = status::publish(
        Arc::clone(context),
        status::Subject::of(valid),
        Arc::clone(&session),
        Arc::clone(&backend),
        seen,
        by_hand,
    );
    let start = genesis::judge_start(genesis::objects(context, valid), Arc::clone(&session));
    let publisher = AbortOnDropHandle::new(tokio::spawn(async move {
        tokio::join!(start, load, publish);
    }));
    let followed = Followed::new(valid.uid.clone(), backend, session, facts, publisher);
    context.fleet.put_testnet(valid.key.clone(), followed.clone());
    Ok(followed)
}

/// Waits up to [`AGENTS_WITHIN`] until all agents have connected to this leader. Only then can they confirm
/// their rules.
async fn agents_connected(backend: &KubernetesBackend) {
    let connected = || {
        let all =
            |agents: &Vec<AgentStatus>| !agents.is_empty() && agents.iter().all(|agent| agent.connected);
        backend.agents().is_ok_and(|agents| all(&agents))
    };
    let mut tick = tokio::time::interval(Duration::from_millis(100));
    let all = async {
        while !connected() {
            tick.tick().await;
        }
    };
    if tokio::time::timeout(AGENTS_WITHIN, all).await.is_err() {
        tracing::warn!("not every link agent has found this operator in time");
    }
}

/// Returns the reason why the namespace would refuse pods with a link agent. Returns `None` if it would
/// accept them, or if that is unknown.
async fn links_supported(context: &Context, built: &Built) -> Option<String> {
    let set = built.objects.stateful_sets.first().filter(|_| built.config.faults)?;
    let config = &built.config;
    let pod = format!("{}-0", set.name_any());
    match would_take(&context.client, set, &pod).await {
        Err(kube::Error::Api(status)) if status.code == 403 && status.message.contains("PodSecurity") => {
            Some(format!(
                "namespace {0} refuses link agents, which need the capability NET_ADMIN ({1}): set `faults: off` and no `links` in the \
                 testnet, or allow them with `kubectl label namespace {0} pod-security.kubernetes.io/enforce=privileged \
                 --overwrite`",
                config.namespace, status.message
            ))
        }
        _ => None,
    }
}
