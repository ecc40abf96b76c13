//! The rows about Kubernetes, measured on a real cluster that is started for them.

mod cross_traffic;
mod installation;

use std::{collections::BTreeMap, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};

use self::{
    cross_traffic::{Arrival, CrossTraffic},
    installation::{FaultWatcher, Installation, Testnet, bring_up},
};
use crate::{
    harness::{checked_output, unix_ms},
    idle_nodes::NodeLocation,
    report::{Goal, Row, progress},
};

const SMALL: usize = 4;
const LARGE: usize = 30;
/// How long API requests are counted while the testnet is idle.
const REST: Duration = Duration::from_mins(2);
/// The longest wait for a heal.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long datagrams are observed before a fault, and after its proof.
const OBSERVATION_TIME: Duration = Duration::from_millis(500);
/// The results of Chaos Mesh 2.8.3 for the same partition, in seconds, as the median of three runs. They were
/// measured with its default chart and one controller, on Kubernetes 1.36.3 and two cores, with a datagram
/// over each crossing pair every 50 ms.
const CHAOS_MESH: ChaosMesh = ChaosMesh { all_cut: 4.10, window: 3.50, proven: 7.61, healed: 2.14 };

struct ChaosMesh {
    all_cut: f64,
    window: f64,
    proven: f64,
    healed: f64,
}

/// The number and length of the measurements.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub ups: usize,
    pub starts: usize,
    pub faults: usize,
    pub rest: Duration,
}

impl Plan {
    pub const FULL: Self = Self { ups: 3, starts: 3, faults: 20, rest: REST };
    pub const QUICK: Self = Self { ups: 1, starts: 1, faults: 5, rest: Duration::from_mins(1) };
}

/// The timings of one partition between two halves of 15 pods, and of its heal, in seconds.
#[derive(Clone, Copy, Debug)]
struct Split {
    all_cut: f64,
    window: f64,
    proven: f64,
    healed: f64,
}

pub async fn rows(plan: &Plan) -> Vec<Row> {
    let mut rows = vec![cluster_up(plan)];
    progress("installing the operator on a cluster");
    match Installation::new() {
        Ok(installation) => {
            rows.extend(small(&installation, plan).await);
            rows.extend(large(&installation, plan).await);
        }
        Err(error) => rows.push(Row::new("testnets on Kubernetes", "s", Goal::AtMost, 0.0).failed(&error)),
    }
    rows
}

fn cluster_up(plan: &Plan) -> Row {
    let name = "test cluster `up` to Ready, programs cached";
    progress(name);
    let row = Row::new(name, "s", Goal::AtMost, 6.0);
    let measure = || -> Result<Vec<f64>> {
        // The first run builds the images.
        drop(bring_up()?);
        (0..plan.ups).map(|_| Ok(bring_up()?.1.as_secs_f64())).collect()
    };
    match measure() {
        Ok(samples) => row.median_of(samples),
        Err(error) => row.failed(&error),
    }
}

fn first_final(nodes: usize, seconds: f64) -> Row {
    let name = format!("Kubernetes: testnet applied to first block final, {nodes} nodes");
    progress(&name);
    Row::new(&name, "s", Goal::AtMost, seconds)
}

async fn start(installation: &Installation, nodes: usize) -> Result<(Testnet<'_>, f64)> {
    let testnet = installation.testnet(nodes)?;
    let first = testnet.first_final_ms().await?;
    ensure!(
        first >= testnet.applied_ms,
        "the first block is older than the testnet, so its pods belong to another one"
    );
    let took = (first - testnet.applied_ms) as f64 / 1e3;
    Ok((testnet, took))
}

async fn small(installation: &Installation, plan: &Plan) -> [Row; 1] {
    let row = first_final(SMALL, 6.0);
    let mut samples = Vec::new();
    for _ in 0..plan.starts {
        match start(installation, SMALL).await {
            Ok((_, took)) => samples.push(took),
            Err(error) => return [row.failed(&error)],
        }
    }
    [row.median_of(samples)]
}

