//! Makes the genesis of an Ethereum testnet: the files of both layers, and the validators' keystores. This
//! crate is pure, so the same [`Settings`] always give the same bytes.
//!
//! The chain begins at the Electra or the Fulu fork, and the clients carry out all later forks. A new fork
//! therefore needs only a row in `forks.rs`.
//!
//! Use it only for testnets. The keys follow from a seed, and the keystores barely protect them.

mod accounts;
mod beacon;
mod config;
mod duties;
mod execution;
mod forks;
mod keystores;
mod preset;
mod settings;
#[cfg(test)]
mod tests;

use alloy_primitives::hex;
use netsplit_ethereum_settings::Settings;
use sha2::{Digest as _, Sha256};

pub use self::{
    accounts::parse_accounts,
    config::parse_config,
    forks::parse_blob_schedule,
    settings::{SettingsError, check},
};

/// The files of a testnet.
#[derive(Debug, PartialEq, Eq)]
pub struct Genesis {
    /// The files that all nodes share.
    pub network: Vec<File>,
    /// The key files of each node, in the order of [`Settings::stakes`]. A node without stake has none.
    pub keys: Vec<Vec<File>>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct File {
    /// A relative path.
    pub path: String,
    pub bytes: Vec<u8>,
}

impl File {
    fn new(path: impl Into<String>, bytes: impl Into<Vec<u8>>) -> Self {
        Self { path: path.into(), bytes: bytes.into() }
    }
}

/// Makes all files. That takes about a millisecond for each key, which [`check`] does not.
pub fn generate(settings: &Settings) -> Result<Genesis, SettingsError> {
    check(settings)?;
    let keys = keystores::derive_keys(&settings.seed, settings.key_count() as u32);
    let accounts = accounts::with_system_contracts(settings);
    let block = execution::Block::new(settings, &accounts);
    let public_keys: Vec<_> = keys.iter().map(|key| key.public).collect();
    let state = beacon::State::new(settings, &block, &public_keys);
    // Clients disagree about the name of the file with the block's number, and not all accept a line break.
    let network = vec![
        File::new("genesis.json", execution::genesis_json(settings, &accounts)),
        File::new("config.yaml", config::yaml(settings)),
        File::new("genesis.ssz", state.ssz),
        File::new("genesis_validators_root.txt", hex::encode_prefixed(state.validators_root)),
        File::new("deposit_contract.txt", accounts::DEPOSIT_CONTRACT.to_string()),
        File::new("deposit_contract_block.txt", "0"),
        File::new("deploy_block.txt", "0"),
        File::new("deposit_contract_block_hash.txt", block.hash.to_string()),
    ];
    let mut rest = &keys[..];
    let files_of_node = |stake: &u32| {
        let own;
        (own, rest) = rest.split_at((stake * settings.keys_per_stake) as usize);
        keystores::files(own)
    };
    Ok(Genesis { network, keys: settings.stakes.iter().map(files_of_node).collect() })
}

/// Hashes the concatenation of `parts`.
fn sha256(parts: &[&[u8]]) -> [u8; 32] {
    parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize().into()
}
