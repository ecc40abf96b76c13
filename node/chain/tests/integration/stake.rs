//! Delegated stake on a real chain: four candidates, three seats, and an epoch of ten blocks.

use std::sync::Arc;

use crate::common::*;
use netsplit_chain::{Chain, Draft};
use netsplit_core::ledger::StakeAction::{Bond, Unbond, Withdraw};
use netsplit_core::ledger::{
    Delegation, GenesisParts, Revision, Rules, StakeAction, StakeRules, Staking, Standing,
};
use netsplit_core::sign_bytes::VoteKind;
use netsplit_core::{
    Action, Address, Commit, Evidence, Hash, Seal, SignedTransaction, SignedVote, TransactionBody, Validator,
    ValidatorSet,
};
use netsplit_store::MemoryStore;

const REWARD: u64 = 100;

/// A chain on which candidate 0 proposes all blocks, and forms a quorum with any other candidate.
struct Net {
    chain: Chain<Arc<MemoryStore>>,
    /// The candidate whose vote is left out of every commit.
    away: Option<u64>,
    /// Whether the rounds in which the absent candidate should propose fail.
    is_dead: bool,
    evidence: Vec<Evidence>,
}

fn open(store: Arc<MemoryStore>) -> Net {
    open_under(Revision::NEWEST, store)
}

fn open_under(revision: Revision, store: Arc<MemoryStore>) -> Net {
    let founders = [9000, 3000, 2000, 1000]
        .into_iter()
        .zip(0..)
        .map(|(power, number)| Validator { address: key(number).public(), power });
    let rules =
        Rules::Stake(StakeRules { validators: 3, epoch_ms: 1000, unbonding_ms: 2000, reward: REWARD });
    let genesis = GenesisParts {
        rules,
        protocol_version: revision.number(),
        validators: ValidatorSet::new(founders.collect()).unwrap(),
        ..genesis(300)
    };
    Net { chain: Chain::open(store, &genesis).unwrap(), away: None, is_dead: false, evidence: Vec::new() }
}

impl Net {
    fn staking(&self) -> Staking {
        Staking::read(&self.chain.state()).unwrap().unwrap()
    }

    fn elected(&self) -> Vec<u64> {
        (0..4)
            .filter(|number| {
                self.chain.validators(self.chain.height() + 1).get(&key(*number).public()).is_some()
            })
            .collect()
    }

    fn balance(&self) -> u64 {
        self.chain.account(&account(0).public()).unwrap().balance
    }

    /// Commits the next block, and returns whether it includes any of `transactions`.
    fn block(&self, transactions: Vec<Arc<SignedTransaction>>) -> bool {
        let (chain, height) = (&self.chain, self.chain.height() + 1);
        let draft = Draft {
            proposer: key(0).public(),
            time_ms: chain.head().time_ms + 100,
            transactions,
            last_commit: chain.last_commit().unwrap(),
            evidence: self.evidence.clone(),
            seal: Seal::Bft,
        };
        let block = chain.build_on(&chain.as_parent(), draft, &mut |_, _| ()).unwrap();
        let fails = |round: &u32| {
            self.is_dead
                && Some(chain.validators(height).proposer(height, *round))
                    == self.away.map(|away| key(away).public())
        };
        let round = (0..10).take_while(fails).count() as u32;
        let votes = self.elected().into_iter().filter(|number| Some(*number) != self.away).map(|number| {
            SignedVote::sign(&CHAIN, VoteKind::Precommit, height, round, Some(block.id()), &key(number))
        });
        chain
            .commit(
                check(chain, &block),
                &Commit::new(
                    height,
                    round,
                    block.id(),
                    votes.map(|vote| (vote.validator, vote.signature)).collect(),
                ),
            )
            .unwrap();
        !block.transactions.is_empty()
    }

    fn wait(&self, blocks: usize) {
        for _ in 0..blocks {
            self.block(Vec::new());
        }
    }

    fn act(&self, candidate: u64, action: StakeAction) -> bool {
        self.block(vec![self.signed(0, key(candidate).public(), action)])
    }

    fn signed(&self, owner: u64, candidate: Address, action: StakeAction) -> Arc<SignedTransaction> {
        let nonce = self.chain.account(&account(owner).public()).unwrap().nonce;
        let action = Action::Stake { candidate, action };
        let body = TransactionBody { chain_id: CHAIN, nonce, fee: 0, gas_limit: 0, action };
        Arc::new(SignedTransaction::sign(&body, &account(owner)))
    }

    /// Sends a stake action in which an account names itself as the candidate.
    fn stand(&self, owner: u64, action: StakeAction) -> bool {
        self.block(vec![self.signed(owner, account(owner).public(), action)])
    }

    /// Makes accounts 1 to 252 stand for election. The first has the least stake.
    fn fill_list(&self) {
        let bond = |owner| self.signed(owner, account(owner).public(), Bond { amount: 1 + owner.min(2) });
        self.block((1..=252).map(bond).collect());
        assert_eq!(self.staking().candidates.len(), 256);
    }
}

fn vote(number: u64, height: u64, block: Option<Hash>) -> SignedVote {
    SignedVote::sign(&CHAIN, VoteKind::Precommit, height, 0, block, &key(number))
}

