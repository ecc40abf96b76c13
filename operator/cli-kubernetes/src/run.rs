//! Creates an Experiment object, and follows it until its verdict.

use std::{collections::BTreeMap, pin::pin, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures::StreamExt as _;
use kube::runtime::{WatchStreamExt as _, watcher::watch_object};
use netsplit_cli_base::targets::{RequestedExperiment, Updates};
use netsplit_control::progress::RunEvent;
use netsplit_controller::plain::{BEGINS_WITH_TESTNET, MADE_BY};
use netsplit_host::Usage;
use netsplit_spec::{
    Testnet,
    crd::{self, SecretFields},
};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    api::Cluster,
    follow::Follower,
    operator::{self, FirstReconcile},
    secrets::hidden,
};

/// The number of events that can be queued for a slow reader.
const PENDING_EVENTS: usize = 64;
/// How often to check why no operator has reconciled the object yet.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// The time without a change to the object after which the operator's state is checked.
const SILENT_FOR: Duration = Duration::from_secs(10);

/// Creates the Experiment, and returns its UID and its events. A finished Experiment with the same name is
/// deleted first.
pub async fn begin(
    cluster: &Cluster,
    testnet: &Testnet,
    requested: &RequestedExperiment,
    begins_with_testnet: bool,
) -> Result<(String, Updates<RunEvent>)> {
    let experiment = &requested.experiment;
    // Validate here, because the operator's errors could not name a line of the file.
    netsplit_spec::validate(experiment, testnet).map_err(|problems| Usage(problems.to_string()))?;
    netsplit_spec::fits(netsplit_spec::Runtime::Pods, testnet, Some(experiment))
        .map_err(|problems| Usage(problems.to_string()))?;
    operator::ensure(cluster).await?;
    delete_finished(cluster, &experiment.name).await?;
    let (stored, values) =
        hidden(experiment, &experiment.name, &SecretFields::of(testnet), &crd::SecretValues::new())?;
    let mut object = object(&stored, "run")?;
    if begins_with_testnet {
        object
            .metadata
            .annotations
            .get_or_insert_default()
            .insert(BEGINS_WITH_TESTNET.to_owned(), "true".to_owned());
    }
    let object = cluster.create_with(&cluster.experiments(), &object, &values).await?;
    let uid = object.metadata.uid.context("an object of the API server has a UID")?;
    let (sender, receiver) = mpsc::channel(PENDING_EVENTS);
    let (cluster, name, made) = (cluster.clone(), experiment.name.clone(), uid.clone());
    tokio::spawn(async move {
        tokio::select! {
            ended = follow(&cluster, &name, &made, &sender) => if let Err(error) = ended {
                sender.send(Err(error)).await.ok();
            },
            () = sender.closed() => {}
        }
    });
    Ok((uid, ReceiverStream::new(receiver).boxed()))
}

/// Builds the object for an experiment, with a label which shows that the command line created it.
pub fn object(experiment: &netsplit_spec::Experiment, by: &str) -> Result<crd::Experiment> {
    let mut object = crd::Experiment::of(experiment).map_err(|error| {
        Usage(format!("experiment `{}` cannot be converted to a Kubernetes object: {error}", experiment.name))
    })?;
    object.metadata.labels = Some(BTreeMap::from([(MADE_BY.to_owned(), by.to_owned())]));
    Ok(object)
}

async fn delete_finished(cluster: &Cluster, name: &str) -> Result<()> {
    let found = cluster.experiments().get_opt(name).await;
    let Some(found) = found.map_err(|error| cluster.explain(error, "cannot read the experiment"))? else {
        return Ok(());
    };
    let namespace = &cluster.namespace;
    if found.status.is_none_or(|status| status.finished_at.is_none()) {
        bail!(
            "experiment `{name}` is under way: `kubectl -n {namespace} wait --for=condition=Complete experiment/{name}`, or \
             delete it, which ends it without a verdict"
        );
    }
    let uid = found.metadata.uid.context("an object of the API server has a UID")?;
    cluster.delete(&cluster.experiments(), name, &uid).await
}

async fn follow(
    cluster: &Cluster,
    name: &str,
    uid: &str,
    sender: &mpsc::Sender<Result<RunEvent>>,
) -> Result<()> {
    let mut follower = Follower::default();
    let mut seen = pin!(watch_object(cluster.experiments(), name).default_backoff());
    let mut first_reconcile = FirstReconcile::begin();
    let mut looked_at = false;
    let mut away = false;
    let mut is_reported = false;
    loop {
        let next = tokio::select! {
            next = seen.next() => next,
            () = sleep(ASK_EVERY), if !looked_at => {
                let printed = first_reconcile.problem.clone();
                first_reconcile.wait(cluster).await?;
                if first_reconcile.problem != printed {
                    eprintln!("experiment {name} waits: {}", first_reconcile.problem);
                }
                continue;
            }
            () = sleep(SILENT_FOR), if !is_reported => {
                if let Err(error) = operator::ensure(cluster).await {
                    eprintln!("experiment {name} is not progressing: {error:#}");
                    is_reported = true;
                }
                continue;
            }
        };
        is_reported = false;
        let object = match next.context("the watch of the experiment ended")? {
            Ok(Some(object)) if object.metadata.uid.as_deref() == Some(uid) => object,
            Ok(_) => bail!("experiment `{name}` was deleted before its verdict"),
            Err(error) => {
                if !std::mem::replace(&mut away, true) {
                    eprintln!("the cluster does not answer, but the experiment continues there: {error}");
                }
                continue;
            }
        };
        away = false;
        looked_at |= object.status.as_ref().is_some_and(|status| status.phase.is_some());
        for event in follower.events_of(&object)? {
            let is_last = matches!(event, RunEvent::Ended(_));
            if sender.send(Ok(event)).await.is_err() || is_last {
                return Ok(());
            }
        }
    }
}
