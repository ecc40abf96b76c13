//! The wallet of `transfers.cosmos`.

use std::{
    collections::VecDeque,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use minijinja::Value;
use netsplit_chain_api::{ArtifactsError, load::AccountState};
use netsplit_plan::TestnetPlan;
use netsplit_signing::cosmos::{AMOUNT, Account, AccountInfo, Message, Prefix, Settings, Transaction};
use netsplit_spec::{Declaration, TransactionKind, transfers::CosmosTransfers};
use parking_lot::Mutex;

use super::{Accounts, BROADCAST, FUNDED_TRANSFERS, Fields, READ_ACCOUNT, Traffic};
use crate::language::Expression;

const PURSE_CONTEXT: &str = "netsplit testnet v1 signed load purse key";
/// The fees that `fee: auto` tries after 0, in hundredths of the gas limit.
const TRIED_PERCENTS: [u64; 5] = [1, 10, 100, 1_000, 10_000];
/// A fee that was found is multiplied by this, because a fee market raises its price when blocks are full.
const HEADROOM: u64 = 10;
/// A staking transaction gets this multiple of a transfer's gas and fee.
const STAKING_GAS: u64 = 3;
/// By default, the SDK lets an account have only this many unfinished undelegations from a validator, for three weeks.
const MAX_UNDELEGATIONS: u64 = 7;

pub(crate) struct Wallet {
    chain_id: String,
    pub denom: String,
    gas: u64,
    /// The fee that the Chain declares, or else the one that was found before the first signature.
    fee: OnceLock<u64>,
    is_fee_automatic: bool,
    /// The highest fee that a node has turned out to need so far.
    needed_fee: AtomicU64,
    /// The prefix that the Chain declares, or else the first that a node has reported.
    pub prefix: OnceLock<Prefix>,
    /// The operator addresses of the validators, which are read once if the mix has `staking`.
    pub validators: OnceLock<Vec<String>>,
    accounts: Accounts<Account>,
    /// The accounts as templates see them if the Chain declares no prefix. A rendered file must stay the same
    /// after a node has reported one.
    provisional: Option<Accounts<Account>>,
    /// A second account for each account, which the mix's `accounts` fill and empty.
    purses: Accounts<Account>,
    /// The purses that are waiting to be emptied, without duplicates.
    filled: Mutex<VecDeque<usize>>,
    pub(super) traffic: Traffic,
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
        let amount =
            |text: &str| if text == "auto" { Some(None) } else { text.parse::<u64>().ok().map(Some) };
        let gas = written.gas.as_deref().unwrap_or("200000");
        let fee = written.fee.as_deref().unwrap_or("0");
        let prefix = fields.read(
            "addressPrefix",
            written.address_prefix.as_deref().unwrap_or_default(),
            "a prefix in lower case, such as `cosmos`",
            |text| if text.is_empty() { Some(None) } else { Prefix::new(text).map(Some) },
        )?;
        let fee = fields.read(
            "fee",
            fee,
            "`auto`, or a whole number below 2^64, without the denomination",
            amount,
        )?;
        let read_account = "rpc('abci_query', path=path, data=data).response";
        let broadcast = "rpc('broadcast_tx_sync', tx=transaction)";
        Ok(Self {
            chain_id: fields.read("chainId", &written.chain_id, "a chain ID without spaces", word)?,
            denom: fields.read("denom", &written.denom, "a denomination, such as `stake`", denom)?,
            gas: fields.positive("gas", gas)?,
            fee: fee.map_or_default(OnceLock::from),
            is_fee_automatic: fee.is_none(),
            needed_fee: AtomicU64::new(0),
            validators: OnceLock::new(),
            purses: Accounts { context: PURSE_CONTEXT, ..Accounts::of(plan) },
            filled: Mutex::default(),
            traffic: Traffic::of(plan),
            prefix: prefix.map_or_default(OnceLock::from),
            accounts: Accounts::of(plan),
            provisional: prefix.is_none().then(|| Accounts::of(plan)),
            read_account: Expression::new(chain, READ_ACCOUNT, read_account, &["path", "data"])?,
            broadcast: Expression::new(chain, BROADCAST, broadcast, &["transaction"])?,
        })
    }

    fn known_prefix(&self) -> Prefix {
        *self.prefix.get().expect("the prefix is read before the first account")
    }

    pub fn account(&self, index: usize) -> &Account {
        self.accounts.get(index, |secret| Account::new(secret, self.known_prefix()))
    }

    pub fn purse(&self, index: usize) -> &Account {
        self.purses.get(index, |secret| Account::new(secret, self.known_prefix()))
    }

    /// Returns the fee of a transfer. The first call fixes it, because a transaction that is sent again must not change.
    fn fee(&self) -> u64 {
        *self.fee.get_or_init(|| self.needed_fee.load(Ordering::Relaxed).saturating_mul(HEADROOM))
    }

    /// Returns the fees to try in ascending order, or nothing if the fee is fixed.
    pub fn fees_to_try(&self) -> Vec<u64> {
        let fees = TRIED_PERCENTS.map(|percent| self.gas.saturating_mul(percent).div_ceil(100));
        if self.fee.get().is_some() { Vec::new() } else { [&[0], &fees[..]].concat() }
    }

    pub fn note_needed_fee(&self, fee: u64) {
        self.needed_fee.fetch_max(fee, Ordering::Relaxed);
    }

    pub fn needs_validators(&self) -> bool {
        self.traffic.mix.is_some_and(|mix| mix.staking > 0) && self.validators.get().is_none()
    }

    fn settings(&self, fee: u64) -> Settings<'_> {
        Settings { chain_id: &self.chain_id, denom: &self.denom, gas: self.gas, fee }
    }

    /// Signs a plain transfer with this fee.
    pub fn transfer(&self, index: usize, fee: u64, state: AccountState) -> Transaction {
        let to = self.account(self.accounts.payee_of(index)).address();
        self.account(index).sign(
            &self.settings(fee),
            &[Message::Send { to, amount: AMOUNT.into() }],
            info(state),
        )
    }

    pub(super) fn sign(&self, kind: TransactionKind, index: usize, state: AccountState) -> Transaction {
        let fee = self.fee();
        let send = |to: &str, amount: u128| {
            self.account(index).sign(&self.settings(fee), &[Message::Send { to, amount }], info(state))
        };
        match kind {
            // Nodes check a sender's balance only in the block, and no account has this much.
            TransactionKind::Failures => {
                send(self.account(self.accounts.payee_of(index)).address(), u128::MAX)
            }
            TransactionKind::Accounts if self.fills_purse(index, state.sequence) => {
                send(self.purse(index).address(), u128::from(AMOUNT) + u128::from(fee))
            }
            TransactionKind::Accounts => {
                let new = self.traffic.draw(index, state.sequence).new_address();
                send(&self.known_prefix().address(new), AMOUNT.into())
            }
            TransactionKind::Staking => self.delegation(index, state),
            _ => self.transfer(index, fee, state),
        }
    }

    fn delegation(&self, index: usize, state: AccountState) -> Transaction {
        let validators = self.validators.get().expect("the validators are read before the first account");
        let validator = &validators[self.traffic.draw(index, state.sequence).variant(validators.len())];
        let both = [Message::Delegate(validator), Message::Undelegate(validator)];
        let messages = if state.sequence < MAX_UNDELEGATIONS { &both } else { &both[..1] };
        let gas = self.gas.saturating_mul(STAKING_GAS);
        let settings = Settings { gas, ..self.settings(self.fee().saturating_mul(STAKING_GAS)) };
        self.account(index).sign(&settings, messages, info(state))
    }

    fn fills_purse(&self, index: usize, sequence: u64) -> bool {
        self.traffic.kind(index, sequence) == Some(TransactionKind::Accounts)
            && self.traffic.draw(index, sequence).variant(2) == 0
    }

    pub(super) fn note_accepted(&self, index: usize, sequence: u64) {
        if self.fills_purse(index, sequence) {
            self.queue_purse(index);
        }
    }

    pub fn queue_purse(&self, index: usize) {
        let mut filled = self.filled.lock();
        if !filled.contains(&index) {
            filled.push_back(index);
        }
    }

    pub fn take_purse(&self) -> Option<usize> {
        self.filled.lock().pop_front()
    }

    /// Signs the transfer that returns a purse's whole balance. Returns `None` unless that exceeds the fee.
    pub fn emptying(&self, index: usize, balance: u128, state: AccountState) -> Option<Transaction> {
        let amount = balance.checked_sub(self.fee().into()).filter(|amount| *amount > 0)?;
        let message = Message::Send { to: self.account(index).address(), amount };
        Some(self.purse(index).sign(&self.settings(self.fee()), &[message], info(state)))
    }

    pub(super) fn funding(&self) -> Value {
        // The genesis must not depend on the fee that is found later.
        let highest_percent = u128::from(TRIED_PERCENTS[TRIED_PERCENTS.len() - 1] * HEADROOM);
        let fee = if self.is_fee_automatic {
            u128::from(self.gas) * highest_percent / 100
        } else {
            self.fee().into()
        };
        let balance = FUNDED_TRANSFERS * (u128::from(AMOUNT) + fee);
        let account = |index| match &self.provisional {
            Some(accounts) => accounts.get(index, |secret| Account::new(secret, Prefix::COSMOS)),
            None => self.account(index),
        };
        self.accounts.funding(balance, |index| account(index).address().to_owned())
    }
}

fn info(AccountState { number, sequence }: AccountState) -> AccountInfo {
    AccountInfo { number, sequence }
}
