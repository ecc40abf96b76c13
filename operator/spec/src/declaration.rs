//! A chain that a user declares: how its nodes are started, and how their blocks are read.
//!
//! Templates and expressions are kept as text; `netsplit-declared` gives them their meaning.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};

use crate::form::{HasForm as _, Written, between, list, text};
use crate::problem::Origin;
use crate::read::declaration::{named, source};
use crate::software::{Sidecar, sidecars};

/// The most files, variables, keys, ports and commands of each kind.
pub(crate) const MAX_ITEMS: usize = 64;

/// A `kind: Chain`. It serializes as it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Declaration {
    #[field(skip)]
    pub name: String,
    /// One line, for `netsplit chain list`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub about: Option<String>,
    /// How a user gets its programs; shown when one is missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub install: Option<String>,
    /// The image of its pods. On one machine its programs come from the PATH.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source().with("maxLength", 512))]
    pub image: Option<String>,
    /// The number of the user in its pods; by default the image's own user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(0, i32::MAX as u32))]
    pub user: Option<u32>,
    /// The ports that a node listens on.
    #[field(or = ChainPorts::default())]
    pub ports: ChainPorts,
    /// `USER:PASSWORD` of the node's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub auth: Option<String>,
    /// The path that `rpc(...)` posts to; `/` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/rpc`", 128))]
    pub rpc_path: Option<String>,
    /// The path of the node's own metrics; `/metrics` by default, if `ports` has `metrics`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/metrics`", 128))]
    pub metrics_path: Option<String>,
    /// When a block is final: `instant` (the default), `{depth: 12}`, or an expression for the final height.
    #[field(or = FinalityRule::Instant)]
    pub finality: FinalityRule,
    /// Blocks need more than this share of the validators, such as `2/3`. By default the side with most goes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Quorum>,
    /// Keys that each node gets from the testnet's seed, by name: `ed25519` or `secp256k1`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(KeyKind::form), or = BTreeMap::new())]
    pub keys: BTreeMap<String, KeyKind>,
    /// Variables of a node's commands; each a template.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
    /// Files in a node's folder, by path: a template, or a map with `template` or `text`, `secret` and `executable`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(ChainFile::in_any_form), or = BTreeMap::new())]
    pub files: BTreeMap<String, ChainFile>,
    /// A ceremony over all nodes' folders, once for a testnet; on one machine only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<Setup>,
    /// Commands that run in a node's folder before its first start, and again after `join`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("commands", MAX_ITEMS, source), or = Vec::new())]
    pub init: Vec<String>,
    /// The node's command: a template, which is split into words without a shell.
    #[field(need = "command: my-node --port 26600", form = source(), or = String::new())]
    pub command: String,
    /// Further processes of each node. They start in this order, before the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = sidecars(), or = Vec::new())]
    pub sidecars: Vec<Sidecar>,
    /// The time that the node and each sidecar have from SIGTERM to SIGKILL; up to 10m, 5s by default.
    #[serde(default, with = "crate::units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub grace_period: Option<Duration>,
    /// An expression that runs on each node after each of its starts. It may run twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub after_start: Option<String>,
    /// An expression that runs once, on the first node of a new testnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub prepare: Option<String>,
    /// An expression that connects a node to `peer`: for each of `node.dials`, and again after a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub connect: Option<String>,
    /// An expression that makes a block: each block time, on a validator that the seed draws.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub produce: Option<String>,
    /// An expression for the height of the node's newest block, final or not.
    #[field(need = "height: rpc('getblockcount')", form = source(), or = String::new())]
    pub height: String,
    /// How the block at `height` is read.
    #[field(need = "block: {get: \"rpc('getblock', height)\", id: it.hash}", or = BlockFields::default())]
    pub block: BlockFields,
    /// An expression for the name by which its peers know a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub identity: Option<String>,
    /// What `identity` must be, by the node's keys: an expression without calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub expected_identity: Option<String>,
    /// An expression for the list of a node's peers, by their identities or names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub peers: Option<String>,
    /// An expression for the version of the node's program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub version: Option<String>,
    /// An expression for the number of transactions that wait at the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub mempool: Option<String>,
    /// An expression that sends one transaction of the load, and gives its id as `block.transactions` has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub send: Option<String>,
    /// Whether a node gets load: an expression without calls. By default all do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub senders: Option<String>,
    /// Whether the chain checks a signature on what `send` sends; reports say so. False by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub signed: bool,
    /// The folder of its file, from which a program such as `./my-node` is taken. It is not written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub folder: Option<PathBuf>,
    /// Where it was read, for the lines of later problems. Not part of its value.
    #[serde(skip)]
    #[field(skip)]
    pub origin: Origin,
}

