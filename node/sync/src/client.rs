//! Sends questions to peers, and matches each answer to its question.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use netsplit_bft::{Misbehaviour, PeerId};
use netsplit_net::{Class, NetHandle};
use parking_lot::Mutex;
use rand::seq::SliceRandom as _;
use tokio::sync::oneshot;
use tracing::warn;

use crate::wire::{Answer, LONG_POLL, ProofMessage, Question};
use netsplit_node_runtime::metrics::Metrics;

type Open = HashMap<(PeerId, u64), oneshot::Sender<Answer>>;

/// A client that tracks the open questions to all peers.
pub struct Client {
    pub net: NetHandle,
    metrics: Arc<Metrics>,
    open: Mutex<Open>,
}

impl Client {
    /// Creates a client. Answers reach it through [`crate::serve`] or [`crate::light::read`].
    pub fn new(net: NetHandle, metrics: Arc<Metrics>) -> Arc<Self> {
        Arc::new(Self { net, metrics, open: Mutex::default() })
    }

    /// Returns the peers that answer questions, in random order.
    pub(crate) fn servers(&self) -> Vec<PeerId> {
        let mut peers = self.net.servers();
        peers.shuffle(&mut rand::rng());
        peers
    }

    /// Sends a question to a peer and returns its answer, or `None` if no answer arrives in time.
    pub async fn ask(&self, peer: PeerId, question: Question) -> Option<Answer> {
        let number = rand::random();
        let (reply, answer) = oneshot::channel();
        self.open.lock().retain(|_, reply| !reply.is_closed());
        self.open.lock().insert((peer, number), reply);
        self.net.send(&peer, Class::Bulk, ProofMessage::Question(number, question).to_bytes()).ok()?;
        tokio::time::timeout(2 * (LONG_POLL + self.net.round_trip(&peer)), answer).await.ok()?.ok()
    }

    pub(crate) fn answered(&self, peer: PeerId, number: u64, answer: Answer) {
        if let Some(reply) = self.open.lock().remove(&(peer, number)) {
            // The asker may have given up.
            reply.send(answer).ok();
        }
    }

    pub(crate) fn blame(&self, peer: &PeerId, what: &str, error: &dyn Display) {
        warn!(%peer, what, %error, "peer sent a forged proof");
        self.metrics.misbehaved(Misbehaviour::ForgedProof);
        self.net.ban(peer);
    }
}
