//! Proof-of-work consensus. Each miner hashes at its configured rate, so that many miners can share a machine
//! fairly.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netsplit_bft::{Application as _, Fatal, Misbehaviour, RoundState, TimerId};
use netsplit_chain::{CheckedBlock, InvalidBlock};
use netsplit_config::Attack;
use netsplit_core::ledger::WorkRules;
use netsplit_core::{Commit, Hash, PublicKey, SignedTransaction, error_chain};
use netsplit_net::{Class, NetEvent, NetHandle};
use netsplit_pow::{Config, Engine, Message, Strategy};
use netsplit_proto::node as wire;
use netsplit_store::{Store, StoreError};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::{Consensus, Stimulus};
use crate::engine::application::ChainApplication;
use crate::engine::inbox::Inbox;
use netsplit_node_relay::admission::Accepted;
use netsplit_node_runtime::setup::Setup;

const SLICE: Duration = Duration::from_millis(10);
/// The longest period whose hashes are computed in one step. A miner that was paused for longer does not make
/// up for the rest.
const LONGEST_SLICE: Duration = Duration::from_millis(200);
/// The longest time for which a miner postpones mining in order to read waiting frames. The limit keeps a
/// flood of frames from stopping it.
const FOR_FRAMES: Duration = Duration::from_secs(2);
/// How long a miner that has no blocks yet waits for all of its configured peers. The slowest peer may be the
/// one that has the chain.
const FOR_ALL_PEERS: Duration = Duration::from_secs(10);

pub(crate) struct Host<S> {
    pub app: ChainApplication<S>,
    pub net: NetHandle,
    /// The channel that hands transactions to the relay.
    pub accepted: mpsc::Sender<Accepted>,
}

pub(crate) struct Pow<S> {
    engine: Engine<S, Host<S>>,
    miner: PublicKey,
    hashes_per_second: u32,
    /// The number of peers that are needed before mining starts. A node that started alone would finalize a
    /// chain of its own.
    first_peers: usize,
    listed_peers: usize,
    /// The time up to which the hashing budget has been spent.
    mined_until: Instant,
    /// Whether the node was far behind its peers at the last tick.
    was_behind: bool,
}

fn fatal(error: StoreError) -> Fatal {
    Fatal::Store(error.into())
}

impl<S: Store> Pow<S> {
    pub(crate) fn open(setup: &Setup, rules: WorkRules, mut host: Host<S>) -> Result<Self, Fatal> {
        let node = &setup.config;
        let miner = setup.identity.node.public();
        let strategy = match node.byzantine {
            Some(Attack::Selfish) => Strategy::Selfish,
            Some(Attack::Majority) => Strategy::Majority,
            _ => Strategy::Honest,
        };
        // Keep enough old states, because headers contain the roots of states that are this old.
        host.app.retention.states = host.app.retention.states.max(2 * rules.final_depth + 1);
        host.app.proposer = Some(miner);
        let config = Config { rules, block_time_ms: setup.genesis.consensus.block_time_ms, miner, strategy };
        Ok(Self {
            engine: Engine::open(config, host.app.chain.clone(), host).map_err(fatal)?,
            miner,
            hashes_per_second: node.hashes_per_second.unwrap_or(0),
            first_peers: node.peer.peers.len().div_ceil(2).max(node.peer.discovery.is_some().into()),
            listed_peers: node.peer.peers.len(),
            mined_until: Instant::now(),
            was_behind: false,
        })
    }

    fn mine(&mut self, inbox: &mut Inbox) -> Result<(), StoreError> {
        let Some(one_hash) = Duration::from_secs(1).checked_div(self.hashes_per_second) else {
            return Ok(());
        };
        inbox.set_timer(TimerId(0), SLICE);
        // Read waiting frames first, because they may announce a better tip. A slow miner that read only one
        // frame in each slice would finalize its own branch.
        if inbox.has_frames() && self.mined_until.elapsed() < FOR_FRAMES {
            return Ok(());
        }
        let hashes = |time: Duration| time.div_duration_f64(one_hash) as u32;
        let due = hashes(self.mined_until.elapsed());
        self.mined_until += one_hash * due;
        let is_patient = self.engine.host.app.started.elapsed() < FOR_ALL_PEERS;
        let needed_peers =
            if is_patient { self.first_peers.max(self.listed_peers) } else { self.first_peers };
        if self.engine.tip().is_none() && self.engine.heard_peers() < needed_peers {
            return Ok(());
        }
        self.engine.mine(due.min(hashes(LONGEST_SLICE) + 1).into())
    }

    fn tick(&mut self) {
        self.engine.tick();
        let is_behind = self.engine.is_behind();
        if is_behind && !self.was_behind {
            warn!("peers are far ahead: no block is mined until one of them has sent the missing ones");
        }
        self.was_behind = is_behind;
    }

