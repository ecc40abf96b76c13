//! Validates an Experiment against its testnet, and decides whether it may begin.

use std::{collections::BTreeSet, sync::Arc};

use kube::{
    Resource as _, ResourceExt as _,
    api::ObjectMeta,
    runtime::reflector::{ObjectRef, Store},
};
use netsplit_backend_kubernetes::KubernetesBackend;
use netsplit_engine::Session;
use netsplit_spec::{
    Expectation, Runtime, ValidExperiment,
    crd::{Experiment, ExperimentStatus, SecretFields, SecretRef, SecretValues, with_references},
};

use crate::{
    fleet::{Fleet, Followed, Guarded, Key},
    plain::{BEGINS_WITH_TESTNET, is_manual},
};

/// The longest time between the creation of two objects that count as applied by one `kubectl apply`.
/// Creation timestamps have a resolution of one second.
const APPLIED_TOGETHER_SECONDS: i64 = 2;

/// An experiment that can run now.
pub struct Ready {
    pub object: ObjectRef<Guarded<Experiment>>,
    pub experiment: Experiment,
    pub uid: String,
    pub testnet: Key,
    pub session: Arc<Session>,
    pub backend: Arc<KubernetesBackend>,
    pub valid: ValidExperiment,
    /// The references in `valid`, and the values of those that stand for secrets in the object itself.
    pub secrets: (BTreeSet<SecretRef>, SecretValues),
    pub status: ExperimentStatus,
}

/// The reason why an experiment cannot run now.
pub enum Refused {
    /// The experiment may run later. The sentence says what it is waiting for.
    Waits(String),
    /// The experiment cannot run unless it is changed. Each sentence describes one problem.
    Invalid(Vec<String>),
    /// The experiment does not fit the testnet that the session follows. Each sentence describes one problem.
    Unfit(Followed, Vec<String>),
}

pub fn validate(
    object: &Guarded<Experiment>,
    experiments: &Store<Guarded<Experiment>>,
    fleet: &Fleet,
) -> Result<Ready, Refused> {
    let experiment = object
        .0
        .as_ref()
        .map_err(|error| Refused::Invalid(vec![format!("the object cannot be read: {error}")]))?;
    let sentences = |problems: netsplit_spec::Problems| -> Vec<String> {
        let sentence = |problem: &netsplit_spec::Problem| format!("{}: {}", problem.path, problem.message);
        problems.iter().map(sentence).collect()
    };
    let spec = experiment.read().map_err(|problems| Refused::Invalid(sentences(problems)))?;
    let namespace = experiment.namespace().unwrap_or_default();
    let testnet: Key = (namespace, spec.testnet.clone());
    let Some(followed) = fleet.testnet(&testnet) else {
        return Err(Refused::Waits(waiting_message(&testnet, fleet, experiment)));
    };
    let session = Arc::clone(&followed.session);
    // The run's state is part of the status, so it gets only references.
    let unwritable = |error: serde_json::Error| Refused::Invalid(vec![error.to_string()]);
    let refer = |value: &str| SecretRef::derived(&testnet.1, &followed.uid, value);
    let (spec, written) =
        with_references(&spec, &SecretFields::of(&session.spec), refer).map_err(unwritable)?;
    let secrets = (SecretRef::all_in(&spec).map_err(unwritable)?, written);
    let mut valid = match netsplit_spec::fits(Runtime::Pods, &session.spec, Some(&spec))
        .and_then(|()| netsplit_spec::validate(&spec, &session.spec))
    {
        Ok(valid) if is_manual(experiment) => valid.into_manual(),
        Ok(valid) => valid,
        Err(problems) => return Err(Refused::Unfit(followed, sentences(problems))),
    };
    let errors = errors_in_checks(&spec, &session);
    if !errors.is_empty() {
        return Err(Refused::Unfit(followed, errors));
    }
    let status = experiment.status.clone().unwrap_or_default();
    // An earlier spec was refused, and has been corrected.
    let status = if status.finished_at.is_some() { ExperimentStatus::default() } else { status };
    let has_begun = status.started_at.is_some();
    if !has_begun && session.awaits_genesis() {
        return Err(Refused::Waits(format!("waits for the genesis of testnet {}", spec.testnet)));
    }
    // An experiment that has already begun has priority. The session queues the others.
    if !has_begun
        && !valid.is_manual
        && let Some(other) = other_run(experiment, experiments, |other| {
            other.metadata.deletion_timestamp.is_none()
                && other.status.as_ref().is_some_and(|status| status.finished_at.is_none())
        })
    {
        return Err(Refused::Waits(format!("waits for experiment {other}, which runs on this testnet")));
    }
    valid.begins_with_testnet = !has_begun && begins_with_testnet(experiment, &testnet, experiments, fleet);
    Ok(Ready {
        object: ObjectRef::from_obj(object),
        uid: experiment.uid().unwrap_or_default(),
        experiment: experiment.clone(),
        testnet,
        session,
        backend: followed.backend,
        valid,
        secrets,
        status,
    })
}

