//! Tests with miners whose messages are delivered instantly.
#![allow(clippy::unwrap_used, reason = "a test stops where something is wrong")]

use std::sync::Arc;

use netsplit_chain::{Chain, CheckedBlock, InvalidBlock};
use netsplit_core::ledger::{GenesisParts, Limits, Rules, WorkRules};
use netsplit_core::{
    Block, Commit, Hash, PROTOCOL_VERSION, PublicKey, Seal, SecretKey, SignedTransaction, Validator,
    ValidatorSet,
};
use netsplit_pow::{Config, Engine, Host, Message, Strategy};
use netsplit_store::{MemoryStore, StoreError};
use netsplit_testkit::decoders;

const RULES: WorkRules = WorkRules { first_difficulty: 100, final_depth: 8, reward: 1, halving_blocks: 1000 };

struct Around {
    chain: Arc<Chain<MemoryStore>>,
    uptime_ms: u64,
    ahead_ms: u64,
    blamed: Vec<String>,
}

impl Host for Around {
    fn now_ms(&self) -> u64 {
        1_000 + self.uptime_ms + self.ahead_ms
    }

    fn uptime_ms(&self) -> u64 {
        self.uptime_ms
    }

    fn send(&mut self, _: &PublicKey, _: &Message) {}

    fn blame(&mut self, _: &PublicKey, error: &InvalidBlock) {
        self.blamed.push(error.to_string());
    }

    fn take(&self) -> Vec<Arc<SignedTransaction>> {
        Vec::new()
    }

    fn waiting(&self, _: u64) -> Option<Arc<SignedTransaction>> {
        None
    }

    fn has_relayed(&self, _: &Hash) -> bool {
        true
    }

    fn switched(&mut self, _: &[&CheckedBlock], _: &[&CheckedBlock]) -> Result<(), StoreError> {
        Ok(())
    }

    fn finalize(&mut self, block: CheckedBlock, commit: &Commit) -> Result<(), StoreError> {
        self.chain.commit(block, commit).map(drop)
    }
}

type Miner = Engine<MemoryStore, Around>;

fn key(number: u8) -> PublicKey {
    SecretKey::from_seed([number; 32]).public()
}

fn miner(number: u8) -> Miner {
    let genesis = GenesisParts {
        chain_id: Hash::ZERO,
        time_ms: 0,
        protocol_version: PROTOCOL_VERSION,
        limits: Limits { max_block_bytes: 64 << 10, max_block_transactions: 10, max_time_ahead_ms: 10_000 },
        rules: Rules::Work(RULES),
        validators: ValidatorSet::new(vec![Validator { address: key(0), power: 1 }]).unwrap(),
        accounts: Vec::new(),
    };
    let chain = Arc::new(Chain::open(MemoryStore::default(), &genesis).unwrap());
    let config = Config { rules: RULES, block_time_ms: 100, miner: key(number), strategy: Strategy::Honest };
    let host = Around { chain: Arc::clone(&chain), uptime_ms: 0, ahead_ms: 0, blamed: Vec::new() };
    Engine::open(config, chain, host).unwrap()
}

/// Mines at one hash per millisecond until a block is found, and returns the new tip.
fn next_block(miner: &mut Miner) -> Block {
    let mined = miner.counts.mined;
    while miner.counts.mined == mined {
        miner.host.uptime_ms += 1;
        miner.mine(1).unwrap();
    }
    let tip = miner.tip().unwrap().id();
    miner.unfinal().find(|block| block.id() == tip).unwrap().block().clone()
}

#[test]
fn a_block_with_the_right_difficulty_and_no_work_is_refused() {
    let mut block = next_block(&mut miner(1));
    while block.id().short() <= u64::MAX / u64::from(RULES.first_difficulty) {
        block.header.seal = Seal::Pow { difficulty: RULES.first_difficulty, nonce: block.id().short() };
    }
    let mut other = miner(2);
    other.receive(&key(1), Message::Block(block)).unwrap();
    assert_eq!(other.tip(), None);
    assert!(other.host.blamed[0].contains("work"), "{:?}", other.host.blamed);
}

/// Returns whether the miner still mines after a peer has reported this height.
fn mines_after(miner: &mut Miner, peer: u8, height: u64) -> bool {
    miner.peer_up(key(peer));
    miner.receive(&key(peer), Message::Tip { height, id: Hash::from_bytes([peer; 32]) }).unwrap();
    miner.tick();
    let before = miner.counts.hashes;
    miner.mine(1).unwrap();
    miner.counts.hashes > before
}

#[test]
fn a_miner_waits_while_most_peers_have_final_blocks_that_it_lacks() {
    let mut miner = miner(1);
    while miner.host.chain.height() == 0 {
        next_block(&mut miner);
    }
    assert!(mines_after(&mut miner, 2, RULES.final_depth));
    assert!(mines_after(&mut miner, 3, 500), "half of its peers may lie");
    assert!(!mines_after(&mut miner, 4, 500));
    (2..=4).for_each(|peer| miner.peer_down(&key(peer)));
    assert!(miner.is_behind(), "a cut does not make it forget");
}

#[test]
fn miners_without_data_do_not_outvote_the_peer_that_has_the_chain() {
    let mut wiped = miner(1);
    assert!(mines_after(&mut wiped, 2, 0) && mines_after(&mut wiped, 3, 0));
    assert!(!mines_after(&mut wiped, 4, 500));
    assert!(!mines_after(&mut wiped, 2, 0));
}

#[test]
fn a_branch_from_the_future_is_followed_only_under_enough_work() {
    let mut ahead = miner(1);
    let mut right = miner(2);
    ahead.host.ahead_ms = 600_000;
    let mut blocks = 0;
    while right.tip().is_none() {
        right.receive(&key(1), Message::Block(next_block(&mut ahead))).unwrap();
        blocks += 1;
        assert!(blocks <= RULES.final_depth);
    }
    assert!(blocks > RULES.final_depth / 4, "followed after {blocks} blocks");
    assert_eq!(right.tip(), ahead.tip());
    assert_eq!(right.host.blamed, [""; 0]);
}

#[test]
fn blocks_keep_their_pace_after_the_clock_was_ahead() {
    let mut miner = miner(1);
    miner.host.ahead_ms = 600_000;
    next_block(&mut miner);
    miner.host.ahead_ms = 0;
    let since_ms = miner.host.uptime_ms;
    for _ in 0..100 {
        next_block(&mut miner);
        assert!(miner.host.uptime_ms - since_ms < 15_000);
    }
}

#[test]
fn no_frame_breaks_the_decoder() {
    let block = next_block(&mut miner(1));
    let messages = [
        Message::Tip { height: 3, id: block.id() },
        Message::Want { final_height: 1, final_id: block.id(), unfinal: vec![Hash::ZERO] },
        Message::Outline(netsplit_core::Outline::of(block.clone(), |_| true)),
        Message::Block(block),
    ];
    decoders::check(&messages.map(|message| message.to_bytes()), |frame| {
        Some(Message::from_bytes(frame)?.to_bytes())
    });
}
