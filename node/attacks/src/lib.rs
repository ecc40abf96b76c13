//! A node that attacks its own testnet (see `docs/built-in-chain/attacks.md`). The attacker is a correct node
//! whose outgoing frames are intercepted, so only the mining strategies are implemented outside this crate.
//! It attacks only nodes that have proven that they run the same chain.
//!
//! The operator counts an attacker's actions in `operator/engine/src/attacks.rs`, and scores spies in
//! `operator/chains/builtin/src/spies.rs`.

mod flood;
mod forge;
mod identities;
mod spy;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netsplit_bft::PeerId;
use netsplit_config::Attack;
use netsplit_core::{Hash, SecretKey};
use netsplit_net::{Class, Inbound, Interceptor, NetHandle, SendError};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};

use netsplit_node_runtime::feed::Feed;
use netsplit_node_runtime::setup::Setup;
use netsplit_node_runtime::tasks::Tasks;

/// The delay that the `slow` attack adds to each frame. It is just below the time for which a peer waits for
/// a value sync response.
const DELAY: Duration = Duration::from_millis(900);
const MAX_DELAYED: usize = 4096;
const BOAST_EVERY: Duration = Duration::from_millis(500);

type Delayed = (Instant, PeerId, Class, Bytes);

/// Carries out the attack that the node's configuration specifies.
#[derive(Debug)]
pub struct Attacker {
    spy: spy::Spy,
    attack: Attack,
    chain_id: Hash,
    validator: Option<SecretKey>,
    /// A network handle that bypasses the interceptor.
    net: NetHandle,
    feed: Arc<Feed>,
    delayed: mpsc::Sender<Delayed>,
    has_begun: AtomicBool,
    acts: AtomicU64,
}

impl Attacker {
    /// Starts the configured attack. Returns `None` if the node is honest.
    pub fn start(
        setup: &Setup,
        feed: &Arc<Feed>,
        net: &NetHandle,
        tasks: &mut Tasks,
        inbound: &mut Inbound,
    ) -> Option<Arc<Self>> {
        let (delayed, due) = mpsc::channel(MAX_DELAYED);
        let attacker = Arc::new(Self {
            attack: setup.config.byzantine.clone()?,
            spy: spy::Spy::default(),
            chain_id: setup.parts.chain_id,
            validator: setup.identity.validator.clone(),
            net: net.clone(),
            feed: feed.clone(),
            delayed,
            has_begun: AtomicBool::new(false),
            acts: AtomicU64::new(0),
        });
        if attacker.attack == Attack::Spy {
            let (onward, heard) = mpsc::channel(1);
            tasks.spawn(
                "the spy",
                spy::listen(attacker.clone(), std::mem::replace(&mut inbound.relay, heard), onward),
            );
        }
        let own = attacker.clone();
        let config = setup.config.clone();
        let genesis = setup.genesis.clone();
        tasks.spawn("the attack", async move {
            own.begin().await?;
            match &own.attack {
                Attack::Equivocate | Attack::Spy | Attack::Selfish | Attack::Majority | Attack::Leech => {}
                Attack::Lie | Attack::Withhold => own.boast().await,
                Attack::Slow => own.send_late(due).await,
                Attack::Flood => flood::run(&own).await,
                Attack::Sybil { identities } => {
                    identities::run(&own, config, &genesis, *identities, None).await?;
                }
                Attack::Eclipse { identities, victim } => {
                    identities::run(&own, config, &genesis, *identities, Some(victim)).await?;
                }
            }
            Ok(())
        });
        Some(attacker)
    }

    /// Waits for a block that was made after this node started, and then enables the attack. The node is
    /// honest until then, because a testnet is only up once all of its nodes have such a block.
    async fn begin(&self) -> anyhow::Result<()> {
        let started_ms = netsplit_node_runtime::clock::system_clock()();
        self.feed
            .head()
            .wait_for(|head| self.feed.get(*head).is_some_and(|block| block.time_ms >= started_ms))
            .await?;
        warn!(attack = ?self.attack, "this node attacks its testnet from now on");
        self.has_begun.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the number of hostile actions so far.
    pub fn acts(&self) -> u64 {
        self.acts.load(Ordering::Relaxed)
    }

    /// Returns the sightings that a spy has recorded since the last call.
    pub fn take_sightings(&self) -> Vec<netsplit_proto::node::Sighting> {
        self.spy.take()
    }

    fn count(&self) {
        self.acts.fetch_add(1, Ordering::Relaxed);
    }

    fn height(&self) -> u64 {
        *self.feed.head().borrow()
    }

    fn strike(&self, peer: &PeerId, class: Class, bytes: Bytes) {
        match self.net.send(peer, class, bytes) {
            Ok(()) => self.count(),
            Err(error) => debug!(%peer, %error, "frame of the attack not sent"),
        }
    }

    /// Repeatedly claims a very large height, so that peers ask this node for blocks.
    async fn boast(&self) {
        loop {
            for peer in self.net.connected() {
                self.strike(&peer, Class::Consensus, forge::boast(self.height()));
            }
            sleep(BOAST_EVERY).await;
        }
    }

    async fn send_late(&self, mut delayed: mpsc::Receiver<Delayed>) {
        while let Some((due, peer, class, bytes)) = delayed.recv().await {
            sleep_until(due).await;
            self.strike(&peer, class, bytes);
        }
    }
}

impl Interceptor for Attacker {
    fn send(&self, peer: &PeerId, class: Class, bytes: Bytes) -> Result<(), SendError> {
        let forged = match &self.attack {
            _ if !self.has_begun.load(Ordering::Relaxed) => None,
            Attack::Flood | Attack::Spy | Attack::Selfish | Attack::Majority => None,
            Attack::Slow => {
                return self
                    .delayed
                    .try_send((Instant::now() + DELAY, *peer, class, bytes))
                    .map_err(|_| SendError::QueueFull);
            }
            Attack::Equivocate => self
                .validator
                .as_ref()
                .filter(|_| class == Class::Consensus)
                .and_then(|key| forge::equivocate(&bytes, key, &self.chain_id)),
            Attack::Leech => forge::leech(&bytes).map(|refusal| vec![refusal]),
            Attack::Lie => (class == Class::Bulk).then(|| forge::lie(&bytes)).flatten().map(|lie| vec![lie]),
            Attack::Withhold | Attack::Sybil { .. } | Attack::Eclipse { .. } => {
                forge::withhold(class, &bytes)
            }
        };
        let Some(frames) = forged else { return self.net.send(peer, class, bytes) };
        for frame in frames {
            self.strike(peer, class, frame);
        }
        Ok(())
    }
}
