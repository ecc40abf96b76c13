//! The `Chain` document, which declares how a chain's nodes are started and how their blocks are read.
//!
//! Templates and expressions are kept as text here. The crate `netsplit-declared` evaluates them.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

use crate::batch::BatchFields;
use crate::finality_blocks::FinalityBlocks;
use crate::form::{HasForm as _, Written, between, list, text};
use crate::misbehaviour::MisbehaviourFields;
use crate::parameters::Parameter;
use crate::patch::{Patch, patches};
use crate::ports::{NamedPort, Tls};
use crate::problem::Origin;
use crate::read::declaration::{named, source};
use crate::setup::{Setup, SetupCommand};
use crate::software::Sidecar;
use crate::unsupported::Unsupported;

/// The maximum number of entries in each list or map of files, variables, keys, ports or commands.
pub(crate) const MAX_ITEMS: usize = 64;

/// A `kind: Chain` document. It is serialized in the form in which a user writes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent field of the YAML")]
pub struct Declaration {
    #[field(skip)]
    pub name: String,
    /// A one-line description, which `netsplit chain list` shows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub about: Option<String>,
    /// Instructions for installing the chain's programs, which are shown when one is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub install: Option<String>,
    /// Advice for a testnet that fails to start, as a map from a text in a node's log to the sentence to show.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub hints: BTreeMap<String, String>,
    /// A template for a sentence that the timeline of each run shows, such as a setting that weakens its verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub note: Option<String>,
    /// The values that a testnet can set in `chain.parameters`, by name. Templates and expressions read them
    /// as `parameters.NAME`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(Parameter::form), or = BTreeMap::new())]
    pub parameters: BTreeMap<String, Parameter>,
    /// A template for the container image of the nodes. On one machine, `--images` decides whether the nodes
    /// run this image or the host's programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source().with("maxLength", 512))]
    pub image: Option<String>,
    /// The user ID that the node runs as in its image. The default is the image's user, or 65532 in a pod
    /// in which a sidecar has its own image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(0, i32::MAX as u32))]
    pub user: Option<u32>,
    /// The ports that a node listens on.
    #[field(or = ChainPorts::default())]
    pub ports: ChainPorts,
    /// The credentials for the node's API, as `USER:PASSWORD`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub auth: Option<String>,
    /// Gives each node a certificate, and makes netsplit call its API over HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,
    /// The path that `rpc(...)` posts to. The default is `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/rpc`", 128))]
    pub rpc_path: Option<String>,
    /// The path at which the node serves its metrics. The default is `/metrics` if `ports.metrics` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/metrics`", 128))]
    pub metrics_path: Option<String>,
    /// When a block is final: `instant` (the default), `{depth: 12}`, or an expression for the final height.
    #[field(or = FinalityRule::Instant)]
    pub finality: FinalityRule,
    /// If `finality` is an expression, the largest number of blocks from a transaction's block to its finality
    /// on a healthy chain. It can follow a parameter, as in `32 if parameters.fast else 128`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finality_blocks: Option<FinalityBlocks>,
    /// The chain needs more than this fraction of the validators to make blocks, such as `2/3`, or at least
    /// the fraction, as in `>=2/3`. By default, the side of a partition with the most validators is expected
    /// to continue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Quorum>,
    /// If true, the Chain gives each validator voting power in proportion to `node.stake`, and `quorum` is a
    /// fraction of the total stake.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub staked: bool,
    /// If true, a node that crashes loses its latest blocks by design. This excuses a loss of final blocks only
    /// if all nodes were down at once, and never a fork between nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub loses_recent_blocks: bool,
    /// The most final blocks that `losesRecentBlocks` lets a node lose. A deeper loss fails the run. Without
    /// this field, a loss of more than 128 blocks makes the run Invalid. A loss of the whole chain never passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lost_blocks: Option<u32>,
    /// The faults and roles that netsplit refuses for this chain, each with a reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsupported: Option<Unsupported>,
    /// A map from key names to `ed25519` or `secp256k1`. Each node gets these keys, derived from the
    /// testnet's seed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(KeyKind::form), or = BTreeMap::new())]
    pub keys: BTreeMap<String, KeyKind>,
    /// The environment variables of a node's commands. Each value is a template.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
    /// The variables and string parameters to leave out of reports, besides those whose names say that they are
    /// secret.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("names", MAX_ITEMS, source), or = Vec::new())]
    pub secrets: Vec<String>,
    /// The files to create in a node's folder, by path. Each value is a template, or a map with `template` or
    /// `text` and optionally `secret` and `executable`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(ChainFile::in_any_form), or = BTreeMap::new())]
    pub files: BTreeMap<String, ChainFile>,
    /// How long the start of a testnet may take. With this field, templates can use `genesisTime`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<crate::lifecycle::Start>,
    /// A ceremony that prepares the folders of all nodes, once for each testnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<Setup>,
    /// Commands that run in a node's folder before its first start, and again after a `join` fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("commands", MAX_ITEMS, source), or = Vec::new())]
    pub init: Vec<String>,
    /// Changes to JSON, TOML and YAML files in a node's folder. They are applied in this order, after `setup`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = patches(), or = Vec::new())]
    pub patches: Vec<Patch>,
    /// How a node starts after a `join` fault, for example from a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<crate::Join>,
    /// A template for the command that runs the node. It is split into words and run without a shell. If it is
    /// omitted, the last of `sidecars` that applies to a node is that node's own process.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[field(form = source(), or = String::new())]
    pub command: String,
    /// Additional processes of each node. They start in this order, before the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("sidecars", MAX_ITEMS, Sidecar::form), or = Vec::new())]
    pub sidecars: Vec<Sidecar>,
    /// How long the node and each sidecar have between SIGTERM and SIGKILL, up to 10m. The default is 5s.
    #[serde(default, with = "crate::units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub grace_period: Option<Duration>,
    /// An expression that runs on each node every time that node has started. It may run more than once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub after_start: Option<String>,
    /// An expression that runs once, on the first node of a new testnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub prepare: Option<String>,
    /// An expression that connects a node to `peer`. It runs for each of `node.dials`, and again after a
    /// restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub connect: Option<String>,
    /// Options for repeating `connect`, for nodes that do not dial their peers again by themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reconnect: Option<crate::lifecycle::Reconnect>,
    /// An expression that makes a block. It runs once per block time, on a validator that is chosen by the
    /// seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub produce: Option<String>,
    /// An expression for the height of the node's newest block, final or not.
    #[field(need = "height: rpc('getblockcount')", form = source(), or = String::new())]
    pub height: String,
    /// An expression for the height of the oldest block that the node has. With this field, a node may prune or skip
    /// older blocks, and a newer final block that it no longer shows fails the run. `none` means that it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub lowest_height: Option<String>,
    /// An expression that says whether the node has the block at `height`, for an API that cannot name its oldest
    /// block. netsplit then searches for that block, from `lowestHeight` on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub has_block: Option<String>,
    /// Expressions that read the block at the height in the variable `height`.
    #[field(need = "block: {get: \"rpc('getblock', height)\", id: it.hash}", or = BlockFields::default())]
    pub block: BlockFields,
    /// An expression for the name by which the node's peers know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub identity: Option<String>,
    /// An expression that computes the expected `identity` from the node's keys. It cannot make calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub expected_identity: Option<String>,
    /// An expression for the list of the identities or names of the node's peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub peers: Option<String>,
    /// An expression for the version of the node's program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub version: Option<String>,
    /// An expression for the number of pending transactions at the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub mempool: Option<String>,
    /// An expression for the node's own voting power, or for that of the node `peer` if it uses that variable.
    /// With this field, netsplit computes quorums from the reported powers instead of the stakes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub voting_power: Option<String>,
    /// An expression that sends one transaction of the load and returns its ID, in the same form as in
    /// `block.transactions`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub send: Option<String>,
    /// If true, a transaction is final as soon as `send` returns, so `durability` covers each acknowledged one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub send_is_final: bool,
    /// If false, the chain may include a transaction more than once, and `durability` accepts that. The default
    /// is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_protection: Option<bool>,
    /// The transfers that netsplit signs itself for the load, as an alternative to `send`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfers: Option<crate::transfers::Transfers>,
    /// An expression that says whether a node receives load. It cannot make calls. By default, all nodes do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub senders: Option<String>,
    /// Whether the chain verifies a signature on the transactions of `send`, which reports mention. The
    /// default is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub signed: bool,
    /// Calls that a testnet can ask netsplit to make in the background, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(crate::BackgroundCall::form), or = BTreeMap::new())]
    pub background: BTreeMap<String, crate::BackgroundCall>,
    /// The parameters that `netsplit explore` may vary between nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vary: Option<crate::Vary>,
    /// Conditions that hold after any recovery, by name. `netsplit explore` checks them, and so does an experiment
    /// that lists them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(crate::ChainCheck::form), or = BTreeMap::new())]
    pub checks: BTreeMap<String, crate::ChainCheck>,
    /// The folder of the Chain's file, against which a program such as `./my-node` is resolved. Users cannot
    /// set this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub folder: Option<PathBuf>,
    /// The [digest](Self::digest) with which this Chain was bundled, by which a later release recognizes a
    /// testnet's copy of it. Users cannot set this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub bundled_as: Option<String>,
    /// The source of the document, which gives later problems their lines. It is ignored in comparisons.
    #[serde(skip)]
    #[field(skip)]
    pub origin: Origin,
}

