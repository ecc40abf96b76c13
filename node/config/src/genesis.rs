//! The genesis file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use borsh::BorshSerialize;
use netsplit_core::ledger::{GenesisParts, Limits, Rules, WorkRules};
use netsplit_core::{
    Address, Domain, Hash, MAX_TOTAL_POWER, MAX_TRANSACTION_BYTES, MAX_VALIDATORS, PROTOCOL_VERSION,
    SecretKey, Validator, ValidatorSet, encode,
};
use serde::{Deserialize, Serialize};

use crate::problems::{Checks, ConfigError, Problem, read};

/// The maximum number of accounts in a genesis.
const MAX_ACCOUNTS: usize = 1_000_000;
/// The upper limit on the size of a block. Several copies of a block are in memory while it is being decided.
const MAX_BLOCK_BYTES: u64 = 32 << 20;
/// The space that a block needs in addition to its transactions, for its header, commit and evidence.
const BLOCK_OVERHEAD_BYTES: u64 = 128 << 10;

/// The initial state and the parameters of a chain. Its hash is the chain id, so nodes with different genesis
/// files refuse each other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(deny_unknown_fields)]
pub struct Genesis {
    /// The chain's name. It is part of the hash, so that two otherwise identical chains have different ids.
    pub chain_name: String,
    /// The chain's start time, in milliseconds since the Unix epoch. The first block has a later time.
    pub genesis_time_ms: u64,
    /// The [revision](netsplit_core::ledger::Revision) of the rules.
    pub protocol_version: u32,
    /// The heights at which changes to the rules take effect. There are no such changes, so the map must be
    /// empty, but it is part of every chain's id.
    #[serde(default)]
    pub activation_heights: BTreeMap<String, u64>,
    #[serde(default)]
    pub consensus: ConsensusParams,
    /// The rules that determine who makes blocks. [`Genesis::hash`] adds them to the hash separately.
    #[serde(default, skip_serializing_if = "Rules::is_fixed")]
    #[borsh(skip)]
    pub rules: Rules,
    /// The initial validators. With proof of stake these are the candidates, and with proof of work the list
    /// is empty.
    pub validators: Vec<GenesisValidator>,
    #[serde(default)]
    pub accounts: Vec<GenesisAccount>,
}

/// The parameters of consensus. Durations are in milliseconds, and sizes in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConsensusParams {
    /// The minimum time from one block to the next.
    pub block_time_ms: u64,
    /// How long the first round waits for its proposal. Each further round waits `timeout_delta_ms` longer.
    pub propose_timeout_ms: u64,
    pub prevote_timeout_ms: u64,
    pub precommit_timeout_ms: u64,
    pub timeout_delta_ms: u64,
    /// The maximum size of a whole encoded block.
    pub max_block_bytes: u64,
    pub max_block_transactions: u64,
    /// How far a block's time may be ahead of the clock of the validator that checks it.
    pub max_time_ahead_ms: u64,
}

impl Default for ConsensusParams {
    fn default() -> Self {
        Self {
            block_time_ms: 500,
            propose_timeout_ms: 1000,
            prevote_timeout_ms: 500,
            precommit_timeout_ms: 500,
            timeout_delta_ms: 250,
            max_block_bytes: 2 << 20,
            max_block_transactions: 5000,
            max_time_ahead_ms: 10_000,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisValidator {
    /// The validator's public key.
    pub address: Address,
    pub power: u64,
    /// A name to show to people. No rule depends on it.
    #[serde(default)]
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(deny_unknown_fields)]
pub struct GenesisAccount {
    pub address: Address,
    /// The initial balance, in the ledger's smallest unit.
    pub balance: u64,
}

impl Genesis {
    /// Reads and checks a genesis file.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        Self::from_json(&read(file)?, file)
    }

    /// Parses and validates a genesis. `file` is used only in error messages.
    pub fn from_json(text: &str, file: &Path) -> Result<Self, ConfigError> {
        let genesis: Self = serde_json::from_str(text)
            .map_err(|source| ConfigError::Json { file: file.to_owned(), source })?;
        genesis.validate().map_err(|problems| ConfigError::Rules { file: file.to_owned(), problems })?;
        Ok(genesis)
    }

    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).expect("a genesis has only string keys");
        text.push('\n');
        text
    }

    /// Returns the chain id. The hash covers the values rather than the JSON text, so the layout and the
    /// order of the fields do not matter.
    pub fn hash(&self) -> Hash {
        // Fixed rules are left out of the hash, so that chains created before `rules` existed keep their ids.
        let bytes = if self.rules.is_fixed() { encode(self) } else { encode(&(self, self.rules)) };
        Hash::of(Domain::Genesis, &bytes)
    }

    /// Returns the parts of the genesis that the ledger and the store need. Fails with the same problems as
    /// [`Genesis::validate`].
    pub fn parts(&self) -> Result<GenesisParts, Vec<Problem>> {
        self.validate()?;
        let validators = self.validators.iter().map(|v| Validator { address: v.address, power: v.power });
        // A validator set cannot be empty, so a proof-of-work chain gets one unused validator.
        let unused = self
            .rules
            .is_work()
            .then(|| Validator { address: SecretKey::from_seed([0; 32]).public(), power: 1 });
        let validators = ValidatorSet::new(validators.chain(unused).collect())
            .map_err(|error| vec![Problem { field: "validators".into(), text: error.to_string() }])?;
        let params = &self.consensus;
        Ok(GenesisParts {
            chain_id: self.hash(),
            rules: self.rules,
            time_ms: self.genesis_time_ms,
            protocol_version: self.protocol_version,
            limits: Limits {
                // Both casts are safe, because the values were validated against limits that fit into 32
                // bits.
                max_block_bytes: params.max_block_bytes as usize,
                max_block_transactions: params.max_block_transactions as usize,
                max_time_ahead_ms: params.max_time_ahead_ms,
            },
            validators,
            accounts: self.accounts.iter().map(|account| (account.address, account.balance)).collect(),
        })
    }

