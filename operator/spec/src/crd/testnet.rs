//! The `Testnet` resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube_derive::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::pods::PodFieldsSpec;
use super::schema::{self, Rule, TextOrNumber};
use super::status::{Condition, ConditionStatus};
use super::testnet_status::{AcceptedSpec, TestnetStatus};
use crate::attack::Attack;
use crate::discovery::DiscoveryMethod;
use crate::problem::Problems;
use crate::read::matrix::MAX_ROWS;
use crate::testnet::{Chain, IpFamily, Role};

pub(super) const RULES: &[Rule] = &[
    ("size(self.metadata.name) <= 40", "metadata.name: at most 40 characters are allowed"),
    (
        "self.spec.nodes.all(g, size(self.metadata.name) + size(g.name) <= 51)",
        "spec.nodes: the names of the testnet and of a group have at most 51 characters together",
    ),
];

/// A test network of a blockchain.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "netsplit.dev",
    version = "v1alpha1",
    kind = "Testnet",
    plural = "testnets",
    shortname = "tn",
    category = "netsplit",
    namespaced,
    derive = "PartialEq",
    status = "TestnetStatus",
    doc = "A test network of a blockchain: its nodes run as pods, and Experiments break the links between them.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Ready", type_ = "integer", json_path = ".status.ready"),
    printcolumn(name = "Nodes", type_ = "integer", json_path = ".status.nodes"),
    printcolumn(name = "Final", type_ = "integer", json_path = ".status.finalHeight"),
    printcolumn(name = "Experiment", type_ = "string", json_path = ".status.experiment"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Problem", type_ = "string", json_path = ".status.problem", priority = "1")
)]
#[serde(rename_all = "camelCase")]
// API servers before 1.34 know no size of a list that `map` or `filter` has made, and refuse a rule whose cost
// depends on one. So one `map` filters, too; its results are compared inside lists of one item; and the sums
// of nodes and of validators are left to the reader.
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "!has(self.links) || !has(self.faults) || self.faults",
        "message": "spec.links: `faults: off` leaves out the link agents, which shape links: remove one of the two",
    },
    {
        "rule": "self.nodes.exists(g, g.role in ['validator', 'miner'] && (!has(g.count) || g.count > 0))",
        "message": "spec.nodes: no group with `role: validator` has a node: no node would make blocks",
    },
    {
        "rule": "self.consensus == oldSelf.consensus && has(self.seed) == has(oldSelf.seed) \
                 && (!has(self.seed) || self.seed == oldSelf.seed)",
        "message": "`consensus` and `seed` cannot be changed, since the chain's genesis depends on them: make another testnet",
    },
    {
        "rule": "[self.nodes.map(g, g.role == 'validator', g.name)] == [oldSelf.nodes.map(g, g.role == 'validator', g.name)] \
                 && [self.nodes.map(g, g.role == 'validator', has(g.count) ? g.count : 1)] \
                 == [oldSelf.nodes.map(g, g.role == 'validator', has(g.count) ? g.count : 1)]",
        "message": "validators cannot be changed, since the chain's genesis names them: make another testnet",
    },
    {
        "rule": "[self.nodes.map(g, g.role == 'validator', has(g.stake) ? g.stake : 0)] \
                 == [oldSelf.nodes.map(g, g.role == 'validator', has(g.stake) ? g.stake : 0)]",
        "message": "`stake` is that of the genesis: `netsplit stake` changes it on the chain",
    },
    {
        "rule": "has(self.ipFamily) == has(oldSelf.ipFamily) && (!has(self.ipFamily) || self.ipFamily == oldSelf.ipFamily)",
        "message": "spec.ipFamily: cannot be changed, since all nodes have addresses of one family: make another testnet",
    },
    {
        "rule": "has(self.storage) == has(oldSelf.storage) && (!has(self.storage) || self.storage == oldSelf.storage)",
        "message": "spec.storage: the volumes of nodes cannot be changed: make another testnet",
    },
    {
        "rule": "has(self.storageClassName) == has(oldSelf.storageClassName) \
                 && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)",
        "message": "storageClassName: the volumes of nodes cannot be changed: make another testnet",
    },
]))]
pub struct TestnetSpec {
    /// The chain whose nodes run; netsplit by default. `{cometbft: {}}` runs on one machine only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::chain")]
    pub chain: Option<Chain>,
    /// How the nodes agree on blocks.
    pub consensus: ConsensusSpec,
    /// Groups of nodes with the same configuration.
    #[schemars(length(min = 1, max = 100), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub nodes: Vec<NodeGroupSpec>,
    /// Which nodes are neighbours: `mesh` (the default up to 16 nodes), `ring`, `star`, a layer such as
    /// `{regular: {degree: 4}}`, or a list of layers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::topology")]
    pub topology: Option<serde_json::Value>,
    /// Nodes find their peers themselves, in place of a topology.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<DiscoverySpec>,
    /// Transfers pass along a stem of single peers before they are announced, which hides their origin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dandelion: Option<bool>,
    /// Family of the nodes' addresses; by default that of a pod's first address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family: Option<IpFamily>,
    /// The quality of every link without a fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links: Option<BaseLinksSpec>,
    /// Signed transfers sent while the testnet runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<LoadSpec>,
    /// Seeds all randomness, keys included. Derived from the name when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub seed: Option<i64>,
    /// How much history a node keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionSpec>,
    /// A node that is more blocks behind fetches a snapshot; by default as many as nodes keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 20))]
    pub snapshot_lag: Option<i64>,
    /// Each node's limits for shared files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<FilesSpec>,
    /// `off` leaves out the link agents beside the nodes. Then pods are admitted where Pod Security is
    /// restricted, but an Experiment cannot have faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub faults: Option<bool>,
    /// Keeps each node's data on a volume of this size, such as 1Gi. Without it, the data is deleted with the
    /// pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20), regex(pattern = "^[1-9][0-9]*(Mi|Gi|Ti)$"))]
    pub storage: Option<String>,
    #[serde(flatten)]
    pub pods: PodFieldsSpec,
}

