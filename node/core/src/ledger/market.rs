//! Offers at a fixed price. Each offer is one record that contains the funds for sale, so filling it reads no
//! other offer.

use borsh::{BorshDeserialize, BorshSerialize};

use super::token::{give, take};
use super::{Amount, COIN, Failure, Overlay, Record, StateView, Token, created_by, pay};
use crate::{Address, Hash};

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Offer {
    pub seller: Address,
    /// The amount that was originally offered. Its ratio to `wants` is the price.
    pub sells: Amount,
    pub wants: Amount,
    pub left: u64,
    pub expires_ms: u64,
}

impl Record for Offer {
    const PREFIX: u8 = b'o';
    type Key = Hash;
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum MarketAction {
    Offer {
        sells: Amount,
        wants: Amount,
        expires_ms: u64,
    },
    /// Buys from an offer. The buyer signs both amounts, and gets exactly this trade or none.
    Fill {
        offer: Hash,
        gets: Amount,
        pays: Amount,
    },
    /// Returns the rest to the seller. Anyone may cancel an offer that has expired.
    Cancel(Hash),
}

impl Offer {
    /// Returns the price of `units`, given that `sold` units cost `wanted`. It is rounded up, so that many
    /// small fills are never cheaper than one large fill.
    pub fn price(units: u64, (sold, wanted): (u64, u64)) -> u64 {
        (u128::from(units) * u128::from(wanted)).div_ceil(sold.max(1).into()).try_into().unwrap_or(u64::MAX)
    }
}

pub(super) fn execute(
    state: &mut Overlay<impl StateView>,
    (signer, nonce): (&Address, u64),
    action: &MarketAction,
    now_ms: u64,
) -> Result<(), Failure> {
    match action {
        MarketAction::Offer { sells, wants, expires_ms } => {
            Failure::unless(
                sells.units > 0 && wants.units > 0 && sells.symbol != wants.symbol,
                "an offer needs amounts above 0 of two different tokens",
            )?;
            Failure::unless(now_ms < *expires_ms, "the offer has expired")?;
            if wants.symbol != COIN {
                Token::find(state, &wants.symbol)?;
            }
            Offer {
                seller: *signer,
                sells: sells.clone(),
                wants: wants.clone(),
                left: sells.units,
                expires_ms: *expires_ms,
            }
            .write(state, &created_by(signer, nonce));
            take(state, signer, sells)
        }
        MarketAction::Fill { offer: id, gets, pays } => {
            let mut offer = Offer::read(state, id)?.ok_or(Failure::NoOffer(*id))?;
            Failure::unless(now_ms < offer.expires_ms, "the offer has expired")?;
            Failure::unless(gets.symbol == offer.sells.symbol, "the offer sells another token")?;
            if gets.units > offer.left {
                return Err(Failure::TooFewLeft(Token::text(state, &Amount::new(offer.left, &gets.symbol))?));
            }
            offer.left -= gets.units;
            let price = Offer::price(gets.units, (offer.sells.units, offer.wants.units));
            Failure::unless(*pays == Amount::new(price, &offer.wants.symbol), "the offer has another price")?;
            if offer.left == 0 {
                Offer::remove(state, id);
            } else {
                offer.write(state, id);
            }
            pay(state, signer, &offer.seller, pays)?;
            give(state, signer, gets)
        }
        MarketAction::Cancel(id) => {
            let offer = Offer::read(state, id)?.ok_or(Failure::NoOffer(*id))?;
            Failure::unless(
                offer.seller == *signer || now_ms >= offer.expires_ms,
                "only its seller cancels an offer that has not expired",
            )?;
            Offer::remove(state, id);
            give(state, &offer.seller, &Amount { units: offer.left, ..offer.sells })
        }
    }
}