/// Takes all measurements that use the large testnet.
async fn large(installation: &Installation, plan: &Plan) -> Vec<Row> {
    let first = first_final(LARGE, 20.0);
    let starting =
        Row::new("Kubernetes: API requests of a node at the start, 30 nodes", "", Goal::AtMost, 10.0);
    let resting =
        Row::new("Kubernetes: API requests of a node in a minute at rest, no leases", "", Goal::AtMost, 0.2);
    match requests(installation, plan).await {
        Ok((testnet, seen)) => {
            let mut rows = vec![
                first.median_of(vec![seen.first]),
                starting.median_of(vec![seen.at_start]),
                resting.median_of(vec![seen.at_rest]),
            ];
            rows.extend(partitions(installation, plan, &testnet));
            rows
        }
        Err(error) => [first, starting, resting].map(|row| row.failed(&error)).into(),
    }
}

/// The start-up time of the large testnet, and its API requests per node.
struct Requests {
    /// The time from `kubectl apply` to the first final block, in seconds.
    first: f64,
    at_start: f64,
    /// The requests per node and minute while the testnet is idle.
    at_rest: f64,
}

async fn requests<'a>(installation: &'a Installation, plan: &Plan) -> Result<(Testnet<'a>, Requests)> {
    let (_, before) = installation.requests(0)?;
    let (testnet, first) = start(installation, LARGE).await?;
    let (at_start, after) = installation.requests(before)?;
    progress("Kubernetes: API requests at rest");
    tokio::time::sleep(plan.rest).await;
    let (at_rest, _) = installation.requests(after)?;
    let minutes = plan.rest.as_secs_f64() / 60.0;
    let requests = Requests {
        first,
        at_start: at_start as f64 / LARGE as f64,
        at_rest: at_rest as f64 / minutes / LARGE as f64,
    };
    Ok((testnet, requests))
}

fn partitions(installation: &Installation, plan: &Plan, testnet: &Testnet<'_>) -> Vec<Row> {
    progress(&format!("Kubernetes: {} partitions of 15 pods against 15", plan.faults));
    let against = |what: &str, goal, chaos_mesh| {
        let name = format!("Kubernetes: 15 pods against 15, {what} (baseline: Chaos Mesh)");
        Row { baseline: Some(chaos_mesh), ..Row::new(&name, "s", Goal::AtMost, goal) }
    };
    let all_cut = against("apply to all pairs cut", 0.4, CHAOS_MESH.all_cut);
    let window = against("first to last pair cut", 0.05, CHAOS_MESH.window);
    let proven = against("apply to proven in the status", 1.0, CHAOS_MESH.proven);
    let healed = against("delete to all pairs open", 0.3, CHAOS_MESH.healed);
    let name = format!("Kubernetes: rules and sets left in the pods after {} faults", plan.faults);
    let left = Row::new(&name, "", Goal::AtMost, 0.0);
    let measure = || -> Result<(Vec<Split>, usize)> {
        let ends = testnet.ends()?;
        ensure!(ends.len() == LARGE, "{} pods run, not {LARGE}", ends.len());
        let before = objects_in(&ends)?;
        let splits =
            (0..plan.faults).map(|n| split(installation, testnet, &ends, n)).collect::<Result<_>>()?;
        Ok((splits, objects_in(&ends)?.saturating_sub(before)))
    };
    match measure() {
        Ok((splits, more)) => {
            let samples = |of: fn(&Split) -> f64| splits.iter().map(of).collect();
            vec![
                all_cut.median_of(samples(|split| split.all_cut)),
                window.median_of(samples(|split| split.window)),
                proven.median_of(samples(|split| split.proven)),
                healed.median_of(samples(|split| split.healed)),
                left.median_of(vec![more as f64]),
            ]
        }
        Err(error) => [all_cut, window, proven, healed, left].map(|row| row.failed(&error)).into(),
    }
}

