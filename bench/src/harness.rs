//! Runs the testnets under measurement through the command line, as a user does.
//!
//! The scenarios' [`netsplit_e2e::Lab`] does not suit this purpose: it panics on an error, which here must
//! fail only one row, and it polls for the end of a command, which would distort the measured times.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use netsplit_proto::node::StreamBlocksRequest;
use netsplit_proto::node::node_client::NodeClient;
use serde::Deserialize;
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::transport::Endpoint;

/// The transfers per second that are offered to find the validators' highest rate. This is more than the
/// goal.
pub const SATURATING: u32 = 20_000;
/// The longest wait for a block after a heal.
const HEAL_LIMIT: Duration = Duration::from_mins(1);
/// The name of every testnet.
pub const NAME: &str = "bench";

/// Runs testnets with a state folder of their own, apart from the user's testnets.
#[derive(Debug)]
pub struct Harness {
    folder: TempDir,
    netsplit: PathBuf,
    env: Vec<(&'static str, String)>,
}

/// A running testnet, which is taken down when this value is dropped.
#[derive(Debug)]
pub struct Testnet<'a> {
    harness: &'a Harness,
    name: String,
    /// The time that `netsplit up` took. The command returns when the first block is final.
    pub up: Duration,
}

#[derive(Debug, Deserialize)]
struct Status {
    nodes: Vec<Node>,
}

#[derive(Debug, Deserialize)]
struct Node {
    pid: u32,
    api: String,
    http: SocketAddr,
    #[serde(rename = "finalHeight")]
    final_height: u64,
}

/// The output of `netsplit load --json`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Load {
    pub committed: u64,
    pub committed_per_second: f64,
    pub latency_ms: Latency,
}

#[derive(Debug, Deserialize)]
pub struct Latency {
    pub p50: f64,
    pub p99: f64,
}

/// The performance of a testnet that is offered more load than it can process.
#[derive(Debug)]
pub struct Saturated {
    pub per_second: f64,
    /// The processor time per transaction of all nodes together, in microseconds.
    pub micros: f64,
}

impl Harness {
    /// Creates a harness. The folder `programs` must contain `netsplit` and `netsplit-node`.
    pub fn new(programs: &Path) -> Result<Self> {
        let netsplit = programs.join("netsplit");
        ensure!(netsplit.is_file(), "there is no {}: build it first, or give --programs", netsplit.display());
        let folder = tempfile::tempdir().context("cannot make a folder for the testnets")?;
        Ok(Self { folder, netsplit, env: Vec::new() })
    }

    /// Creates another harness, which runs the same `netsplit` with these variables.
    pub fn with_env(&self, env: Vec<(&'static str, String)>) -> Result<Self> {
        Ok(Self { env, ..Self::new(&self.netsplit.with_file_name(""))? })
    }

    /// Launches a full mesh of `validators` validators and `full` full nodes, with a block time of 100 ms and
    /// no link emulation.
    pub fn up(&self, validators: usize, full: usize) -> Result<Testnet<'_>> {
        self.up_with(validators, full, "100ms", "topology: mesh")
    }

    /// Launches a testnet with the given block time. `peers` is the line of the spec that determines the
    /// nodes' peers.
    pub fn up_with(
        &self,
        validators: usize,
        full: usize,
        block_time: &str,
        peers: &str,
    ) -> Result<Testnet<'_>> {
        self.up_with_role(validators, (full, "full"), block_time, peers)
    }

    /// Works like [`Self::up_with`], but gives the nodes of the group `full` the specified role.
    pub fn up_with_role(
        &self,
        validators: usize,
        (full, role): (usize, &str),
        block_time: &str,
        peers: &str,
    ) -> Result<Testnet<'_>> {
        let nodes = format!(
            "{{name: validator, role: validator, count: {validators}}}, {{name: full, role: {role}, count: {full}}}"
        );
        self.launch(&format!("bft: {{blockTime: {block_time}}}"), &nodes, peers)
    }

    /// Launches a testnet. `rest` contains additional lines for its spec.
    pub fn launch(&self, consensus: &str, nodes: &str, rest: &str) -> Result<Testnet<'_>> {
        let file = self.write_testnet(consensus, nodes, rest)?;
        let started = Instant::now();
        let mut testnet = Testnet { harness: self, name: NAME.to_owned(), up: Duration::ZERO };
        self.run(&["up", "-f", &file, "--detach"])?;
        testnet.up = started.elapsed();
        Ok(testnet)
    }

    /// Writes a Testnet document, and returns the path of the file.
    pub fn write_testnet(&self, consensus: &str, nodes: &str, rest: &str) -> Result<String> {
        let text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: {NAME}}}\nspec:\n  \
             consensus: {{{consensus}}}\n  nodes: [{nodes}]\n  {rest}\n"
        );
        self.write(&format!("{NAME}.yaml"), &text)
    }

    /// Writes a file into the temporary folder, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> Result<String> {
        let file = self.folder.path().join(name);
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        Ok(file.to_str().context("the temporary folder's name is not UTF-8")?.to_owned())
    }

    /// Returns the folder in which netsplit keeps the state of all testnets.
    pub fn state_folder(&self) -> PathBuf {
        self.folder.path().join("state")
    }

    /// Runs `netsplit`, whatever its exit code.
    pub fn output(&self, arguments: &[&str]) -> Result<Output> {
        Command::new(&self.netsplit)
            .args(arguments)
            .env("NETSPLIT_STATE_DIR", self.state_folder())
            .envs(self.env.iter().cloned())
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot run {}", self.netsplit.display()))
    }

    /// Runs `netsplit`, which has to succeed.
    pub fn run(&self, arguments: &[&str]) -> Result<Output> {
        let output = self.output(arguments)?;
        ensure!(
            output.status.success(),
            "`netsplit {}` ended with {}: {}\n{}",
            arguments.join(" "),
            output.status,
            String::from_utf8_lossy(&output.stderr).trim(),
            // The last paragraph of the output contains the reasons for a verdict.
            String::from_utf8_lossy(&output.stdout).trim().rsplit("\n\n").next().unwrap_or_default()
        );
        Ok(output)
    }
}

