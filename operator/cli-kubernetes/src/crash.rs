//! Crashes a node by having its shim send SIGKILL, and restarts it in the same pod. Force-deleting the pod
//! would not be a crash, because the node would get SIGTERM first. It could also leave two nodes running with
//! the same key.

use std::{pin::pin, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures::StreamExt as _;
use kube::runtime::{WatchStreamExt as _, watcher::watch_object};
use netsplit_controller::plain;
use netsplit_engine::faults::Stage;
use netsplit_host::Usage;
use netsplit_spec::Testnet;
use tokio::time::timeout;

use super::{api::Cluster, run::object};

/// How long to wait for the node to run again.
const BACK_DEADLINE: Duration = Duration::from_mins(1);

/// Kills the node with an Experiment that has no expectations, and waits until the node runs again.
pub async fn crash(cluster: &Cluster, testnet: &Testnet, node: &str) -> Result<()> {
    let experiment = plain::crash(testnet, node);
    netsplit_spec::validate(&experiment, testnet).map_err(|problems| Usage(problems.to_string()))?;
    let made = cluster.create(&cluster.experiments(), &object(&experiment, "restart")?).await?;
    let uid = made.metadata.uid.context("an object of the API server has a UID")?;
    let back = timeout(BACK_DEADLINE, until_back(cluster, &experiment.name)).await;
    cluster.delete(&cluster.experiments(), &experiment.name, &uid).await?;
    match back {
        Ok(back) => back.with_context(|| format!("{node} could not be killed and started again")),
        Err(_) => bail!(
            "no operator has killed {node} and started it again within {} s: `netsplit --on kubernetes --namespace {} doctor` says why",
            BACK_DEADLINE.as_secs(),
            cluster.namespace
        ),
    }
}

/// Waits until the fault is healed and the node is running. If the experiment ends before that, fails with
/// the operator's reasons.
async fn until_back(cluster: &Cluster, experiment: &str) -> Result<()> {
    let mut seen = pin!(watch_object(cluster.experiments(), experiment).default_backoff());
    loop {
        let object = match seen.next().await.context("the watch of the experiment ended")? {
            Ok(Some(object)) => object,
            Ok(None) => bail!("experiment `{experiment}`, which kills the node, was deleted"),
            // The watch retries, until the caller's deadline.
            Err(_) => continue,
        };
        let status = object.status.unwrap_or_default();
        if status.faults.iter().any(|fault| Stage::of(fault) == Some(Stage::Open))
            || status.phase.as_deref() == Some("Passed")
        {
            return Ok(());
        }
        if status.finished_at.is_some() {
            bail!(status.reasons.join("\n"));
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_spec::Document;

    use super::*;

    #[test]
    fn a_crash_is_a_valid_experiment() {
        let text = include_str!("../../../examples/quickstart.yaml");
        let Document::Testnet(testnet) = netsplit_spec::parse(text, "quickstart.yaml").unwrap().remove(0)
        else {
            panic!("quickstart.yaml starts with its testnet")
        };
        netsplit_spec::validate(&plain::crash(&testnet, "validator-2"), &testnet).unwrap();
    }
}