impl Declaration {
    /// Returns the path of the node's metrics, if it has any.
    pub fn metrics_path(&self) -> Option<&str> {
        self.metrics_path.as_deref().or(self.ports.metrics.map(|_| "/metrics"))
    }

    /// Returns whether any command may begin with a relative path, which needs [`Self::folder`].
    pub fn runs_a_path(&self) -> bool {
        let setup = self.setup.iter().flat_map(|setup| &setup.commands);
        let setup = setup.filter_map(SetupCommand::command);
        let firsts = self
            .init
            .iter()
            .chain([&self.command])
            .chain(self.sidecars.iter().flat_map(Sidecar::commands))
            .chain(setup)
            .filter_map(|it| it.split_whitespace().next());
        firsts.into_iter().any(|first| first.contains(['/', '{']))
    }

    /// Returns the location that begins a message about `field`, such as
    /// `chain.yaml:12: Chain/mine: spec.height`.
    pub fn place_of(&self, field: &str) -> String {
        let path = format!("spec.{field}");
        let line = self.origin.line(&path).filter(|line| *line > 0);
        let file = match (line, line.and_then(crate::overrides::option_at)) {
            (_, Some(option)) => format!("{option}: "),
            (Some(line), None) => format!("{}:{line}: ", self.origin.file()),
            (None, None) => String::new(),
        };
        format!("{file}Chain/{}: {path}", self.name)
    }

