//! Starts a real Kubernetes cluster, installs the operator, and runs testnets on it.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    net::IpAddr,
    process::{Child, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use netsplit_e2e::{Cluster, process_of_pod};
use netsplit_proto::node::{StreamBlocksRequest, node_client::NodeClient};
use serde_json::Value;
use tokio::time::timeout;
use tonic::transport::Endpoint;

use crate::{
    harness::{checked_output, unix_ms},
    idle_nodes::NodeLocation,
};

/// The slot of the benchmark's cluster on this machine. The tests use other slots.
pub const SLOT: u8 = 9;
const NAMESPACE: &str = "bench";
/// The port of a node's API.
const API_PORT: u16 = 26601;
const TIMEOUT: Duration = Duration::from_mins(3);

/// A cluster with the operator installed.
#[derive(Debug)]
pub struct Installation {
    pub cluster: Cluster,
}

/// A testnet on the cluster, which is deleted when this value is dropped.
#[derive(Debug)]
pub struct Testnet<'a> {
    installation: &'a Installation,
    name: String,
    /// The time at which `kubectl apply` was started, in Unix milliseconds.
    pub applied_ms: u64,
}

impl Installation {
    pub fn new() -> Result<Self> {
        let installation = Self { cluster: bring_up()?.0 };
        installation.kubectl(&["create", "namespace", NAMESPACE], None)?;
        checked_output(installation.cluster.helm_chart("install", NAMESPACE, &[]), None)?;
        Ok(installation)
    }

    /// Runs `kubectl` in the operator's namespace and returns its output.
    pub fn kubectl(&self, arguments: &[&str], input: Option<&str>) -> Result<String> {
        let mut command = self.cluster.kubectl(&["--namespace", NAMESPACE]);
        command.args(arguments);
        checked_output(command, input)
    }

    /// Applies a testnet of `nodes` nodes, of which four are validators and the rest are full nodes, and
    /// waits until it is ready. The block time is long, so that the machine has capacity left for the links:
    /// thirty nodes with ten blocks a second would use both processors.
    pub fn testnet(&self, nodes: usize) -> Result<Testnet<'_>> {
        let name = format!("bench-{nodes}");
        let full = match nodes - 4 {
            0 => String::new(),
            full => format!("\n    - {{name: full, role: full, count: {full}}}"),
        };
        let text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: {name}}}\nspec:\n  \
             consensus: {{bft: {{blockTime: 1s}}}}\n  nodes:\n    - {{name: validator, role: validator, count: 4}}{full}\n"
        );
        let testnet = Testnet { installation: self, name, applied_ms: unix_ms() };
        self.kubectl(&["apply", "-f", "-"], Some(&text))?;
        let object = format!("testnet/{}", testnet.name);
        self.kubectl(&["wait", "--for=condition=Ready", &object, "--timeout=180s"], None)?;
        Ok(testnet)
    }

    /// Counts the API requests that programs in pods have made, except those for Leases, starting at byte
    /// `since` of the audit log. Returns the count and the length of the log.
    pub fn requests(&self, since: usize) -> Result<(usize, usize)> {
        let file = self.cluster.audit_log();
        let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let mut seen = std::collections::BTreeSet::new();
        for line in text.get(since..).unwrap_or_default().lines() {
            let entry: Value = serde_json::from_str(line).context("a line of the audit log")?;
            if entry["objectRef"]["resource"] != "leases" {
                // A watch has two lines: its beginning and its end.
                seen.insert(entry["auditID"].to_string());
            }
        }
        Ok((seen.len(), text.len()))
    }
}

/// Starts a new cluster, and returns it with the time that it took to become ready, including its images.
pub fn bring_up() -> Result<(Cluster, Duration)> {
    let started = Instant::now();
    let cluster = Cluster::up(SLOT).map_err(|why| anyhow!(why))?;
    Ok((cluster, started.elapsed()))
}

