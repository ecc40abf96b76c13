//! The accounts of the execution layer's genesis. `contracts/README.md` names the source of the deposit contract.

use std::collections::BTreeMap;

use alloy_eips::{eip2935, eip4788, eip7002, eip7251, eip8282};
use alloy_primitives::{Address, U256, address, hex};
use netsplit_ethereum_settings::{Account, Settings};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::{
    forks,
    settings::{SettingsError, refuse},
    sha256,
};

pub(crate) type Accounts = BTreeMap<[u8; 20], Account>;
type Storage = BTreeMap<[u8; 32], [u8; 32]>;

pub(crate) const DEPOSIT_CONTRACT: Address = address!("4242424242424242424242424242424242424242");
pub(crate) const DEPOSIT_TREE_DEPTH: usize = 32;

pub(crate) fn with_system_contracts(settings: &Settings) -> Accounts {
    // A queue of requests refuses them until the first block of its fork has cleared this value.
    let inhibitor = || Storage::from([([0; 32], [0xff; 32])]);
    let deposit_code = hex::decode(include_str!("../contracts/deposit.hex").trim()).expect("the file is hex");
    let mut contracts: Vec<(Address, &[u8], Storage)> = vec![
        (eip4788::BEACON_ROOTS_ADDRESS, &eip4788::BEACON_ROOTS_CODE, Storage::new()),
        (eip2935::HISTORY_STORAGE_ADDRESS, &eip2935::HISTORY_STORAGE_CODE, Storage::new()),
        (
            eip7002::WITHDRAWAL_REQUEST_PREDEPLOY_ADDRESS,
            &eip7002::WITHDRAWAL_REQUEST_PREDEPLOY_CODE,
            inhibitor(),
        ),
        (
            eip7251::CONSOLIDATION_REQUEST_PREDEPLOY_ADDRESS,
            &eip7251::CONSOLIDATION_REQUEST_PREDEPLOY_CODE,
            inhibitor(),
        ),
        (DEPOSIT_CONTRACT, &deposit_code, deposit_storage()),
    ];
    // Each block of Gloas calls these two, and is invalid without them.
    if forks::epoch_of(settings, "gloas").is_some() {
        contracts.push((
            eip8282::BUILDER_DEPOSIT_CONTRACT_ADDRESS,
            &eip8282::BUILDER_DEPOSIT_CONTRACT_CODE,
            Storage::new(),
        ));
        contracts.push((
            eip8282::BUILDER_EXIT_CONTRACT_ADDRESS,
            &eip8282::BUILDER_EXIT_CONTRACT_CODE,
            inhibitor(),
        ));
    }
    let contracts = contracts.into_iter().map(|(address, code, storage)| {
        (address.into_array(), Account { nonce: 1, code: code.to_vec(), storage, ..Account::default() })
    });
    contracts.chain(settings.accounts.clone()).collect()
}

/// Returns the contract's `zero_hashes`, the roots of empty trees. They follow its `branch` and `deposit_count`.
fn deposit_storage() -> Storage {
    let mut root = [0; 32];
    let slot = |height| {
        root = sha256(&[&root, &root]);
        (U256::from(DEPOSIT_TREE_DEPTH + 1 + height).to_be_bytes(), root)
    };
    (1..DEPOSIT_TREE_DEPTH).map(slot).collect()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenAccount {
    balance: Option<Json>,
    nonce: Option<Json>,
    #[serde(default)]
    code: String,
    #[serde(default)]
    storage: BTreeMap<String, String>,
}

/// Reads accounts in the format of `alloc` in genesis.json.
pub fn parse_accounts(json: &str) -> Result<BTreeMap<[u8; 20], Account>, SettingsError> {
    const FIELD: &str = "accounts";
    let written: BTreeMap<String, WrittenAccount> = serde_json::from_str(json).or_else(|error| {
        refuse(
            FIELD,
            format!(r#"cannot be read ({error}): write JSON such as {{"0x…": {{"balance": "1000"}}}}"#),
        )
    })?;
    let mut accounts = Accounts::new();
    for (name, account) in written {
        let problem = match (hex::decode_to_array(&name), account.parse()) {
            (Err(_), _) => "which is no address: write 40 hex digits",
            (Ok(address), _) if accounts.contains_key(&address) => "which is listed twice: remove one",
            (_, Err(problem)) => problem,
            (Ok(address), Ok(account)) => {
                accounts.insert(address, account);
                continue;
            }
        };
        return refuse(FIELD, format!("has `{name:.60}`, {problem}"));
    }
    Ok(accounts)
}

impl WrittenAccount {
    fn parse(&self) -> Result<Account, &'static str> {
        let slot = |(key, value): (&String, &String)| Some((word(key)?, word(value)?));
        let account = Account {
            balance: number(self.balance.as_ref())
                .ok_or("whose `balance` is not valid: write a whole number of wei, in quotes")?
                .to_be_bytes(),
            nonce: number(self.nonce.as_ref())
                .and_then(|nonce| nonce.try_into().ok())
                .ok_or("whose `nonce` is not valid: write a whole number below 2^64")?,
            code: hex::decode(&self.code).or(Err("whose `code` is not valid: write pairs of hex digits"))?,
            storage: (self.storage.iter().map(slot).collect::<Option<_>>())
                .ok_or("whose `storage` is not valid: write keys and values of up to 64 hex digits")?,
        };
        // The protocol deletes such an account (EIP-161), so clients may disagree about the state root.
        if account.balance == [0; 32] && account.nonce == 0 && account.code.is_empty() {
            return Err("which is empty: give it a `balance` or `code`");
        }
        Ok(account)
    }
}

/// Reads a number, or a text with one in decimal or with `0x`. The default is 0.
fn number(written: Option<&Json>) -> Option<U256> {
    match written {
        None => Some(U256::ZERO),
        Some(Json::String(text)) => text.parse().ok().filter(|_| !text.is_empty()),
        Some(other) => other.as_u64().map(U256::from),
    }
}

fn word(text: &str) -> Option<[u8; 32]> {
    hex::decode_to_array(format!("{:0>64}", text.strip_prefix("0x").unwrap_or(text))).ok()
}
