//! Builds the state that `netsplit status` shows from a testnet's object, pods and nodes.

use std::{collections::HashMap, time::Duration};

use anyhow::Result;
use futures::{StreamExt as _, stream};
use k8s_openapi::{api::core::v1::Pod, jiff::Timestamp};
use netsplit_backend::NodeState;
use netsplit_backend_kubernetes::{Sources, pod_address, pod_restarts, pod_state};
use netsplit_control::{
    PROTOCOL,
    progress::{to_fault_state, to_node_state},
    quality,
};
use netsplit_controller::{
    NO_FIRST_BLOCK, NODES_NOT_LISTENING, SETUP_RUNNING,
    plain::{MADE_BY, UNTIL_HEALED},
};
use netsplit_engine::{
    family,
    faults::{Stage, USER},
};
use netsplit_plan::{PlannedNode, plan_testnet};
use netsplit_proto::control::{Fault, Hang, LinkCounts, Node, Process, Testnet as State, TestnetState};
use netsplit_spec::{FaultKind, NodeFault, crd};

use super::api::{Cluster, pod_name};

/// The number of nodes that are queried concurrently.
const QUERIED_AT_ONCE: usize = 16;
/// How long one node may take to respond.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The figures that a node reports about itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Metrics {
    height: u64,
    final_height: u64,
    lowest_height: u64,
    peers: u32,
}

