//! CometBFT with its built-in key-value store.
//!
//! A node's files only have the settings that a testnet needs; all others are CometBFT's defaults. What
//! cannot be configured:
//!
//! * After it lost a connection it dials again every 5 to 8 s, for about two minutes, then ever more rarely.
//!   While a connection only hangs, as in a cut of less than a minute, TCP's own backoff decides when data
//!   flows again.
//! * It does not report when a block became final: the client takes the time at which it first sees the
//!   block.
//! * It keeps every block for ever, and its store checks no signature.

mod client;
mod config;
mod keys;
mod rpc;
mod wallet;
mod wire;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_plan::{PlannedNode, TestnetPlan};
use serde::Serialize;
use serde_json::json;

use self::keys::{Key, Purpose};
use self::wallet::KeyValueWallet;
use netsplit_chains::launch::{
    ArtifactFile, ArtifactsError, Launch, NodeArtifacts, NodeHost, Port, Ports, Program, Protocol, hosts_fit,
    neighbours,
};
use netsplit_chains::load::Wallet;
use netsplit_chains::{Chain, Extras, LoadSource, Network, Submitter};
use netsplit_chains::{ChainClient, Connector};

const PROGRAM: &str = "cometbft";

// Not CometBFT's default ports. Faults spare those of API and metrics.
const PEER_PORT: u16 = 26_600;
const RPC_PORT: u16 = 26_601;
const METRICS_PORT: u16 = 26_602;

const PUBLIC: u32 = 0o644;
const SECRET: u32 = 0o600;

/// A fixed time: the same plan gives the same chain, byte for byte.
const GENESIS_TIME: &str = "2024-01-01T00:00:00Z";
/// The most bytes of a block, as for the built-in chain.
const MAX_BLOCK_BYTES: u64 = 2 * 1024 * 1024;
/// The voting power of each validator.
const POWER: u64 = 1;

/// CometBFT, from 0.38 on.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cometbft;

impl Launch for Cometbft {
    fn program(&self) -> Program {
        Program {
            name: PROGRAM,
            variable: Some("NETSPLIT_COMETBFT"),
            remedy: "set NETSPLIT_COMETBFT to the program or put it on the PATH; in netsplit's repository `make cometbft` \
                     builds it, with Go",
        }
    }

    fn not_in_pods(&self) -> Option<&'static str> {
        Some(
            "spec.chain: CometBFT runs on one machine only, since it has no image: run it with `netsplit up` there",
        )
    }

    fn ports(&self) -> Ports {
        let peer = Port { protocol: Protocol::Tcp, number: PEER_PORT };
        Ports { peer: vec![peer], api: RPC_PORT, http: METRICS_PORT }
    }

    fn build(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        hosts_fit(plan, hosts)?;
        if plan.validators().next().is_none() {
            return Err(ArtifactsError::NoValidator { testnet: plan.name.clone() });
        }
        let genesis = genesis(plan)?;
        let farthest = config::farthest(plan);
        plan.nodes.iter().map(|node| node_artifacts(plan, hosts, node, &genesis, farthest)).collect()
    }

    fn identity(&self, plan: &TestnetPlan, node: &PlannedNode) -> String {
        Key::derive(plan.seed, Purpose::Node, &node.name).address()
    }
}

impl Chain for Cometbft {
    fn client(&self, node: &str, network: &Network) -> Arc<dyn ChainClient> {
        client(node, network(node, RPC_PORT))
    }

    fn extras(&self, plan: &TestnetPlan, network: &Network) -> Result<Extras, ArtifactsError> {
        let nodes = plan.nodes.iter().map(|node| client(&node.name, network(&node.name, RPC_PORT))).collect();
        Ok(Extras { load: Some(LoadSource { wallet: load_wallet(plan), nodes }), ..Extras::default() })
    }
}

/// A client of the node whose RPC the connector reaches.
pub fn client(node: &str, connector: Connector) -> Arc<dyn Submitter> {
    Arc::new(client::CometbftClient::new(node, connector))
}

