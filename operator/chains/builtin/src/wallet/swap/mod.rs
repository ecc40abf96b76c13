//! Atomic swaps between two chains.
//!
//! The maker locks funds on the first chain, and the taker locks funds on the second chain for half as long.
//! The maker's claim on the second chain reveals the secret. With that secret, either party can claim the
//! first lock for the taker.
//!
//! Everything that a party needs is on the chains or is derived from its key, so it can stop and resume at
//! any time. This file reads the chains and sends transactions, and `rules` makes the decisions.

mod rules;
#[cfg(test)]
mod search;

use std::time::Duration;

use netsplit_core::ledger::{Amount, COIN, Lock, LockAction, Terms};
use netsplit_core::{Address, Domain, Hash, Height, Operation, SecretKey, encode};
use netsplit_proto::node::Status;

pub use self::rules::Ending;
use self::rules::{Head, NOTICE_BLOCKS, Party, Step, Times, View};
use crate::wallet::error::optional;
use crate::wallet::{Error, Ledger, Result, Sender, Tell};

const POLL: Duration = Duration::from_millis(200);
/// The number of coins that a party must have on each chain, to pay for claims and refunds.
const FEES: u64 = 10;

/// One party's side of swaps between two chains.
#[derive(Debug)]
pub struct Swap<'a> {
    pub sender: &'a Sender,
    /// The chain on which the maker pays.
    pub first: &'a Ledger,
    /// The chain on which the taker pays.
    pub second: &'a Ledger,
}

/// The amounts that are paid on the two chains.
#[derive(Debug)]
pub struct Amounts {
    pub first: Amount,
    pub second: Amount,
}

/// What a party remembers from its last step. This only avoids fees and failed claims. The safety of the
/// funds does not depend on it.
struct LastStep {
    second_height: Height,
    /// Whether the last step's transaction failed to become final in time.
    is_overdue: bool,
}

/// Rounds a time up, by less than a second, to a millisecond that depends on the process id. The secret is
/// derived from this time, and two simultaneous offers need different secrets.
fn own_millisecond(time_ms: u64) -> u64 {
    let own = u64::from(std::process::id()) % 1000;
    time_ms.saturating_add((own + 1000 - time_ms % 1000) % 1000)
}

fn secret(maker: &SecretKey, chain_id: &Hash, expires_ms: u64) -> Hash {
    Hash::from_bytes(blake3::derive_key(
        "netsplit wallet v1 swap secret",
        &encode(&(maker.seed(), chain_id, expires_ms)),
    ))
}

fn head(status: &Status) -> Head {
    Head { height: status.final_height, time_ms: status.final_time_ms }
}

fn second_id(first: &Lock) -> Hash {
    Lock::id(&first.terms.to, &first.terms.hash)
}

