//! Manual faults on Kubernetes. Each is an Experiment without expectations, and deleting it heals the fault.

use std::{pin::pin, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::Event;
use kube::{
    Api,
    api::ListParams,
    runtime::{WatchStreamExt as _, watcher::watch_object},
};
use netsplit_control::selector;
use netsplit_controller::plain::{UNTIL_HEALED, is_over, made_by_hand, of_shape, shape_of};
use netsplit_engine::faults::Shape;
use netsplit_host::Usage;
use netsplit_plan::Effect;
use netsplit_proto::control::{AddFaultRequest, Fault, FaultState, HealRequest};
use netsplit_spec::{Cut, FaultKind, LinkChange, Testnet, crd};
use tokio::time::{Instant, sleep, timeout};

use super::{api::Cluster, operator, run::object, state::faults_of};

/// How long to wait for the proof of a fault, or for the confirmation that its links are open again.
const PROOF_DEADLINE: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(100);

pub async fn add(cluster: &Cluster, testnet: &Testnet, request: AddFaultRequest) -> Result<Fault> {
    let shape = selector::requested(testnet, &request).map_err(Usage)?;
    for object in manual_faults(cluster, &testnet.name).await? {
        let name = object.metadata.name.clone().unwrap_or_default();
        if is_over(&object) {
            let uid = object.metadata.uid.context("an object of the API server has a UID")?;
            cluster.delete(&cluster.experiments(), &name, &uid).await?;
        } else if shape_of(testnet, &object).as_ref() == Some(&shape) {
            bail!("this fault is active already ({name}): heal it first");
        }
    }
    let lasts = if request.for_ms == 0 { UNTIL_HEALED } else { Duration::from_millis(request.for_ms) };
    let experiment = of_shape(testnet, &shape, lasts);
    netsplit_spec::validate(&experiment, testnet).map_err(|problems| Usage(problems.to_string()))?;
    let made = object(&experiment, "hand")?;
    let made = cluster.create(&cluster.experiments(), &made).await?;
    let name = made.metadata.name.clone().context("an object of the API server has a name")?;
    let uid = made.metadata.uid.clone().context("an object of the API server has a UID")?;
    let proven = timeout(PROOF_DEADLINE, proof(cluster, &name)).await;
    let why = match proven {
        Ok(Ok(fault)) => return Ok(fault),
        Ok(Err(error)) => error,
        Err(_) => missing_proof(cluster, &name).await,
    };
    cluster.delete(&cluster.experiments(), &name, &uid).await?;
    Err(why.context("the fault could not be proven, so it was healed"))
}

/// Waits until the fault is proven. If its experiment ends first, fails with the operator's reasons.
async fn proof(cluster: &Cluster, name: &str) -> Result<Fault> {
    let mut seen = pin!(watch_object(cluster.experiments(), name).default_backoff());
    loop {
        let object = match seen.next().await.context("the watch of the fault ended")? {
            Ok(Some(object)) => object,
            Ok(None) => bail!("its experiment was deleted"),
            // The watch retries, until the caller's deadline.
            Err(_) => continue,
        };
        let status = object.status.clone().unwrap_or_default();
        if status.finished_at.is_some() {
            bail!(status.reasons.join("\n"));
        }
        if let Some(fault) = faults_of(&object).into_iter().find(|fault| fault.state() == FaultState::Proven)
        {
            return Ok(fault);
        }
    }
}

/// Returns an error that explains why a fault has not been proven yet.
async fn missing_proof(cluster: &Cluster, name: &str) -> anyhow::Error {
    let object = match cluster.experiments().get(name).await {
        Ok(object) => object,
        Err(error) => return cluster.explain(error, "the cluster does not answer"),
    };
    let Some(status) = object.status.as_ref().filter(|status| status.phase.is_some()) else {
        return anyhow::anyhow!(operator::state(cluster).await.to_string());
    };
    let evidence = faults_of(&object).into_iter().map(|fault| fault.evidence);
    let words: Vec<String> =
        status.reasons.iter().cloned().chain(evidence).filter(|text| !text.is_empty()).collect();
    if words.is_empty() {
        return anyhow::anyhow!(
            "there was no evidence within {} s: check that the nodes' pods are running, and try again",
            PROOF_DEADLINE.as_secs()
        );
    }
    anyhow::anyhow!(words.join("\n"))
}

pub async fn heal(cluster: &Cluster, testnet: &Testnet, request: HealRequest) -> Result<Vec<Fault>> {
    let wanted = match &request.selector {
        Some(selector) => Some(selector::shape(testnet, selector).map_err(Usage)?.sides()),
        None => None,
    };
    let mut healed = Vec::new();
    let mut deleted = Vec::new();
    for object in manual_faults(cluster, &testnet.name).await? {
        let sides = shape_of(testnet, &object).map(|shape| shape.sides());
        if is_over(&object) || wanted.as_ref().is_some_and(|wanted| sides.as_ref() != Some(wanted)) {
            continue;
        }
        let name = object.metadata.name.clone().unwrap_or_default();
        let uid = object.metadata.uid.clone().context("an object of the API server has a UID")?;
        healed.extend(faults_of(&object));
        cluster.delete(&cluster.experiments(), &name, &uid).await?;
        deleted.push(uid);
    }
    if healed.is_empty() && wanted.is_some() {
        return Err(Usage(selector::NO_SUCH_FAULT.to_owned()).into());
    }
    for uid in deleted {
        until_open(cluster, &uid).await?;
    }
    Ok(healed)
}

/// Waits for the operator's last event about a deleted Experiment, which follows when every agent has
/// confirmed that its rules are gone.
async fn until_open(cluster: &Cluster, uid: &str) -> Result<()> {
    let events: Api<Event> = Api::namespaced(cluster.client.clone(), &cluster.namespace);
    let about = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
    let deadline = Instant::now() + PROOF_DEADLINE;
    loop {
        let found = events.list(&about).await;
        let found = found.map_err(|error| cluster.explain(error, "cannot read the events"))?.items;
        if found.iter().any(|event| event.reason.as_deref() == Some("Aborted")) {
            return Ok(());
        }
        if Instant::now() >= deadline {
            bail!("the fault was deleted, but no operator has confirmed that its links are open");
        }
        sleep(POLL).await;
    }
}

async fn manual_faults(cluster: &Cluster, testnet: &str) -> Result<Vec<crd::Experiment>> {
    let found = made_by_hand(&cluster.experiments(), testnet).await;
    found.map_err(|error| cluster.explain(error, "cannot list the faults"))
}

/// Returns a description of a fault's effect.
pub fn describe(kind: &FaultKind) -> String {
    let shape = match kind.clone() {
        FaultKind::Partition { partition, .. } => Shape::Partition(partition),
        FaultKind::Cut { cut: Cut { from, to, one_way } } => Shape::Cut { from, to, one_way },
        FaultKind::Link { link: LinkChange { from, to, one_way, links } } => {
            Shape::Link { from, to, one_way, links }
        }
        other => return Effect::of(&other, None).to_string(),
    };
    shape.to_string()
}

#[cfg(test)]
mod tests {
    use netsplit_spec::{Document, Links};

    use super::*;

    fn testnet() -> Testnet {
        let text = include_str!("../../../examples/quickstart.yaml");
        match netsplit_spec::parse(text, "quickstart.yaml").unwrap().remove(0) {
            Document::Testnet(testnet) => testnet,
            _ => panic!("quickstart.yaml starts with its testnet"),
        }
    }

    /// `heal` finds a fault by the arguments that were passed to `split`, `cut` or `link`, so the object must
    /// preserve them.
    #[test]
    fn a_fault_by_hand_is_recognized_by_its_object() {
        let testnet = testnet();
        let names = |names: [&str; 3]| names.map(str::to_owned).to_vec();
        let (one, other) = (
            names(["full-0", "validator-0", "validator-1"]),
            names(["full-1", "validator-2", "validator-3"]),
        );
        let cut = |one_way| Shape::Cut { from: one.clone(), to: other.clone(), one_way };
        let links = Links { latency: Some(Duration::from_millis(80)), ..Links::default() };
        let link = Shape::Link { from: one.clone(), to: other.clone(), one_way: true, links };
        for shape in [
            Shape::Partition(vec![one.clone(), other.clone()]),
            cut(true),
            cut(false),
            link,
            Shape::Pause(one.clone()),
            Shape::Kill(one.clone()),
            Shape::PowerOff { nodes: one.clone(), torn: true },
        ] {
            let experiment = of_shape(&testnet, &shape, UNTIL_HEALED);
            netsplit_spec::validate(&experiment, &testnet.started_for(&experiment)).unwrap();
            assert_eq!(describe(&experiment.faults[0].kind), shape.to_string());
            let object = object(&experiment, "hand").unwrap();
            assert_eq!(shape_of(&testnet, &object), Some(shape));
        }
    }
}
