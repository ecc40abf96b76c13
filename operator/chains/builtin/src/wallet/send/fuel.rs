//! Chooses the fuel limit of a transaction.
//!
//! The account pays only for the fuel that is burnt, but the price of the whole limit is deducted while the
//! operation runs. The limit also has a random part, because nothing else distinguishes two identical
//! commands that have picked the same nonce.

use netsplit_core::ledger::{COIN, FUEL_A_COIN, MAX_FUEL};
use netsplit_core::{Action, Address};

use super::FEE;
use super::gateway::Gateway;
use crate::wallet::read::Payment;
use crate::wallet::{Error, Result};

/// The maximum of the random part. Below this cap, the random part is at most one unit of fuel per coin in
/// the account, which costs a thousandth of its balance.
const MAX_SPARE: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The limit to send first.
    pub wanted: u64,
    /// A limit that costs no more coins than the fuel that the trial run burnt.
    pub least: u64,
}

impl Limits {
    pub fn exactly(fuel: u64) -> Self {
        Self { wanted: fuel, least: fuel }
    }

    /// Chooses twice the fuel that a trial run burns, if the account's `coins` can pay for that. Refuses an
    /// operation that would fail.
    pub async fn by_trial(
        chain: &impl Gateway,
        signer: &Address,
        action: &Action,
        coins: u64,
    ) -> Result<Self> {
        let Action::Operation(operation) = action else {
            // The fuel limit of any other action costs nothing.
            return Ok(Self::exactly(rand::random()));
        };
        let burnt = chain.trial(signer, operation, None).await?.fuel.min(MAX_FUEL);
        let ample = 2 * burnt + rand::random_range(1..=coins.clamp(FUEL_A_COIN, MAX_SPARE));
        let least = rand::random_range(burnt..=burnt.next_multiple_of(FUEL_A_COIN));
        let paying = |fuel| chain.trial(signer, operation, Some(Payment { fee: FEE, fuel }));
        match paying(ample).await {
            Ok(_) => return Ok(Self { wanted: ample, least }),
            Err(Error::Refused(_)) => {}
            Err(error) => return Err(error),
        }
        match paying(least).await {
            Ok(_) => Ok(Self::exactly(least)),
            Err(Error::Refused(why)) => {
                let fee = FEE + least.div_ceil(FUEL_A_COIN);
                Err(Error::Refused(format!("with its fee of {fee} {COIN} it would fail: {why}")))
            }
            Err(error) => Err(error),
        }
    }
}
