//! A light node, which verifies headers by their commits and accounts by their proofs. It trusts the genesis
//! and two thirds of the validators, but no peer.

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

/// The number of headers that are kept for the API, at about 250 bytes each.
pub const KEPT_HEADERS: usize = 8192;
/// The number of peers that are sent the same question or transaction at once, so that a silent peer causes
/// no delay.
const AT_ONCE: usize = 3;
/// How long to wait for the header that contains the state root of a proof.
const NEXT_HEADER: Duration = Duration::from_secs(4);

/// The state of a light node, and its client for querying full nodes.
pub struct Light {
    pub feed: Feed,
    client: Arc<Client>,
    is_catching_up: AtomicBool,
    /// A semaphore that keeps the number of open questions to each peer within that peer's limit.
    questions: Semaphore,
}

/// Dispatches the frames from all peers to discovery and to the client. Returns when the network stops.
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
    /// Creates a light node that has no header yet.
    pub fn new(feed: Feed, client: Arc<Client>) -> Self {
        Self { feed, client, is_catching_up: AtomicBool::new(false), questions: Semaphore::new(MAX_OPEN / 2) }
    }

    /// Returns the height of the newest verified header.
    pub fn height(&self) -> Height {
        *self.feed.head().borrow()
    }

    /// Returns the height of the oldest header that is kept.
    pub fn first_height(&self) -> Height {
        self.feed.first().unwrap_or(1)
    }

    /// Returns whether the last answer contained many new headers, which means that the node is catching up.
    pub fn is_catching_up(&self) -> bool {
        self.is_catching_up.load(Ordering::Relaxed)
    }

    /// Fetches and verifies an account, and returns it with the height of the state that it is from. Returns
    /// `None` if no peer provides a proof.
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
        // Reject an outdated value, because it would have a valid proof too.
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

    /// Forwards transactions to a few full nodes. Returns false if they could not be sent to any peer.
    pub fn hand_on(&self, transactions: &[Arc<SignedTransaction>]) -> bool {
        let frames = netsplit_node_relay::wire::stem(transactions);
        let takes = |peer: &&PeerId| {
            frames.iter().all(|frame| self.client.net.send(peer, Class::Relay, frame.clone()).is_ok())
        };
        self.client.servers().iter().filter(takes).take(AT_ONCE).count() > 0
    }
}