    fn receive(&mut self, peer: &PublicKey, frame: &[u8]) -> Result<(), StoreError> {
        let host = &self.engine.host;
        let Some(message) = Message::from_bytes(frame) else {
            host.app.metrics.malformed.inc();
            return Ok(());
        };
        host.app.metrics.messages.with_label_values(&[message.kind()]).inc();
        if matches!(message, Message::Tip { .. }) {
            host.net.commend(peer);
        }
        self.engine.receive(peer, message)
    }
}

impl<S: Store> Consensus for Pow<S> {
    fn handle(&mut self, event: Stimulus, inbox: &mut Inbox) -> Result<(), Fatal> {
        let before = self.engine.counts;
        match event {
            Stimulus::Boot | Stimulus::Timer(_) => self.mine(inbox).map_err(fatal)?,
            Stimulus::Net(NetEvent::PeerUp(peer)) => self.engine.peer_up(peer),
            Stimulus::Net(NetEvent::PeerDown(peer)) => self.engine.peer_down(&peer),
            Stimulus::Net(NetEvent::Frame(frame)) => {
                self.receive(&frame.peer, &frame.bytes).map_err(fatal)?;
            }
            Stimulus::Tick => self.tick(),
            // Proof of work always reports a lag of 0, so it never fetches a snapshot.
            Stimulus::Restore(_) => {}
        }
        let metrics = &self.engine.host.app.metrics;
        let counts = self.engine.counts;
        metrics.hashes.inc_by(counts.hashes - before.hashes);
        metrics.stale_blocks.inc_by(counts.stale - before.stale);
        metrics.difficulty.set(self.engine.difficulty().into());
        Ok(())
    }

    fn state(&self) -> RoundState {
        RoundState {
            height: self.engine.tip().map_or(self.engine.host.app.height(), |tip| tip.height) + 1,
            round: None,
            step: "mine",
            proposer: self.miner,
            prevote_power: 0,
            precommit_power: 0,
            total_power: 1,
            locked_round: None,
            valid_round: None,
            peers: self.engine.peers(),
            best_peer_height: 0,
            guard_refusals: 0,
        }
    }

    fn details(&self) -> wire::Status {
        let bytes = |id: Hash| Bytes::copy_from_slice(id.as_bytes());
        let unfinal = self.engine.unfinal().map(|checked| {
            let header = &checked.block().header;
            wire::MinedBlock {
                height: header.height,
                id: bytes(checked.id()),
                parent: bytes(header.parent),
                miner: header.proposer.to_string(),
                transaction_count: checked.transaction_ids().len() as u32,
            }
        });
        wire::Status {
            unfinal: unfinal.collect(),
            tip_id: self.engine.tip().map_or_default(|tip| bytes(tip.id())),
            hashes: self.engine.counts.hashes,
            attack_acts: self.engine.counts.withheld,
            ..wire::Status::default()
        }
    }
}

impl<S: Store> netsplit_pow::Host for Host<S> {
    fn now_ms(&self) -> u64 {
        (self.app.clock)()
    }

    fn uptime_ms(&self) -> u64 {
        self.app.uptime_ms()
    }

    fn send(&mut self, to: &PublicKey, message: &Message) {
        if self.net.send(to, Class::Consensus, message.to_bytes()).is_err() {
            self.app.metrics.dropped(Class::Consensus);
        }
    }

    fn blame(&mut self, peer: &PublicKey, error: &InvalidBlock) {
        warn!(%peer, error = error_chain(error), "invalid block");
        self.app.metrics.misbehaved(Misbehaviour::WrongBody);
        self.net.ban(peer);
    }

    fn take(&self) -> Vec<Arc<SignedTransaction>> {
        let limits = self.app.chain.limits();
        self.app.pool.take(limits.max_block_transactions, limits.max_block_bytes)
    }

    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>> {
        self.app.waiting(short_id)
    }

    fn has_relayed(&self, id: &Hash) -> bool {
        // Assume a long round trip, because a second request costs a miner more than a few extra bytes do.
        self.app.has_relayed(id, Duration::from_millis(200))
    }

    fn switched(&mut self, undone: &[&CheckedBlock], done: &[&CheckedBlock]) -> Result<(), StoreError> {
        let ChainApplication { chain, pool, metrics, .. } = &self.app;
        for checked in done {
            pool.decided(
                checked.block().header.height,
                checked.transaction_ids(),
                &checked.block().transactions,
            );
        }
        if undone.is_empty() {
            return Ok(());
        }
        let transactions = undone.iter().flat_map(|checked| checked.block().transactions.iter().cloned());
        let ids = pool.take_back(transactions.collect(), |signer| chain.account_at_tip(signer))?;
        info!(depth = undone.len(), returned = ids.len(), "reorganised");
        metrics.reorganisations.observe(undone.len() as f64);
        metrics.undone.inc_by(ids.len() as u64);
        if self.accepted.try_send(Accepted { from: None, ids, stem: Vec::new() }).is_err() {
            metrics.relay_dropped.inc();
        }
        Ok(())
    }

    fn finalize(&mut self, block: CheckedBlock, commit: &Commit) -> Result<(), StoreError> {
        self.app.finalize(block, commit)
    }
}
