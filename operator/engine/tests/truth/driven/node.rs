//! The model's nodes, as the observer and the load see them.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use netsplit_chain_api::{
    ArtifactsError, BlockSeen, BlockStream, BlocksQuery, ChainClient, ClientError, ConsensusState, Extras,
    Id, Inspector, Launch, LoadSource, MinedBlock, Network, NodeArtifacts, NodeHost, NodeState, PeerState,
    Ports, Program, Sender, SignedTransfer, StartAt, Submission, Submitter, Wallet,
};
use netsplit_plan::{PlannedNode, TestnetPlan};
use tokio::time::timeout;

use super::{EPOCH_MS, Shared, now_ms};
use crate::{
    chain::{Chain, FIRST_HEIGHT, id},
    checks::{Check, Kind},
    history::Transfer,
    world::{Expect, Load, NODES, name},
};

/// The timeout of a call, as in the built-in chain's client.
const CALL_LIMIT: Duration = Duration::from_secs(5);
const ADDRESSES: [&str; NODES] = ["0", "1", "2", "3", "4"];

pub fn index(name: &str) -> usize {
    name[2..].parse().expect("nodes are called n-0, n-1, ...")
}

fn durability(chain: &Chain) -> Option<&Check> {
    chain.world.check.as_ref().filter(|check| check.kind == Kind::Durability)
}

pub struct Nodes(pub Arc<Shared>);

impl Nodes {
    fn node(&self, name: &str) -> Arc<Client> {
        Arc::new(Client { shared: Arc::clone(&self.0), name: name.to_owned(), index: index(name) })
    }
}

impl netsplit_chain_api::Chain for Nodes {
    fn client(&self, node: &str, _: &Network) -> Arc<dyn ChainClient> {
        self.node(node)
    }

    fn inspector(&self, _: &TestnetPlan, _: &Network) -> Result<Arc<dyn Inspector>, ArtifactsError> {
        Ok(Arc::new(super::checks::Nodes(Arc::clone(&self.0))))
    }

    fn extras(&self, plan: &TestnetPlan, _: &Network) -> Result<Extras, ArtifactsError> {
        let clients = || plan.nodes.iter().map(|node| self.node(&node.name));
        let is_signed = matches!(self.0.model().chain.world.load, None | Some(Load::Signed));
        let source = if is_signed {
            let nodes = clients().map(|client| client as Arc<dyn Submitter>).collect();
            LoadSource::Signed { wallet: Arc::new(Accounts), nodes }
        } else {
            LoadSource::Sent {
                senders: clients().map(|client| client as Arc<dyn Sender>).collect(),
                followed: clients().map(|client| client as Arc<dyn ChainClient>).collect(),
                accounts: NODES,
                is_checked: false,
            }
        };
        Ok(Extras { load: Some(source), ..Extras::default() })
    }
}

impl Launch for Nodes {
    fn programs(&self, _: &TestnetPlan) -> Result<Vec<Program>, ArtifactsError> {
        Ok(Vec::new())
    }

    fn pods(&self) -> Result<netsplit_chain_api::Pods, String> {
        Err("a model has no pods".to_owned())
    }

    fn ports(&self, _: usize) -> Ports {
        Ports { are_known: true, ..Ports::default() }
    }

    fn build(&self, _: &TestnetPlan, _: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        Ok(Vec::new())
    }

    fn identity(&self, _: &TestnetPlan, node: &PlannedNode) -> Option<String> {
        Some(node.name.clone())
    }
}

/// A wallet with one account for each node. A transfer consists only of its id.
struct Accounts;

impl Wallet for Accounts {
    fn accounts(&self) -> usize {
        NODES
    }

    fn address(&self, account: usize) -> &str {
        ADDRESSES[account]
    }

    fn transfer(&self, account: usize, nonce: u64) -> SignedTransfer {
        let id = id(account as u8, nonce);
        SignedTransfer { id, bytes: Bytes::copy_from_slice(&id.0), kind: None }
    }

    fn is_checked(&self) -> bool {
        false
    }
}

#[derive(Clone)]
struct Client {
    shared: Arc<Shared>,
    name: String,
    index: usize,
}

impl Client {
    fn unreachable(&self) -> ClientError {
        ClientError::Unreachable { node: self.name.clone(), call: "a call", source: "no answer".into() }
    }

    /// Makes a call to the node. A paused node answers when it is resumed, unless the call has timed out.
    async fn call<T>(&self, answer: impl FnOnce(&mut Chain) -> T) -> Result<T, ClientError> {
        let node = || self.shared.model().chain.nodes[self.index];
        let mut changed = self.shared.changed.subscribe();
        let resumed =
            async { while node().is_paused && node().is_up() && changed.changed().await.is_ok() {} };
        if timeout(CALL_LIMIT, resumed).await.is_err() || !node().is_up() {
            return Err(self.unreachable());
        }
        Ok(answer(&mut self.shared.model().chain))
    }

    fn block_id(&self, chain: &Chain, height: u64) -> Id {
        chain.block_id(self.index, height)
    }

    /// Converts a time of the world to this node's clock.
    fn time(&self, chain: &Chain, at_ms: u64) -> Option<u64> {
        let world = &chain.world;
        world
            .reports_times
            .then(|| (EPOCH_MS + at_ms).saturating_add_signed(world.clock_offsets_ms[self.index]))
    }

