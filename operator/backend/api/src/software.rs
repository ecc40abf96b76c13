//! What a node runs: its program and image, their upgrades, and its individual processes.

use std::{collections::BTreeMap, path::Path};

use netsplit_shim_protocol::{
    ProcessFault,
    exits::{self, Exit},
    interposition::Evidence,
    launch::MAIN_PROCESS,
    processes, upgrade,
};
use serde::{Deserialize, Serialize};

/// The software that nodes run from their next start on. Anything that is left out stays as originally
/// configured.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The id that is reported back in [`Runs::upgrade`]. It is never 0 for a real upgrade.
    pub id: u64,
    /// The only process that is upgraded. A later upgrade of the whole node keeps the upgrade of a sidecar, but
    /// replaces that of the node's own process.
    #[serde(default)]
    pub process: Option<String>,
    pub program: Option<String>,
    pub image: Option<String>,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
}

impl Upgrade {
    /// Returns whether this overrides anything. A rollback does not.
    pub fn overrides_group(&self) -> bool {
        self.program.is_some()
            || self.image.is_some()
            || !self.args.is_empty()
            || !self.environment.is_empty()
    }

    /// Keeps the values of these variables out of [`Runs::options`].
    #[must_use]
    pub fn with_secrets(mut self, names: &[String]) -> Self {
        if !names.is_empty() {
            self.environment.push((upgrade::SECRETS_VARIABLE.to_owned(), names.join(",")));
        }
        self
    }

    /// Returns the part of the upgrade that the sandbox, the shim or the launcher applies when it starts the
    /// process.
    pub fn of_command(&self) -> upgrade::Upgrade {
        let Self { id, program, args, environment, .. } = self.clone();
        upgrade::Upgrade { id, program, args, environment, processes: Vec::new() }
    }

    /// Returns the variables and arguments as the text of [`Runs::options`].
    pub fn options(&self) -> String {
        self.of_command().options()
    }
}

/// The software with which a node's latest process was started. A string is empty if its value is unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Runs {
    pub program: String,
    pub image: String,
    /// The digest of the image, or of the program's file if there is no image, as `sha256:...`.
    pub digest: String,
    /// The digests of the sidecars' programs and of the scripts that the node's commands name, by their path
    /// on the host. For a node in an image, these are the files of its overlay. Only the local backend sets them.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The digests of the files that were put into the image, by their path in it.
    #[serde(default)]
    pub overlay: BTreeMap<String, String>,
    /// The variables and arguments that an upgrade has added.
    pub options: String,
    /// The id of that upgrade, or 0 if there is none.
    pub upgrade: u64,
    /// The reason why the newest upgrade cannot start, as a sentence.
    pub refusal: Option<String>,
    /// The individual processes, if the node is running and has sidecars.
    pub processes: Vec<ProcessStatus>,
    /// The exits of the node's processes, oldest first. They are kept after a restart, until another process
    /// exits.
    #[serde(skip)]
    pub exits: Vec<Exit>,
    /// Whether the pod's agent has yet to report the exits, so that earlier ones may be missing from `exits`.
    #[serde(skip)]
    pub are_exits_unknown: bool,
    /// What the node's seccomp listeners have reported. It is `None` if there are none, or if it is unreadable.
    #[serde(skip)]
    pub interposed: Option<Evidence>,
    /// Whether the node's container has exited, so that only the kubelet can start the node again.
    #[serde(skip)]
    pub awaits_kubelet: bool,
    /// The resident memory of the node's processes in bytes, if the pod's agent reports it.
    #[serde(skip)]
    pub resident_bytes: Option<u64>,
}

impl Runs {
    pub fn process(&self, name: &str) -> Option<&ProcessStatus> {
        self.processes.iter().find(|process| process.name == name)
    }

    /// Returns the latest recorded exit of a sidecar, or of the node's own process.
    pub fn last_exit(&self, process: &str) -> Option<&Exit> {
        self.exits.iter().rfind(|exit| exit.process == process && exit.child_of.is_none())
    }

    /// Returns the software of the node's own process, if that process was upgraded alone.
    pub fn main_upgrade(&self) -> Option<&Self> {
        Some(&self.process(MAIN_PROCESS)?.software).filter(|main| main.upgrade != 0)
    }

