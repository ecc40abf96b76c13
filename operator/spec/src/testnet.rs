//! The configuration of a test network.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::attack::Conduct;
use crate::consensus::Consensus;
use crate::discovery::Discovery;
use crate::links::BaseLinks;
use crate::pods::PodFields;
use crate::problem::Origin;
use crate::topology::Topology;
use crate::units::Share;

/// A test network as its user wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Testnet {
    /// A DNS label of at most 40 characters: it becomes part of host, namespace and object names.
    pub name: String,
    /// Seeds all randomness, keys included. Derived from the name when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    #[serde(default)]
    pub chain: Chain,
    pub consensus: Consensus,
    pub nodes: Vec<NodeGroup>,
    /// See [`Self::topology`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<Discovery>,
    /// Transfers pass along a stem of single peers before they are announced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dandelion: bool,
    /// Family of the nodes' addresses. By default IPv4 on one machine, and that of a pod's first address on
    /// Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family: Option<IpFamily>,
    /// The quality of every link without a fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links: Option<BaseLinks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Load>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// A node that is more blocks behind fetches a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_lag: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<crate::FileLimits>,
    /// Whether the links between its nodes can be broken.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub faults: bool,
    /// On Kubernetes: the size of the volume that keeps each node's data, such as `1Gi`; without it the data
    /// goes with the pod. On one machine it has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,
    /// Pod settings of all nodes; see [`Self::pods_of`].
    #[serde(flatten)]
    pub pods: Box<PodFields>,
    /// Where it was read, for the lines of later problems. Not part of its value.
    #[serde(skip)]
    pub origin: Origin,
}

impl Testnet {
    /// The given seed, else one that follows from the name, so that a rerun creates the same network.
    pub fn seed(&self) -> u64 {
        self.seed.unwrap_or_else(|| seed_of(&self.name))
    }

    /// The given topology, else one that suits the number of nodes.
    pub fn topology(&self) -> Topology {
        self.topology.clone().unwrap_or_else(|| Topology::default_for(self))
    }

    /// The millionths of the hash rate that groups name, and the miners that share the rest.
    pub(crate) fn named_hash_rate(&self) -> (u64, u64) {
        let miners = self.nodes.iter().filter(|group| group.role == Role::Miner);
        miners.fold((0, 0), |(named, others), group| match group.hash_rate {
            Some(share) => (named + u64::from(group.count) * u64::from(share.as_millionths()), others),
            None => (named, others + u64::from(group.count)),
        })
    }

    /// Of each node of a group of miners, in millionths.
    pub fn hash_rate_of(&self, group: &NodeGroup) -> Option<u32> {
        let (named, others) = self.named_hash_rate();
        let rest = u64::from(Share::ALL.as_millionths()).saturating_sub(named) / others.max(1);
        (group.role == Role::Miner).then(|| group.hash_rate.map_or(rest as u32, Share::as_millionths))
    }

    /// A group's pod settings, laid over those of all nodes.
    pub fn pods_of(&self, group: &NodeGroup) -> PodFields {
        group.pods.over(&self.pods)
    }
}

/// The seed of a testnet without `seed`: a hash of its name.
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

/// Which chain's node is run: `netsplit`, or the name of another with its options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Chain {
    #[default]
    Netsplit,
    /// CometBFT with the key-value store that it brings along.
    Cometbft {},
}

impl Chain {
    pub const ALL: [Self; 2] = [Self::Netsplit, Self::Cometbft {}];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Netsplit => "netsplit",
            Self::Cometbft {} => "cometbft",
        }
    }

    /// Its nodes have an admin socket, over which faults such as `clock` are set.
    pub fn has_admin_socket(self) -> bool {
        match self {
            Self::Netsplit => true,
            Self::Cometbft {} => false,
        }
    }
}

/// `count` nodes with the same configuration, called `name-0`, `name-1`, ...
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeGroup {
    pub name: String,
    pub role: Role,
    #[serde(default = "one")]
    pub count: u32,
    /// The regions of its nodes; see [`Self::region`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    #[serde(flatten)]
    pub conduct: Conduct,
    /// Of each of its validators, at the genesis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stake: Option<u32>,
    /// Of each of its miners. Those without one share the rest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_rate: Option<Share>,
    /// Pod settings of this group; see [`Testnet::pods_of`].
    #[serde(flatten)]
    pub pods: PodFields,
}

impl NodeGroup {
    pub const DEFAULT_STAKE: u32 = 1_000_000;

    /// The region of the node with this ordinal: nodes take the regions in turn.
    pub fn region(&self, ordinal: u32) -> Option<&str> {
        let index = (ordinal as usize).checked_rem(self.regions.len())?;
        Some(&self.regions[index])
    }
}

fn one() -> u32 {
    1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Signs votes.
    Validator,
    /// Follows and relays, never signs.
    Full,
    /// Verifies headers, and relays nothing.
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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

/// Signed transfers sent while the testnet runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Load {
    /// Over all nodes together.
    pub transfers_per_second: u32,
    /// How many accounts send them.
    #[serde(default = "Load::default_accounts")]
    pub accounts: u32,
    /// Only transfers without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mix: Option<Mix>,
    /// Open offers in the market of the trades.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offers: Option<u32>,
}

/// The weight of each kind of transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mix {
    pub transfers: u32,
    pub calls: u32,
    pub trades: u32,
}

impl Mix {
    pub const KINDS: [&str; 3] = ["transfers", "calls", "trades"];

    pub fn weights(self) -> [u64; 3] {
        [self.transfers, self.calls, self.trades].map(u64::from)
    }
}

impl Load {
    pub const DEFAULT_ACCOUNTS: u32 = 1_000;
    pub const DEFAULT_OFFERS: u32 = 10;
    pub(crate) const RATE_OF_A_MIX: u32 = 100;

    fn default_accounts() -> u32 {
        Self::DEFAULT_ACCOUNTS
    }
}

/// How much history a node keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    pub blocks: u64,
}
