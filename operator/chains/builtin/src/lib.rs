//! The built-in chain, whose node is `netsplit-node`, as the operator and its users see it.
//!
//! # Where to change what
//!
//! * `launch.rs` produces a node's files, keys and command line. Their formats are defined in `node/config`.
//! * `spies.rs` scores the spies.
//! * `wallet/swap/rules.rs` decides who gets the money in a swap.
//! * `wallet/send/` decides when a wallet sends a transaction again.

mod accounts;
mod answers;
mod client;
mod download;
mod explorer;
pub mod files;
mod inspect;
mod keys;
mod launch;
mod mix;
mod peers;
mod spies;
mod voting;
pub mod wallet;
mod wire;

use std::sync::Arc;

use netsplit_chain_api::{
    ArtifactsError, Chain, ChainClient, Connector, Extras, Inspector, LoadSource, Network, Submitter,
};
pub use netsplit_config::API_PORT;
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::Attack;

use self::{client::NetsplitClient, download::Swarm, explorer::Explorer, spies::Spies};
pub use self::{
    client::channel,
    keys::{delegator_key, ready_key, validator_key},
    launch::{load_wallet, program},
};

/// The built-in chain.
#[derive(Debug, Clone, Copy, Default)]
pub struct Netsplit;

/// Returns a client of the node whose API the connector reaches.
pub fn client(node: &str, connector: Connector) -> Arc<dyn Submitter> {
    Arc::new(NetsplitClient::new(node, connector))
}

impl Chain for Netsplit {
    fn client(&self, node: &str, network: &Network) -> Arc<dyn ChainClient> {
        client(node, network(node, API_PORT))
    }

    fn inspector(&self, plan: &TestnetPlan, network: &Network) -> Result<Arc<dyn Inspector>, ArtifactsError> {
        inspect::inspector(plan, network)
    }

    fn extras(&self, plan: &TestnetPlan, network: &Network) -> Result<Extras, ArtifactsError> {
        let connector = |node: &PlannedNode| network(&node.name, API_PORT);
        let spying = plan.nodes.iter().filter(|node| node.conduct.byzantine == Some(Attack::Spy));
        let spies = Spies::new(spying.map(|node| NetsplitClient::new(&node.name, connector(node))).collect());
        let loaded = |node: &PlannedNode| {
            spies.record_origins(client(&node.name, connector(node)), keys::identity(plan, node))
        };
        let nodes = plan.nodes.iter().filter(|node| node.serves_honestly()).map(loaded).collect();
        Ok(Extras {
            joining: None,
            background: Vec::new(),
            load: Some(LoadSource::Signed { wallet: load_wallet(plan)?, nodes }),
            spies: Some(spies),
            sharing: Some(Arc::new(Swarm::of(plan, network))),
            hooks: None,
            explorer: Some(Arc::new(Explorer(Arc::clone(network)))),
        })
    }
}