impl Testnet<'_> {
    /// Returns the earliest time at which any node finalized a block, in Unix milliseconds.
    pub async fn first_final_ms(&self) -> Result<u64> {
        let mut first = u64::MAX;
        for address in self.pods()?.into_iter().map(|(_, address, _)| address) {
            let endpoint = Endpoint::from_shared(format!("http://{address}:{API_PORT}"))?;
            let mut node = NodeClient::connect(endpoint).await?;
            let request = StreamBlocksRequest { from_height: 1, include_transactions: false };
            let mut blocks = node.stream_blocks(request).await?.into_inner();
            let block = timeout(TIMEOUT, blocks.message()).await.context("no first block")??;
            first = first.min(block.context("the node ended its stream of blocks")?.final_at_ms);
        }
        ensure!(first < u64::MAX, "{} has no pods", self.name);
        Ok(first)
    }

    /// Returns the name, address and UID of each pod.
    fn pods(&self) -> Result<Vec<(String, IpAddr, String)>> {
        let path = "{range .items[*]}{.metadata.name} {.status.podIP} {.metadata.uid}{\"\\n\"}{end}";
        let selector = format!("--selector=netsplit.dev/testnet={}", self.name);
        let printed = self
            .installation
            .kubectl(&["get", "pods", &selector, &format!("--output=jsonpath={path}")], None)?;
        let line = |line: &str| -> Result<_> {
            let words: Vec<&str> = line.split(' ').collect();
            let [name, address, uid] = words.as_slice() else { bail!("a pod without address: {line:?}") };
            Ok(((*name).to_owned(), address.parse()?, (*uid).to_owned()))
        };
        printed.lines().map(line).collect()
    }

    /// Returns the nodes and the locations of their pods, ordered by name.
    pub fn ends(&self) -> Result<Vec<(String, NodeLocation)>> {
        let prefix = format!("{}-", self.name);
        let pods = self.pods()?.into_iter();
        pods.map(|(name, address, uid)| {
            let pid =
                process_of_pod(&uid, "netsplit-node").with_context(|| format!("{name} does not run"))?;
            Ok((name.strip_prefix(&prefix).unwrap_or(&name).to_owned(), NodeLocation { pid, address }))
        })
        .collect()
    }

    /// Returns the YAML of a manual fault that partitions the two halves until it is deleted.
    pub fn partition(&self, name: &str, halves: (&[String], &[String])) -> String {
        format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\n\
             metadata: {{name: {name}, labels: {{netsplit.dev/made-by: hand}}}}\nspec:\n  testnet: {}\n  \
             faults: [{{at: 0s, for: 1h, partition: [[{}], [{}]]}}]\n",
            self.name,
            halves.0.join(", "),
            halves.1.join(", ")
        )
    }
}

impl Drop for Testnet<'_> {
    fn drop(&mut self) {
        let delete = ["delete", "testnet", &self.name, "--cascade=foreground"];
        if let Err(error) = self.installation.kubectl(&delete, None) {
            eprintln!("cannot delete {}: {error:#}", self.name);
        }
        // The next testnet may have the same name, and these pods must not be mistaken for its pods.
        let selector = format!("--selector=netsplit.dev/testnet={}", self.name);
        let gone = ["wait", "--for=delete", "pods", &selector, "--timeout=60s"];
        if let Err(error) = self.installation.kubectl(&gone, None) {
            eprintln!("the pods of {} are still there: {error:#}", self.name);
        }
    }
}

/// A watch on the fault states of all experiments.
#[derive(Debug)]
pub struct FaultWatcher {
    kubectl: Child,
    lines: Receiver<(u64, String)>,
}

impl FaultWatcher {
    pub fn start(installation: &Installation) -> Result<Self> {
        let path = "{.metadata.name} {.status.faults[*].state}{\"\\n\"}";
        let mut kubectl = installation
            .cluster
            .kubectl(&["--namespace", NAMESPACE, "get", "experiments", "--watch"])
            .arg(format!("--output=jsonpath={path}"))
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start kubectl")?;
        let printed = BufReader::new(kubectl.stdout.take().context("its output is a pipe")?);
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in printed.lines().map_while(Result::ok) {
                if sender.send((unix_ms(), line)).is_err() {
                    return;
                }
            }
        });
        Ok(Self { kubectl, lines })
    }

    /// Waits until the experiment's fault has this state, and returns the time of that in Unix milliseconds.
    pub fn wait_for(&self, experiment: &str, state: &str) -> Result<u64> {
        let wanted = format!("{experiment} {state}");
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok((at_ms, line)) if line == wanted => return Ok(at_ms),
                Ok(_) => {}
                Err(RecvTimeoutError::Timeout) => bail!("the status did not become {wanted:?} in time"),
                Err(RecvTimeoutError::Disconnected) => bail!("kubectl ended its watch of experiments"),
            }
        }
    }
}

impl Drop for FaultWatcher {
    fn drop(&mut self) {
        let ended = self.kubectl.kill().and_then(|()| self.kubectl.wait());
        if let Err(error) = ended {
            eprintln!("cannot end kubectl: {error}");
        }
    }
}