    /// Returns a short hash of all fields that affect nodes and verdicts.
    pub fn digest(&self) -> String {
        let mut meaning =
            Self { about: None, install: None, note: None, folder: None, bundled_as: None, ..self.clone() };
        meaning.hints.clear();
        for parameter in meaning.parameters.values_mut() {
            parameter.about = None;
            parameter.example = None;
        }
        let json = serde_json::to_vec(&meaning).expect("text, numbers and lists are JSON");
        blake3::hash(&json).to_hex()[..8].to_owned()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct ChainPorts {
    /// The ports on which nodes reach each other, such as `26600` (TCP and UDP) or `30303/udp`. The default
    /// is 26600.
    #[field(form = list("ports", MAX_ITEMS, PeerPort::form).with("minItems", 1), or = Self::default().peer)]
    pub peer: Vec<PeerPort>,
    /// The HTTP port that expressions send their requests to. The default is 26601.
    #[field(or = Self::default().api)]
    pub api: u16,
    /// The port on which the node serves its metrics, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<u16>,
    /// Up to eight further HTTP ports, by name. A call chooses one as in `get('/path', port='NAME')`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(NamedPort::form), or = BTreeMap::new())]
    pub named: BTreeMap<String, NamedPort>,
}

impl Default for ChainPorts {
    fn default() -> Self {
        let peer = vec![PeerPort { number: 26_600, only: None }];
        Self { peer, api: 26_601, metrics: None, named: BTreeMap::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PeerPort {
    pub number: u16,
    /// The only protocol that the port uses, or `None` if it uses both.
    pub only: Option<Protocol>,
}

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Tcp,
    Udp,
}

impl std::str::FromStr for PeerPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!("`{}` is not a port: write `26600`, `26600/tcp` or `26600/udp`", crate::units::clip(text))
        };
        let (number, only) = match text.to_ascii_lowercase().split_once('/') {
            None => (text.parse(), None),
            Some((number, "tcp")) => (number.parse(), Some(Protocol::Tcp)),
            Some((number, "udp")) => (number.parse(), Some(Protocol::Udp)),
            Some(_) => return Err(wrong()),
        };
        Ok(Self { number: number.ok().filter(|number| *number > 0).ok_or_else(wrong)?, only })
    }
}

impl TryFrom<String> for PeerPort {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<PeerPort> for String {
    fn from(PeerPort { number, only }: PeerPort) -> Self {
        match only {
            None => number.to_string(),
            Some(Protocol::Tcp) => format!("{number}/tcp"),
            Some(Protocol::Udp) => format!("{number}/udp"),
        }
    }
}

/// The rule that says when a block is final.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FinalityRule {
    /// A block is final as soon as a node has it.
    Instant,
    /// A block is final once it has this many blocks on top of it.
    Depth(u32),
    /// Like [`Self::Depth`], but the depth is at least this share of the number of validators, rounded down.
    #[serde(untagged, rename_all = "camelCase")]
    Scaled { depth: u32, per_validator: crate::Share },
    /// Blocks are final up to the height that this expression returns.
    #[serde(untagged)]
    Told(String),
}

impl FinalityRule {
    /// Returns how many blocks must follow a block before it is final, or 0 if the rule has no fixed depth.
    pub fn depth(&self, validators: usize) -> u32 {
        match *self {
            Self::Depth(depth) => depth,
            Self::Scaled { depth, per_validator } => depth.max(per_validator.of(validators) as u32),
            Self::Instant | Self::Told(_) => 0,
        }
    }
}

/// A quorum of more than `part / whole` of the validators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Quorum {
    pub part: u8,
    pub whole: u8,
    /// Whether exactly that fraction is enough, too.
    pub is_inclusive: bool,
}