impl Testnet<'_> {
    pub fn run(&self, arguments: &[&str]) -> Result<Output> {
        let all = [arguments, &["-t", &self.name]].concat();
        self.harness.run(&all)
    }

    /// Runs an experiment with these fields, which has to pass.
    pub fn experiment(&self, fields: &str) -> Result<()> {
        self.experiment_with(fields, &[]).map(drop)
    }

    /// Does the same with these options of `netsplit run`, and returns its output.
    pub fn experiment_with(&self, fields: &str, options: &[&str]) -> Result<Output> {
        let text = format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: bench}}\nspec: {{testnet: {}, {fields}}}\n",
            self.name
        );
        let file = self.harness.folder.path().join("experiment.yaml");
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))?;
        let file = file.to_str().context("the temporary folder's name is not UTF-8")?;
        self.harness.run(&[&["run", file], options].concat())
    }

    fn nodes(&self) -> Result<Vec<Node>> {
        let output = self.run(&["status", "--json"])?;
        let status: Status = serde_json::from_slice(&output.stdout).context("the status cannot be read")?;
        Ok(status.nodes)
    }

    /// Returns the folder in which netsplit keeps the testnet's state.
    fn folder(&self) -> PathBuf {
        self.harness.state_folder().join(&self.name)
    }

    /// Returns the working directory of a node.
    pub fn node_folder(&self, node: &str) -> PathBuf {
        self.folder().join("nodes").join(node)
    }

    /// Returns the process id of the testnet's supervisor.
    pub fn supervisor(&self) -> Result<u32> {
        let lock = self.folder().join("lock");
        let text = fs::read_to_string(&lock).with_context(|| format!("cannot read {}", lock.display()))?;
        text.trim().parse().context("the lock names no process")
    }

    /// Returns the address at which each node serves its metrics.
    pub fn metrics_addresses(&self) -> Result<Vec<SocketAddr>> {
        Ok(self.nodes()?.iter().map(|node| node.http).collect())
    }

    /// Returns the address of each node's API.
    pub fn api_addresses(&self) -> Result<Vec<String>> {
        Ok(self.nodes()?.into_iter().map(|node| node.api).collect())
    }

    /// Returns the height up to which netsplit has read the blocks of all nodes.
    pub fn common_height(&self) -> Result<u64> {
        self.nodes()?.iter().map(|node| node.final_height).min().context("the testnet has no nodes")
    }

    /// Returns the process id of each node.
    pub fn pids(&self) -> Result<Vec<u32>> {
        Ok(self.nodes()?.iter().map(|node| node.pid).collect())
    }

    /// Sends signed transfers from the testnet's 1,000 accounts, and returns the load's figures.
    pub fn load(&self, rate: u32, seconds: u64) -> Result<Load> {
        let output =
            self.run(&["load", "--rate", &format!("{rate}/s"), "--for", &format!("{seconds}s"), "--json"])?;
        serde_json::from_slice(&output.stdout).context("the load's figures cannot be read")
    }

    /// Offers [`SATURATING`] transactions a second.
    pub fn saturate(&self, seconds: u64) -> Result<Saturated> {
        let before = self.processor_seconds()?;
        let load = self.load(SATURATING, seconds)?;
        let used = self.processor_seconds()? - before;
        Ok(Saturated {
            per_second: load.committed_per_second,
            micros: used * 1e6 / load.committed.max(1) as f64,
        })
    }

    /// Returns the proportional set size (PSS) of each node, in MiB.
    pub fn memory_mib(&self) -> Result<Vec<f64>> {
        self.pids()?.into_iter().map(pss_mib).collect()
    }

    /// Returns the memory of the largest node in MiB.
    pub fn largest_memory_mib(&self) -> Result<f64> {
        Ok(self.memory_mib()?.into_iter().fold(0.0, f64::max))
    }

    /// Returns the processor time that all nodes have used so far, in seconds.
    pub fn processor_seconds(&self) -> Result<f64> {
        self.pids()?.into_iter().map(processor_seconds).sum()
    }

    /// Splits the four validators in two halves, heals after `lasts`, and returns how long after the command
    /// to heal the next block was final on the first validator.
    pub async fn heal_to_final(&self, lasts: Duration) -> Result<Duration> {
        let api = self.nodes()?.first().context("the testnet has no nodes")?.api.clone();
        self.run(&["split", "validator-0,validator-1", "validator-2,validator-3"])?;
        tokio::time::sleep(lasts).await;
        let mut node = NodeClient::connect(Endpoint::from_shared(format!("http://{api}"))?).await?;
        // The stream is opened while no block can be finalized, so its first block is the first one after the
        // heal.
        let request = StreamBlocksRequest { from_height: 0, include_transactions: false };
        let mut blocks = node.stream_blocks(request).await?.into_inner();
        let early = timeout(Duration::from_millis(300), blocks.message()).await;
        ensure!(early.is_err(), "a block became final while the validators were split");
        let healed_at = unix_ms();
        self.run(&["heal"])?;
        let block =
            timeout(HEAL_LIMIT, blocks.message()).await.context("no block was final after the heal")??;
        let block = block.context("the node ended its stream of blocks")?;
        Ok(Duration::from_millis(block.final_at_ms.saturating_sub(healed_at)))
    }
}