#[test]
fn a_delegation_decides_the_next_election_also_for_a_restarted_or_restored_node() {
    let net = open(Arc::default());
    net.wait(1);
    assert!(net.act(3, Bond { amount: 1500 }));
    net.wait(7);
    assert_eq!(net.elected(), [0, 1, 2]);
    net.wait(1);
    let (height, snapshot) = net.chain.snapshot(usize::MAX).unwrap().unwrap();
    let net = open(Arc::clone(net.chain.store()));
    assert_eq!(net.elected(), [0, 1, 3]);

    net.wait(1);
    let (late, next) = (open(Arc::default()), net.chain.certified_header(height + 1).unwrap().unwrap());
    late.chain.restore(late.chain.check_snapshot(&snapshot, &next).unwrap()).unwrap();
    late.wait(1);
    assert_eq!(late.chain.head(), net.chain.head());
    let strangers = ValidatorSet::new(vec![Validator { address: key(2).public(), power: 1 }]).unwrap();
    assert!(next.verify(&CHAIN, &strangers).is_err());
}

#[test]
fn a_delegator_earns_its_share_and_gets_it_after_the_unbonding_time() {
    let net = open(Arc::default());
    net.act(0, Bond { amount: 9000 });
    net.wait(9);
    assert!(!net.act(0, Unbond { amount: 9000 + 10 * 45 + 1 }));
    assert!(net.act(0, Unbond { amount: 9000 + 11 * 45 }));
    net.wait(18);
    assert!(!net.act(0, Withdraw) && net.act(0, Withdraw));
    assert_eq!(net.balance(), 1_000_000 + 11 * 45);
}

#[test]
fn signing_twice_costs_stake_once_also_what_is_unbonding() {
    let mut net = open(Arc::default());
    net.act(1, Bond { amount: 1000 });
    net.act(1, Unbond { amount: 1000 });
    net.evidence.extend(Evidence::new(vote(1, 1, None), vote(1, 1, Some(CHAIN))));
    net.wait(20);
    assert!(net.act(1, Withdraw) && !net.act(1, Bond { amount: 100 }));
    assert_eq!((net.staking().candidates[&key(1).public()].stake, net.balance()), (2850, 1_000_000 - 50));
    assert_eq!(net.elected(), [0, 2, 3]);
}

#[test]
fn a_validator_that_is_away_for_an_epoch_is_set_aside() {
    for revision in [Revision::First, Revision::Second] {
        let mut net = open_under(revision, Arc::default());
        net.is_dead = true;
        for (away, blocks, standing) in [
            (Some(2), 8, Standing::Eligible),
            (None, 2, Standing::Eligible),
            (Some(2), 30, Standing::SetAside),
        ] {
            net.away = away;
            net.wait(blocks);
            assert_eq!(net.staking().candidates[&key(2).public()].standing, standing, "{revision:?}");
        }
        assert_eq!(net.elected(), [0, 1, 3]);
    }
}

#[test]
fn a_validator_whose_votes_come_late_keeps_its_seat_but_under_the_first_rules() {
    for (revision, elected) in [(Revision::First, [0, 1, 3]), (Revision::Second, [0, 1, 2])] {
        let mut net = open_under(revision, Arc::default());
        net.away = Some(2);
        net.wait(40);
        assert_eq!(net.elected(), elected);
    }
}

#[test]
fn more_stake_takes_the_place_of_the_weakest_candidate_whose_money_stays_free() {
    let closed = open_under(Revision::First, Arc::default());
    closed.fill_list();
    assert!(!closed.stand(253, Bond { amount: 100 }));

    let net = open(Arc::default());
    net.fill_list();
    let is_listed = |owner| net.staking().candidates.contains_key(&account(owner).public());
    assert!(!net.stand(253, Bond { amount: 2 }), "as much as the weakest is too little");
    assert!(net.stand(253, Bond { amount: 3 }));
    assert!(is_listed(253) && !is_listed(1));
    assert!(net.stand(1, Unbond { amount: 1 }));
    net.wait(20);
    assert!(net.stand(1, Withdraw) && !is_listed(1));
    assert_eq!(net.chain.account(&account(1).public()).unwrap().balance, 1_000_000 - 1);
    assert!(net.stand(1, Bond { amount: 3 }), "with the coin that it still has");
    assert_eq!(net.staking().candidates[&account(1).public()].stake, 4);
    assert_eq!(net.staking().candidates.len(), 256);
}

#[test]
fn a_candidate_that_was_pushed_out_is_slashed_and_never_returns() {
    let mut net = open(Arc::default());
    net.fill_list();
    net.stand(253, Bond { amount: 3 });
    let signed = |block| SignedVote::sign(&CHAIN, VoteKind::Precommit, 1, 0, block, &account(1));
    net.evidence.extend(Evidence::new(signed(None), signed(Some(CHAIN))));
    net.wait(1);
    assert!(!net.stand(1, Bond { amount: 1000 }));
}

#[test]
fn no_sequence_of_actions_makes_or_loses_money() {
    let net = open(Arc::default());
    for step in 1..=300_u64 {
        let random = Hash::of(netsplit_core::Domain::Seed, &step.to_le_bytes()).short();
        let amount = random % 97;
        net.act(random % 5, [Bond { amount }, Unbond { amount }, Withdraw][(random % 3) as usize]);
        let unbonding = |candidate| {
            Delegation::read(&net.chain.state(), &candidate, &account(0).public()).unwrap().unbonding
        };
        let bound: u64 =
            net.staking().candidates.into_iter().map(|(address, one)| one.stake + unbonding(address)).sum();
        assert_eq!(
            bound + net.balance() + net.chain.account(&key(0).public()).unwrap().balance,
            1_015_000 + step * REWARD
        );
    }
}