    /// Describes the node by [`Self::main_upgrade`], if there is one. Call this once, with complete processes.
    pub fn show_main_upgrade(&mut self) {
        if let Some(main) = self.main_upgrade().cloned() {
            self.program = main.program;
            self.digest = main.digest;
            format!("{} {}", self.options, main.options).trim().clone_into(&mut self.options);
        }
    }

    /// Checks whether both run the same software. A copy of a program counts as the same program. Within an
    /// image, the path identifies the program.
    pub fn is_same(&self, other: &Self) -> bool {
        self.digest == other.digest
            && self.options == other.options
            && self.overlay == other.overlay
            && (self.image.is_empty() || self.program == other.program)
            && other.changed_file(self).is_none()
    }

    /// Returns the path of a sidecar's program or of a script that differs from what the node ran `before`. A
    /// new file counts only if an upgrade names it, since the node may have written it.
    pub fn changed_file(&self, before: &Self) -> Option<&str> {
        let (path, _) = self.files.iter().find(|(path, digest)| match before.files.get(*path) {
            Some(known) => known != *digest,
            None => self.options.contains(path.as_str()) && !before.files.values().any(|old| old == *digest),
        })?;
        Some(path)
    }

    /// Checks whether this is the same program or image as `other`, under a different name.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        let is_renamed = match self.image.as_str() {
            "" => Path::new(&self.program) != Path::new(&other.program),
            image => image != other.image && self.program == other.program,
        };
        is_renamed
            && self.digest == other.digest
            && self.overlay == other.overlay
            && self.changed_file(other).is_none()
    }
}

/// Decodes the record of a node's exits. A malformed record yields no exits, but the node's own status still
/// shows a crash signal in that case.
pub fn decode_exits(text: &str) -> Vec<Exit> {
    exits::decode(text).unwrap_or_else(|| {
        tracing::debug!("the record of a node's exits is malformed");
        Vec::new()
    })
}

/// One process of a node with sidecars, as their launcher reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact about the process")]
pub struct ProcessStatus {
    pub name: String,
    pub runs: bool,
    /// Whether the kernel reports the process as stopped.
    pub paused: bool,
    pub suspension: Option<ProcessFault>,
    /// Whether the process's suspension ended because its lease expired.
    pub has_lapsed: bool,
    pub restarts: u32,
    /// The id of the latest process, even after it has exited.
    pub pid: Option<u32>,
    /// Whether the process has yet to listen on its port.
    pub is_starting: bool,
    /// The resident memory of the process and its descendants, or 0 if it is not known.
    pub resident_bytes: u64,
    /// What the latest process was started with. Its `upgrade` and `options` are those of its own upgrade.
    pub software: Runs,
}

impl ProcessStatus {
    /// Checks whether a fault keeps the process down, and it has exited.
    pub fn is_kept_down(&self) -> bool {
        !self.runs && self.suspension.is_some_and(ProcessFault::is_down)
    }

    /// Returns the processes that `text` lists, provided that the process with the id `launcher` wrote it.
    /// The result is empty for a node without sidecars.
    pub fn all(text: &str, launcher: Option<u32>) -> Vec<Self> {
        let status = |process: processes::Process| Self {
            name: process.name,
            runs: process.runs,
            paused: process.is_stopped,
            suspension: process.suspension,
            has_lapsed: process.has_lapsed,
            restarts: process.restarts,
            pid: process.pid,
            is_starting: process.is_starting,
            resident_bytes: process.resident_bytes,
            software: Runs {
                upgrade: process.started.upgrade,
                program: process.started.program,
                options: process.started.options,
                ..Runs::default()
            },
        };
        let all = processes::decode_states(text, launcher);
        if all.len() > 1 { all.into_iter().map(status).collect() } else { Vec::new() }
    }
}

/// A request to suspend one process of a node with sidecars, with any fault but [`ProcessFault::Failed`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessSuspension {
    pub node: String,
    pub process: String,
    pub fault: ProcessFault,
}

impl ProcessSuspension {
    /// Returns the strongest fault of each process of this node, by process name.
    pub fn of_node(suspensions: &[Self], node: &str) -> BTreeMap<String, ProcessFault> {
        let own = suspensions.iter().filter(|suspension| suspension.node == node);
        ProcessFault::strongest(own.map(|suspension| (suspension.process.clone(), suspension.fault)))
    }
}
