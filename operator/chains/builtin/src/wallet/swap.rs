//! Swaps between two chains. The maker locks on the first chain, and the taker on the second, for half as long. The
//! maker's claim there shows the secret, with which either party claims the first lock for the taker.
//!
//! All that a party needs is on the chains or follows from its key, so it can stop and go on at any time.

use std::time::Duration;

use netsplit_core::ledger::{Amount, Lock, LockAction, LockState, Terms};
use netsplit_core::{Address, Domain, Hash, Height, Operation, SecretKey, decode, encode};
use netsplit_proto::{ledger::Transaction, node::Status};

use crate::wallet::error::optional;
use crate::wallet::{Error, Ledger, Result, Sender};

const NOTICE_BLOCKS: u32 = 50;
/// A claim that comes too late shows the secret for nothing, so none is sent this close to the end.
const MARGIN_MS: u64 = 2000;
const POLL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Swapped,
    Refunded,
    /// The other party has both amounts.
    Lost,
}

#[derive(Debug)]
pub struct Swap<'a> {
    pub sender: &'a Sender,
    pub first: &'a Ledger,
    pub second: &'a Ledger,
}

fn secret(maker: &SecretKey, chain_id: &Hash, expires_ms: u64) -> Hash {
    Hash::from_bytes(blake3::derive_key(
        "netsplit wallet v1 swap secret",
        &encode(&(maker.seed(), chain_id, expires_ms)),
    ))
}

async fn read(ledger: &Ledger, id: &Hash) -> Result<Lock> {
    decode("lock", &ledger.lock(&id.to_string()).await?.record).map_err(|_| ledger.malformed())
}

