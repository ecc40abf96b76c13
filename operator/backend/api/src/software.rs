//! What a node runs: its program and image, their upgrade, and its single processes.

use std::{collections::BTreeMap, path::Path};

use netsplit_node_shim::{
    ProcessFault,
    exits::{self, Exit},
    processes, upgrade,
};
use serde::{Deserialize, Serialize};

/// What nodes run from their next start on. What it leaves out is as they were first given it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// Comes back as [`Runs::upgrade`]; never 0 of a real one.
    pub id: u64,
    pub program: Option<String>,
    pub image: Option<String>,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
}

impl Upgrade {
    /// The part that the sandbox, the shim or the launcher applies when it starts the process.
    pub fn of_command(&self) -> upgrade::Upgrade {
        let Self { id, program, args, environment, .. } = self.clone();
        upgrade::Upgrade { id, program, args, environment }
    }

    /// See [`Runs::options`].
    pub fn options(&self) -> String {
        let variables = self.environment.iter().map(|(name, value)| format!("{name}={value}"));
        variables.chain(self.args.iter().cloned()).collect::<Vec<_>>().join(" ")
    }
}

/// What a node's last process was started with. A text is empty if it is not known.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Runs {
    pub program: String,
    pub image: String,
    /// Of the image, or else of the program's file: `sha256:...`.
    pub digest: String,
    /// On one machine, the digests of its sidecars' programs and of the scripts that its commands name, by path.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The variables and arguments that an upgrade has added.
    pub options: String,
    /// The id of that upgrade; 0 without one.
    pub upgrade: u64,
    /// Why the newest upgrade cannot start, as a sentence.
    pub refusal: Option<String>,
    /// Of a running node with sidecars.
    pub processes: Vec<ProcessStatus>,
    /// The exits of the node's processes, oldest first. They stay after a restart, until another process exits.
    #[serde(skip)]
    pub exits: Vec<Exit>,
    /// The pod's agent has yet to report them, so `exits` may lack earlier ones.
    #[serde(skip)]
    pub are_exits_unknown: bool,
}

impl Runs {
    /// A copy of a program is the same program. In an image its path tells which one it is.
    pub fn is_same(&self, other: &Self) -> bool {
        self.digest == other.digest
            && self.options == other.options
            && (self.image.is_empty() || self.program == other.program)
            && other.changed_file(self).is_none()
    }

    /// The path of a sidecar's program or of a script that is not what the node ran `before`. A file that was not
    /// there before counts only if an upgrade names it, since the node may have written it.
    pub fn changed_file(&self, before: &Self) -> Option<&str> {
        let (path, _) = self.files.iter().find(|(path, digest)| match before.files.get(*path) {
            Some(known) => known != *digest,
            None => self.options.contains(path.as_str()) && !before.files.values().any(|old| old == *digest),
        })?;
        Some(path)
    }

    /// Whether it is the same program or image under another name.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        let is_renamed = match self.image.as_str() {
            "" => Path::new(&self.program) != Path::new(&other.program),
            image => image != other.image && self.program == other.program,
        };
        is_renamed && self.digest == other.digest && self.changed_file(other).is_none()
    }
}

/// A malformed record has no exits. The node's own status still shows a crash signal then.
pub fn decode_exits(text: &str) -> Vec<Exit> {
    exits::decode(text).unwrap_or_else(|| {
        tracing::debug!("the record of a node's exits is malformed");
        Vec::new()
    })
}

/// One process of a node with sidecars, as their launcher reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessStatus {
    pub name: String,
    pub runs: bool,
    /// Whether the kernel reports it as stopped.
    pub paused: bool,
    #[serde(rename = "held", default, with = "crate::serde_fault::option")]
    pub suspension: Option<ProcessFault>,
    /// Its hold has ended with its lease.
    pub has_lapsed: bool,
    pub restarts: u32,
}

impl ProcessStatus {
    /// Those in the text, if the process with this id has written it. Empty for a node without sidecars.
    pub fn all(text: &str, launcher: Option<u32>) -> Vec<Self> {
        let status = |process: processes::Process| Self {
            name: process.name,
            runs: process.runs,
            paused: process.is_stopped,
            suspension: process.suspension,
            has_lapsed: process.has_lapsed,
            restarts: process.restarts,
        };
        let all = processes::decode_states(text, launcher);
        if all.len() > 1 { all.into_iter().map(status).collect() } else { Vec::new() }
    }
}

/// A request to hold one process of a node with sidecars: [`ProcessFault::Paused`] or [`ProcessFault::Killed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessSuspension {
    pub node: String,
    pub process: String,
    pub fault: ProcessFault,
}

impl ProcessSuspension {
    /// By process, the strongest hold on this node.
    pub fn of_node(suspensions: &[Self], node: &str) -> BTreeMap<String, ProcessFault> {
        let own = suspensions.iter().filter(|suspension| suspension.node == node);
        ProcessFault::strongest(own.map(|suspension| (suspension.process.clone(), suspension.fault)))
    }
}