    /// Checks the genesis, and returns every rule that it breaks.
    pub fn validate(&self) -> Result<(), Vec<Problem>> {
        let mut checks = Checks::default();
        let name_fits = (1..=64).contains(&self.chain_name.len());
        checks.require(name_fits, "chain_name", "must have 1 to 64 bytes");
        checks.require(
            (1..=PROTOCOL_VERSION).contains(&self.protocol_version),
            "protocol_version",
            format!("is {}, this program speaks 1 to {PROTOCOL_VERSION}", self.protocol_version),
        );
        for name in self.activation_heights.keys() {
            checks.require(false, format!("activation_heights.{name}"), "is no rule that this program knows");
        }
        self.check_params(&mut checks);
        self.check_rules(&mut checks);
        self.check_accounts(&mut checks);
        checks.finish()
    }

    fn check_params(&self, checks: &mut Checks) {
        let params = &self.consensus;
        let durations = [
            ("block_time_ms", params.block_time_ms, 1),
            ("propose_timeout_ms", params.propose_timeout_ms, 1),
            ("prevote_timeout_ms", params.prevote_timeout_ms, 1),
            ("precommit_timeout_ms", params.precommit_timeout_ms, 1),
            ("timeout_delta_ms", params.timeout_delta_ms, 0),
            ("max_time_ahead_ms", params.max_time_ahead_ms, 1),
        ];
        for (field, value, least) in durations {
            checks.require(
                (least..=3_600_000).contains(&value),
                format!("consensus.{field}"),
                format!("is {value}, must be {least} to 3600000 (one hour)"),
            );
        }
        // A block must have room for the largest transaction, or that transaction could never be included.
        let (least_bytes, most_bytes) = if self.rules.is_work() {
            (WorkRules::MAX_BLOCK_BYTES, WorkRules::MAX_BLOCK_BYTES)
        } else {
            (MAX_TRANSACTION_BYTES as u64 + BLOCK_OVERHEAD_BYTES, MAX_BLOCK_BYTES)
        };
        checks.require(
            (least_bytes..=most_bytes).contains(&params.max_block_bytes),
            "consensus.max_block_bytes",
            format!("is {}, must be {least_bytes} to {most_bytes}", params.max_block_bytes),
        );
        checks.require(
            (1..=100_000).contains(&params.max_block_transactions),
            "consensus.max_block_transactions",
            format!("is {}, must be 1 to 100000", params.max_block_transactions),
        );
    }

    fn check_rules(&self, checks: &mut Checks) {
        const LARGE: u64 = u32::MAX as u64;
        let numbers: &[_] = match self.rules {
            Rules::Fixed => &[],
            Rules::Stake(rules) => &[
                ("stake.validators", rules.validators.into(), MAX_VALIDATORS as u64),
                ("stake.epoch_ms", rules.epoch_ms, LARGE),
                ("stake.unbonding_ms", rules.unbonding_ms, LARGE),
                ("stake.reward", rules.reward, LARGE),
            ],
            Rules::Work(rules) => &[
                ("work.first_difficulty", rules.first_difficulty.into(), LARGE),
                ("work.final_depth", rules.final_depth, 100),
                ("work.halving_blocks", rules.halving_blocks, LARGE),
                ("work.reward", rules.reward, LARGE),
            ],
        };
        for (field, value, most) in numbers {
            checks.require(
                (1..=*most).contains(value),
                format!("rules.{field}"),
                format!("is {value}, must be 1 to {most}"),
            );
        }
        if self.rules.is_work() {
            checks.require(
                self.validators.is_empty(),
                "validators",
                "must be empty: miners make this chain's blocks",
            );
        } else {
            self.check_validators(checks);
        }
    }

    fn check_validators(&self, checks: &mut Checks) {
        let count = self.validators.len();
        checks.require(
            (1..=MAX_VALIDATORS).contains(&count),
            "validators",
            format!("has {count}, must have 1 to {MAX_VALIDATORS}"),
        );
        let mut seen = BTreeSet::new();
        let mut total = 0_u64;
        for (index, validator) in self.validators.iter().enumerate() {
            let field = |name: &str| format!("validators[{index}].{name}");
            checks.require(validator.power > 0, field("power"), "must be at least 1");
            checks.require(
                seen.insert(validator.address),
                field("address"),
                format!("{} is listed before; each validator needs its own key", validator.address),
            );
            total = total.saturating_add(validator.power);
        }
        checks.require(
            total <= MAX_TOTAL_POWER,
            "validators",
            format!("have {total} power together, the most is {MAX_TOTAL_POWER}"),
        );
    }

    fn check_accounts(&self, checks: &mut Checks) {
        let count = self.accounts.len();
        checks.require(count <= MAX_ACCOUNTS, "accounts", format!("has {count}, the most is {MAX_ACCOUNTS}"));
        let mut seen = BTreeSet::new();
        let mut supply = 0_u128;
        for (index, account) in self.accounts.iter().enumerate() {
            // Format the message only on failure, because there are thousands of accounts and formatting an
            // address is slow.
            if !seen.insert(account.address) {
                let text = format!("{} is listed before", account.address);
                checks.require(false, format!("accounts[{index}].address"), text);
            }
            supply += u128::from(account.balance);
        }
        checks.require(
            supply <= u128::from(u64::MAX),
            "accounts",
            format!("hold {supply} together, the most is {}", u64::MAX),
        );
    }
}
