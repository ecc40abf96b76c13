//! The limit of fuel that a transaction gets.
//!
//! Only burnt fuel is paid, but while an operation runs, the price of its whole limit is missing from the account. The
//! limit is also all that tells two equal commands apart that have taken one nonce, so it has a random part.

use netsplit_core::ledger::{COIN, FUEL_A_COIN, MAX_FUEL};
use netsplit_core::{Action, Address};

use super::FEE;
use super::gateway::Gateway;
use crate::wallet::read::Payment;
use crate::wallet::{Error, Result};

/// Of the random part. Below that it is as many units as the account has coins, so a thousandth of its balance.
const MAX_SPARE: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The limit to send first.
    pub wanted: u64,
    /// Costs no coin more than the trial has burnt.
    pub least: u64,
}

impl Limits {
    pub fn exactly(fuel: u64) -> Self {
        Self { wanted: fuel, least: fuel }
    }

    /// Twice what a trial burns, if the account's `coins` allow that. Refuses an operation that would fail.
    pub async fn by_trial(
        chain: &impl Gateway,
        signer: &Address,
        action: &Action,
        coins: u64,
    ) -> Result<Self> {
        let Action::Operation(operation) = action else {
            // Its limit costs nothing.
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
