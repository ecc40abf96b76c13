//! The step of a setup ceremony in which netsplit makes an Ethereum genesis.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::form::Written;
use crate::read::declaration::{named, source};

/// All values are templates, so that parameters can set them. An empty result selects the default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct EthereumGenesisStep {
    /// A template for the chain ID.
    #[field(need = "chainId: 1337", form = source())]
    pub chain_id: String,
    /// A template for the preset of the consensus clients, `minimal` (the default) or `mainnet`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub preset: Option<String>,
    /// A template for the number of validator keys for each unit of stake. The default is the number of slots
    /// in an epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub keys_per_stake: Option<String>,
    /// A template for the gas limit of the genesis block. The default is 60000000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub gas_limit: Option<String>,
    /// A template for the epoch of each fork after Electra, or `never`. By default, only `fulu` happens, at
    /// epoch 1.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub forks: BTreeMap<String, String>,
    /// A template for a JSON list of the forks that change the number of blobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub blob_schedule: Option<String>,
    /// A template for further accounts and contracts, in the JSON format of `alloc` in genesis.json.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub accounts: Option<String>,
    /// A template for lines of the form `KEY: value`, which are set in config.yaml.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub config: Option<String>,
}