    /// Returns the block at this height, or `None` while the node does not have it.
    fn block(&self, height: u64) -> Option<Result<BlockSeen, ClientError>> {
        let chain = &self.shared.model().chain;
        let node = chain.nodes[self.index];
        if !node.answers() || chain.is_stream_broken(self.index, now_ms()) {
            return Some(Err(self.unreachable()));
        }
        let at_ms = match height.checked_sub(FIRST_HEIGHT + 1) {
            Some(place) => chain.history.finals[self.index].get(place as usize)?.1,
            None => 0,
        };
        let transfers = chain.history.transfers.iter().filter(|transfer| transfer.height == Some(height));
        let has_lost_them = durability(chain).is_some_and(|check| check.is_flawed(self.index, now_ms()));
        let transfers = transfers.filter(|_| !has_lost_them);
        Some(Ok(BlockSeen {
            height,
            id: self.block_id(chain, height),
            time_ms: 0,
            final_at_ms: self.time(chain, at_ms),
            poll_lag_ms: 0,
            state_root: None,
            accusations: Vec::new(),
            transactions: 0,
            transaction_ids: transfers.map(|transfer| id(transfer.account, transfer.nonce)).collect(),
            failed: Vec::new(),
        }))
    }

    fn state(&self, chain: &Chain) -> NodeState {
        let height = chain.nodes[self.index].height;
        let mined = |height: u64| MinedBlock {
            height,
            id: self.block_id(chain, height),
            parent: self.block_id(chain, height - 1),
            miner: String::new(),
            transactions: 0,
        };
        let unfinal: Vec<MinedBlock> = chain.shown_unfinal(self.index).map(mined).collect();
        // The sessions with peers outlast the faults, so the engine has to leave out those that a fault affects.
        let has_peers = chain.world.expect.contains(&Expect::HonestPeer(self.index))
            && !chain.world.has_lost_peers(self.index, now_ms());
        let peer = |other: usize| PeerState { name: name(other), connected: true, last_error: String::new() };
        NodeState {
            identity: self.name.clone(),
            height: chain.nodes[self.index].head + 1,
            peers: (0..NODES).filter(|other| has_peers && *other != self.index).map(peer).collect(),
            final_height: height,
            final_id: Some(self.block_id(chain, height)),
            time_ms: self.time(chain, now_ms()),
            consensus: ConsensusState {
                tip: unfinal.last().map(|tip| tip.id),
                unfinal,
                ..ConsensusState::default()
            },
            ..NodeState::default()
        }
    }

    fn take(&self, chain: &mut Chain, bytes: &Bytes) -> Submission {
        let account = bytes[0];
        let nonce = u64::from_be_bytes(bytes[1..9].try_into().expect("a transfer is its id"));
        let fate = chain.fate(self.index, nonce, now_ms());
        let transfers = &mut chain.history.transfers;
        if !transfers.iter().any(|known| (known.account, known.nonce) == (account, nonce)) {
            transfers.push(Transfer {
                account,
                nonce,
                node: self.index,
                sent_ms: now_ms(),
                fate,
                height: None,
            });
        }
        Submission::Accepted(id(account, nonce))
    }
}

#[async_trait]
impl ChainClient for Client {
    fn node(&self) -> &str {
        &self.name
    }

    async fn status(&self) -> Result<NodeState, ClientError> {
        self.call(|chain| self.state(chain)).await
    }

    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
        let next = self.call(|chain| chain.nodes[self.index].height + 1).await?;
        if let Some(Err(error)) = self.block(next) {
            return Err(error);
        }
        let is_hidden =
            durability(&self.shared.model().chain).is_some_and(|check| check.is_hidden(self.index, now_ms()));
        if query.transaction_ids && is_hidden {
            return Err(self.unreachable());
        }
        let from = if let StartAt::Height(height) = query.from { height } else { next };
        let blocks = stream::unfold((self.clone(), from), |(client, height)| async move {
            let mut changed = client.shared.changed.subscribe();
            loop {
                if let Some(block) = client.block(height) {
                    return Some((block, (client, height + 1)));
                }
                changed.changed().await.ok()?;
            }
        });
        Ok(blocks.boxed())
    }
}

#[async_trait]
impl Submitter for Client {
    async fn submit(&self, transactions: Vec<Bytes>) -> Result<Vec<Submission>, ClientError> {
        self.call(|chain| transactions.iter().map(|bytes| self.take(chain, bytes)).collect()).await
    }

    async fn next_nonce(&self, address: &str) -> Result<u64, ClientError> {
        let count = |chain: &mut Chain| {
            let final_height = chain.nodes[self.index].height;
            let own =
                chain.history.transfers.iter().filter(|one| ADDRESSES[usize::from(one.account)] == address);
            own.filter(|transfer| transfer.height.is_some_and(|height| height <= final_height)).count() as u64
        };
        self.call(count).await
    }

    fn max_batch(&self) -> usize {
        100
    }
}

#[async_trait]
impl Sender for Client {
    fn node_name(&self) -> &str {
        &self.name
    }

    async fn send(&self, _: usize) -> Result<Id, ClientError> {
        let sent_ms = now_ms();
        let transfer = self.call(|chain| chain.make_transfer(self.index, sent_ms, now_ms())).await?;
        match transfer.fate.error() {
            None => Ok(id(transfer.account, transfer.nonce)),
            Some(message) => Err(ClientError::Refused {
                node: self.name.clone(),
                call: "send",
                message: message.to_owned().into(),
            }),
        }
    }
}