impl Swap<'_> {
    pub async fn offer(
        &self,
        to: Address,
        (amount, wants): (Amount, Amount),
        lasts: Duration,
    ) -> Result<Transaction> {
        let expires_ms = self.first.time_after(lasts).await?;
        let hash =
            Hash::of(Domain::Secret, secret(&self.sender.key, &self.first.chain_id, expires_ms).as_ref());
        self.lock(
            self.first,
            Terms {
                to,
                amount,
                hash,
                expires_ms,
                notice_blocks: NOTICE_BLOCKS,
                wants: Some((wants, self.second.chain_id)),
            },
        )
        .await
    }

    /// The taker names both amounts, too.
    pub async fn accept(&self, id: &Hash, (gets, pays): (Amount, Amount)) -> Result<Transaction> {
        let (Lock { from, terms, state }, now_ms) =
            (read(self.first, id).await?, self.second.time_after(Duration::ZERO).await?);
        let half_ms = terms.expires_ms.saturating_sub(now_ms) / 2;
        Error::unless(terms.to == self.sender.key.public(), "this swap is offered to another account")?;
        Error::unless(
            terms.amount == gets && terms.wants == Some((pays.clone(), self.second.chain_id)),
            "this swap has other amounts, or another second testnet",
        )?;
        Error::unless(
            state == LockState::Open && half_ms > MARGIN_MS && terms.notice_blocks >= NOTICE_BLOCKS,
            "this swap leaves too little time: ask for a new one",
        )?;
        self.lock(
            self.second,
            Terms {
                to: from,
                amount: pays,
                hash: terms.hash,
                expires_ms: now_ms + half_ms,
                notice_blocks: 0,
                wants: None,
            },
        )
        .await
    }

    async fn lock(&self, on: &Ledger, terms: Terms) -> Result<Transaction> {
        /// For claims and refunds.
        const FEES: u64 = 10;
        let own = self.sender.key.public();
        Error::unless(
            self.first.chain_id != self.second.chain_id && terms.to != own,
            "a swap needs two testnets and two accounts",
        )?;
        for ledger in [self.first, self.second] {
            let coins =
                ledger.holdings(&own.to_string()).await?.balances.first().map_or(0, |coins| coins.units);
            let locked =
                if ledger.chain_id == on.chain_id && terms.amount.symbol == netsplit_core::ledger::COIN {
                    terms.amount.units
                } else {
                    0
                };
            Error::unless(
                coins.saturating_sub(locked) >= FEES,
                "beside what it locks, the account needs 10 coins for fees on each of the two testnets",
            )?;
        }
        self.sender.send(on, Operation::Lock(LockAction::Lock(Box::new(terms)))).await
    }

    /// Claims or refunds when it is due, through any outage; the caller sets the deadline.
    pub async fn finish(&self, id: &Hash, mut tell: impl FnMut(&str)) -> Result<Ending> {
        let first = read(self.first, id).await?;
        Error::unless(
            [first.from, first.terms.to].contains(&self.sender.key.public()),
            "this account is no party of the swap",
        )?;
        Error::unless(
            first.terms.wants.is_some_and(|(_, chain)| chain == self.second.chain_id),
            "this swap has another second testnet",
        )?;
        let mut seen = Height::MAX;
        loop {
            match self.step(id, &mut seen).await {
                Ok(Some(ending)) => return Ok(ending),
                Ok(None) => tell("waiting for the other party, or for the time of the refund"),
                // The other party may have been quicker, or a node is gone.
                Err(error) => tell(&error.to_string()),
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// `seen` is the second chain's height at the last step.
    async fn step(&self, id: &Hash, seen: &mut Height) -> Result<Option<Ending>> {
        let (here, there) = tokio::try_join!(self.first.choose_node(), self.second.choose_node())?;
        let is_moving = std::mem::replace(seen, there.final_height) < there.final_height;
        let first = read(self.first, id).await?;
        let second_id = Lock::id(&first.terms.to, &first.terms.hash);
        let second = optional(read(self.second, &second_id).await)?;
        let is_maker = first.from == self.sender.key.public();
        let is_safe = |second: &Lock| {
            is_moving && there.time_ms + MARGIN_MS < second.terms.expires_ms && answers(second, &first)
        };

        let (ledger, action) = match (first.state, second.as_ref().map(|lock| lock.state)) {
            (LockState::Claimed { .. }, Some(LockState::Claimed { .. })) => return Ok(Some(Ending::Swapped)),
            (LockState::Refunded, _) if is_maker => return Ok(Some(Ending::Refunded)),
            (_, Some(LockState::Refunded)) if !is_maker => return Ok(Some(Ending::Refunded)),
            (LockState::Refunded, Some(LockState::Claimed { .. }))
            | (LockState::Claimed { .. }, Some(LockState::Refunded)) => return Ok(Some(Ending::Lost)),
            (_, Some(LockState::Claimed { secret })) => (self.first, LockAction::Claim { lock: *id, secret }),
            (_, Some(LockState::Open)) if is_maker && second.as_ref().is_some_and(is_safe) => (
                self.second,
                LockAction::Claim {
                    lock: second_id,
                    secret: secret(&self.sender.key, &self.first.chain_id, first.terms.expires_ms),
                },
            ),
            _ if is_maker && is_due(&first, &here) => (self.first, LockAction::Refund(*id)),
            _ if !is_maker && second.as_ref().is_some_and(|second| is_due(second, &there)) => {
                (self.second, LockAction::Refund(second_id))
            }
            (_, None) if !is_maker => {
                return Err(Error::Refused("this account has not accepted the swap".to_owned()));
            }
            _ => return Ok(None),
        };
        self.sender.send(ledger, Operation::Lock(action)).await.map(|_| None)
    }
}

/// Whether the taker has locked what the maker wants, and for a shorter time.
fn answers(second: &Lock, first: &Lock) -> bool {
    second.terms.to == first.from
        && second.terms.expires_ms < first.terms.expires_ms
        && first.terms.wants.as_ref().is_some_and(|(wanted, _)| *wanted == second.terms.amount)
}

fn is_due(lock: &Lock, chain: &Status) -> bool {
    match lock.state {
        LockState::Open => chain.final_time_ms >= lock.terms.expires_ms,
        LockState::Noticed { refund_at } => chain.final_height >= refund_at,
        LockState::Claimed { .. } | LockState::Refunded => false,
    }
}
