//! The accounts and settings of a Chain's `transfers`.

use std::sync::OnceLock;

use minijinja::Value;
use netsplit_chain_api::{ArtifactsError, keys, load::account_count};
use netsplit_plan::TestnetPlan;
use netsplit_signing::cosmos::{AMOUNT, Account, AccountInfo, Prefix, Settings, Transaction};
use netsplit_spec::{Declaration, transfers::CosmosTransfers};

use crate::{
    Shared,
    language::{Templates, json},
    variables::{Scope, Variables},
};

/// Stored testnets depend on this text.
const KEY_CONTEXT: &str = "netsplit testnet v1 signed load account key";
/// The number of transfers that the initial balance of an account pays for.
const FUNDED_TRANSFERS: u128 = 1_000_000_000;

fn cosmos(chain: &Declaration) -> Option<&CosmosTransfers> {
    chain.transfers.as_ref()?.cosmos.as_ref()
}

/// Returns the expressions that read an account and broadcast a transfer, if the Chain has `transfers`. They
/// are expressions so that `netsplit chain check` shows them like any other call.
pub(crate) fn calls(chain: &Declaration) -> [Option<String>; 2] {
    ["rpc('abci_query', path=path, data=data).response", "rpc('broadcast_tx_sync', tx=transaction)"]
        .map(|text| cosmos(chain).map(|_| text.to_owned()))
}

pub(crate) struct Wallet {
    settings: Settings,
    seed: u64,
    /// Each account is derived on first use, because most commands need none.
    accounts: Vec<OnceLock<Account>>,
}

impl Wallet {
    /// Renders and checks the Chain's `transfers`, if it has any.
    pub fn of(
        chain: &Declaration,
        plan: &TestnetPlan,
        variables: &Variables,
    ) -> Result<Option<Self>, ArtifactsError> {
        let Some(written) = cosmos(chain) else { return Ok(None) };
        let fields = Fields { templates: Templates::new(chain), scope: variables.scope(None, &[]) };
        let word =
            |text: &str| (!text.is_empty() && !text.contains(char::is_whitespace)).then(|| text.to_owned());
        let denom = |text: &str| word(text).filter(|_| !text.starts_with(char::is_numeric));
        let number = |text: &str| text.parse::<u64>().ok();
        let positive = |text: &str| number(text).filter(|number| *number > 0);
        let gas = written.gas.as_deref().unwrap_or("200000");
        let fee = written.fee.as_deref().unwrap_or("0");
        let prefix = &written.address_prefix;
        let settings = Settings {
            chain_id: fields.read("chainId", &written.chain_id, "a chain ID without spaces", word)?,
            prefix: fields.read(
                "addressPrefix",
                prefix,
                "a prefix in lower case, such as `cosmos`",
                Prefix::new,
            )?,
            denom: fields.read("denom", &written.denom, "a denomination, such as `stake`", denom)?,
            gas: fields.read("gas", gas, "a whole number above 0", positive)?,
            fee: fields.read("fee", fee, "a whole number below 2^64, without the denomination", number)?,
        };
        let accounts = std::iter::repeat_with(OnceLock::new).take(account_count(plan)).collect();
        Ok(Some(Self { settings, seed: plan.seed, accounts }))
    }

    pub fn account(&self, index: usize) -> &Account {
        let secret = || keys::derive(self.seed, KEY_CONTEXT, &index.to_string());
        self.accounts[index].get_or_init(|| Account::new(secret(), self.settings.prefix))
    }

    /// Signs a transfer to the next account, so that the load creates no new accounts.
    pub fn transfer(&self, index: usize, info: AccountInfo) -> Transaction {
        let to = self.account((index + 1) % self.accounts.len()).address();
        self.account(index).transfer(&self.settings, to, info)
    }

    fn funding(&self) -> Vec<Value> {
        let balance = (FUNDED_TRANSFERS * (u128::from(AMOUNT) + u128::from(self.settings.fee))).to_string();
        let entry = |index| {
            let fields = [("address", self.account(index).address()), ("balance", balance.as_str())];
            json::object(fields.map(|(name, value)| (name.into(), value.into())).into())
        };
        (0..self.accounts.len()).map(entry).collect()
    }
}

impl Shared {
    /// Returns the value of the variable `loadAccounts`.
    pub(crate) fn load_accounts(&self) -> Value {
        self.wallet.as_deref().map(Wallet::funding).unwrap_or_default().into()
    }
}

struct Fields<'a> {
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
        let field = format!("transfers.cosmos.{name}");
        let text = self.templates.text(&field, template, &self.scope)?;
        let text = text.trim();
        parse(text)
            .ok_or_else(|| self.templates.error_at(&field, format!("gives `{text:.60}`: write {wanted}")))
    }
}