/// The keys that load writes to.
pub fn load_wallet(plan: &TestnetPlan) -> Arc<dyn Wallet> {
    Arc::new(KeyValueWallet::of_plan(plan))
}

/// Shared by all nodes. Whole numbers of 64 bits are text in CometBFT's JSON.
fn genesis(plan: &TestnetPlan) -> Result<Bytes, ArtifactsError> {
    let validator = |node: &PlannedNode| {
        let key = Key::derive(plan.seed, Purpose::Validator, &node.name);
        json!({
            "address": key.address().to_uppercase(),
            "pub_key": key.public_json(),
            "power": POWER.to_string(),
            "name": node.name,
        })
    };
    let genesis = json!({
        "genesis_time": GENESIS_TIME,
        "chain_id": plan.name,
        "initial_height": "1",
        "consensus_params": {
            "block": { "max_bytes": MAX_BLOCK_BYTES.to_string(), "max_gas": "-1" },
            // CometBFT's defaults.
            "evidence": {
                "max_age_num_blocks": "100000",
                "max_age_duration": "172800000000000",
                "max_bytes": "1048576",
            },
            "validator": { "pub_key_types": ["ed25519"] },
        },
        "validators": plan.validators().map(validator).collect::<Vec<_>>(),
        "app_hash": "",
    });
    json_text(plan, config::GENESIS_FILE, &genesis)
}

fn node_artifacts(
    plan: &TestnetPlan,
    hosts: &[NodeHost],
    node: &PlannedNode,
    genesis: &Bytes,
    farthest: Duration,
) -> Result<NodeArtifacts, ArtifactsError> {
    let neighbours = neighbours(plan, hosts, node)?;
    let config = config::text(plan, node, &hosts[node.index], &neighbours, farthest)
        .map_err(|error| invalid(plan, config::CONFIG_FILE, &error))?;
    let node_key = Key::derive(plan.seed, Purpose::Node, &node.name);
    // A full node gets a key that the genesis does not name: otherwise CometBFT would make a random one.
    let validator_key = Key::derive(plan.seed, Purpose::Validator, &node.name);
    let signed_nothing = json!({ "height": "0", "round": 0, "step": 0 });
    let file = |path: &str, bytes, mode| ArtifactFile { path: PathBuf::from(path), bytes, mode };
    let files = vec![
        file(config::GENESIS_FILE, genesis.clone(), PUBLIC),
        file(config::CONFIG_FILE, Bytes::from(config), PUBLIC),
        file(
            config::NODE_KEY_FILE,
            json_text(plan, config::NODE_KEY_FILE, &json!({ "priv_key": node_key.secret_json() }))?,
            SECRET,
        ),
        file(
            config::VALIDATOR_KEY_FILE,
            json_text(plan, config::VALIDATOR_KEY_FILE, &validator_key.validator_json())?,
            SECRET,
        ),
        file(config::SIGNED_FILE, json_text(plan, config::SIGNED_FILE, &signed_nothing)?, SECRET),
    ];
    Ok(NodeArtifacts {
        node: node.name.clone(),
        files,
        command: vec![PROGRAM.to_owned(), "start".to_owned()],
        // An inherited CMTHOME would override any argument, and every node would use the user's folder.
        environment: vec![("CMTHOME".to_owned(), ".".to_owned())],
        // It reads the machine's clock, which cannot be offset for one node.
        admin_socket: None,
    })
}

fn json_text(
    plan: &TestnetPlan,
    file: &'static str,
    value: &impl Serialize,
) -> Result<Bytes, ArtifactsError> {
    let mut text = serde_json::to_vec_pretty(value).map_err(|error| invalid(plan, file, &error))?;
    text.push(b'\n');
    Ok(Bytes::from(text))
}

fn invalid(plan: &TestnetPlan, file: &'static str, problem: &impl ToString) -> ArtifactsError {
    ArtifactsError::Invalid { testnet: plan.name.clone(), file, problems: problem.to_string() }
}
