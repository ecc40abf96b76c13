//! A light node: it verifies headers by their commits, and accounts by their proofs. It trusts the genesis and
//! two thirds of the validators, and no peer.

mod headers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use netsplit_bft::PeerId;
use netsplit_core::ledger::{Account, account_key};
use netsplit_core::{Address, Height, SignedTransaction, decode};
use netsplit_net::{Class, Inbound, NetEvent};
use tokio::sync::Semaphore;

use crate::api::LightService;
use crate::discovery::Gossip;
use crate::feed::Feed;
use crate::http::Watched;
use crate::proofs::Client;
use crate::proofs::wire::{Answer, MAX_OPEN, ProofMessage, Question};
use crate::relay;
use crate::scrape::Reading;
use crate::services::Services;
use crate::setup::Setup;

/// Headers kept for the API, some 250 bytes each.
const KEPT: usize = 8192;
/// Peers that get one question or transaction at a time, so that a silent one delays nothing.
const AT_ONCE: usize = 3;
/// For the header that has a proof's root.
const NEXT_HEADER: Duration = Duration::from_secs(4);

pub(crate) struct Light {
    pub feed: Feed,
    client: Arc<Client>,
    is_catching_up: AtomicBool,
    /// Keeps the questions to each peer within its limit.
    questions: Semaphore,
}

pub(crate) async fn run(setup: &Setup) -> anyhow::Result<()> {
    let feed = Feed::keeping(KEPT, 0);
    let (mut services, listeners, inbound) = Services::start(setup, feed.head()).await?;
    let client = Client::new(services.about.net.clone(), services.metrics.clone());
    let light = Arc::new(Light {
        feed,
        client: client.clone(),
        is_catching_up: AtomicBool::new(false),
        questions: Semaphore::new(MAX_OPEN / 2),
    });
    services.spawn("reading frames", read(inbound, services.gossip.clone(), client));
    services.spawn("following headers", headers::Follower::open(setup, &services, light.clone())?.run());
    services
        .serve(
            listeners,
            (
                LightService::new(light.clone(), services.about.clone(), setup.stop.clone()),
                tonic::service::Routes::default(),
            ),
            light,
        )
        .await;
    let ended = services.watch().await;
    services.stop().await;
    ended
}

async fn read(mut inbound: Inbound, gossip: Gossip, client: Arc<Client>) -> anyhow::Result<()> {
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
    pub(crate) fn height(&self) -> Height {
        *self.feed.head().borrow()
    }

    pub(crate) fn first_height(&self) -> Height {
        self.feed.first().unwrap_or(1)
    }

    pub(crate) fn is_catching_up(&self) -> bool {
        self.is_catching_up.load(Ordering::Relaxed)
    }

    /// With the height after which it held; `None` if no peer proves it.
    pub(crate) async fn account(&self, address: &Address) -> Option<(Account, Height)> {
        let (key, _turn) = (account_key(address), self.questions.acquire().await.ok()?);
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
    pub(crate) fn hand_on(&self, transactions: &[Arc<SignedTransaction>]) -> bool {
        let frames = relay::wire::stem(transactions);
        let takes = |peer: &&PeerId| {
            frames.iter().all(|frame| self.client.net.send(peer, Class::Relay, frame.clone()).is_ok())
        };
        self.client.servers().iter().filter(takes).take(AT_ONCE).count() > 0
    }
}

#[tonic::async_trait]
impl Watched for Light {
    async fn is_ready(&self) -> Option<bool> {
        Some(self.height() > 0 && !self.is_catching_up())
    }

    async fn reading(&self) -> Reading {
        Reading { height: self.height(), first_height: self.first_height(), ..Reading::default() }
    }
}
