//! What the nodes of a group run, where that differs from their chain's own; and what an upgrade changes of it.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use crate::declaration::{ChainFile, MAX_ITEMS};
use crate::form::{Form, HasForm as _, Written, label, list};
use crate::read::declaration::{named, source};

/// The name of a node's own process, beside those of its sidecars.
pub const MAIN_PROCESS: &str = "node";
pub(crate) const MAX_SIDECARS: usize = 8;

/// What a group adds to the command, the variables and the files of its chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Software {
    /// Runs in place of the chain's program: a name on the PATH, or a path. A pod with its own `image` ignores it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub program: Option<String>,
    /// The image of its pods, in place of the chain's.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub image: Option<String>,
    /// Further arguments of the node's command, a word each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("arguments", MAX_ITEMS, source), or = Vec::new())]
    pub args: Vec<String>,
    /// Further variables; they replace the chain's of the same name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(source), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
    /// Further files in a node's folder, written as in a Chain; they replace the chain's of the same path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(ChainFile::in_any_form), or = BTreeMap::new())]
    pub files: BTreeMap<String, ChainFile>,
    /// Further processes of each node. They start in this order, after the chain's and before the node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = sidecars(), or = Vec::new())]
    pub sidecars: Vec<Sidecar>,
}

/// A process that runs beside a node, in its network and its folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Sidecar {
    /// What a fault calls it in `process`.
    #[field(need = "name: app", form = label(), or = String::new())]
    pub name: String,
    /// It is split into words without a shell.
    #[field(need = "command: my-app --port 26658", form = source(), or = String::new())]
    pub command: String,
    /// The next process starts once this one listens on this TCP port; without it, at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// What nodes run after an upgrade. What it leaves out is as their group has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(default)]
pub struct Upgrade {
    /// A name on the PATH, or a path. With `image`, pods ignore it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub program: Option<String>,
    /// The image of the nodes' pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[field(form = short())]
    pub image: Option<String>,
    /// Arguments after those of the group, a word each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[field(form = list("arguments", MAX_ITEMS, short), or = Vec::new())]
    pub args: Vec<String>,
    /// Variables beside those of the group.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[field(form = named(short), or = BTreeMap::new())]
    pub env: BTreeMap<String, String>,
}

/// Bounded, since the API server compares the faults of two specs.
fn short() -> Form<String> {
    source().with("maxLength", 512)
}

pub(crate) fn sidecars() -> Form<Vec<Sidecar>> {
    list("sidecars", MAX_SIDECARS, Sidecar::form)
}

impl Software {
    /// The programs that it names, as they are written.
    pub fn programs(&self) -> impl Iterator<Item = &str> {
        let of_sidecars =
            self.sidecars.iter().filter_map(|sidecar| sidecar.command.split_whitespace().next());
        self.program.as_deref().into_iter().chain(of_sidecars)
    }
}

/// Whether a program is taken from the folder of the file that names it.
pub(crate) fn is_relative(program: &str) -> bool {
    program.contains('/') && !program.starts_with('/')
}

impl fmt::Display for Upgrade {
    /// `./new --fast`, or `the group's own`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let variables = self.env.iter().map(|(name, value)| format!("{name}={value}"));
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