impl Drop for Testnet<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.run(&["down"]) {
            eprintln!("cannot take down {}: {error:#}", self.name);
        }
    }
}

pub fn unix_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the proportional set size (PSS) of a process, in MiB.
pub fn pss_mib(pid: u32) -> Result<f64> {
    let file = format!("/proc/{pid}/smaps_rollup");
    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {file}"))?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("Pss:"))
        .with_context(|| format!("no Pss in {file}"))?;
    let kib: f64 =
        line.trim().trim_end_matches(" kB").trim().parse().with_context(|| format!("Pss in {file}"))?;
    Ok(kib / 1024.0)
}

/// Returns the processor time that all threads of a process have used so far, in seconds.
pub fn processor_seconds(pid: u32) -> Result<f64> {
    /// The clock ticks per second in `/proc/PID/stat`, which the kernel's interface fixes (`USER_HZ`).
    const TICKS_A_SECOND: f64 = 100.0;
    let file = format!("/proc/{pid}/stat");
    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {file}"))?;
    // The command's name, in parentheses, may contain any character. User and system time are the 12th and
    // 13th fields after it.
    let (_, fields) = text.rsplit_once(')').with_context(|| format!("{file} has no name"))?;
    let ticks: Vec<f64> =
        fields.split_whitespace().skip(11).take(2).filter_map(|word| word.parse().ok()).collect();
    ensure!(ticks.len() == 2, "{file} has no times");
    Ok(ticks.iter().sum::<f64>() / TICKS_A_SECOND)
}

/// Scrapes the nodes' metrics, and returns the sum of each series over all nodes.
pub fn read<const N: usize>(nodes: &[SocketAddr], series: [&str; N]) -> Result<[f64; N]> {
    let texts: Option<Vec<String>> =
        nodes.iter().map(|node| netsplit_e2e::http_get(*node, "/metrics")).collect();
    let texts = texts.context("a node does not answer")?;
    Ok(series.map(|name| texts.iter().filter_map(|text| netsplit_metrics::value_in(text, name)).sum()))
}

pub fn wait_until(what: &str, mut is_so: impl FnMut() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !is_so()? {
        ensure!(began.elapsed() < Duration::from_mins(1), "waited a minute for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Runs a command that must succeed, and returns its output.
pub fn checked_output(mut command: Command, input: Option<&str>) -> Result<String> {
    let what = format!("{:?}", command.get_args().collect::<Vec<_>>());
    let stdin = if input.is_some() { Stdio::piped() } else { Stdio::null() };
    let mut child = command
        .stdin(stdin)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("cannot run {what}"))?;
    if let (Some(text), Some(mut stdin)) = (input, child.stdin.take()) {
        stdin.write_all(text.as_bytes()).with_context(|| format!("{what} does not read its input"))?;
    }
    let ended = child.wait_with_output().with_context(|| format!("cannot wait for {what}"))?;
    ensure!(
        ended.status.success(),
        "{what} ended with {}: {}",
        ended.status,
        String::from_utf8_lossy(&ended.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}
