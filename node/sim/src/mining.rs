//! Runs a scenario under proof of work, in steps of 10 ms. The validators' powers serve as hash rates. The
//! Byzantine node mines selfishly and sends blocks without valid work.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use netsplit_chain::{Chain, CheckedBlock, InvalidBlock};
use netsplit_core::ledger::WorkRules;
use netsplit_core::{Action, Commit, Hash, Height, PublicKey, Seal, SignedTransaction, TransactionBody};
use netsplit_pow::{Config, Engine, Host, Message, Strategy};
use netsplit_store::{MemoryStore, StoreError};

use crate::network::Network;
use crate::node::{peer_id, validator, validator_key};
use crate::scenario::ACCOUNTS;
use crate::world::HEIGHTS;
use crate::{Micros, Outcome, SECOND, Scenario};

const STEP: Micros = 10_000;
const BOUND: Micros = 400 * SECOND;
/// The number of transfers from each account. Every node knows them, and each must become final exactly once.
const TRANSFERS: u64 = 4;

type SimChain = Arc<Chain<Arc<MemoryStore>>>;

#[derive(Default)]
struct Shared {
    /// The current time according to a correct clock.
    now_ms: u64,
    /// The current offset of each node's clock.
    off_ms: Vec<i64>,
    transfers: Vec<Arc<SignedTransaction>>,
    sent: Vec<(usize, PublicKey, Message)>,
    finals: BTreeMap<Height, Hash>,
    byzantine: Option<PublicKey>,
    out: Outcome,
}

struct SimHost {
    node: usize,
    chain: SimChain,
    shared: Rc<RefCell<Shared>>,
}

impl Host for SimHost {
    fn now_ms(&self) -> u64 {
        let shared = self.shared.borrow();
        shared.now_ms.saturating_add_signed(shared.off_ms[self.node])
    }

    fn uptime_ms(&self) -> u64 {
        self.shared.borrow().now_ms
    }

    fn send(&mut self, to: &PublicKey, message: &Message) {
        self.shared.borrow_mut().sent.push((self.node, *to, message.clone()));
    }

    fn blame(&mut self, peer: &PublicKey, error: &InvalidBlock) {
        let shared = &mut *self.shared.borrow_mut();
        shared.out.evidence += 1;
        if shared.byzantine != Some(*peer) {
            shared.out.failure =
                Some(format!("blame: node {} has refused an honest block: {error}", self.node));
        }
    }

    /// Returns the transfers that have arrived. One arrives each second, so that forks contain different
    /// ones.
    fn take(&self) -> Vec<Arc<SignedTransaction>> {
        let arrived = (self.uptime_ms() - self.chain.genesis_time_ms()) / 1000;
        self.shared.borrow().transfers.iter().take(arrived as usize).cloned().collect()
    }

    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>> {
        self.take().into_iter().find(|one| one.id().short() == short_id && short_id % 8 != self.node as u64)
    }

    fn has_relayed(&self, _: &Hash) -> bool {
        true
    }

    fn switched(&mut self, undone: &[&CheckedBlock], _: &[&CheckedBlock]) -> Result<(), StoreError> {
        self.shared.borrow_mut().out.changes += u64::from(!undone.is_empty());
        Ok(())
    }

    fn finalize(&mut self, block: CheckedBlock, commit: &Commit) -> Result<(), StoreError> {
        let shared = &mut *self.shared.borrow_mut();
        if *shared.finals.entry(commit.height).or_insert(commit.block) != commit.block {
            shared.out.failure = Some(format!("fork at height {}: node {}", commit.height, self.node));
        }
        shared.out.trace = shared.out.trace.rotate_left(7) ^ commit.block.short();
        self.chain.commit(block, commit).map(drop)
    }
}

struct World {
    scenario: Scenario,
    rules: WorkRules,
    shared: Rc<RefCell<Shared>>,
    network: Network,
    engines: Vec<Engine<Arc<MemoryStore>, SimHost>>,
    /// The sender, receiver and bytes of each frame in flight, keyed by arrival time and sequence number.
    in_flight: BTreeMap<(Micros, u64), (usize, usize, Bytes)>,
}

pub fn run(mut scenario: Scenario, rules: WorkRules) -> Outcome {
    let genesis = scenario.genesis();
    let transfer = |nonce, from| {
        let body = TransactionBody {
            chain_id: genesis.chain_id,
            nonce,
            fee: 1,
            gas_limit: 0,
            action: Action::Transfer { to: validator(0), amount: 5 },
        };
        Arc::new(SignedTransaction::sign(&body, validator_key(from)))
    };
    let shared = Rc::new(RefCell::new(Shared {
        now_ms: genesis.time_ms,
        off_ms: scenario.clocks_off_ms.clone(),
        transfers: (0..TRANSFERS).flat_map(|nonce| ACCOUNTS.map(move |from| transfer(nonce, from))).collect(),
        byzantine: scenario.byzantine.map(peer_id),
        out: Outcome { seed: scenario.seed, ..Outcome::default() },
        ..Shared::default()
    }));
    let links = scenario.rng.fork();
    let ended = World {
        network: Network::new(&scenario, links),
        scenario,
        rules,
        shared: Rc::clone(&shared),
        engines: Vec::new(),
        in_flight: BTreeMap::new(),
    }
    .run();
    let out = shared.take().out;
    Outcome { failure: out.failure.or(ended.err().map(|error| format!("{error:#}"))), ..out }
}