/// Returns the errors in custom checks that the spec parser cannot detect, because they depend on the chain
/// or on where the testnet runs.
fn errors_in_checks(spec: &netsplit_spec::Experiment, session: &Session) -> Vec<String> {
    let inspector = std::cell::LazyCell::new(|| {
        session.chain.inspector(&session.plan, &netsplit_engine::network(&session.backend))
    });
    let error_in = |(index, expectation): (usize, &Expectation)| match expectation {
        Expectation::Script(check) if check.inside.is_none() && check.script.image.is_none() => {
            Some(format!(
                "spec.expect[{index}].script: the script runs in a pod, so it needs an `image` that contains \
             its program"
            ))
        }
        Expectation::Query(query) => {
            let expression = query.holds.as_ref().or(query.equal.as_ref())?;
            let check =
                || inspector.as_ref().map_err(ToString::to_string).and_then(|it| it.check(expression));
            // An expression may take seconds to reach its limits.
            let checked = tokio::task::block_in_place(check);
            Some(format!("spec.expect[{index}].query: {}", checked.err()?))
        }
        _ => None,
    };
    spec.expect.iter().enumerate().filter_map(error_in).collect()
}

/// Returns a message that explains why the operator does not follow the experiment's testnet yet.
fn waiting_message((namespace, name): &Key, fleet: &Fleet, experiment: &Experiment) -> String {
    let has_begun = experiment.status.as_ref().is_some_and(|status| status.started_at.is_some());
    let reference = ObjectRef::new(name).within(namespace);
    match fleet.stores().and_then(|stores| stores.testnets.get(&reference)) {
        // A new operator's store may still be empty.
        None if has_begun => format!("waits for testnet {name}, which the new operator has not found yet"),
        None => format!("waits for testnet {name}, which does not exist"),
        Some(_) if has_begun => {
            format!("waits until the new operator has connected to the nodes of testnet {name}")
        }
        Some(_) => format!(
            "waits for testnet {name}, which has not started: `kubectl -n {namespace} get testnets.netsplit.dev/{name} \
             -o wide` says why"
        ),
    }
}

/// Returns whether the testnet was started for this experiment, either by `netsplit run` or because both
/// objects were applied together.
fn begins_with_testnet(
    experiment: &Experiment,
    (namespace, name): &Key,
    experiments: &Store<Guarded<Experiment>>,
    fleet: &Fleet,
) -> bool {
    let created = |meta: &ObjectMeta| meta.creation_timestamp.as_ref().map(|time| time.0.as_second());
    let testnet =
        fleet.stores().and_then(|stores| stores.testnets.get(&ObjectRef::new(name).within(namespace)));
    let Some(testnet_created) = testnet.and_then(|testnet| created(testnet.meta())) else { return false };
    let is_with_testnet = experiment.annotations().contains_key(BEGINS_WITH_TESTNET)
        || created(experiment.meta()).is_some_and(|own| own <= testnet_created + APPLIED_TOGETHER_SECONDS);
    // An experiment that is older than the testnet's object has run on an earlier testnet of that name.
    let is_of_this_testnet = |other: &Experiment| {
        created(other.meta()).is_some_and(|other| other + APPLIED_TOGETHER_SECONDS >= testnet_created)
    };
    is_with_testnet && other_run(experiment, experiments, is_of_this_testnet).is_none()
}

/// Returns the name of another experiment on the same testnet that has begun, is no manual fault, and satisfies
/// `accepts`.
fn other_run(
    of: &Experiment,
    experiments: &Store<Guarded<Experiment>>,
    accepts: impl Fn(&Experiment) -> bool,
) -> Option<String> {
    let found = experiments.find(|object| {
        object.0.as_ref().is_ok_and(|other| {
            other.namespace() == of.namespace()
                && other.spec.testnet() == of.spec.testnet()
                && other.uid() != of.uid()
                && !is_manual(other)
                && other.status.as_ref().is_some_and(|status| status.started_at.is_some())
                && accepts(other)
        })
    })?;
    Some(found.name_any())
}
