//! Additional nodes that run in the attacker's process, each with its own key and port. They take part in
//! discovery and occupy their peers' slots, but relay nothing.

use std::sync::Arc;

use anyhow::Context as _;
use netsplit_config::{DiscoveryConfig, Genesis, NodeConfig};
use netsplit_core::SecretKey;
use netsplit_net::{Inbound, Net, NetEvent};
use tokio::task::JoinSet;

use crate::Attacker;
use netsplit_node_peers::net_config;
use netsplit_node_peers::{Gossip, Host};
use netsplit_node_runtime::metrics::Metrics;

const FIRST_PORT: u16 = 26700;

/// Runs `count` additional nodes. If a `victim` is given, it is the only node that they know: all of them
/// dial it, and none of them gives it the address of an honest node.
pub(crate) async fn run(
    attacker: &Arc<Attacker>,
    mut config: NodeConfig,
    genesis: &Genesis,
    count: u16,
    victim: Option<&str>,
) -> anyhow::Result<()> {
    let own = config.peer.discovery.clone().context("further identities need peer.discovery")?;
    let settings = match victim {
        Some(victim) => DiscoveryConfig {
            seeds: vec![victim.to_owned()],
            gossip: false,
            find_node: false,
            outbound: 1,
            ..DiscoveryConfig::default()
        },
        None => DiscoveryConfig { dns_listen: None, outbound: 1, ..own },
    };
    config.peer.peers.clear();
    let folder = config.data_dir.join("identities");
    let unread = Arc::new(Metrics::new()?);
    let mut tasks = JoinSet::new();
    for number in 0..count {
        config.peer.listen.set_port(FIRST_PORT.saturating_add(number));
        config.data_dir = folder.join(number.to_string());
        std::fs::create_dir_all(&config.data_dir)
            .with_context(|| format!("cannot make {}", config.data_dir.display()))?;
        let key = SecretKey::from_seed(rand::random());
        let (net, inbound) = Net::start(net_config(&config, genesis, &key, attacker.chain_id))?;
        let host = Host::bind(&config, &settings, (genesis, attacker.chain_id), &key, &net).await?;
        let (gossip, gossiped) = Gossip::channel();
        tasks.spawn(host.run(gossiped, attacker.feed.head(), unread.clone()));
        tasks.spawn(swallow(attacker.clone(), inbound, gossip));
    }
    tasks.join_next().await.transpose()?.unwrap_or(Ok(()))
}

async fn swallow(attacker: Arc<Attacker>, mut inbound: Inbound, gossip: Gossip) -> anyhow::Result<()> {
    while let Some(event) = inbound.next().await {
        if let NetEvent::Frame(frame) = event
            && !gossip.takes(&frame)
        {
            attacker.count();
        }
    }
    Ok(())
}