impl Swap<'_> {
    /// Returns the operation that creates the maker's lock. The caller sends it to the first chain.
    pub async fn offer(&self, to: Address, amounts: Amounts, lasts: Duration) -> Result<Operation> {
        let expires_ms = own_millisecond(self.first.time_after(lasts).await?);
        let secret = secret(&self.sender.key, &self.first.chain_id, expires_ms);
        let terms = Terms {
            to,
            amount: amounts.first,
            hash: Hash::of(Domain::Secret, secret.as_ref()),
            expires_ms,
            notice_blocks: NOTICE_BLOCKS,
            wants: Some((amounts.second, self.second.chain_id)),
        };
        self.lock(self.first, terms).await
    }

    /// Returns the operation that creates the taker's lock. The caller sends it to the second chain. The
    /// taker also states both amounts, which must match the offer.
    pub async fn accept(&self, id: &Hash, amounts: Amounts) -> Result<Operation> {
        let first = self.first.lock_record(id).await?;
        let now = Times {
            first_ms: self.first.time_after(Duration::ZERO).await?,
            second_ms: self.second.time_after(Duration::ZERO).await?,
        };
        Error::unless(first.terms.to == self.sender.key.public(), "this swap is offered to another account")?;
        Error::unless(
            first.terms.amount == amounts.first
                && first.terms.wants == Some((amounts.second.clone(), self.second.chain_id)),
            "this swap was offered with different amounts, or for a different second testnet",
        )?;
        let terms = rules::taker_terms(&first, amounts.second, now).ok_or_else(|| {
            Error::Refused("this swap leaves too little time: ask for a new one".to_owned())
        })?;
        self.lock(self.second, terms).await
    }

    async fn lock(&self, on: &Ledger, terms: Terms) -> Result<Operation> {
        let own = self.sender.key.public();
        Error::unless(
            self.first.chain_id != self.second.chain_id && terms.to != own,
            "a swap needs two testnets and two accounts",
        )?;
        for ledger in [self.first, self.second] {
            let coins =
                ledger.holdings(&own.to_string()).await?.balances.first().map_or(0, |coins| coins.units);
            let locks_coins = ledger.chain_id == on.chain_id && terms.amount.symbol == COIN;
            let locked = if locks_coins { terms.amount.units } else { 0 };
            Error::unless(
                coins.saturating_sub(locked) >= FEES,
                "the account needs 10 coins for fees on each of the two testnets, besides what it locks",
            )?;
        }
        Ok(Operation::Lock(LockAction::Lock(Box::new(terms))))
    }

    /// Claims or refunds a lock when that is due, and keeps trying through any outage. The caller sets the
    /// deadline.
    pub async fn finish(&self, id: &Hash, tell: Tell<'_>) -> Result<Ending> {
        let first = self.first.lock_record(id).await?;
        let party = Party::of(&self.sender.key.public(), &first)
            .ok_or_else(|| Error::Refused("this account is not a party to the swap".to_owned()))?;
        Error::unless(
            first.terms.wants.is_some_and(|(_, chain)| chain == self.second.chain_id),
            "this swap was offered for a different second testnet",
        )?;
        let mut last = LastStep { second_height: Height::MAX, is_overdue: false };
        loop {
            match self.step(id, party, &mut last, tell).await {
                Ok(Some(ending)) => return Ok(ending),
                Ok(None) => {}
                // The other party may have acted first, or a node may be down.
                Err(error) => tell(&error.to_string()),
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Reads both chains. `second_height` is the second chain's final height at the previous call, and is
    /// updated.
    async fn read_view(&self, id: &Hash, second_height: &mut Height) -> Result<View> {
        let (here, there) = tokio::try_join!(self.first.choose_node(), self.second.choose_node())?;
        let is_second_moving = std::mem::replace(second_height, there.final_height) < there.final_height;
        let first = self.first.lock_record(id).await?;
        let second = optional(self.second.lock_record(&second_id(&first)).await)?;
        Ok(View {
            first,
            first_head: head(&here),
            second,
            second_head: head(&there),
            is_second_moving,
            now_ms: super::ledger::chain_time_ms(&there),
        })
    }

    async fn step(
        &self,
        id: &Hash,
        party: Party,
        last: &mut LastStep,
        tell: Tell<'_>,
    ) -> Result<Option<Ending>> {
        let view = self.read_view(id, &mut last.second_height).await?;
        let (ledger, action) = match view.next(party) {
            Step::End(ending) => return Ok(Some(ending)),
            Step::Wait(reason) => {
                tell(reason);
                return Ok(None);
            }
            Step::ClaimFirst { secret } => (self.first, LockAction::Claim { lock: *id, secret }),
            Step::ClaimSecond => {
                let secret = secret(&self.sender.key, &self.first.chain_id, view.first.terms.expires_ms);
                (self.second, LockAction::Claim { lock: second_id(&view.first), secret })
            }
            Step::RefundFirst => (self.first, LockAction::Refund(*id)),
            Step::RefundSecond => (self.second, LockAction::Refund(second_id(&view.first))),
        };
        // In a long outage, each further copy would spend a fee that the refund needs.
        if last.is_overdue && ledger.is_busy(&self.sender.key.public()).await? {
            tell("waiting for the transactions of this account to become final");
            return Ok(None);
        }
        let sent = self.sender.send(ledger, Operation::Lock(action), tell).await;
        last.is_overdue = matches!(sent, Err(Error::NotFinal(_)));
        sent.map(|_| None)
    }
}
