//! Tests a sender in virtual time, against a chain that loses, delays and forgets transactions.

use std::cell::RefCell;

use netsplit_core::ledger::{Amount, COIN, FUEL_A_COIN, TokenAction};
use netsplit_core::{Address, Hash, Operation};
use netsplit_proto::ledger::{self as wire, Holdings, Receipt};
use netsplit_proto::node::{Refused, Status};

use super::*;
use crate::wallet::read::Payment;

/// What becomes of a submitted transaction.
#[derive(Clone, Copy)]
enum Fate {
    Final,
    /// The node accepts the transaction and then dies.
    Lost,
    /// The transaction becomes final, but the node's answer never arrives.
    Unanswered,
    /// Another transaction gets its nonce.
    Overtaken,
    /// The transaction becomes final, but the node skips that block by restoring a snapshot.
    Skipped,
    Refused(RefusalCode),
}

#[derive(Default)]
struct Chain {
    /// The fate of each submission, in order. Further submissions are lost.
    fates: Vec<Fate>,
    coins: u64,
    /// The amount that an operation pays in addition to its fee.
    price: u64,
    /// The fuel that an operation burns.
    burns: u64,
    submitted: RefCell<Vec<SignedTransaction>>,
    /// The id of the final transaction for each nonce, or `None` if the node does not find the sender's
    /// transaction.
    finals: RefCell<Vec<Option<Hash>>>,
    first_height: RefCell<u64>,
}

#[expect(clippy::unused_async_trait_impl, reason = "this chain answers from memory")]
impl Gateway for Chain {
    fn chain_id(&self) -> Hash {
        Hash::ZERO
    }

    async fn choose_again(&self) -> Result<()> {
        Ok(())
    }

    async fn status(&self) -> Result<Status> {
        Ok(Status { final_height: 10, first_height: *self.first_height.borrow(), ..Status::default() })
    }

    async fn holdings_of(&self, account: &Address) -> Result<Holdings> {
        let balances = vec![wire::Amount { units: self.coins, ..wire::Amount::default() }];
        Ok(Holdings { balances, next_nonce: self.final_nonce(account).await?, ..Holdings::default() })
    }

    async fn final_nonce(&self, _: &Address) -> Result<u64> {
        Ok(self.finals.borrow().len() as u64)
    }

    async fn trial(&self, _: &Address, _: &Operation, payment: Option<Payment>) -> Result<Receipt> {
        let cost = payment.map_or(0, |paid| paid.fee + paid.fuel.div_ceil(FUEL_A_COIN));
        Error::unless(cost + self.price <= self.coins, "too little")?;
        Error::unless(payment.is_none_or(|paid| paid.fuel >= self.burns), "out of fuel")?;
        Ok(Receipt { fuel: self.burns, ..Receipt::default() })
    }

    async fn submit(&self, signed: &SignedTransaction) -> Result<Option<Refused>> {
        let fate = self.fates.get(self.submitted.borrow().len()).copied().unwrap_or(Fate::Lost);
        self.submitted.borrow_mut().push(signed.clone());
        let mut finals = self.finals.borrow_mut();
        match fate {
            Fate::Final => finals.push(Some(signed.id())),
            Fate::Lost => {}
            Fate::Unanswered => {
                finals.push(Some(signed.id()));
                return Err(Error::Unreachable { node: String::new(), why: String::new() });
            }
            Fate::Overtaken => finals.push(None),
            Fate::Skipped => {
                finals.push(None);
                self.first_height.replace(20);
            }
            Fate::Refused(code) => return Ok(Some(Refused { code: code.into(), ..Refused::default() })),
        }
        Ok(None)
    }

    async fn look_up(&self, id: &Hash) -> Result<Option<Transaction>> {
        let found = Transaction { receipt: Some(Receipt::default()), ..Transaction::default() };
        Ok(self.finals.borrow().contains(&Some(*id)).then_some(found))
    }
}