impl Quorum {
    pub const TWO_THIRDS: Self = Self { part: 2, whole: 3, is_inclusive: false };

    /// Returns the size of the smallest quorum among this number of votes.
    pub fn of(self, votes: usize) -> usize {
        let parts = votes as u128 * u128::from(self.part);
        (parts.saturating_sub(self.is_inclusive.into()) / u128::from(self.whole)) as usize + 1
    }
}

impl TryFrom<String> for Quorum {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let inclusive = text.strip_prefix(">=");
        let is_inclusive = inclusive.is_some();
        let read = |(part, whole): (&str, &str)| {
            Some(Self { part: part.parse().ok()?, whole: whole.parse().ok()?, is_inclusive })
        };
        let quorum = inclusive
            .unwrap_or(&text)
            .split_once('/')
            .and_then(read)
            .filter(|quorum| quorum.part < quorum.whole);
        quorum.ok_or_else(|| {
            format!("`{}` is not a share below 1: write `1/2` or `2/3`", crate::units::clip(&text))
        })
    }
}

impl From<Quorum> for String {
    fn from(Quorum { part, whole, is_inclusive }: Quorum) -> Self {
        format!("{}{part}/{whole}", if is_inclusive { ">=" } else { "" })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyKind {
    Ed25519,
    Secp256k1,
}

/// A file in a node's folder. A valid file has either `template` or `text`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct ChainFile {
    /// A template for the file's contents, with values in `{{ }}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub template: Option<String>,
    /// The file's literal contents.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub text: Option<String>,
    /// The name of a file next to the Chain's file, whose contents are read into `text`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub from: Option<String>,
    /// If true, only the node's user may read the file, and it is never overwritten.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub secret: bool,
    /// Whether the file is executable.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub executable: bool,
}

/// The expressions that read the block at `height`. The others can use the result of `get` as `it`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct BlockFields {
    /// An expression that fetches the block. The other fields can use its result as `it`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub get: Option<String>,
    /// Expressions that fetch many blocks in one request, for a chain that makes hundreds of blocks a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch: Option<BatchFields>,
    /// An expression for the block's hash, or another string that is unique to the block. Nodes agree if
    /// their IDs are equal.
    #[field(need = "id: it.hash", form = source(), or = String::new())]
    pub id: String,
    /// An expression for the ID of the previous block.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub parent: Option<String>,
    /// An expression for the list of the IDs of the block's transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub transactions: Option<String>,
    /// An expression for the list of the results of the block's transactions, such as their error codes, in
    /// the order of `transactions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub results: Option<String>,
    /// The value in `results` of a transaction that succeeded. The default is "0".
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub success: Option<String>,
    /// An expression for the number of transactions, for chains where that is cheaper to get than the list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub count: Option<String>,
    /// An expression for the hash of the state after the block, which `validity` compares.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub state: Option<String>,
    /// Expressions that read the block's evidence of misbehaviour, such as a double vote. Evidence against a
    /// node fails the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub misbehaviour: Option<MisbehaviourFields>,
}
