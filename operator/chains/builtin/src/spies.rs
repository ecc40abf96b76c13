//! Scores the spies of a testnet with the first-spy estimator. The spies pool their sightings, and guess that
//! a transfer originated at the peer from which any of them first heard of it.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use async_trait::async_trait;
use bytes::Bytes;
use netsplit_chain_api::{
    BlockStream, BlocksQuery, ChainClient, ClientError, Id, NodeState, Submission, Submitter,
};
use netsplit_plan::experiment::Guesses;
use parking_lot::Mutex;

use crate::client::NetsplitClient;

const ASK_EVERY: Duration = Duration::from_millis(500);
/// The time after a transfer's first sighting within which all spies have been polled again.
const SETTLED: Duration = Duration::from_secs(1);
/// The time after which a transfer that no spy has heard of is forgotten. It may have gone straight into a
/// block.
const FORGOTTEN: Duration = Duration::from_secs(30);
/// The maximum number of transfers that are waiting to be scored. Further transfers are not scored.
const MAX_OPEN: usize = 100_000;

/// A record of the peer from which a spy first heard of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sighting {
    pub transaction: Id,
    /// The peer's [`netsplit_chain_api::NodeState::identity`].
    pub peer: String,
    /// The time of the sighting, in Unix microseconds.
    pub time_us: u64,
}

pub(crate) struct Spies {
    clients: Vec<NetsplitClient>,
    score: Mutex<Score>,
}

#[derive(Default)]
struct Score {
    /// The identity of the node that accepted each transfer.
    origins: HashMap<Id, (Instant, Arc<str>)>,
    earliest: HashMap<Id, (Instant, Sighting)>,
    guesses: Guesses,
}

impl Spies {
    pub(crate) fn new(clients: Vec<NetsplitClient>) -> Arc<Self> {
        Arc::new(Self { clients, score: Mutex::default() })
    }

    /// Wraps a client of the load, so that it records the true origin of each transfer.
    pub(crate) fn record_origins(
        self: &Arc<Self>,
        client: Arc<dyn Submitter>,
        identity: String,
    ) -> Arc<dyn Submitter> {
        if self.clients.is_empty() {
            client
        } else {
            Arc::new(Origin { client, identity: identity.into(), spies: Arc::clone(self) })
        }
    }
}

#[async_trait]
impl netsplit_chain_api::Spies for Spies {
    fn guesses(&self) -> Guesses {
        self.score.lock().guesses
    }

    async fn follow(self: Arc<Self>) {
        while !self.clients.is_empty() {
            tokio::time::sleep(ASK_EVERY).await;
            let answers =
                futures::future::join_all(self.clients.iter().map(NetsplitClient::take_sightings)).await;
            // A spy that is down has heard nothing.
            self.score.lock().add(answers.into_iter().flatten().flatten(), Instant::now());
        }
    }
}

impl Score {
    fn add(&mut self, sightings: impl Iterator<Item = Sighting>, now: Instant) {
        for seen in sightings {
            let (_, earliest) = self.earliest.entry(seen.transaction).or_insert_with(|| (now, seen.clone()));
            if seen.time_us < earliest.time_us {
                *earliest = seen;
            }
        }
        for (id, (_, guess)) in self.earliest.extract_if(|_, (since, _)| now >= *since + SETTLED) {
            if let Some((_, origin)) = self.origins.remove(&id) {
                self.guesses.all += 1;
                self.guesses.right += u64::from(*origin == guess.peer);
            }
        }
        self.origins.retain(|_, (since, _)| now < *since + FORGOTTEN);
    }
}

struct Origin {
    client: Arc<dyn Submitter>,
    identity: Arc<str>,
    spies: Arc<Spies>,
}

#[async_trait]
impl Submitter for Origin {
    async fn submit(&self, transactions: Vec<Bytes>) -> Result<Vec<Submission>, ClientError> {
        let submissions = self.client.submit(transactions).await?;
        let origins = &mut self.spies.score.lock().origins;
        for submission in &submissions {
            if let Submission::Accepted(id) = submission
                && origins.len() < MAX_OPEN
            {
                origins.entry(*id).or_insert_with(|| (Instant::now(), Arc::clone(&self.identity)));
            }
        }
        Ok(submissions)
    }

    async fn next_nonce(&self, address: &str) -> Result<u64, ClientError> {
        self.client.next_nonce(address).await
    }

    fn max_batch(&self) -> usize {
        self.client.max_batch()
    }
}

#[async_trait]
impl ChainClient for Origin {
    fn node(&self) -> &str {
        self.client.node()
    }

    async fn status(&self) -> Result<NodeState, ClientError> {
        self.client.status().await
    }

    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
        self.client.blocks(query).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_sighting_counts_once_also_if_it_is_reported_later() {
        let (mut score, now) = (Score::default(), Instant::now());
        let seen =
            |id, peer: &str, time_us| Sighting { transaction: Id([id; 32]), peer: peer.to_owned(), time_us };
        score.origins.extend([1, 2].map(|id| (Id([id; 32]), (now, "origin".into()))));
        score.add([seen(1, "other", 9), seen(2, "other", 5), seen(3, "origin", 5)].into_iter(), now);
        score.add([seen(1, "origin", 8)].into_iter(), now + SETTLED);
        score.add([seen(2, "origin", 6)].into_iter(), now + FORGOTTEN);
        assert_eq!(score.guesses, Guesses { all: 2, right: 1 });
    }
}