/// How the nodes agree on blocks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("minProperties" = 1, "maxProperties" = 1))]
pub struct ConsensusSpec {
    /// Byzantine fault tolerant: a block is final when more than 2/3 of the validators have signed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bft: Option<BftSpec>,
    /// The same, among validators that are elected by stake.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dpos: Option<DposSpec>,
    /// Proof of work: the branch with most work counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pow: Option<PowSpec>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DposSpec {
    /// So many of the nodes with `role: validator` are elected.
    #[schemars(range(min = 1, max = 128))]
    pub validators: i32,
    /// From one election to the next; 30s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub epoch: Option<TextOrNumber>,
    /// Until stake that is taken back is free; two epochs by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub unbonding: Option<TextOrNumber>,
    /// As for `bft`; 500ms by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub block_time: Option<TextOrNumber>,
    /// As for `bft`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeouts: Option<TimeoutsSpec>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PowSpec {
    /// The mean time between blocks, such as 2s.
    #[schemars(schema_with = "schema::duration")]
    pub block_time: TextOrNumber,
    /// A block with so many blocks above it is never replaced; 12 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 100))]
    pub final_depth: Option<i32>,
    /// The reward halves after so many blocks; 1000 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub halving_blocks: Option<i64>,
}

/// Byzantine fault tolerant consensus.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BftSpec {
    /// Pause between a final block and the next proposal, such as 500ms.
    #[schemars(schema_with = "schema::duration")]
    pub block_time: TextOrNumber,
    /// Timeouts of a round's steps; the chain's own where absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeouts: Option<TimeoutsSpec>,
}

/// Timeouts of a round's steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TimeoutsSpec {
    /// Wait for a proposal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub propose: Option<TextOrNumber>,
    /// Wait for prevotes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub prevote: Option<TextOrNumber>,
    /// Wait for precommits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub precommit: Option<TextOrNumber>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DiscoverySpec {
    /// The nodes or groups that every node knows at its start; by default the first node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seeds: Option<Vec<String>>,
    /// How nodes are found; by default `list`, `gossip` and `udp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 4))]
    pub by: Option<Vec<DiscoveryMethod>>,
    /// Sessions that each node opens; by default 8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 32))]
    pub outbound: Option<i32>,
    /// A node dials one of the addresses that share so many leading bits; by default the whole address counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 128))]
    pub netgroup_prefix: Option<i32>,
}

/// Nodes with the same configuration. The pod settings of a group are laid over those of `spec`: maps are
/// merged key by key, any other value replaces that of `spec`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "has(self.storageClassName) == has(oldSelf.storageClassName) \
             && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)",
    "message": "storageClassName: the volumes of nodes cannot be changed: make another testnet",
}]))]
pub struct NodeGroupSpec {
    /// Its nodes are called name-0, name-1, ...
    #[schemars(length(min = 1, max = 40), regex(pattern = "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: String,
    /// `validator` signs votes; `full` follows and relays; `light` verifies headers; `miner` mines.
    pub role: Role,
    /// The number of nodes; 1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 200))]
    pub count: Option<i32>,
    /// The region of all its nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40), regex(pattern = "^[A-Za-z0-9._:-]+$"))]
    pub region: Option<String>,
    /// In place of `region`: its nodes take these regions in turn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 64),
        inner(length(min = 1, max = 40), regex(pattern = "^[A-Za-z0-9._:-]+$"))
    )]
    pub regions: Option<Vec<String>>,
    /// Its nodes attack the testnet, and nothing is expected of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub byzantine: Option<Attack>,
    /// For `sybil` and `eclipse`: the further nodes that each poses as; 10 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub identities: Option<i32>,
    /// For `eclipse`: the name of one honest node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 50))]
    pub victim: Option<String>,
    /// With `dpos`: the stake of each of its validators at the genesis; 1000000 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub stake: Option<i64>,
    /// The share of each of its miners, such as 30%. Miners without one share the rest.
    #[serde(default, rename = "hashRate", skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub hash_rate: Option<TextOrNumber>,
    #[serde(flatten)]
    pub pods: PodFieldsSpec,
}

