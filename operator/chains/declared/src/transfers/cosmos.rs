//! The wallet of `transfers.cosmos`.

use minijinja::Value;
use netsplit_chain_api::ArtifactsError;
use netsplit_plan::TestnetPlan;
use netsplit_signing::cosmos::{AMOUNT, Account, AccountInfo, Prefix, Settings, Transaction};
use netsplit_spec::{Declaration, transfers::CosmosTransfers};

use super::{Accounts, BROADCAST, FUNDED_TRANSFERS, Fields, READ_ACCOUNT};
use crate::language::Expression;

pub(crate) struct Wallet {
    settings: Settings,
    accounts: Accounts<Account>,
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
            gas: fields.positive("gas", gas)?,
            fee: fields.read("fee", fee, "a whole number below 2^64, without the denomination", number)?,
        };
        let read_account = "rpc('abci_query', path=path, data=data).response";
        let broadcast = "rpc('broadcast_tx_sync', tx=transaction)";
        Ok(Self {
            settings,
            accounts: Accounts::of(plan),
            read_account: Expression::new(chain, READ_ACCOUNT, read_account, &["path", "data"])?,
            broadcast: Expression::new(chain, BROADCAST, broadcast, &["transaction"])?,
        })
    }

    pub fn account(&self, index: usize) -> &Account {
        self.accounts.get(index, |secret| Account::new(secret, self.settings.prefix))
    }

    pub fn transfer(&self, index: usize, info: AccountInfo) -> Transaction {
        let to = self.account(self.accounts.payee_of(index)).address();
        self.account(index).transfer(&self.settings, to, info)
    }

    pub(super) fn funding(&self) -> Value {
        let balance = FUNDED_TRANSFERS * (u128::from(AMOUNT) + u128::from(self.settings.fee));
        self.accounts.funding(balance, |index| self.account(index).address().to_owned())
    }
}
