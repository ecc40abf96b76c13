//! The configuration of a test network.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::attack::Conduct;
use crate::bundled::{self, Bundled};
use crate::consensus::Consensus;
use crate::crd::rules;
use crate::declaration::Declaration;
use crate::discovery::Discovery;
use crate::form::{HasForm as _, Written, at_least, between, label, rate, share, switch, text, words};
use crate::interpose::{Interpose, is_default};
use crate::links::BaseLinks;
use crate::mix::Mix;
use crate::parameters::ParameterValue;
use crate::pods::PodFields;
use crate::problem::Origin;
use crate::read::consensus::{ConsensusFields, consensus_of};
use crate::read::testnet as read;
use crate::software::{Software, is_relative};
use crate::topology::Topology;
use crate::units::Share;

/// A test network as its user wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(schema = rules::testnet())]
pub struct Testnet {
    /// The name, a DNS label of at most 40 characters. It becomes part of host, namespace and object names.
    #[field(skip)]
    pub name: String,
    /// The chain that the nodes run: the built-in `netsplit` (the default), or `{name: NAME}` for a Chain.
    /// Add `parameters: {KEY: VALUE}` beside the name to set the Chain's parameters.
    #[serde(default)]
    #[field(or = Chain::default())]
    pub chain: Chain,
    /// The testnet's own copy of its Chain (see [`Self::declared`]). Users cannot set this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub declaration: Option<Arc<Declaration>>,
    /// The testnet's copies of the other Chains that its groups name. Users cannot set this field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(skip)]
    pub group_declarations: Vec<Arc<Declaration>>,
    /// The consensus says how the nodes agree on blocks. It also holds the value of `spec.blockTime`, so a
    /// testnet is compared and serialized in the same way wherever its file sets the block time.
    #[field(flatten = ConsensusFields, with = consensus_of, or = Consensus::default())]
    pub consensus: Consensus,
    /// The revision of the built-in chain's rules, 1 or 2. By default, a new testnet gets the newest revision
    /// and then keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(Testnet::FIRST_RULES, Testnet::NEWEST_RULES))]
    pub rules: Option<u32>,
    /// The groups of nodes, each with one configuration. A group's pod settings override those of `spec`:
    /// maps are merged key by key, and any other value is replaced.
    #[field(need = "nodes: [{name: validator, count: 4}]", form = read::groups(), or = Vec::new())]
    pub nodes: Vec<NodeGroup>,
    /// Which nodes are neighbours: `mesh` (the default up to 16 nodes), `ring`, `star`, a layer such as
    /// `{regular: {degree: 4}}`, or a list of layers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
    /// Makes the nodes find their peers themselves, instead of using a topology.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<Discovery>,
    /// Hides the origin of transfers by passing each along a chain of single peers before it is announced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(form = switch(), or = false)]
    pub dandelion: bool,
    /// The IP family of the nodes' addresses. The default is the family of a pod's first address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = words("family of addresses", &IpFamily::ALL, IpFamily::as_str))]
    pub ip_family: Option<IpFamily>,
    /// The quality of every link while no fault is active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = BaseLinks::by_regions())]
    pub links: Option<BaseLinks>,
    /// The transactions that netsplit sends to the nodes while the testnet runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Load>,
    /// A program of your own that sends load while the testnet runs. It is restarted when it exits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_script: Option<crate::checks::Script>,
    /// The calls from the Chain's `background` that netsplit makes while the testnet runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = crate::form::list("calls", 16, crate::BackgroundRequest::form), or = Vec::new())]
    pub background: Vec<crate::BackgroundRequest>,
    /// The variables and string parameters to leave out of reports, besides those whose names say that they are
    /// secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = crate::form::list("names", 64, crate::read::declaration::source), or = Vec::new())]
    pub secrets: Vec<String>,
    /// The seed that determines all randomness, including the keys. By default, it is derived from the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// How much history a node keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// A node that is more than this many blocks behind fetches a snapshot. The default is the number of
    /// blocks that nodes keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = at_least(20))]
    pub snapshot_lag: Option<u64>,
    /// Each node's limits for shared files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<crate::FileLimits>,
    /// With `off`, the pods have no link agents. They then satisfy the restricted Pod Security Standard, but
    /// an Experiment cannot have faults.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    #[field(form = switch(), or = true)]
    pub faults: bool,
    /// Intercepts system calls of the nodes, for `powerOff` and for a declared chain's `disk` and `clock` faults.
    /// A change restarts the nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    #[field(or = Interpose::default())]
    pub interpose: Interpose,
    /// Keeps each node's data on a volume of this size, such as 1Gi. Without it, the data is deleted with the
    /// pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a size such as `1Gi`", 20).with("pattern", "^[1-9][0-9]*(Mi|Gi|Ti)$"))]
    pub storage: Option<String>,
    /// The pod settings of all nodes (see [`Self::pods_of`]).
    #[serde(flatten)]
    #[field(flatten)]
    pub pods: Box<PodFields>,
    /// The folder of the testnet's file, which is set if [`Self::runs_a_path`]. Users cannot set this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub folder: Option<PathBuf>,
    /// Whether the nodes run in their images on one machine, instead of running the host's programs. The command
    /// line decides this when it creates the testnet. Users cannot set this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(skip)]
    pub in_images: bool,
    /// The source of the document, which gives later problems their lines. It is ignored in comparisons.
    #[serde(skip)]
    #[field(skip)]
    pub origin: Origin,
}

