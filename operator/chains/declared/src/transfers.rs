//! The accounts and settings of a Chain's `transfers`.
//!
//! The calls of a wallet are expressions, so that `netsplit chain check` shows them like any other call.

pub(crate) mod cosmos;
pub(crate) mod ethereum;

use std::sync::OnceLock;

use minijinja::Value;
use netsplit_chain_api::{ArtifactsError, keys, load::account_count};
use netsplit_plan::TestnetPlan;
use netsplit_spec::{Declaration, transfers::Transfers};

use crate::{
    Shared,
    language::{Templates, json},
    variables::{Scope, Variables},
};

/// Stored testnets depend on this text.
const KEY_CONTEXT: &str = "netsplit testnet v1 signed load account key";
/// The number of transfers that the initial balance of an account pays for.
const FUNDED_TRANSFERS: u128 = 1_000_000_000;
const READ_ACCOUNT: &str = "transfers (account)";
const BROADCAST: &str = "transfers (broadcast)";

pub(crate) enum Wallet {
    Cosmos(Box<cosmos::Wallet>),
    Ethereum(Box<ethereum::Wallet>),
}

impl Wallet {
    /// Renders and checks the Chain's `transfers`, if it has any.
    pub fn of(
        chain: &Declaration,
        plan: &TestnetPlan,
        variables: &Variables,
    ) -> Result<Option<Self>, ArtifactsError> {
        let fields =
            |format| Fields { format, templates: Templates::new(chain), scope: variables.scope(None, &[]) };
        Ok(match &chain.transfers {
            Some(Transfers { cosmos: Some(written), .. }) => {
                Some(Self::Cosmos(cosmos::Wallet::new(chain, plan, written, &fields("cosmos"))?.into()))
            }
            Some(Transfers { ethereum: Some(written), .. }) => {
                Some(Self::Ethereum(ethereum::Wallet::new(chain, plan, written, &fields("ethereum"))?.into()))
            }
            _ => None,
        })
    }
}

impl Shared {
    pub(crate) fn wallet(&self) -> Option<&Wallet> {
        self.wallet.as_deref()
    }

    /// Returns the value of the variable `loadAccounts`.
    pub(crate) fn load_accounts(&self) -> Value {
        match self.wallet() {
            Some(Wallet::Cosmos(wallet)) => wallet.funding(),
            Some(Wallet::Ethereum(wallet)) => wallet.funding(),
            None => Vec::<Value>::new().into(),
        }
    }
}

struct Accounts<A> {
    seed: u64,
    /// Each account is derived on first use, because most commands need none.
    derived: Vec<OnceLock<A>>,
}

impl<A> Accounts<A> {
    fn of(plan: &TestnetPlan) -> Self {
        Self {
            seed: plan.seed,
            derived: std::iter::repeat_with(OnceLock::new).take(account_count(plan)).collect(),
        }
    }

    fn get(&self, index: usize, of_secret: impl FnOnce([u8; 32]) -> A) -> &A {
        self.derived[index]
            .get_or_init(|| of_secret(keys::derive(self.seed, KEY_CONTEXT, &index.to_string())))
    }

    /// Each account pays the next one, so that the load creates no new accounts.
    fn payee_of(&self, index: usize) -> usize {
        (index + 1) % self.derived.len()
    }

    fn funding(&self, balance: u128, address: impl Fn(usize) -> String) -> Value {
        let entry = |index| {
            let fields = [("address", address(index)), ("balance", balance.to_string())];
            json::object(fields.map(|(name, value)| (name.into(), value.into())).into())
        };
        (0..self.derived.len()).map(entry).collect()
    }
}

/// Renders the fields of one format.
struct Fields<'a> {
    format: &'static str,
    templates: Templates<'a>,
    scope: Scope,
}

impl Fields<'_> {
    fn read<T>(
        &self,
        name: &str,
        template: &str,
        wanted: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, ArtifactsError> {
        let field = format!("transfers.{}.{name}", self.format);
        let text = self.templates.text(&field, template, &self.scope)?;
        let text = text.trim();
        parse(text)
            .ok_or_else(|| self.templates.error_at(&field, format!("gives `{text:.60}`: write {wanted}")))
    }

    fn positive(&self, name: &str, template: &str) -> Result<u64, ArtifactsError> {
        self.read(name, template, "a whole number above 0", |text| {
            text.parse().ok().filter(|number| *number > 0)
        })
    }
}