pub async fn look(cluster: &Cluster, object: &crd::Testnet) -> Result<State> {
    let name = object.metadata.name.clone().unwrap_or_default();
    let status = object.status.clone().unwrap_or_default();
    let phase = if object.metadata.deletion_timestamp.is_some() {
        TestnetState::Stopping
    } else {
        testnet_state(status.phase.as_deref())
    };
    // The problem is not the condition's message if the operator has refused a newer spec.
    let is_problem = |reason: &str| {
        status.conditions.iter().any(|it| it.reason == reason && status.problem.as_ref() == Some(&it.message))
    };
    let mut state = State {
        protocol: PROTOCOL,
        name: name.clone(),
        state: phase.into(),
        problem: status.problem.clone().unwrap_or_default(),
        is_connection_refused: is_problem(NODES_NOT_LISTENING),
        lacks_first_block: is_problem(NO_FIRST_BLOCK),
        is_in_setup: is_problem(SETUP_RUNNING),
        experiment: status.experiment.clone().unwrap_or_default(),
        started_ms: object.metadata.creation_timestamp.as_ref().map_or(0, |time| unix_ms(time.0)),
        links: status.links.as_ref().filter(|links| links.measured > 0).map(|links| LinkCounts {
            measured: links.measured.unsigned_abs(),
            as_asked: links.as_asked.unsigned_abs(),
        }),
        genesis_time: status.genesis_time.map_or(0, i64::unsigned_abs),
        is_late_for_genesis: status
            .conditions
            .iter()
            .any(|it| it.reason == crd::TestnetStatus::LATE_FOR_GENESIS),
        hangs: status.hangs.iter().cloned().map(hang).collect(),
        upgraded: status.upgraded.clone(),
        ..State::default()
    };
    let Ok(spec) = object.running() else { return Ok(state) };
    // A declared chain's API may need credentials.
    let spec = if spec.declaration.is_some() { cluster.revealed(&spec, Sources::All).await? } else { spec };
    let plan = plan_testnet(&spec).with_genesis_time(state.genesis_time);
    let ip_family = spec.ip_family.map(family);
    // A declared chain is unknown until the operator has accepted the testnet.
    let Ok(chain) = (cluster.catalog)(&plan) else { return Ok(state) };
    let pods: HashMap<String, Pod> = cluster
        .pods_of(&name)
        .await?
        .into_iter()
        .filter_map(|pod| Some((pod.metadata.name.clone()?, pod)))
        .collect();
    let experiments = cluster.list(&cluster.experiments()).await?;
    let suspended = suspended_nodes(&experiments, &name);
    // Nodes are queried only once all pods have started. A suspended or silent node is skipped, because it would
    // not respond.
    let has_started = |node: &PlannedNode| {
        pods.get(&pod_name(&name, &node.name)).map(pod_state) == Some(NodeState::Running)
    };
    let is_up = matches!(phase, TestnetState::Running | TestnetState::Degraded)
        || (phase == TestnetState::Starting && plan.nodes.iter().all(has_started));
    let is_silent = |name: &str| status.hangs.iter().any(|hang| hang.silent && hang.node == name);
    let answers = |node: &PlannedNode| is_up && !suspended.contains_key(&node.name) && !is_silent(&node.name);
    let network = cluster.network(&name);
    let query = async |node: &PlannedNode| {
        let pod = Some(pod_name(&name, &node.name)).filter(|pod| answers(node) && pods.contains_key(pod))?;
        if spec.declaration.is_none() {
            return metrics(cluster, &pod, chain.ports(node.index).http).await;
        }
        let client = chain.client(&node.name, &network);
        let status = tokio::time::timeout(ANSWER_TIMEOUT, client.status()).await.ok()?.ok()?;
        Some(Metrics {
            height: status.height,
            final_height: status.final_height,
            lowest_height: status.lowest_height.unwrap_or(0),
            peers: status.peers.len() as u32,
        })
    };
    let queries: Vec<_> = plan.nodes.iter().map(|node| query(node)).collect();
    let reported: Vec<Option<Metrics>> = stream::iter(queries).buffered(QUERIED_AT_ONCE).collect().await;
    // Even a caller that may not query the nodes knows from the status that each of them has a final block.
    let floor = if phase == TestnetState::Running { status.final_height.unsigned_abs() } else { 0 };
    let unknown = crd::SoftwareStatus::default();
    let node = |(node, metrics): (&PlannedNode, Option<Metrics>)| {
        let pod = pods.get(&pod_name(&name, &node.name));
        let ports = chain.ports(node.index);
        let is_unknown = metrics.is_none();
        let metrics = metrics.unwrap_or(Metrics { height: floor, final_height: floor, ..Metrics::default() });
        let host = format!("{}.{name}.{}.svc", pod_name(&name, &node.name), cluster.namespace);
        let software: Vec<_> =
            status.software.iter().filter(|runs| runs.nodes.contains(&node.name)).collect();
        let runs = software.iter().copied().find(|runs| runs.sidecar.is_none()).unwrap_or(&unknown);
        let (state, state_text) =
            to_node_state(&pod.map_or(NodeState::Starting, pod_state), suspended.get(&node.name).copied());
        Node {
            name: node.name.clone(),
            role: node.role.as_str().to_owned(),
            state: state.into(),
            state_text,
            // The process is on another machine.
            pid: 0,
            address: pod.and_then(|pod| pod_address(pod, ip_family)).map_or_default(|ip| ip.to_string()),
            height: metrics.height,
            final_height: metrics.final_height,
            lowest_height: metrics.lowest_height,
            peers: metrics.peers,
            restarts: pod.map_or(0, pod_restarts),
            api: format!("{host}:{}", ports.api),
            http: format!("{host}:{}", ports.http),
            ports: ports
                .named
                .into_iter()
                .map(|port| (port.name, format!("{host}:{}", port.number)))
                .collect(),
            https_ports: ports.https,
            overlay: HashMap::new(),
            is_unknown,
            version: runs.version.clone(),
            program: runs.program.clone(),
            image: runs.image.clone(),
            digest: runs.digest.clone(),
            processes: processes(&software),
            exit: String::new(),
            // The image's digest already covers the node's files.
            files: HashMap::new(),
        }
    };
    state.nodes = plan.nodes.iter().zip(reported).map(node).collect();
    state.faults =
        experiments.iter().filter(|object| object.spec.testnet() == name).flat_map(faults_of).collect();
    Ok(state)
}

fn hang(crd::HangStatus { node, silent, starved, detail }: crd::HangStatus) -> Hang {
    Hang { node, silent, starved, detail }
}

fn testnet_state(phase: Option<&str>) -> TestnetState {
    match phase {
        Some("Running") => TestnetState::Running,
        Some("Degraded") => TestnetState::Degraded,
        Some("Invalid") => TestnetState::Failed,
        _ => TestnetState::Starting,
    }
}