impl Testnet {
    /// The rules of every testnet that was created before rules were recorded.
    pub const FIRST_RULES: u32 = 1;
    /// The rules of a new testnet.
    pub const NEWEST_RULES: u32 = 2;

    /// Sets the rules, unless the testnet already has some or its chain has no revisions.
    #[must_use]
    pub fn or_rules(self, rules: Option<u32>) -> Self {
        let rules = self.rules.or(rules.filter(|_| self.capabilities().has(crate::Feature::Rules)));
        Self { rules, ..self }
    }

    /// Reads the JSON that is stored in a testnet's folder.
    pub fn from_stored(json: &[u8]) -> serde_json::Result<Self> {
        // All other callers parse text, and `from_slice` would compile the large parser a second time.
        let json = str::from_utf8(json).map_err(serde::de::Error::custom)?;
        Ok(serde_json::from_str::<Self>(json)?.or_rules(Some(Self::FIRST_RULES)))
    }

    /// Returns the configured seed, or else one derived from the name, so that a rerun creates the same
    /// network.
    pub fn seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| seed_of(&self.name))
    }

    /// Returns the chain's declaration. Returns `None` for the built-in chain, and for a chain that has not
    /// been looked up yet.
    pub fn declared(&self) -> Option<Arc<Declaration>> {
        // Testnets of earlier releases have no copy.
        let bundled = || bundled::find(self.chain.as_str()).filter(|_| self.chain == Chain::Cometbft {});
        self.declaration.clone().or_else(|| bundled().map(Bundled::declaration))
    }

    /// Returns whether the testnet has a load script, or a group that names a program or an overlay's file by a
    /// relative path. These need [`Self::folder`].
    pub fn runs_a_path(&self) -> bool {
        let mut overlay = self.nodes.iter().flat_map(|group| group.software.overlay.values());
        self.load_script.is_some()
            || overlay.any(|file| !file.starts_with('/'))
            || self.nodes.iter().flat_map(|group| group.software.programs()).any(is_relative)
    }

    /// Returns whether the testnet names a chain whose declaration it does not have.
    pub fn is_declaration_missing(&self) -> bool {
        self.declarations().len() < self.chain_names().len()
    }

    /// Returns how many blocks must follow a block before it is final.
    pub fn final_depth(&self) -> u32 {
        match self.consensus {
            Consensus::Pow { final_depth, .. } => final_depth,
            _ => self.capabilities().depth,
        }
    }

    /// Returns the extra time to allow for the first final block, compared with a chain that has instant
    /// finality. It is twice the mean time for making the blocks that must follow it.
    pub fn first_final(&self) -> Duration {
        2 * self.consensus.block_time() * self.final_depth()
    }

    /// Returns how much longer the shutdown of a node may take than that of a single process with the default
    /// grace period.
    pub fn extra_shutdown_time(&self) -> Duration {
        const DEFAULT_GRACE: Duration = Duration::from_secs(5);
        let current = self.with_current_rules();
        let of_group = |group: &NodeGroup| {
            let grace = current.declaration_of(group).and_then(|chain| chain.grace_period);
            grace.unwrap_or(DEFAULT_GRACE).saturating_mul(self.processes_of(group).names().count() as u32)
        };
        self.nodes.iter().map(of_group).max().unwrap_or_default().saturating_sub(DEFAULT_GRACE)
    }

    /// Returns the configured topology, or else one that suits the number of nodes.
    pub fn topology(&self) -> Topology {
        self.topology.clone().unwrap_or_else(|| Topology::default_for(self))
    }

    /// Returns the total hash rate that groups set explicitly, in millionths, and the number of miners that
    /// share the rest.
    pub(crate) fn named_hash_rate(&self) -> (u64, u64) {
        let miners = self.nodes.iter().filter(|group| group.role == Role::Miner);
        miners.fold((0, 0), |(named, others), group| match group.hash_rate {
            Some(share) => (named + u64::from(group.count) * u64::from(share.as_millionths()), others),
            None => (named, others + u64::from(group.count)),
        })
    }

    /// Returns the hash rate of each node of `group` in millionths, or `None` if its nodes are not miners.
    pub fn hash_rate_of(&self, group: &NodeGroup) -> Option<u32> {
        let (named, others) = self.named_hash_rate();
        let rest = u64::from(Share::ALL.as_millionths()).saturating_sub(named) / others.max(1);
        (group.role == Role::Miner).then(|| group.hash_rate.map_or(rest as u32, Share::as_millionths))
    }

    /// Returns a group's pod settings, merged with those of all nodes.
    pub fn pods_of(&self, group: &NodeGroup) -> PodFields {
        group.pods.over(&self.pods)
    }
}

