//! A light node: it verifies headers by their commits, and accounts by their proofs. It trusts the genesis and
//! two thirds of the validators, and no peer.

mod headers;
mod trust;

pub use headers::Follower;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use netsplit_bft::PeerId;
use netsplit_core::ledger::{Account, account_key};
use netsplit_core::{Address, Height, SignedTransaction, decode};
use netsplit_net::{Class, Inbound, NetEvent};
use tokio::sync::Semaphore;

use crate::Client;
use crate::wire::{Answer, MAX_OPEN, ProofMessage, Question};
use netsplit_node_peers::Gossip;
use netsplit_node_runtime::feed::Feed;

/// Headers kept for the API, some 250 bytes each.
pub const KEPT_HEADERS: usize = 8192;
/// Peers that get one question or transaction at a time, so that a silent one delays nothing.
const AT_ONCE: usize = 3;
/// For the header that has a proof's root.
const NEXT_HEADER: Duration = Duration::from_secs(4);

/// What a light node knows, and its way to the full nodes.
pub struct Light {
    pub feed: Feed,
    client: Arc<Client>,
    is_catching_up: AtomicBool,
    /// Keeps the questions to each peer within its limit.
    questions: Semaphore,
}

/// Hands the frames of all peers to discovery and to the client. Ends with the network.
pub async fn read(mut inbound: Inbound, gossip: Gossip, client: Arc<Client>) -> anyhow::Result<()> {
    while let Some(event) = inbound.next().await {
        if let NetEvent::Frame(frame) = event
            && !gossip.takes(&frame)
            && let Some(ProofMessage::Answer(number, answer)) = ProofMessage::from_bytes(&frame.bytes)
        {
            client.answered(frame.peer, number, answer);
        }
    }
    Ok(())
}

impl Light {
    /// One that has no header yet.
    pub fn new(feed: Feed, client: Arc<Client>) -> Self {
        Self { feed, client, is_catching_up: AtomicBool::new(false), questions: Semaphore::new(MAX_OPEN / 2) }
    }

    /// Of the newest verified header.
    pub fn height(&self) -> Height {
        *self.feed.head().borrow()
    }

    /// Of the oldest header that it keeps.
    pub fn first_height(&self) -> Height {
        self.feed.first().unwrap_or(1)
    }

    /// Whether the last answer has brought many headers.
    pub fn is_catching_up(&self) -> bool {
        self.is_catching_up.load(Ordering::Relaxed)
    }

    /// With the height after which it held; `None` if no peer proves it.
    pub async fn account(&self, address: &Address) -> Option<(Account, Height)> {
        let key = account_key(address);
        let _turn = self.questions.acquire().await.ok()?;
        let answers = stream::iter(self.client.servers())
            .map(|peer| self.proven_by(peer, &key))
            .buffer_unordered(AT_ONCE);
        answers.filter_map(std::future::ready).next().await
    }

    async fn proven_by(&self, peer: PeerId, key: &[u8]) -> Option<(Account, Height)> {
        let known = self.height();
        let Answer::Value(proven) = self.client.ask(peer, Question::Value { key: key.to_vec() }).await?
        else {
            return None;
        };
        // An old value has a true proof, too.
        let next = proven.height.checked_add(1).filter(|next| *next >= known)?;
        tokio::time::timeout(NEXT_HEADER, self.feed.head().wait_for(|head| *head >= next))
            .await
            .ok()?
            .ok()?;
        if !proven.holds(key, &self.feed.get(next)?.state_root) {
            self.client.blame(&peer, "account", &format_args!("header {next} has another state root"));
            return None;
        }
        let account = proven.value.map_or(Ok(Account::default()), |bytes| decode("account", &bytes));
        Some((account.ok()?, proven.height))
    }

    /// False if no peer takes them.
    pub fn hand_on(&self, transactions: &[Arc<SignedTransaction>]) -> bool {
        let frames = netsplit_node_relay::wire::stem(transactions);
        let takes = |peer: &&PeerId| {
            frames.iter().all(|frame| self.client.net.send(peer, Class::Relay, frame.clone()).is_ok())
        };
        self.client.servers().iter().filter(takes).take(AT_ONCE).count() > 0
    }
}