/// The quality of every link without a fault.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BaseLinksSpec {
    /// A pack of measured wide-area links, such as aws-cometbft-e2e. Every group needs a region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    pub regions: Option<String>,
    /// In place of a pack: your own figures, a row for each direction between two regions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_ROWS))]
    pub matrix: Option<Vec<MatrixRowSpec>>,
    #[serde(flatten)]
    pub links: LinksSpec,
}

/// Links from the nodes of one region to those of another one, or within a region.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixRowSpec {
    /// The region that sends.
    #[schemars(length(min = 1, max = 40))]
    pub from: String,
    /// The region that receives.
    #[schemars(length(min = 1, max = 40))]
    pub to: String,
    #[serde(flatten)]
    pub links: LinksSpec,
}

/// The quality of a link.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LinksSpec {
    /// One way, such as 20ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub latency: Option<TextOrNumber>,
    /// Largest deviation from the latency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub jitter: Option<TextOrNumber>,
    /// Packets that are lost, such as 2%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub loss: Option<TextOrNumber>,
    /// Bits per second, such as 10mbit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bits")]
    pub rate: Option<TextOrNumber>,
    /// Packets that arrive twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub duplicate: Option<TextOrNumber>,
    /// Packets that skip the latency, and so overtake others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub reorder: Option<TextOrNumber>,
    /// Packets in which a bit is flipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub corrupt: Option<TextOrNumber>,
}

/// Signed transfers sent while the testnet runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("anyOf" = [{"required": ["transfersPerSecond"]}, {"required": ["mix"]}]))]
pub struct LoadSpec {
    /// Over all nodes together, such as 100/s, which is the default with a mix.
    #[schemars(schema_with = "schema::rate")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfers_per_second: Option<TextOrNumber>,
    /// How many accounts send them; 1000 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub accounts: Option<i32>,
    /// The weight of each kind of transaction; only transfers without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mix: Option<MixSpec>,
    /// Open offers in the market of the trades; 10 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub offers: Option<i32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MixSpec {
    /// Of coins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub transfers: Option<i64>,
    /// Of a contract that counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub calls: Option<i64>,
    /// Partial fills of offers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub trades: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FilesSpec {
    /// 4GiB by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::size")]
    pub disk: Option<TextOrNumber>,
    /// To all peers together, such as 40mbit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bits")]
    pub upload: Option<TextOrNumber>,
    /// From all peers together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::bits")]
    pub download: Option<TextOrNumber>,
}

/// How much history a node keeps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RetentionSpec {
    /// How many blocks.
    #[schemars(range(min = 100))]
    pub blocks: i64,
}

impl LinksSpec {
    /// Succeeds for every value of [`crate::Links`].
    pub fn of(links: &crate::Links) -> serde_json::Result<Self> {
        serde_json::from_value(serde_json::to_value(links)?)
    }

    /// The reverse of [`Self::of`].
    pub fn read(&self) -> serde_json::Result<crate::Links> {
        serde_json::from_value(serde_json::to_value(self)?)
    }
}

impl Testnet {
    /// The object of a testnet that was read from a file; [`Self::read`] reverses it. Fails for a seed above
    /// the largest signed number, which only a file can have.
    pub fn of(testnet: &crate::Testnet) -> serde_json::Result<Self> {
        Ok(Self::new(&testnet.name, super::spec_of(testnet)?))
    }

    /// Reads the object with the reader of files, and reports every problem at once.
    pub fn read(&self) -> Result<crate::Testnet, Problems> {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        crate::parse::testnet_object(name, &self.spec)
    }

    /// The testnet that runs: while the operator refuses the object's spec, the one that it accepted before.
    pub fn running(&self) -> Result<crate::Testnet, Problems> {
        let accepted = self.refusal().and(self.status.as_ref()).and_then(|status| status.accepted.as_ref());
        let earlier = accepted.and_then(|accepted| Self::earlier(&self.metadata, accepted));
        earlier.as_ref().unwrap_or(self).read()
    }

    /// The object with a spec that it had before, and without a status. None if that spec is not of an earlier
    /// generation, as in a status that was restored from a backup, or if this release cannot read it.
    pub fn earlier(meta: &ObjectMeta, accepted: &AcceptedSpec) -> Option<Self> {
        meta.generation.filter(|newest| accepted.generation < *newest)?;
        Some(Self {
            metadata: ObjectMeta { generation: Some(accepted.generation), ..meta.clone() },
            spec: serde_json::from_str(&accepted.spec).ok()?,
            status: None,
        })
    }

    /// Why the operator refuses the object's newest spec.
    pub fn refusal(&self) -> Option<&str> {
        let refuses = |condition: &&Condition| {
            condition.type_ == "Accepted"
                && condition.status == ConditionStatus::False
                && condition.observed_generation == self.metadata.generation
        };
        Some(&self.status.as_ref()?.conditions.iter().find(refuses)?.message)
    }
}