/// Returns the nodes of a testnet that the operator reports as suspended, each with its strongest fault.
pub fn suspended_nodes(experiments: &[crd::Experiment], testnet: &str) -> HashMap<String, NodeFault> {
    let statuses =
        experiments.iter().filter(|it| it.spec.testnet() == testnet).filter_map(|it| it.status.as_ref());
    let faults = statuses.filter(|status| status.finished_at.is_none()).flat_map(|status| &status.faults);
    let mut suspended = HashMap::new();
    for crd::SuspensionStatus { by, nodes } in faults.filter_map(|fault| fault.suspends.as_ref()) {
        for node in nodes {
            let strongest = suspended.entry(node.clone()).or_insert(*by);
            *strongest = (*strongest).max(*by);
        }
    }
    suspended
}

/// Returns an experiment's faults that have not been healed yet.
pub fn faults_of(object: &crd::Experiment) -> Vec<Fault> {
    let name = object.metadata.name.clone().unwrap_or_default();
    let is_manual =
        object.metadata.labels.as_ref().and_then(|labels| labels.get(MADE_BY)).is_some_and(|by| by == "hand");
    let owner = if is_manual { USER.to_owned() } else { name.clone() };
    let Some(status) = object.status.as_ref().filter(|status| status.finished_at.is_none()) else {
        return Vec::new();
    };
    let spec = object.read().ok();
    let fault = |(place, fault): (usize, &crd::FaultStatus)| {
        let since_ms = fault.applied_at.as_deref().map_or(0, of_rfc3339);
        let configured = spec.as_ref().and_then(|spec| {
            spec.faults.iter().enumerate().find(|(n, configured)| configured.id(*n) == fault.id)
        });
        let lasts = configured.map(|(_, configured)| configured.lasts).filter(|lasts| *lasts < UNTIL_HEALED);
        let words = configured.map(|(_, configured)| super::faults::describe(&configured.kind));
        Fault {
            id: if is_manual && place == 0 { name.clone() } else { format!("{name}/{}", fault.id) },
            description: words.unwrap_or_else(|| fault.id.clone()),
            owner: owner.clone(),
            since_ms,
            until_ms: lasts.map_or(0, |lasts| since_ms + lasts.as_millis() as u64),
            state: Stage::of(fault).map_or_default(to_fault_state).into(),
            links: fault.links.unsigned_abs(),
            dropped: fault.dropped.unsigned_abs(),
            evidence: fault.evidence.clone(),
            quality: configured.and_then(|(_, configured)| match &configured.kind {
                FaultKind::Link { link } => Some(quality::to_proto(link.links)),
                _ => None,
            }),
        }
    };
    let active = status.faults.iter().enumerate().filter(|(_, fault)| fault.healed_at.is_none());
    active.map(fault).collect()
}

/// Queries a node through the API server. Returns `None` if the caller does not have permission, or if the
/// node does not respond.
async fn metrics(cluster: &Cluster, pod: &str, port: u16) -> Option<Metrics> {
    let path = format!("/api/v1/namespaces/{}/pods/{pod}:{port}/proxy/metrics", cluster.namespace);
    let request = http::Request::get(path).body(Vec::new()).ok()?;
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, cluster.client.request_text(request)).await;
    let text = answer.ok()?.inspect_err(|error| tracing::debug!(pod, %error, "cannot query a node")).ok()?;
    Some(read_metrics(&text))
}

fn read_metrics(text: &str) -> Metrics {
    let gauge = |name| netsplit_metrics::value_in(text, name).unwrap_or_default() as u64;
    Metrics {
        height: gauge("netsplit_consensus_height"),
        final_height: gauge("netsplit_chain_height"),
        lowest_height: 0,
        peers: gauge("netsplit_peer_sessions") as u32,
    }
}

/// Converts an RFC 3339 time to Unix milliseconds. Returns 0 for a malformed time, which the API server never
/// writes.
pub fn of_rfc3339(text: &str) -> u64 {
    text.parse::<Timestamp>().map_or(0, unix_ms)
}

