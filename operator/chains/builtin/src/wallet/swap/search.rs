//! Explores every possible order of events in a swap between two of these wallets, under the ledger's real
//! rules for locks. The model covers these failures:
//!
//! - Outage: a chain or a party takes no step while time passes.
//! - Late finality: a sent transaction can appear in any later block, and a block can have any time since its
//!   parent's.
//! - Restart: a party keeps no state, and may next query a node that is any number of blocks behind.

use std::collections::{BTreeSet, HashMap};

use netsplit_core::ledger::{
    Account, Amount, BlockContext, COIN, Call, EmptyState, Failure, Lock, LockAction, LockState, Machine,
    Overlay, Record as _, Run, Terms, Value, account_key, perform,
};
use netsplit_core::{Address, Domain, Hash, Operation, encode};

use super::rules::{self, Ending, Head, NOTICE_BLOCKS, Party, Step, View};

/// The times in the model. The taker's lock expires at 20 s or 30 s, depending on when he accepts. The
/// maker's lock expires at the last of these times.
const TIMES_MS: [u64; 4] = [0, 20_000, 30_000, 40_000];
const END_MS: u64 = 40_000;
const SECRET: Hash = Hash::from_bytes([7; 32]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Absent,
    Open,
    Noticed,
    Claimed,
    Refunded,
}

