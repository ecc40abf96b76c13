//! The wallet of `transfers.ethereum`. All amounts are in wei.

use minijinja::Value;
use netsplit_chain_api::ArtifactsError;
use netsplit_plan::TestnetPlan;
use netsplit_signing::ethereum::{Account, Address, Fee, Settings, Transaction, contracts};
use netsplit_spec::{Declaration, TransactionKind, transfers::EthereumTransfers};

use super::{Accounts, BROADCAST, FUNDED_TRANSFERS, Fields, READ_ACCOUNT, Traffic};
use crate::language::Expression;

const DEFAULT_GAS: &str = "21000";
/// This is 1,000 times the usual base fee of a genesis, and stays below geth's cap of 1 ether for a transfer.
const DEFAULT_MAX_FEE: &str = "1000000000000";
const DEFAULT_TIP: &str = "1000000000";
/// An account deploys its contracts anew within each span of this many nonces. Their addresses therefore follow
/// from the nonce, and no setup has to precede the load.
const GENERATION: u64 = 64;

pub(crate) struct Wallet {
    settings: Settings,
    accounts: Accounts<Account>,
    balance: u128,
    pub(super) traffic: Traffic,
    pub read_account: Expression,
    pub broadcast: Expression,
    pub base_fee: Expression,
}

impl Wallet {
    pub(super) fn new(
        chain: &Declaration,
        plan: &TestnetPlan,
        written: &EthereumTransfers,
        fields: &Fields<'_>,
    ) -> Result<Self, ArtifactsError> {
        let settings = Settings {
            chain_id: fields.positive("chainId", &written.chain_id)?,
            amount: 1,
            gas: fields.positive("gas", written.gas.as_deref().unwrap_or(DEFAULT_GAS))?,
            fee: fee(written, fields)?,
        };
        let balance =
            settings.max_cost().and_then(|cost| cost.checked_mul(FUNDED_TRANSFERS)).ok_or_else(|| {
                let problem = "needs balances of more than 128 bits: lower the gas or its price";
                fields.templates.error_at("transfers.ethereum", problem)
            })?;
        let read_account = "rpc('eth_getTransactionCount', address, 'pending') | number";
        let broadcast = "rpc('eth_sendRawTransaction', transaction)";
        let base_fee =
            "(rpc('eth_getBlockByNumber', height | hex, false).baseFeePerGas | default(0) or 0) | number";
        Ok(Self {
            settings,
            accounts: Accounts::of(plan),
            balance,
            traffic: Traffic::of(plan),
            read_account: Expression::new(chain, READ_ACCOUNT, read_account, &["address"])?,
            broadcast: Expression::new(chain, BROADCAST, broadcast, &["transaction"])?,
            base_fee: Expression::new(chain, "transfers (base fee)", base_fee, &["height"])?,
        })
    }

    pub fn account(&self, index: usize) -> &Account {
        self.accounts.get(index, Account::new)
    }

    pub(super) fn sign(&self, kind: TransactionKind, index: usize, nonce: u64) -> Transaction {
        let account = self.account(index);
        let message = match kind {
            TransactionKind::Failures => contracts::failure(),
            TransactionKind::Calls => match self.contract(kind, index, nonce) {
                None => contracts::deploy_store(),
                // Each slot is set by one call, and cleared by the next.
                Some((store, uses)) => {
                    contracts::store(store, uses / 2, if uses % 2 == 0 { nonce } else { 0 })
                }
            },
            TransactionKind::Accounts => match self.contract(kind, index, nonce) {
                None => contracts::deploy_purse(),
                Some((purse, uses)) if uses % 3 == 1 => contracts::empty_purse(purse),
                Some((purse, uses)) if uses % 3 == 0 => contracts::pay(purse),
                Some(_) => contracts::pay(Address(self.traffic.draw(index, nonce).new_address())),
            },
            _ => {
                return account.transfer(
                    &self.settings,
                    self.account(self.accounts.payee_of(index)).address(),
                    nonce,
                );
            }
        };
        account.sign(
            &Settings { gas: self.settings.gas.max(contracts::GAS), ..self.settings },
            &message,
            nonce,
        )
    }

    /// Returns the contract that the first transaction of this kind in the nonce's generation has deployed, and the
    /// number of such transactions before the nonce.
    fn contract(&self, kind: TransactionKind, index: usize, nonce: u64) -> Option<(Address, u64)> {
        let mut earlier =
            (nonce - nonce % GENERATION..nonce).filter(|it| self.traffic.kind(index, *it) == Some(kind));
        let contract = self.account(index).address().of_contract(earlier.next()?);
        Some((contract, 1 + earlier.count() as u64))
    }

    /// Returns the highest base fee that a transfer can pay, and the field that sets it.
    pub fn price_limit(&self) -> (u128, &'static str) {
        match self.settings.fee {
            Fee::Legacy { gas_price } => (gas_price, "transfers.ethereum.gasPrice"),
            Fee::Dynamic { max_fee, .. } => (max_fee, "transfers.ethereum.maxFee"),
        }
    }

    pub fn chain_id(&self) -> u64 {
        self.settings.chain_id
    }

    /// Returns the address of each account, with the balance that the genesis must give it.
    pub fn balances(&self) -> impl Iterator<Item = (Address, u128)> {
        (0..self.accounts.derived.len()).map(|index| (self.account(index).address(), self.balance))
    }

    pub(super) fn funding(&self) -> Value {
        self.accounts.funding(self.balance, |index| self.account(index).address().to_string())
    }
}

fn fee(written: &EthereumTransfers, fields: &Fields<'_>) -> Result<Fee, ArtifactsError> {
    let price = |name: &str, template: &str| {
        fields.read(name, template, "a whole number of wei, without a unit", |text| text.parse::<u128>().ok())
    };
    if let Some(gas_price) = &written.gas_price {
        return Ok(Fee::Legacy { gas_price: price("gasPrice", gas_price)? });
    }
    let max_fee = price("maxFee", written.max_fee.as_deref().unwrap_or(DEFAULT_MAX_FEE))?;
    let max_priority_fee =
        price("maxPriorityFee", written.max_priority_fee.as_deref().unwrap_or(DEFAULT_TIP))?;
    if max_priority_fee > max_fee {
        let problem =
            format!("`maxPriorityFee` is {max_priority_fee}: it must not exceed `maxFee`, {max_fee}");
        return Err(fields.templates.error_at("transfers.ethereum", problem));
    }
    Ok(Fee::Dynamic { max_fee, max_priority_fee })
}
