//! Writes genesis.json, and computes the block that an execution client makes from it.

use alloy_primitives::{Address, B256, U256, hex, keccak256};
use alloy_rlp::{EMPTY_LIST_CODE, Encodable};
use alloy_trie::{
    EMPTY_ROOT_HASH, TrieAccount,
    root::{state_root_unhashed, storage_root_unhashed},
};
use netsplit_ethereum_settings::{Account, BlobLimits, Settings};
use serde_json::{Map, Value as Json, json};

use crate::{
    accounts::{Accounts, DEPOSIT_CONTRACT},
    forks::{self, DENEB_BLOBS, ELECTRA_BLOBS},
    sha256,
};

/// The initial base fee of EIP-1559, in wei.
pub(crate) const BASE_FEE: u64 = 1_000_000_000;
/// The forks that are scheduled by block number.
const BLOCK_FORKS: [&str; 11] = [
    "homestead",
    "eip150",
    "eip155",
    "eip158",
    "byzantium",
    "constantinople",
    "petersburg",
    "istanbul",
    "berlin",
    "london",
    "mergeNetsplit",
];

/// The genesis block, which has the header of Prague.
pub(crate) struct Block {
    pub state_root: B256,
    pub hash: B256,
}

impl Block {
    pub fn new(settings: &Settings, accounts: &Accounts) -> Self {
        let leaves = accounts.iter().map(|(address, account)| (Address::new(*address), leaf(account)));
        let state_root = state_root_unhashed(leaves);
        let header: [&dyn Encodable; 21] = [
            &B256::ZERO,                   // parent
            &keccak256([EMPTY_LIST_CODE]), // ommers
            &Address::ZERO,                // coinbase
            &state_root,
            &EMPTY_ROOT_HASH, // transactions
            &EMPTY_ROOT_HASH, // receipts
            &[0_u8; 256],     // logs bloom
            &0_u64,           // difficulty
            &0_u64,           // number
            &settings.gas_limit,
            &0_u64, // gas used
            &settings.genesis_time,
            &[0_u8; 0],  // extra data
            &B256::ZERO, // mix hash
            &[0_u8; 8],  // nonce
            &BASE_FEE,
            &EMPTY_ROOT_HASH, // withdrawals
            &0_u64,           // blob gas used
            &0_u64,           // excess blob gas
            &B256::ZERO,      // parent beacon block
            &sha256(&[]),     // requests
        ];
        let mut encoded = Vec::new();
        alloy_rlp::encode_list::<_, dyn Encodable>(&header, &mut encoded);
        Self { state_root, hash: keccak256(encoded) }
    }
}

fn leaf(account: &Account) -> TrieAccount {
    let slots = account.storage.iter().map(|(key, value)| (B256::new(*key), U256::from_be_bytes(*value)));
    TrieAccount {
        nonce: account.nonce,
        balance: U256::from_be_bytes(account.balance),
        // A slot with the value 0 is not in the trie.
        storage_root: storage_root_unhashed(slots.filter(|(_, value)| !value.is_zero())),
        code_hash: keccak256(&account.code),
    }
}

pub(crate) fn genesis_json(settings: &Settings, accounts: &Accounts) -> String {
    let alloc =
        accounts.iter().map(|(address, account)| (hex::encode_prefixed(address), account_json(account)));
    let genesis = json!({
        "config": chain_config(settings),
        "timestamp": format!("{:#x}", settings.genesis_time),
        "gasLimit": format!("{:#x}", settings.gas_limit),
        "baseFeePerGas": format!("{BASE_FEE:#x}"),
        "difficulty": "0x0",
        "nonce": "0x0",
        "extraData": "0x",
        "blobGasUsed": "0x0",
        "excessBlobGas": "0x0",
        "coinbase": Address::ZERO.to_string(),
        "mixHash": B256::ZERO.to_string(),
        "parentHash": B256::ZERO.to_string(),
        "alloc": alloc.collect::<Map<_, _>>(),
    });
    format!("{genesis:#}\n")
}

fn account_json(account: &Account) -> Json {
    let mut json = json!({ "balance": format!("{:#x}", U256::from_be_bytes(account.balance)) });
    if account.nonce > 0 {
        json["nonce"] = format!("{:#x}", account.nonce).into();
    }
    if !account.code.is_empty() {
        json["code"] = hex::encode_prefixed(&account.code).into();
    }
    for (key, value) in &account.storage {
        json["storage"][hex::encode_prefixed(key)] = hex::encode_prefixed(value).into();
    }
    json
}

fn chain_config(settings: &Settings) -> Json {
    let mut config = json!({
        "chainId": settings.chain_id,
        "terminalTotalDifficulty": 0,
        "shanghaiTime": 0,
        "depositContractAddress": DEPOSIT_CONTRACT.to_string(),
    });
    for name in BLOCK_FORKS {
        config[format!("{name}Block")] = 0.into();
    }
    let mut schedule = |name: &str, time: u64, blobs: &BlobLimits| {
        config[format!("{name}Time")] = time.into();
        config["blobSchedule"][name] = json!({
            "target": blobs.target,
            "max": blobs.max,
            "baseFeeUpdateFraction": blobs.base_fee_update_fraction,
        });
    };
    schedule("cancun", 0, &DENEB_BLOBS);
    schedule("prague", 0, &ELECTRA_BLOBS);
    for (n, blobs) in settings.blob_schedule.iter().enumerate() {
        schedule(&format!("bpo{}", n + 1), settings.time_of(blobs.epoch), blobs);
    }
    for fork in forks::later(settings) {
        let Some(epoch) = fork.epoch else { continue };
        // Some clients need an entry for every fork, so it repeats the limits that are in force.
        let blobs = settings.blob_schedule.iter().rfind(|blobs| blobs.epoch <= epoch);
        schedule(fork.execution_name, settings.time_of(epoch), blobs.unwrap_or(&ELECTRA_BLOBS));
    }
    config
}
