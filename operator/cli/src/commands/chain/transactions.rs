//! The transactions of `netsplit chain check`. Some test a Chain's load, and others get blocks out of a chain
//! that makes no empty ones.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use futures::{
    TryStreamExt as _,
    future::{join_all, try_join_all},
};
use netsplit_chain_api::{BlocksQuery, Chain as _, ChainClient, LoadSource, Network, Sender, StartAt};
use netsplit_declared::Declared;
use netsplit_load::{LoadConfig, LoadGenerator};
use netsplit_plan::TestnetPlan;
use netsplit_proto::control::NodeState;
use tokio::time::{Instant, sleep, timeout};

use super::network;
use crate::targets::Target;

const POLL: Duration = Duration::from_millis(500);
/// A chain is idle if no head has moved for this many block times, and for at least [`MIN_IDLE`].
const IDLE_BLOCKS: u32 = 3;
const MIN_IDLE: Duration = Duration::from_secs(3);
/// The transactions per second that an idle chain gets.
const RATE: u32 = 4;

pub(super) fn has_produce(plan: &TestnetPlan) -> bool {
    plan.nodes.iter().filter_map(|node| plan.declaration_of(node)).any(|chain| chain.produce.is_some())
}

/// Waits until the chain is idle, and then starts a load. Returns `None` if the chain has no load, or if
/// netsplit asks it for blocks anyway.
pub(super) async fn load_when_idle(
    target: &dyn Target,
    testnet: &str,
    plan: &TestnetPlan,
    settle: Duration,
) -> Result<Option<LoadGenerator>> {
    // These calls are not traced, because they fail until the nodes have started.
    let chain = Declared::new(plan, None)?;
    if has_produce(plan) || chain.senders()?.is_empty() {
        return Ok(None);
    }
    let found = loop {
        sleep(POLL).await;
        let Some(found) = target.get(testnet).await? else { continue };
        let nodes = &found.state.nodes;
        if !nodes.is_empty()
            && nodes.iter().all(|node| node.state() == NodeState::Running && !node.api.is_empty())
        {
            break found;
        }
    };
    let plan = &plan.clone().with_genesis_time(found.state.genesis_time);
    let chain = Declared::new(plan, None)?;
    netsplit_chain_api::extras::until_genesis(plan).await;
    let network = network::of(&chain, &*found.handle, &found.state);
    let Some(source) = chain.extras(plan, &network)?.load else { return Ok(None) };
    let clients: Vec<_> = plan.nodes.iter().map(|node| chain.client(&node.name, &network)).collect();
    until_idle(&clients, MIN_IDLE.max(plan.block_time * IDLE_BLOCKS)).await;
    Ok(Some(LoadGenerator::start(LoadConfig { settle, ..LoadConfig::new(RATE) }, source)?))
}

/// Waits until every node has reported an unchanged head for the time `idle`.
async fn until_idle(clients: &[Arc<dyn ChainClient>], idle: Duration) {
    let mut known = None;
    let mut since = Instant::now();
    loop {
        let answers = join_all(clients.iter().map(|client| client.status())).await;
        let heads: Option<Vec<u64>> = answers.into_iter().map(|status| Some(status.ok()?.height)).collect();
        if heads.is_none() || heads != known {
            known = heads;
            since = Instant::now();
        } else if since.elapsed() >= idle {
            return;
        }
        sleep(POLL).await;
    }
}

/// Sends transactions through the nodes of one Chain, which are the load's senders at the positions `lanes`,
/// and waits until they are final.
pub(super) async fn try_load(
    chain: &Declared,
    plan: &TestnetPlan,
    network: &Network,
    lanes: &[usize],
    limit: Duration,
) -> Result<()> {
    match chain.extras(plan, network)?.load {
        Some(LoadSource::Sequenced { nodes, followed, accounts }) => {
            let nodes = lanes.iter().map(|lane| Arc::clone(&nodes[*lane])).collect();
            Ok(netsplit_load::trial(LoadSource::Sequenced { nodes, followed, accounts }, limit).await?)
        }
        Some(LoadSource::Sent { senders, followed, .. }) => {
            let lane = lanes.first().context("`senders` is not true for any node")?;
            send(&*senders[*lane], &followed, limit).await
        }
        _ => Ok(()),
    }
}

/// Sends two transactions, and looks for the first in the final blocks of each node.
async fn send(sender: &dyn Sender, followed: &[Arc<dyn ChainClient>], limit: Duration) -> Result<()> {
    let query = BlocksQuery { from: StartAt::Next, transaction_ids: true, state_roots: false };
    let streams = try_join_all(followed.iter().map(|client| client.blocks(query))).await?;
    let id = sender.send(0).await?;
    // This call fails if the second transaction has the same ID as the first.
    sender.send(1).await?;
    let arrivals = followed.iter().zip(streams).map(|(client, blocks)| async move {
        let mut with_it = blocks.try_filter(|block| std::future::ready(block.transaction_ids.contains(&id)));
        let Some(_) = timeout(limit, with_it.try_next()).await.unwrap_or(Ok(None))? else {
            bail!(
                "its value is not in `block.transactions` of any final block of {} after {} s",
                client.node(),
                limit.as_secs()
            );
        };
        Ok(())
    });
    try_join_all(arrivals).await.map(drop)
}
