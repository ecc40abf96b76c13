//! The accounts and settings of a Chain's `transfers`.
//!
//! The calls of a wallet are expressions, so that `netsplit chain check` shows them like any other call.

pub(crate) mod cosmos;
pub(crate) mod ethereum;

use std::{collections::BTreeMap, sync::OnceLock};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use minijinja::Value;
use netsplit_chain_api::{
    ArtifactsError, Id, SignedTransfer, keys,
    load::{AccountState, account_count},
};
use netsplit_plan::TestnetPlan;
use netsplit_spec::{Declaration, Mix, TransactionKind, transfers::Transfers};
use parking_lot::Mutex;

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

    /// Signs the load's transaction for an account in this state.
    pub fn sign(&self, account: usize, state: AccountState) -> SignedTransfer {
        let kind = self.traffic().kind(account, state.sequence);
        let (hash, bytes) = self.sign_kind(kind.unwrap_or(TransactionKind::Transfers), account, state);
        SignedTransfer { id: Id(hash), bytes: bytes.into(), kind: kind.map(TransactionKind::as_str) }
    }

    fn sign_kind(&self, kind: TransactionKind, account: usize, state: AccountState) -> ([u8; 32], Vec<u8>) {
        match self {
            Self::Cosmos(wallet) => {
                let signed = wallet.sign(kind, account, state);
                (signed.hash, signed.bytes)
            }
            Self::Ethereum(wallet) => {
                let signed = wallet.sign(kind, account, state.sequence);
                (signed.hash, signed.bytes)
            }
        }
    }

    /// Returns a transaction in the form in which the chain's API takes it.
    pub fn encode(&self, transaction: &[u8]) -> String {
        match self {
            Self::Cosmos(_) => STANDARD.encode(transaction),
            Self::Ethereum(_) => format!("0x{}", hex::encode(transaction)),
        }
    }

    fn traffic(&self) -> &Traffic {
        match self {
            Self::Cosmos(wallet) => &wallet.traffic,
            Self::Ethereum(wallet) => &wallet.traffic,
        }
    }

    pub fn note_accepted(&self, node: usize, account: usize, state: AccountState) {
        self.traffic().latest.lock().insert(node, (account, state));
        if let Self::Cosmos(wallet) = self {
            wallet.note_accepted(account, state.sequence);
        }
    }

    /// Returns the address of an account that the load is changing, if it has begun.
    pub fn active_address(&self, node: usize) -> Option<String> {
        let (account, _) = self.traffic().latest_at(node)?;
        Some(match self {
            Self::Cosmos(wallet) => wallet.account(account).address().to_owned(),
            Self::Ethereum(wallet) => wallet.account(account).address().to_string(),
        })
    }

    /// Returns an encoded transfer that the node would accept next from that account.
    pub fn next_transfer(&self, node: usize) -> Option<String> {
        let (account, state) = self.traffic().latest_at(node)?;
        let next = AccountState { sequence: state.sequence + 1, ..state };
        Some(self.encode(&self.sign_kind(TransactionKind::Transfers, account, next).1))
    }
}

/// What the load sends, whichever format its transactions have.
struct Traffic {
    seed: u64,
    mix: Option<Mix>,
    /// The account and its state for the transaction that each node has accepted last.
    latest: Mutex<BTreeMap<usize, (usize, AccountState)>>,
}

impl Traffic {
    fn of(plan: &TestnetPlan) -> Self {
        Self { seed: plan.seed, mix: plan.load.and_then(|load| load.mix), latest: Mutex::default() }
    }

    /// Returns the random bytes that decide a transaction. A transaction that is sent again must not change.
    fn draw(&self, account: usize, sequence: u64) -> Draw {
        let inputs = [self.seed, account as u64, sequence].map(u64::to_le_bytes);
        Draw(blake3::hash(inputs.as_flattened()).into())
    }

    /// Returns the kind of a transaction, or `None` if the load has no mix.
    fn kind(&self, account: usize, sequence: u64) -> Option<TransactionKind> {
        self.mix.map(|mix| mix.kind_of(self.draw(account, sequence).number(0)))
    }

    fn latest_at(&self, node: usize) -> Option<(usize, AccountState)> {
        let latest = self.latest.lock();
        latest.get(&node).or_else(|| latest.values().next()).copied()
    }
}

struct Draw([u8; 32]);

impl Draw {
    fn number(&self, index: usize) -> u64 {
        u64::from_le_bytes(self.0.as_chunks().0[index])
    }

    /// Chooses among the variants of a kind, independently of the choice of that kind.
    fn variant(&self, count: usize) -> usize {
        self.number(1) as usize % count
    }

    fn new_address(&self) -> [u8; 20] {
        *self.0.last_chunk().expect("a hash is longer than an address")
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
    context: &'static str,
    /// Each account is derived on first use, because most commands need none.
    derived: Vec<OnceLock<A>>,
}

impl<A> Accounts<A> {
    fn of(plan: &TestnetPlan) -> Self {
        Self {
            seed: plan.seed,
            context: KEY_CONTEXT,
            derived: std::iter::repeat_with(OnceLock::new).take(account_count(plan)).collect(),
        }
    }

    fn get(&self, index: usize, of_secret: impl FnOnce([u8; 32]) -> A) -> &A {
        self.derived[index]
            .get_or_init(|| of_secret(keys::derive(self.seed, self.context, &index.to_string())))
    }

    /// Each account pays the next one, so that transfers create no new accounts.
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
