//! The kinds of transaction in a load, and their weights.

use serde::{Deserialize, Serialize};

use crate::form::Written;
use crate::report::Report;
use crate::transfers::Transfers;
use crate::{Chain, Testnet};

/// The weight of each kind of transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Mix {
    /// The weight of coin transfers.
    #[field(or = 0)]
    pub transfers: u32,
    /// The weight of calls that change a contract's storage.
    #[field(or = 0)]
    pub calls: u32,
    /// The weight of trades on the built-in chain, each of which partly fills an offer.
    #[field(or = 0)]
    pub trades: u32,
    /// The weight of transactions that are meant to fail in their blocks.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[field(or = 0)]
    pub failures: u32,
    /// The weight of transactions that create, empty and refill accounts.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[field(or = 0)]
    pub accounts: u32,
    /// The weight of the smallest possible delegations on a Cosmos SDK chain.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[field(or = 0)]
    pub staking: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(weight: &u32) -> bool {
    *weight == 0
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionKind {
    Transfers,
    Calls,
    Trades,
    Failures,
    Accounts,
    Staking,
}

impl TransactionKind {
    /// Returns the kind's key in a mix and in a report.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Transfers => "transfers",
            Self::Calls => "calls",
            Self::Trades => "trades",
            Self::Failures => "failures",
            Self::Accounts => "accounts",
            Self::Staking => "staking",
        }
    }
}

impl Mix {
    /// Returns a mix of all kinds that the testnet's load can send, in which transfers are the most frequent.
    pub fn of_all_kinds(testnet: &Testnet) -> Option<Self> {
        use TransactionKind as Kind;
        let supported = supported_kinds(testnet).filter(|kinds| !kinds.is_empty())?;
        let weight = |kind| u32::from(supported.contains(&kind));
        Some(Self {
            transfers: 4,
            calls: weight(Kind::Calls),
            trades: weight(Kind::Trades),
            failures: weight(Kind::Failures),
            accounts: weight(Kind::Accounts),
            staking: weight(Kind::Staking),
        })
    }

    /// Returns the kinds whose weight is above 0.
    fn weights(self) -> impl Iterator<Item = (TransactionKind, u64)> {
        let all = [
            (TransactionKind::Transfers, self.transfers),
            (TransactionKind::Calls, self.calls),
            (TransactionKind::Trades, self.trades),
            (TransactionKind::Failures, self.failures),
            (TransactionKind::Accounts, self.accounts),
            (TransactionKind::Staking, self.staking),
        ];
        all.into_iter().filter(|(_, weight)| *weight > 0).map(|(kind, weight)| (kind, weight.into()))
    }

    pub fn total(self) -> u64 {
        self.weights().map(|(_, weight)| weight).sum()
    }

    /// Chooses a kind by a uniformly distributed number.
    pub fn kind_of(self, random: u64) -> TransactionKind {
        let mut lot = random % self.total().max(1);
        for (kind, weight) in self.weights() {
            match lot.checked_sub(weight) {
                Some(rest) => lot = rest,
                None => return kind,
            }
        }
        TransactionKind::Transfers
    }
}

/// Returns the kinds of transaction that the testnet's load can send, or `None` if its Chain is not known yet.
fn supported_kinds(testnet: &Testnet) -> Option<&'static [TransactionKind]> {
    use TransactionKind as Kind;
    if testnet.chain == Chain::Netsplit {
        return Some(&[Kind::Transfers, Kind::Calls, Kind::Trades]);
    }
    Some(match testnet.declared()?.transfers {
        Some(Transfers { cosmos: Some(_), .. }) => {
            &[Kind::Transfers, Kind::Failures, Kind::Accounts, Kind::Staking]
        }
        Some(_) => &[Kind::Transfers, Kind::Calls, Kind::Failures, Kind::Accounts],
        None => &[],
    })
}

pub(crate) fn check(report: &mut Report, mix: Mix, testnet: &Testnet) {
    const PATH: &str = "spec.load.mix";
    let Some(supported) = supported_kinds(testnet) else { return };
    let chain = testnet.chain.as_str();
    if supported.is_empty() {
        report.problem(
            PATH,
            format!("needs `transfers` in the Chain `{chain}`, since netsplit signs a mix: remove it"),
        );
        return;
    }
    let names = supported.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(", ");
    if mix.total() == 0 {
        report.problem(PATH, format!("has no weight above 0: give one to any of {names}"));
    }
    for (kind, _) in mix.weights().filter(|(kind, _)| !supported.contains(kind)) {
        let message = format!("the chain `{chain}` has no such transactions: its kinds are {names}");
        report.problem(&format!("{PATH}.{}", kind.as_str()), message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_gets_as_many_numbers_as_its_weight() {
        let mix = Mix { transfers: 2, failures: 1, staking: 3, ..Mix::default() };
        let drawn: Vec<&str> = (6..12).map(|random| mix.kind_of(random).as_str()).collect();
        assert_eq!(drawn, ["transfers", "transfers", "failures", "staking", "staking", "staking"]);
    }
}