/// A final block, and the state of the lock after it. Heights matter only for the notice, which begins at
/// height 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Block {
    height: u64,
    time_ms: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Move {
    Lock,
    Claim,
    Refund,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Chain {
    newest: Block,
    /// The newest block of a node that is behind.
    lagging: Block,
    /// Whether each [`Move`] has been sent.
    is_sent: [bool; 3],
    /// The time at which this chain's lock was signed.
    signed_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct World {
    now_ms: u64,
    /// The two chains, indexed by the party that pays on each.
    chains: [Chain; 2],
}

struct NoContracts;

impl Machine for NoContracts {
    fn enter(&self, _: &mut Run<'_>, _: &[Address], _: &Call) -> Result<Option<Value>, Failure> {
        Err(Failure::Rule("a swap calls no contract"))
    }
}

fn address(party: Party) -> Address {
    Address::ed25519([party as u8; 32])
}

struct Search {
    first: Lock,
    /// A cache of the ledger's results.
    executed: HashMap<(usize, u64, Block, Move), Stage>,
    /// The rules under test.
    next: fn(&View, Party) -> Step,
}

impl Search {
    fn new(next: fn(&View, Party) -> Step) -> Self {
        let terms = Terms {
            to: address(Party::Taker),
            amount: Amount::new(1, COIN),
            hash: Hash::of(Domain::Secret, SECRET.as_ref()),
            expires_ms: END_MS,
            notice_blocks: NOTICE_BLOCKS,
            wants: Some((Amount::new(3, COIN), Hash::ZERO)),
        };
        let first = Lock { from: address(Party::Maker), terms, state: LockState::Open };
        Self { first, executed: HashMap::new(), next }
    }

    fn taker_terms(&self, now_ms: u64) -> Option<Terms> {
        rules::taker_terms(
            &self.first,
            Amount::new(3, COIN),
            rules::Times { first_ms: now_ms, second_ms: now_ms },
        )
    }

    fn lock(&self, payer: Party, chain: &Chain, stage: Stage) -> Option<Lock> {
        let state = match stage {
            Stage::Absent => return None,
            Stage::Open => LockState::Open,
            Stage::Noticed => LockState::Noticed { refund_at: NOTICE_BLOCKS.into() },
            Stage::Claimed => LockState::Claimed { secret: SECRET },
            Stage::Refunded => LockState::Refunded,
        };
        let terms = match payer {
            Party::Maker => self.first.terms.clone(),
            Party::Taker => self.taker_terms(chain.signed_ms)?,
        };
        Some(Lock { from: address(payer), terms, state })
    }

    /// Executes a block with one transaction on the real ledger, and returns the state of the lock
    /// afterwards.
    fn execute(&mut self, payer: Party, chain: &Chain, block: Block, sent: Move) -> Stage {
        let key = (payer as usize, chain.signed_ms, block, sent);
        if let Some(stage) = self.executed.get(&key) {
            return *stage;
        }
        let signer = address(payer);
        let id = Lock::id(&signer, &self.first.terms.hash);
        let mut state = Overlay::new(EmptyState);
        state.set(account_key(&signer), Some(encode(&Account { balance: 10, nonce: 0 })));
        if let Some(lock) = self.lock(payer, chain, block.stage) {
            lock.write(&mut state, &id);
        }
        let operation = Operation::Lock(match sent {
            Move::Lock => LockAction::Lock(Box::new(self.taker_terms(chain.signed_ms).unwrap())),
            Move::Claim => LockAction::Claim { lock: id, secret: SECRET },
            Move::Refund => LockAction::Refund(id),
        });
        let context = BlockContext {
            revision: netsplit_core::ledger::Revision::NEWEST,
            chain_id: Hash::ZERO,
            height: block.height,
            time_ms: block.time_ms,
            proposer: signer,
        };
        let (_, changes) = perform(&state, &context, &NoContracts, (&signer, 0), &operation, 0).unwrap();
        state.merge(changes);
        let stage = match Lock::read(&state, &id).unwrap().map(|lock| lock.state) {
            None => Stage::Absent,
            Some(LockState::Open) => Stage::Open,
            Some(LockState::Noticed { .. }) => Stage::Noticed,
            Some(LockState::Claimed { .. }) => Stage::Claimed,
            Some(LockState::Refunded) => Stage::Refunded,
        };
        self.executed.insert(key, stage);
        stage
    }

    /// Returns all possible next states of one chain.
    fn chain_steps(&mut self, payer: Party, chain: Chain, now_ms: u64) -> Vec<Chain> {
        let newest = chain.newest;
        let mut blocks = Vec::new();
        for time_ms in TIMES_MS.into_iter().filter(|time_ms| (newest.time_ms..=now_ms).contains(time_ms)) {
            let empty = Block { time_ms, ..newest };
            blocks.push(empty);
            for sent in [Move::Lock, Move::Claim, Move::Refund] {
                if chain.is_sent[sent as usize] {
                    blocks.push(Block { stage: self.execute(payer, &chain, empty, sent), ..empty });
                }
            }
        }
        if newest.stage == Stage::Noticed {
            blocks.push(Block { height: NOTICE_BLOCKS.into(), ..newest });
        }
        let grown = blocks.into_iter().map(|newest| Chain { newest, ..chain });
        grown.chain([Chain { lagging: newest, ..chain }]).collect()
    }

    /// Returns what each party would do, for each pair of nodes that it might query.
    fn party_steps(&self, world: &World) -> Vec<(Party, Step)> {
        let [first, second] = &world.chains;
        let head = |block: Block| Head { height: block.height, time_ms: block.time_ms };
        let mut steps = Vec::new();
        for here in [first.newest, first.lagging] {
            for there in [second.newest, second.lagging] {
                let mut view = View {
                    first: self.lock(Party::Maker, first, here.stage).unwrap(),
                    first_head: head(here),
                    second: self.lock(Party::Taker, second, there.stage),
                    second_head: head(there),
                    is_second_moving: true,
                    now_ms: world.now_ms,
                };
                for is_moving in [true, false] {
                    view.is_second_moving = is_moving;
                    steps
                        .extend([Party::Maker, Party::Taker].map(|party| (party, (self.next)(&view, party))));
                }
            }
        }
        steps
    }

    fn successors(&mut self, world: World, steps: &[(Party, Step)]) -> Vec<World> {
        let with = |payer: Party, chain| {
            let mut next = world;
            next.chains[payer as usize] = chain;
            next
        };
        let sending = |payer: Party, sent: Move| {
            let mut chain = world.chains[payer as usize];
            chain.is_sent[sent as usize] = true;
            with(payer, chain)
        };
        let later = TIMES_MS.into_iter().find(|time_ms| *time_ms > world.now_ms);
        let mut all: Vec<_> = later.map(|now_ms| World { now_ms, ..world }).into_iter().collect();
        for payer in [Party::Maker, Party::Taker] {
            let chains = self.chain_steps(payer, world.chains[payer as usize], world.now_ms);
            all.extend(chains.into_iter().map(|chain| with(payer, chain)));
        }
        let has_accepted = world.chains[Party::Taker as usize].is_sent[Move::Lock as usize];
        if !has_accepted
            && self.taker_terms(world.now_ms).is_some_and(|terms| TIMES_MS.contains(&terms.expires_ms))
        {
            let mut accepted = sending(Party::Taker, Move::Lock);
            accepted.chains[Party::Taker as usize].signed_ms = world.now_ms;
            all.push(accepted);
        }
        all.extend(steps.iter().filter_map(|(_, step)| match step {
            Step::ClaimFirst { .. } => Some(sending(Party::Maker, Move::Claim)),
            Step::ClaimSecond => Some(sending(Party::Taker, Move::Claim)),
            Step::RefundFirst => Some(sending(Party::Maker, Move::Refund)),
            Step::RefundSecond => Some(sending(Party::Taker, Move::Refund)),
            Step::End(_) | Step::Wait(_) => None,
        }));
        all.retain(|next| *next != world);
        all
    }

    /// Returns the stages in which swaps end, or the shortest path to an incorrect state. No step leads back
    /// to an earlier state, so a state without successors is where a swap ends once all outages are over.
    fn run(&mut self) -> Result<BTreeSet<String>, String> {
        let chain = |stage| {
            let block = Block { height: 0, time_ms: 0, stage };
            Chain { newest: block, lagging: block, is_sent: [false; 3], signed_ms: 0 }
        };
        let start = World { now_ms: 0, chains: [chain(Stage::Open), chain(Stage::Absent)] };
        let mut parents = HashMap::from([(start, None)]);
        let mut open = std::collections::VecDeque::from([start]);
        let mut ends = BTreeSet::new();
        while let Some(world) = open.pop_front() {
            let steps = self.party_steps(&world);
            let successors = self.successors(world, &steps);
            if let Some(wrong) = flaw(&world, &steps, successors.is_empty()) {
                let way: Vec<_> = std::iter::successors(Some(world), |world| parents[world])
                    .map(|world| format!("{world:?}"))
                    .collect();
                return Err(format!("{wrong}; the last world first:\n{}", way.join("\n")));
            }
            if successors.is_empty() {
                ends.insert(format!("{:?}", world.chains.map(|chain| chain.newest.stage)));
            }
            for next in successors {
                parents.entry(next).or_insert_with(|| {
                    open.push_back(next);
                    Some(world)
                });
            }
        }
        println!("{} worlds", parents.len());
        Ok(ends)
    }
}

fn flaw(world: &World, steps: &[(Party, Step)], is_last: bool) -> Option<&'static str> {
    let stages = world.chains.map(|chain| chain.newest.stage);
    if stages.contains(&Stage::Claimed) && stages.contains(&Stage::Refunded) {
        return Some("one party has both amounts");
    }
    let is_true = |party: Party, ending| match ending {
        Ending::Swapped => stages == [Stage::Claimed; 2],
        Ending::Refunded => stages[party as usize] == Stage::Refunded,
        Ending::NeverAccepted => stages[Party::Taker as usize] == Stage::Absent,
        Ending::Lost | Ending::HasBoth => false,
    };
    steps.iter().find_map(|(party, step)| match step {
        Step::End(ending) => (!is_true(*party, *ending)).then_some("a party is told a wrong ending"),
        _ => is_last.then_some("a party waits for ever"),
    })
}

#[test]
fn in_every_order_both_are_paid_or_both_are_refunded() {
    let ends = Search::new(View::next).run().unwrap_or_else(|way| panic!("{way}"));
    assert_eq!(Vec::from_iter(ends), ["[Claimed, Claimed]", "[Refunded, Absent]", "[Refunded, Refunded]"]);
}

#[test]
fn the_search_finds_a_maker_who_refunds_by_her_own_chain_alone() {
    let hasty = |view: &View, party| match view.next(party) {
        Step::Wait(_) if party == Party::Maker && view.first_head.time_ms >= END_MS => Step::RefundFirst,
        step => step,
    };
    assert!(Search::new(hasty).run().unwrap_err().starts_with("one party has both amounts"));
}