fn unix_ms(time: Timestamp) -> u64 {
    u64::try_from(time.as_millisecond()).unwrap_or_default()
}

/// Returns the software of a node's processes, if it has sidecars. Their state and memory change too often to be
/// stored in a Testnet's status.
fn processes(software: &[&crd::SoftwareStatus]) -> Vec<Process> {
    let process = |runs: &&crd::SoftwareStatus| Process {
        name: runs.sidecar.as_deref().unwrap_or(netsplit_spec::MAIN_PROCESS).to_owned(),
        version: runs.version.clone(),
        program: runs.program.clone(),
        image: runs.image.clone(),
        digest: runs.digest.clone(),
        ..Process::default()
    };
    if software.len() > 1 { software.iter().map(process).collect() } else { Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_read_by_its_metrics() {
        let text = "# HELP netsplit_chain_height Height\nnetsplit_chain_height 41\nnetsplit_chain_height_other 7\n\
                    netsplit_consensus_height 42\nnetsplit_peer_sessions 5\n";
        assert_eq!(read_metrics(text), Metrics { height: 42, final_height: 41, lowest_height: 0, peers: 5 });
        assert_eq!(read_metrics(""), Metrics::default());
    }

    #[test]
    fn a_node_has_the_strongest_suspension_of_the_running_experiments_of_its_testnet() {
        let experiment = |testnet: &str, by: &str, nodes: &[&str]| -> crd::Experiment {
            let fault = serde_json::json!({
                "id": "fault-0", "state": "proven", "links": 0, "dropped": 0, "evidence": "",
                "suspends": { "by": by, "nodes": nodes },
            });
            serde_json::from_value(serde_json::json!({
                "apiVersion": "netsplit.dev/v1alpha1",
                "kind": "Experiment",
                "metadata": { "name": by },
                "spec": { "testnet": testnet },
                "status": { "faults": [fault] },
            }))
            .unwrap()
        };
        let mut over = experiment("net", "restart", &["c"]);
        over.status.as_mut().unwrap().finished_at = Some("2026-01-01T00:00:15Z".to_owned());
        let all = [
            experiment("net", "kill", &["b"]),
            experiment("net", "pause", &["a", "b"]),
            experiment("other", "powerOff", &["a"]),
            over,
        ];
        let both = HashMap::from([("a".to_owned(), NodeFault::Pause), ("b".to_owned(), NodeFault::Kill)]);
        assert_eq!(suspended_nodes(&all, "net"), both);
    }

    #[test]
    fn faults_that_are_over_are_left_out() {
        let mut object: crd::Experiment = serde_json::from_value(serde_json::json!({
            "apiVersion": "netsplit.dev/v1alpha1",
            "kind": "Experiment",
            "metadata": { "name": "two" },
            "spec": {
                "testnet": "net",
                "faults": [
                    { "at": "0", "for": "5s", "partition": [["a"], ["b"]] },
                    { "at": "9s", "for": "5s", "cut": { "from": ["a"], "to": ["b"], "oneWay": true } },
                ],
            },
            "status": {
                "faults": [
                    { "id": "fault-0", "state": "open", "links": 2, "dropped": 3, "evidence": "e",
                      "appliedAt": "2026-01-01T00:00:00Z", "healedAt": "2026-01-01T00:00:05Z" },
                    { "id": "fault-1", "state": "proven", "links": 1, "dropped": 4, "evidence": "e",
                      "appliedAt": "2026-01-01T00:00:09.250Z" },
                ],
            },
        }))
        .unwrap();
        let faults = faults_of(&object);
        let [fault] = faults.as_slice() else { panic!("{faults:?}") };
        assert_eq!((fault.id.as_str(), fault.owner.as_str()), ("two/fault-1", "two"));
        assert_eq!((fault.description.as_str(), fault.until_ms - fault.since_ms), ("a -> b", 5_000));
        assert_eq!(fault.since_ms % 1_000, 250);
        object.status.as_mut().unwrap().finished_at = Some("2026-01-01T00:00:15Z".to_owned());
        assert!(faults_of(&object).is_empty());
    }
}
