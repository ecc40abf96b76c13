//! Parses amounts as people write them, without any rounding.

use std::str::FromStr;

use netsplit_core::ledger::{Amount, COIN};

use crate::wallet::{Error, Ledger, Result};

/// An amount such as `12.5GOLD`. An amount without a symbol is in coins.
#[derive(Clone, Debug)]
pub struct Written {
    whole: String,
    fraction: String,
    symbol: String,
}

impl FromStr for Written {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (number, symbol) =
            text.split_at(text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic()).len());
        let (whole, fraction) = number.trim().split_once('.').unwrap_or((number.trim(), "0"));
        if [whole, fraction]
            .iter()
            .any(|part| part.is_empty() || !part.bytes().all(|digit| digit.is_ascii_digit()))
        {
            return Err("write coins as `100`, and a token as `12.5GOLD`");
        }
        let symbol = if symbol.is_empty() { COIN } else { symbol }.to_uppercase();
        Ok(Self { whole: whole.to_owned(), fraction: fraction.trim_end_matches('0').to_owned(), symbol })
    }
}

impl Written {
    pub fn with_decimals(&self, decimals: usize) -> Result<Amount> {
        let Self { whole, fraction, symbol } = self;
        Error::unless(
            fraction.len() <= decimals,
            &format!("{symbol} has {decimals} decimals, and {whole}.{fraction} has more"),
        )?;
        let too_large =
            |_| Error::Refused(format!("{whole} {symbol} with {decimals} decimals does not fit 64 bits"));
        Ok(Amount::new(format!("{whole}{fraction:0<decimals$}").parse().map_err(too_large)?, symbol))
    }

    pub async fn on(&self, ledger: &Ledger) -> Result<Amount> {
        self.with_decimals(if self.symbol == COIN {
            0
        } else {
            ledger.token(&self.symbol).await?.decimals as usize
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_exact_or_refused() {
        let units = |text: &str| Some(text.parse::<Written>().ok()?.with_decimals(2).ok()?.units);
        for (text, exact) in
            [("12.5GOLD", 1250), ("0.07 gold", 7), ("1.100", 110), ("184467440737095516.15A", u64::MAX)]
        {
            assert_eq!(units(text), Some(exact), "{text}");
        }
        for text in ["0.001A", "1,5A", "1e3", "-1", "+1", "A", "", "1.2.3", "5€", "184467440737095516.16A"]
        {
            assert_eq!(units(text), None, "{text}");
        }
    }
}
