//! Checks an object against its testnet, and whether it may begin.

use std::sync::Arc;

use kube::{
    ResourceExt as _,
    runtime::reflector::{ObjectRef, Store},
};
use netsplit_backend::kubernetes::KubernetesBackend;
use netsplit_engine::Session;
use netsplit_spec::{
    Expectation, Place, ValidExperiment,
    crd::{Experiment, ExperimentStatus},
};

use crate::fleet::{Fleet, Followed, Guarded, Key};

/// An experiment that can run now.
pub struct Ready {
    pub object: ObjectRef<Guarded<Experiment>>,
    pub experiment: Experiment,
    pub uid: String,
    pub testnet: Key,
    pub session: Arc<Session>,
    pub backend: Arc<KubernetesBackend>,
    pub valid: ValidExperiment,
    pub status: ExperimentStatus,
}

/// Why an experiment does not run.
pub enum Refused {
    /// It may run later; one sentence.
    Waits(String),
    /// It cannot run unless it is changed; sentences.
    Invalid(Vec<String>),
    /// It does not fit the testnet that the session follows; sentences.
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
        return Err(Refused::Waits(awaited(&testnet, fleet, experiment)));
    };
    let session = Arc::clone(&followed.session);
    let valid = match netsplit_spec::fits(Place::Pods, &session.spec, Some(&spec))
        .and_then(|()| netsplit_spec::validate(&spec, &session.spec))
    {
        Ok(valid) => valid,
        Err(problems) => return Err(Refused::Unfit(followed, sentences(problems))),
    };
    let mistakes = mistakes_in_checks(&spec, &session);
    if !mistakes.is_empty() {
        return Err(Refused::Unfit(followed, mistakes));
    }
    let status = experiment.status.clone().unwrap_or_default();
    // An earlier spec was refused, and has been corrected.
    let status = if status.finished_at.is_some() { ExperimentStatus::default() } else { status };
    let has_begun = status.started_at.is_some();
    // An experiment that has begun goes first; the session queues the others.
    if !has_begun
        && !valid.expect.is_empty()
        && let Some(other) = unfinished(experiment, experiments)
    {
        return Err(Refused::Waits(format!("waits for experiment {other}, which runs on this testnet")));
    }
    Ok(Ready {
        object: ObjectRef::from_obj(object),
        uid: experiment.uid().unwrap_or_default(),
        experiment: experiment.clone(),
        testnet,
        session,
        backend: followed.backend,
        valid,
        status,
    })
}

/// Those that the reader cannot see, since they depend on the chain or on the place.
fn mistakes_in_checks(spec: &netsplit_spec::Experiment, session: &Session) -> Vec<String> {
    let inspector = std::cell::LazyCell::new(|| {
        session.chain.inspector(&session.plan, &netsplit_engine::network(&session.backend))
    });
    let mistake = |(index, expectation): (usize, &Expectation)| match expectation {
        Expectation::Script(check) if check.script.image.is_none() => Some(format!(
            "spec.expect[{index}].script: it runs in a pod, and needs an `image` that has its program"
        )),
        Expectation::Query(query) => {
            let expression = query.holds.as_ref().or(query.equal.as_ref())?;
            let checked = inspector.as_ref().map_err(ToString::to_string).and_then(|it| it.check(expression));
            Some(format!("spec.expect[{index}].query: {}", checked.err()?))
        }
        _ => None,
    };
    spec.expect.iter().enumerate().filter_map(mistake).collect()
}

/// Why a testnet is not followed.
fn awaited((namespace, name): &Key, fleet: &Fleet, experiment: &Experiment) -> String {
    let has_begun = experiment.status.as_ref().is_some_and(|status| status.started_at.is_some());
    let reference = ObjectRef::new(name).within(namespace);
    match fleet.stores().and_then(|stores| stores.testnets.get(&reference)) {
        None => format!("waits for testnet {name}, which does not exist"),
        Some(_) if has_begun => {
            format!("goes on when the new operator has reached the nodes of testnet {name}")
        }
        Some(_) => format!(
            "waits for testnet {name}, which has not started: `kubectl -n {namespace} get testnets.netsplit.dev/{name} \
             -o wide` says why"
        ),
    }
}

/// Another experiment on the same testnet that has begun, expects something and is not over.
fn unfinished(of: &Experiment, experiments: &Store<Guarded<Experiment>>) -> Option<String> {
    let found = experiments.find(|object| {
        object.0.as_ref().is_ok_and(|other| {
            let status = other.status.clone().unwrap_or_default();
            other.namespace() == of.namespace()
                && other.spec.testnet() == of.spec.testnet()
                && other.uid() != of.uid()
                && other.metadata.deletion_timestamp.is_none()
                && other.spec.has_expectations()
                && status.started_at.is_some()
                && status.finished_at.is_none()
        })
    })?;
    Some(found.name_any())
}