impl World {
    fn run(mut self) -> Result<()> {
        self.engines =
            (0..self.scenario.nodes()).map(|node| self.boot(node, Arc::default())).collect::<Result<_>>()?;
        let mut now = 0;
        while self.engines.iter().any(|engine| engine.host.chain.height() < HEIGHTS)
            && self.shared.borrow().out.failure.is_none()
        {
            ensure!(now < BOUND, "stall: not all nodes have {HEIGHTS} final blocks");
            now += STEP;
            self.shared.borrow_mut().now_ms += STEP / 1000;
            self.shared.borrow_mut().out.virtual_time = now;
            if now >= self.scenario.faults_until {
                self.shared.borrow_mut().off_ms.fill(0);
            }
            // The time is stretched over the run, so that some of these faults come after the first final
            // block.
            if self.scenario.wipe.is_some_and(|wipe| 4 * wipe.at / STEP == now / STEP) {
                let node = self.engines.len() - 1;
                self.engines[node] = self.boot(node, Arc::default())?;
                self.shared.borrow_mut().out.wipes += 1;
            }
            (0..self.engines.len()).try_for_each(|node| self.step(node, now))?;
            self.deliver(now)?;
        }
        self.shared.borrow_mut().out.heights = HEIGHTS;
        self.engines.iter().try_for_each(|engine| self.audit(engine))
    }

    fn boot(&self, node: usize, store: Arc<MemoryStore>) -> Result<Engine<Arc<MemoryStore>, SimHost>> {
        let scenario = &self.scenario;
        let chain = Arc::new(Chain::open(store, &scenario.genesis())?.with_threads(NonZeroUsize::MIN));
        let strategy = if scenario.byzantine == Some(node) { Strategy::Selfish } else { Strategy::Honest };
        let config = Config {
            rules: self.rules,
            block_time_ms: scenario.block_time.as_millis() as u64,
            miner: validator(node),
            strategy,
        };
        let mut engine = Engine::open(
            config,
            Arc::clone(&chain),
            SimHost { node, chain, shared: Rc::clone(&self.shared) },
        )?;
        for peer in scenario.topology.neighbours(scenario.nodes(), node) {
            engine.peer_up(peer_id(peer));
        }
        Ok(engine)
    }

    fn step(&mut self, node: usize, now: Micros) -> Result<()> {
        let Scenario { rng, powers, crashes, power_loss, .. } = &mut self.scenario;
        let engine = &mut self.engines[node];
        engine.mine((rng.below(powers.iter().sum()) < powers.get(node).copied().unwrap_or(0)).into())?;
        if now.is_multiple_of(SECOND) {
            engine.tick();
        }
        // The time is stretched over the run, so that some of these faults come after the first final block.
        if crashes[node].iter().any(|effects| 2 * effects == now / STEP)
            || power_loss.is_some_and(|at| 4 * at / STEP == now / STEP)
        {
            let store = Arc::clone(engine.host.chain.store());
            let height = engine.host.chain.height();
            // Do not use `rng` here. The miners must have the same luck without this crash, or shrinking
            // could not remove it.
            store.crash_keeping((now / STEP / 2) as usize % (store.unsynced() + 1));
            self.engines[node] = self.boot(node, store)?;
            self.shared.borrow_mut().out.crashes += 1;
            ensure!(
                self.engines[node].host.chain.height() >= height,
                "loss: node {node} had {height} final blocks"
            );
        }
        Ok(())
    }

    fn deliver(&mut self, now: Micros) -> Result<()> {
        let sent = std::mem::take(&mut self.shared.borrow_mut().sent);
        for (from, to, mut message) in sent {
            let to = (0..self.engines.len()).find(|node| peer_id(*node) == to).context("no such peer")?;
            let out = &mut self.shared.borrow_mut().out;
            if let Message::Block(block) = &mut message
                && self.scenario.byzantine == Some(from)
            {
                block.header.seal = Seal::Pow { difficulty: 1, nonce: 0 };
                out.forged += 1;
            }
            out.messages += 1;
            // A session keeps the order of its frames.
            let behind = self
                .in_flight
                .iter()
                .rfind(|(_, frame)| (frame.0, frame.1) == (from, to))
                .map_or(0, |((at, _), _)| *at);
            self.in_flight.extend(
                self.network
                    .route(now, from, to)
                    .map(|at| ((at.max(behind), out.messages), (from, to, message.to_bytes()))),
            );
        }
        while let Some(first) = self.in_flight.first_entry().filter(|first| first.key().0 <= now) {
            let (from, to, frame) = first.remove();
            self.engines[to]
                .receive(&peer_id(from), Message::from_bytes(&frame).context("a malformed frame")?)?;
        }
        Ok(())
    }

    /// Checks that no reorganisation has left a trace: all money comes from the genesis or from a reward, and
    /// each transfer was applied exactly once.
    fn audit(&self, engine: &Engine<Arc<MemoryStore>, SimHost>) -> Result<()> {
        let chain = &engine.host.chain;
        let node = engine.host.node;
        let money: u64 = (0..ACCOUNTS.end)
            .map(|holder| Ok(chain.account(&validator(holder))?.balance))
            .sum::<Result<_>>()?;
        let rewards: u64 = (1..=chain.height()).map(|height| self.rules.reward_at(height)).sum();
        ensure!(money == 1_000_000 * ACCOUNTS.len() as u64 + rewards, "state: node {node} counts {money}");
        for holder in ACCOUNTS {
            let account = chain.account_at_tip(&validator(holder))?;
            ensure!(
                (account.nonce, account.balance) == (TRANSFERS, 1_000_000 - 6 * TRANSFERS),
                "state: node {node} has {account:?}"
            );
        }
        Ok(())
    }
}