impl Declaration {
    /// The path of the node's metrics, if it has any.
    pub fn metrics_path(&self) -> Option<&str> {
        self.metrics_path.as_deref().or(self.ports.metrics.map(|_| "/metrics"))
    }

    /// Whether a command may begin with a relative path, which needs [`Self::folder`].
    pub fn runs_a_path(&self) -> bool {
        let setup = self.setup.iter().flat_map(|setup| &setup.commands);
        let setup = setup.map(|(SetupCommand::Once(command) | SetupCommand::Each { each: command })| command);
        let firsts = self
            .init
            .iter()
            .chain([&self.command])
            .chain(self.sidecars.iter().map(|sidecar| &sidecar.command))
            .chain(setup)
            .filter_map(|it| it.split_whitespace().next());
        firsts.into_iter().any(|first| first.contains(['/', '{']))
    }

    /// `chain.yaml:12: Chain/mine: spec.height`, as a problem of that field begins.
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

    /// Changes with all that nodes and verdicts depend on.
    pub fn digest(&self) -> String {
        let meaning = Self { about: None, install: None, folder: None, ..self.clone() };
        let json = serde_json::to_vec(&meaning).expect("text, numbers and lists are JSON");
        blake3::hash(&json).to_hex()[..8].to_owned()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct ChainPorts {
    /// Where nodes reach each other, such as `26600` (TCP and UDP) or `30303/udp`; by default 26600.
    #[field(form = list("ports", MAX_ITEMS, PeerPort::form).with("minItems", 1), or = Self::default().peer)]
    pub peer: Vec<PeerPort>,
    /// Where expressions reach the node, by HTTP; by default 26601.
    #[field(or = Self::default().api)]
    pub api: u16,
    /// Where the node serves its metrics, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics: Option<u16>,
}

impl Default for ChainPorts {
    fn default() -> Self {
        Self { peer: vec![PeerPort { number: 26_600, only: None }], api: 26_601, metrics: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PeerPort {
    pub number: u16,
    /// `None` for both protocols.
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

/// When a block is final.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FinalityRule {
    /// As soon as a node has it.
    Instant,
    /// With so many blocks above it.
    Depth(u32),
    /// Up to the height that this expression gives.
    #[serde(untagged)]
    Told(String),
}

impl FinalityRule {
    /// The blocks that are known to follow one before it is final.
    pub fn depth(&self) -> u32 {
        if let Self::Depth(depth) = self { *depth } else { 0 }
    }
}

/// More than `part` of `whole` validators.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Quorum {
    pub part: u8,
    pub whole: u8,
}

impl Quorum {
    pub const TWO_THIRDS: Self = Self { part: 2, whole: 3 };

    /// The fewest of so many validators that are one.
    pub fn of(self, validators: usize) -> usize {
        validators * usize::from(self.part) / usize::from(self.whole) + 1
    }
}

impl TryFrom<String> for Quorum {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let read =
            |(part, whole): (&str, &str)| Some(Self { part: part.parse().ok()?, whole: whole.parse().ok()? });
        let quorum = text.split_once('/').and_then(read).filter(|quorum| quorum.part < quorum.whole);
        quorum.ok_or_else(|| {
            format!("`{}` is not a share below 1: write `1/2` or `2/3`", crate::units::clip(&text))
        })
    }
}

impl From<Quorum> for String {
    fn from(Quorum { part, whole }: Quorum) -> Self {
        format!("{part}/{whole}")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyKind {
    Ed25519,
    Secp256k1,
}

/// A file in a node's folder. A valid one has `template` or `text`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct ChainFile {
    /// Its contents, with values in `{{ }}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub template: Option<String>,
    /// Its contents as they are.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub text: Option<String>,
    /// A file beside the Chain's own, which is read into `text`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub from: Option<String>,
    /// Only the node's user may read it, and it is never written over.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub secret: bool,
    /// It is a program.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub executable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Setup {
    /// Each runs in the folder that holds all nodes' folders; `{each: COMMAND}` runs in every node's folder.
    #[field(need = "commands: [my-node testnet --out .]", form = list("commands", MAX_ITEMS, SetupCommand::form))]
    pub commands: Vec<SetupCommand>,
    /// A template for the name of a node's folder; by default the node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub folder: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SetupCommand {
    Once(String),
    Each { each: String },
}

/// Expressions about the block at `height`. In all but `get`, `it` is what `get` gave.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct BlockFields {
    /// Asks the node for the block.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub get: Option<String>,
    /// Its hash, or another text that only this block has. Nodes agree if theirs are equal.
    #[field(need = "id: it.hash", form = source(), or = String::new())]
    pub id: String,
    /// The id of the block before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub parent: Option<String>,
    /// The list of the ids of its transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub transactions: Option<String>,
    /// Their number, where that costs less than the list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub count: Option<String>,
    /// The hash of the state after it, which `validity` compares.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub state: Option<String>,
}