/// Returns the seed of a testnet without `seed`, which is a hash of its name.
pub fn seed_of(name: &str) -> u64 {
    let hash = blake3::derive_key("netsplit testnet seed v1", name.as_bytes());
    let (head, _) = hash.split_first_chunk::<8>().expect("a BLAKE3 hash has 32 bytes");
    u64::from_le_bytes(*head)
}

fn yes() -> bool {
    true
}

#[allow(clippy::trivially_copy_pass_by_ref)] // serde requires this signature
fn is_yes(value: &bool) -> bool {
    *value
}

/// The chain that a testnet's nodes run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Chain {
    #[default]
    Netsplit,
    /// An alias for the name `cometbft`.
    Cometbft {},
    /// The name of a [`Declaration`].
    Name(String),
    /// The name of a [`Declaration`], with values for at least one of its parameters.
    #[serde(untagged)]
    WithParameters { name: String, parameters: BTreeMap<String, ParameterValue> },
}

impl Chain {
    pub fn as_str(&self) -> &str {
        match self {
            Self::Netsplit => "netsplit",
            Self::Cometbft {} => "cometbft",
            Self::Name(name) | Self::WithParameters { name, .. } => name,
        }
    }

    /// Returns whether a Chain document describes this chain, even if that document is not known yet.
    pub fn is_declared(&self) -> bool {
        *self != Self::Netsplit
    }

    /// Returns the parameters that the testnet sets. [`Declaration::parameters_for`] adds the defaults.
    pub fn parameters(&self) -> &BTreeMap<String, ParameterValue> {
        static NONE: BTreeMap<String, ParameterValue> = BTreeMap::new();
        if let Self::WithParameters { parameters, .. } = self { parameters } else { &NONE }
    }
}