impl Chain {
    fn with(fates: &[Fate]) -> Self {
        Self { fates: fates.to_vec(), coins: 1_000_000, ..Self::default() }
    }

    /// Sends a transaction, and checks that each id that a node received was reported to the user.
    async fn send(&self, nonce: Option<u64>) -> Result<Transaction> {
        let sender = Sender { nonce, ..Sender::new(SecretKey::from_seed([1; 32]), Duration::from_secs(10)) };
        let action = Operation::Token(TokenAction::Burn(Amount::new(1, COIN))).into();
        let reported = RefCell::new(String::new());
        let ended = sender.send_through(self, &action, &|line| reported.borrow_mut().push_str(line)).await;
        assert!(self.submitted.borrow().iter().all(|one| reported.borrow().contains(&one.id().to_string())));
        ended
    }

    /// Returns the distinct transactions that were submitted.
    fn bodies(&self) -> Vec<TransactionBody> {
        let mut all = self.submitted.borrow().clone();
        all.dedup();
        all.iter().map(|one| one.decode_body().unwrap()).collect()
    }

    fn nonces(&self) -> Vec<u64> {
        self.bodies().iter().map(|body| body.nonce).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn what_a_node_may_have_is_sent_again_as_the_same_bytes() {
    let stale = Fate::Refused(RefusalCode::StaleNonce);
    for fates in
        [&[Fate::Lost, Fate::Lost, Fate::Final][..], &[Fate::Unanswered], &[Fate::Lost, stale, Fate::Final]]
    {
        let chain = Chain::with(fates);
        chain.send(None).await.unwrap();
        assert_eq!(chain.nonces(), [0]);
    }
    let stalled = Chain::with(&[]);
    assert!(matches!(stalled.send(None).await, Err(Error::NotFinal(_))));
    assert_eq!(stalled.nonces(), [0]);
}

#[tokio::test(start_paused = true)]
async fn one_that_has_lost_its_nonce_takes_the_next_unless_the_nonce_was_given() {
    let fates = [Fate::Overtaken, Fate::Refused(RefusalCode::Duplicate), Fate::Final];
    let chain = Chain::with(&fates);
    chain.finals.borrow_mut().push(None);
    // The final nonce passes the third one only when the duplicate is final, too.
    let duplicate_is_final = async {
        sleep(Duration::from_millis(500)).await;
        chain.finals.borrow_mut().push(None);
    };
    tokio::join!(chain.send(None), duplicate_is_final).0.unwrap();
    assert_eq!(chain.nonces(), [1, 2, 3]);

    let chain = Chain::with(&fates);
    assert!(matches!(chain.send(Some(0)).await, Err(Error::Replaced { .. })));
    assert_eq!(chain.nonces(), [0]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_paid_twice_on_the_word_of_a_node_that_has_skipped_blocks() {
    let chain = Chain::with(&[Fate::Skipped, Fate::Final]);
    assert!(matches!(chain.send(None).await, Err(Error::Untraceable { .. })));
    assert_eq!(chain.nonces(), [0]);
}

#[tokio::test(start_paused = true)]
async fn price_and_fee_are_enough_to_the_coin() {
    for burns in [0_u64, 1, 999, 1000, 1001, 45_678] {
        let needed = 500 + FEE + burns.div_ceil(FUEL_A_COIN);
        for coins in needed - 1..needed + 100 {
            let chain = Chain { coins, price: 500, burns, ..Chain::with(&[Fate::Final]) };
            assert_eq!(chain.send(None).await.is_ok(), coins >= needed, "{burns} fuel, {coins} coins");
            for body in chain.bodies() {
                assert!(body.cost() + 500 <= coins.into() && body.gas_limit >= burns);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn spare_fuel_gives_way_to_other_transactions_of_the_account() {
    let chain = Chain::with(&[Fate::Refused(RefusalCode::InsufficientFunds), Fate::Final]);
    chain.send(None).await.unwrap();
    assert_eq!(chain.bodies()[1].cost(), FEE.into());
}
