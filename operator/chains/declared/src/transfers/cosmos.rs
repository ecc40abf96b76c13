//! The wallet of `transfers.cosmos`.

use std::sync::OnceLock;

use minijinja::Value;
use netsplit_chain_api::ArtifactsError;
use netsplit_plan::TestnetPlan;
use netsplit_signing::cosmos::{AMOUNT, Account, AccountInfo, Prefix, Settings, Transaction};
use netsplit_spec::{Declaration, transfers::CosmosTransfers};

use super::{Accounts, BROADCAST, FUNDED_TRANSFERS, Fields, READ_ACCOUNT};
use crate::language::Expression;

pub(crate) struct Wallet {
    settings: Settings,
    /// The prefix that the Chain declares, or else the first that a node has reported.
    pub prefix: OnceLock<Prefix>,
    accounts: Accounts<Account>,
    /// The accounts as templates see them if the Chain declares no prefix. A rendered file must stay the same
    /// after a node has reported one.
    provisional: Option<Accounts<Account>>,
    pub read_account: Expression,
    pub broadcast: Expression,
}

impl Wallet {
    pub(super) fn new(
        chain: &Declaration,
        plan: &TestnetPlan,
        written: &CosmosTransfers,
        fields: &Fields<'_>,
    ) -> Result<Self, ArtifactsError> {
        let word =
            |text: &str| (!text.is_empty() && !text.contains(char::is_whitespace)).then(|| text.to_owned());
        let denom = |text: &str| word(text).filter(|_| !text.starts_with(char::is_numeric));
        let number = |text: &str| text.parse::<u64>().ok();
        let gas = written.gas.as_deref().unwrap_or("200000");
        let fee = written.fee.as_deref().unwrap_or("0");
        let prefix = fields.read(
            "addressPrefix",
            written.address_prefix.as_deref().unwrap_or_default(),
            "a prefix in lower case, such as `cosmos`",
            |text| if text.is_empty() { Some(None) } else { Prefix::new(text).map(Some) },
        )?;
        let settings = Settings {
            chain_id: fields.read("chainId", &written.chain_id, "a chain ID without spaces", word)?,
            denom: fields.read("denom", &written.denom, "a denomination, such as `stake`", denom)?,
            gas: fields.positive("gas", gas)?,
            fee: fields.read("fee", fee, "a whole number below 2^64, without the denomination", number)?,
        };
        let read_account = "rpc('abci_query', path=path, data=data).response";
        let broadcast = "rpc('broadcast_tx_sync', tx=transaction)";
        Ok(Self {
            settings,
            prefix: prefix.map(OnceLock::from).unwrap_or_default(),
            accounts: Accounts::of(plan),
            provisional: prefix.is_none().then(|| Accounts::of(plan)),
            read_account: Expression::new(chain, READ_ACCOUNT, read_account, &["path", "data"])?,
            broadcast: Expression::new(chain, BROADCAST, broadcast, &["transaction"])?,
        })
    }

    pub fn account(&self, index: usize) -> &Account {
        let prefix = *self.prefix.get().expect("the prefix is read before the first account");
        self.accounts.get(index, |secret| Account::new(secret, prefix))
    }

    pub fn transfer(&self, index: usize, info: AccountInfo) -> Transaction {
        let to = self.account(self.accounts.payee_of(index)).address();
        self.account(index).transfer(&self.settings, to, info)
    }

    pub(super) fn funding(&self) -> Value {
        let balance = FUNDED_TRANSFERS * (u128::from(AMOUNT) + u128::from(self.settings.fee));
        let account = |index| match &self.provisional {
            Some(accounts) => accounts.get(index, |secret| Account::new(secret, Prefix::COSMOS)),
            None => self.account(index),
        };
        self.accounts.funding(balance, |index| account(index).address().to_owned())
    }
}