/// A group of `count` nodes with the same configuration, called `name-0`, `name-1`, and so on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(schema = rules::group())]
pub struct NodeGroup {
    /// The name of the group. Its nodes are called name-0, name-1, and so on.
    #[field(need = "name: validator", form = label(), or = String::new())]
    pub name: String,
    /// A `validator` signs votes, a `full` node follows and relays, a `light` node verifies headers, and a
    /// `miner` mines. The default is `validator`, or `miner` with `pow`.
    #[field(form = words("role", &Role::ALL, Role::as_str), or = Role::Validator)]
    pub role: Role,
    /// The number of nodes. The default is 1.
    #[serde(default = "one")]
    #[field(form = between(0, 200), or = 1)]
    pub count: u32,
    /// The group's own values for the Chain's parameters, as `{parameters: {KEY: VALUE}}`. Add `name` if the group
    /// runs another implementation than `spec.chain`, and it then inherits no values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = read::chain_of_group())]
    pub chain: Option<Chain>,
    /// The regions of the group's nodes (see [`Self::region`]).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(flatten = read::Regions, with = read::regions, or = Vec::new())]
    pub regions: Vec<String>,
    #[serde(flatten)]
    #[field(flatten)]
    pub conduct: Conduct,
    /// The stake of each of the group's validators at genesis. The default is 1000000 with `dpos`, and 1 for
    /// a Chain with `staked: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = at_least(1))]
    pub stake: Option<u32>,
    /// The share of the total hash rate that each of the group's miners has, such as 30%. Miners without this
    /// field share the rest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = share("a share such as `30%`"))]
    pub hash_rate: Option<Share>,
    #[serde(flatten)]
    #[field(flatten)]
    pub software: Software,
    /// The pod settings of this group (see [`Testnet::pods_of`]).
    #[serde(flatten)]
    #[field(flatten)]
    pub pods: PodFields,
}

impl NodeGroup {
    pub const DEFAULT_STAKE: u32 = 1_000_000;
    /// The default for a declared chain, whose stakes are weights and not amounts of tokens.
    pub const DEFAULT_DECLARED_STAKE: u32 = 1;

    /// Returns the region of the node with this ordinal. The nodes are assigned to the regions round-robin.
    pub fn region(&self, ordinal: u32) -> Option<&str> {
        let index = (ordinal as usize).checked_rem(self.regions.len())?;
        Some(&self.regions[index])
    }
}

fn one() -> u32 {
    1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// A validator signs votes.
    Validator,
    /// A full node follows the chain and relays, but never signs.
    Full,
    /// A light node verifies headers, and relays nothing.
    Light,
    Miner,
}

impl Role {
    pub const ALL: [Self; 4] = [Self::Validator, Self::Full, Self::Light, Self::Miner];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Validator => "validator",
            Self::Full => "full",
            Self::Light => "light",
            Self::Miner => "miner",
        }
    }
}

/// The family of a testnet's addresses, named as in Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpFamily {
    #[serde(rename = "IPv4")]
    V4,
    #[serde(rename = "IPv6")]
    V6,
}

impl IpFamily {
    pub const ALL: [Self; 2] = [Self::V4, Self::V6];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }
}

/// The transactions that netsplit sends to the nodes while the testnet runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(check = read::rate_or_mix, schema = json!({ "anyOf": [{ "required": ["transfersPerSecond"] }, { "required": ["mix"] }] }))]
pub struct Load {
    /// The total rate over all nodes, such as 100/s. With a `mix`, the default is 100/s.
    #[field(form = rate(), or = Self::RATE_OF_A_MIX)]
    pub transfers_per_second: u32,
    /// The number of accounts that send the transfers. The default is 1000.
    #[serde(default = "Load::default_accounts")]
    #[field(form = between(1, 100_000), or = Self::DEFAULT_ACCOUNTS)]
    pub accounts: u32,
    /// The relative weight of each kind of transaction. By default, only transfers are sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = Mix::form().whole())]
    pub mix: Option<Mix>,
    /// The number of open offers, if the mix has trades. The default is 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, 100_000))]
    pub offers: Option<u32>,
}

impl Load {
    pub const DEFAULT_ACCOUNTS: u32 = 1_000;
    pub const DEFAULT_OFFERS: u32 = 10;

    /// Returns the rate of the transactions that are meant to succeed, rounded down.
    pub(crate) fn useful_rate(self) -> u32 {
        let Some(mix) = self.mix.filter(|mix| mix.failures > 0) else { return self.transfers_per_second };
        let failures = (u64::from(self.transfers_per_second) * u64::from(mix.failures)).div_ceil(mix.total());
        self.transfers_per_second - failures as u32
    }
    pub(crate) const RATE_OF_A_MIX: u32 = 100;

    fn default_accounts() -> u32 {
        Self::DEFAULT_ACCOUNTS
    }
}

/// How much history a node keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// The number of blocks that a node keeps.
    #[field(need = "blocks: 10000", form = at_least(100))]
    pub blocks: u64,
}
