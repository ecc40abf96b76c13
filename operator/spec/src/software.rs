//! The software that a group's nodes run where it differs from the chain's own, and the target of an upgrade.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::declaration::{ChainFile, MAX_ITEMS};
use crate::form::{Form, HasForm as _, Written, label, list, text};
use crate::patch::{Patch, patches};
use crate::read::declaration::{named, source};
use crate::secrets::{MASK, is_secret_name};

/// The name by which a fault refers to a node's main process, as opposed to its sidecars.
pub const MAIN_PROCESS: &str = "node";
/// The maximum number of sidecars that a node gets from its Chain, and of those that its group lists.
pub(crate) const MAX_SIDECARS: usize = 8;

/// A group's additions to the command, environment variables and files of its chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Software {
    /// The program to run instead of the chain's, as a name on the PATH or a path. If `image` is set too,
    /// it only applies when the nodes run the host's programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub program: Option<String>,
    /// The container image to use instead of the chain's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub image: Option<String>,
    /// Files of the host to put into the group's image, as `{PATH_IN_IMAGE: HOST_FILE}`. A relative path starts
    /// at the folder of the Testnet's file. It works only on one machine.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(short), or = BTreeMap::new())]
    pub overlay: BTreeMap<String, String>,
    /// Additional arguments for the node's command, one word each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("arguments", MAX_ITEMS, source), or = Vec::new())]
    pub args: Vec<String>,
    /// Additional environment variables. They replace the chain's variables of the same name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
    /// Additional files in a node's folder, written as in a Chain. They replace the chain's files with the
    /// same path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(ChainFile::in_any_form), or = BTreeMap::new())]
    pub files: BTreeMap<String, ChainFile>,
    /// Changes to JSON, TOML and YAML files in a node's folder. They are applied after those of the Chain.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = patches(), or = Vec::new())]
    pub patches: Vec<Patch>,
    /// Additional processes of each node. They start in this order, after the chain's sidecars and before the
    /// node. An entry with the name of one of the Chain's replaces that entry in its place.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("sidecars", MAX_SIDECARS, Sidecar::form), or = Vec::new())]
    pub sidecars: Vec<Sidecar>,
}

/// A process that runs with a node, and shares the node's network and folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Sidecar {
    /// The name by which a fault's `process` refers to the sidecar.
    #[field(need = "name: app", form = label(), or = String::new())]
    pub name: String,
    /// A condition on `parameters.NAME`, `node.role` and `node.group` that says whether a node has this
    /// sidecar. Entries may share a name if their conditions exclude each other.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    #[field(name = "if", form = source().with("maxLength", crate::condition::MAX_LENGTH))]
    pub condition: Option<String>,
    /// The sidecar's command. It is split into words and run without a shell.
    #[field(need = "command: my-app --port 26658", form = source(), or = String::new())]
    pub command: String,
    /// The image of the sidecar's own container. If it is omitted or empty, the sidecar runs in the node's
    /// container. It is not used when the nodes run the host's programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub image: Option<String>,
    /// Commands that run in the sidecar's image before its first start, and again after a `join` fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("commands", MAX_ITEMS, source), or = Vec::new())]
    pub init: Vec<String>,
    /// If this is set, the next process starts only once the sidecar listens on this TCP port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// An expression for the version of the sidecar's software, in a declared chain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = source())]
    pub version: Option<String>,
    /// The path of the sidecar's metrics, on the port in `ports.named` whose `process` is this sidecar. It
    /// replaces that port's own `metricsPath`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a path such as `/metrics`", 128))]
    pub metrics_path: Option<String>,
}

/// The software that nodes run after an upgrade. An omitted field has the value of the node's group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Upgrade {
    /// The program, as a name on the PATH or a path. If `image` is set too, it only applies when the nodes run
    /// the host's programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub program: Option<String>,
    /// The container image. It replaces the group's image together with its `overlay`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub image: Option<String>,
    /// Arguments that are appended to those of the group, one word each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("arguments", MAX_ITEMS, short), or = Vec::new())]
    pub args: Vec<String>,
    /// Environment variables in addition to those of the group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(short), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
    /// The variables that the testnet or its Chains list in `secrets`. Validation fills this in, and users cannot
    /// set it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(skip)]
    pub listed_secrets: Vec<String>,
}

/// Returns the form of a text with a maximum length. The API server needs the limit to estimate the cost of
/// comparing the faults of two specs.
fn short() -> Form<String> {
    source().with("maxLength", 512)
}

impl Sidecar {
    /// Returns the `init` commands, and then the sidecar's own.
    pub fn commands(&self) -> impl Iterator<Item = &String> {
        self.init.iter().chain([&self.command])
    }
}

impl Software {
    /// Returns the programs that the group names, as they are written.
    pub fn programs(&self) -> impl Iterator<Item = &str> {
        let of_sidecars = self
            .sidecars
            .iter()
            .flat_map(Sidecar::commands)
            .filter_map(|command| command.split_whitespace().next());
        self.program.as_deref().into_iter().chain(of_sidecars)
    }
}

/// Returns whether a program is a relative path, which is resolved against the folder of the file that names
/// it.
pub(crate) fn is_relative(program: &str) -> bool {
    program.contains('/') && !program.starts_with('/')
}

impl Upgrade {
    /// Returns whether the value of a variable is [secret](crate::secrets).
    pub fn is_secret(&self, name: &str) -> bool {
        is_secret_name(name) || self.listed_secrets.iter().any(|listed| listed == name)
    }
}

impl fmt::Display for Upgrade {
    /// Writes a text such as `./new --fast`, or `the group's own` if the upgrade names no program or image.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let variables = self
            .env
            .iter()
            .map(|(name, value)| format!("{name}={}", if self.is_secret(name) { MASK } else { value }));
        let runs = [&self.image, &self.program]
            .into_iter()
            .flatten()
            .cloned()
            .reduce(|image, program| format!("{program} or {image}"));
        let runs = runs.unwrap_or_else(|| "the group's own".to_owned());
        let words: Vec<String> = variables.chain([runs]).chain(self.args.iter().cloned()).collect();
        f.write_str(&words.join(" "))
    }
}