/// Splits the pods in two halves, waits until the status says that this is proven, and heals.
fn split(
    installation: &Installation,
    testnet: &Testnet<'_>,
    ends: &[(String, NodeLocation)],
    number: usize,
) -> Result<Split> {
    let names: Vec<String> = ends.iter().map(|(name, _)| name.clone()).collect();
    let name = format!("split-{number}");
    let object = testnet.partition(&name, names.split_at(names.len() / 2));
    let locations: Vec<NodeLocation> = ends.iter().map(|(_, end)| *end).collect();
    let watcher = FaultWatcher::start(installation)?;
    let cross_traffic = CrossTraffic::start(&locations)?;
    std::thread::sleep(OBSERVATION_TIME);
    let applied_ms = unix_ms();
    installation.kubectl(&["apply", "-f", "-"], Some(&object))?;
    let proven_ms = watcher.wait_for(&name, "proven")?;
    std::thread::sleep(OBSERVATION_TIME);
    let cut = cross_traffic.end()?;

    let cross_traffic = CrossTraffic::start(&locations)?;
    std::thread::sleep(OBSERVATION_TIME);
    let deleted_ms = unix_ms();
    installation.kubectl(&["delete", "experiment", &name], None)?;
    let pairs = locations.len() * locations.len() / 2;
    let all_open = cross_traffic.until_open(pairs, TIMEOUT);
    let open = cross_traffic.end()?;
    ensure!(all_open, "not all pairs were open {} s after the heal", TIMEOUT.as_secs());

    let last = by_pair(&cut, f64::max);
    ensure!(last.len() == pairs, "datagrams of {} pairs came before the cut, not of {pairs}", last.len());
    let first = by_pair(&open, f64::min);
    let since = |at_ms: f64, from_ms: u64| (at_ms - from_ms as f64) / 1e3;
    let latest = |of: &BTreeMap<_, f64>| of.values().copied().fold(f64::MIN, f64::max);
    // A pod is cut off in one transaction, so the last datagram that it received from any pod shows when that
    // happened. The last datagram of a single pair can be up to one round older.
    let mut by_pod: BTreeMap<u8, f64> = BTreeMap::new();
    for ((_, to), at_ms) in &last {
        let latest = by_pod.entry(*to).or_insert(*at_ms);
        *latest = latest.max(*at_ms);
    }
    let earliest = by_pod.values().copied().fold(f64::MAX, f64::min);
    ensure!(
        first.values().all(|at_ms| *at_ms >= deleted_ms as f64),
        "a datagram crossed the cut before it was healed"
    );
    Ok(Split {
        all_cut: since(latest(&last), applied_ms),
        window: (latest(&last) - earliest) / 1e3,
        proven: proven_ms.saturating_sub(applied_ms) as f64 / 1e3,
        healed: since(latest(&first), deleted_ms),
    })
}

fn by_pair(arrivals: &[Arrival], choose: fn(f64, f64) -> f64) -> BTreeMap<(u8, u8), f64> {
    let mut chosen = BTreeMap::new();
    for arrival in arrivals {
        let kept = chosen.entry(arrival.pair).or_insert(arrival.at_ms);
        *kept = choose(*kept, arrival.at_ms);
    }
    chosen
}

/// Counts the nf_tables chains, sets and rules in these pods.
///
/// This reads nft's text, because the JSON of nft 1.0.6 can be wrong or empty for a table with an owner.
fn objects_in(ends: &[(String, NodeLocation)]) -> Result<usize> {
    let mut count = 0;
    for (name, end) in ends {
        let mut nft = Command::new("nsenter");
        nft.arg(format!("--net=/proc/{}/ns/net", end.pid)).args(["nft", "--handle", "list", "ruleset"]);
        let printed = checked_output(nft, None).with_context(|| format!("the rules of {name}"))?;
        let is_object = |line: &&str| line.contains("# handle ") && !line.starts_with("table ");
        count += printed.lines().filter(is_object).count();
    }
    Ok(count)
}
