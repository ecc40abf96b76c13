//! A node's `config.toml`. Settings that a testnet does not need have CometBFT's defaults.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::units::format_duration;
use serde::Serialize;

use super::client::MAX_BATCH;
use super::keys::{Key, Purpose};
use super::{METRICS_PORT, PEER_PORT, RPC_PORT};
use netsplit_chains::launch::{NodeHost, at_port};

// Relative to CometBFT's home.
pub(super) const CONFIG_FILE: &str = "config/config.toml";
pub(super) const GENESIS_FILE: &str = "config/genesis.json";
pub(super) const NODE_KEY_FILE: &str = "config/node_key.json";
pub(super) const VALIDATOR_KEY_FILE: &str = "config/priv_validator_key.json";
pub(super) const SIGNED_FILE: &str = "data/priv_validator_state.json";

/// Transactions that wait at a node, and those that it remembers to refuse duplicates.
const POOL: usize = 50_000;
const REMEMBERED: usize = 100_000;
/// CometBFT's own limit, enough for any mesh but a large one.
const INBOUND: usize = 40;
/// CometBFT's own timeouts, which suit links of up to `NEAR` one way.
const DIAL: Duration = Duration::from_secs(3);
const PROPOSE: Duration = Duration::from_secs(3);
const VOTE: Duration = Duration::from_secs(1);
const NEAR: Duration = Duration::from_millis(500);

#[derive(Serialize)]
struct Config<'a> {
    /// A built-in application. This one keeps its state on disk, so that a restart does not replay every
    /// block.
    proxy_app: &'static str,
    moniker: &'a str,
    rpc: Rpc,
    p2p: PeerToPeer,
    mempool: Pool,
    consensus: Consensus,
    instrumentation: Metrics,
}

#[derive(Serialize)]
struct Rpc {
    laddr: String,
    max_request_batch_size: usize,
}

#[derive(Serialize)]
struct PeerToPeer {
    laddr: String,
    /// `ID@HOST:PORT`, separated by commas. Both ends of a link dial.
    persistent_peers: String,
    max_num_inbound_peers: usize,
    /// Private addresses are fine.
    addr_book_strict: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    dial_timeout: Option<String>,
    /// A restarted peer may connect although its old connection still hangs.
    allow_duplicate_ip: bool,
    /// Off: nodes connect only to the peers of the spec's topology.
    pex: bool,
}

#[derive(Serialize)]
struct Pool {
    size: usize,
    cache_size: usize,
}

#[derive(Serialize)]
struct Consensus {
    #[serde(rename = "timeout_propose", skip_serializing_if = "Option::is_none")]
    propose: Option<String>,
    #[serde(rename = "timeout_prevote", skip_serializing_if = "Option::is_none")]
    prevote: Option<String>,
    #[serde(rename = "timeout_precommit", skip_serializing_if = "Option::is_none")]
    precommit: Option<String>,
    /// The pause between a block and the next proposal.
    #[serde(rename = "timeout_commit")]
    commit: String,
}

#[derive(Serialize)]
struct Metrics {
    prometheus: bool,
    prometheus_listen_addr: String,
}

/// The longest that a packet takes from one of the plan's nodes to another, as long as no fault slows it
/// down.
pub(super) fn farthest(plan: &TestnetPlan) -> Duration {
    let Some(base) = &plan.links else { return Duration::ZERO };
    let regions: BTreeSet<&str> = plan.nodes.iter().filter_map(|node| node.region.as_deref()).collect();
    let rows = base.rows();
    let used =
        rows.iter().filter(|row| [&row.from, &row.to].iter().all(|end| regions.contains(end.as_str())));
    let latencies = used.map(|row| row.links.latency).chain([base.links.latency]);
    latencies.flatten().max().unwrap_or_default() + base.links.jitter.unwrap_or_default()
}

pub(super) fn text(
    plan: &TestnetPlan,
    node: &PlannedNode,
    host: &NodeHost,
    neighbours: &[(&PlannedNode, &NodeHost)],
    farthest: Duration,
) -> Result<String, toml::ser::Error> {
    let listen = |port| format!("tcp://{}", SocketAddr::new(host.bind, port));
    let peer = |(peer, host): &(&PlannedNode, &NodeHost)| {
        let id = Key::derive(plan.seed, Purpose::Node, &peer.name).address();
        format!("{id}@{}", at_port(&host.host, PEER_PORT))
    };
    // On long links, CometBFT's default plus the time of so many messages one after another.
    let far = |own: Duration, messages: u32| (farthest > NEAR).then(|| own + messages * farthest);
    let timeout = |given: Option<Duration>, own, messages| given.or(far(own, messages)).map(format_duration);
    let peers: Vec<String> = neighbours.iter().map(peer).collect();
    toml::to_string(&Config {
        proxy_app: "persistent_kvstore",
        moniker: &node.name,
        rpc: Rpc { laddr: listen(RPC_PORT), max_request_batch_size: MAX_BATCH },
        p2p: PeerToPeer {
            laddr: listen(PEER_PORT),
            max_num_inbound_peers: INBOUND.max(peers.len()),
            persistent_peers: peers.join(","),
            addr_book_strict: false,
            dial_timeout: timeout(None, DIAL, 2),
            allow_duplicate_ip: true,
            pex: false,
        },
        mempool: Pool { size: POOL, cache_size: REMEMBERED },
        consensus: Consensus {
            // A proposer sends nothing before its peer has reported its round.
            propose: timeout(plan.timeouts.propose, PROPOSE, 4),
            prevote: timeout(plan.timeouts.prevote, VOTE, 2),
            precommit: timeout(plan.timeouts.precommit, VOTE, 2),
            commit: format_duration(plan.block_time),
        },
        instrumentation: Metrics {
            prometheus: true,
            prometheus_listen_addr: SocketAddr::new(host.bind, METRICS_PORT).to_string(),
        },
    })
}
