//! Faults that suspend nodes: they kill or pause a node's processes, or shut them down and keep them down.
//! A failing disk counts as a suspension, too, because its node may hang or exit.

use std::fmt::{self, Display};

use netsplit_spec::{CrashPoint, NodeFault, NodeIndex, Upgrade};
use serde::{Deserialize, Serialize};

use super::{DiskFailure, Kind, Words, joined};
use crate::experiment::limits::{PULL_MS, SHUTDOWN_MS};

/// A fault that kills, pauses or gracefully shuts down the processes of these nodes. In a plan, the nodes are
/// sorted and have no duplicates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspensionFault<N = NodeIndex> {
    pub what: NodeFault,
    pub nodes: Vec<N>,
    /// The only process of each node that the fault acts on, for nodes with sidecars. The node as a whole
    /// then keeps running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    /// What the nodes run afterwards, if this is an upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Box<Upgrade>>,
    /// Whether this is an upgrade at an expected halt, at which the nodes may have exited by themselves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_at_halt: bool,
    /// Whether a power loss keeps a random part of what was not synced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_torn: bool,
    /// How the disks fail, if this is a [`NodeFault::FailingDisk`]. The nodes may then keep running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<DiskFailure>,
    /// How long after SIGTERM a restart kills the nodes that are still shutting down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kill_after_ms: Option<u64>,
    /// The disk call at which a kill or a power loss finds its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Box<CrashPoint>>,
}

impl<N> SuspensionFault<N> {
    /// Returns a fault that acts on all processes of these nodes.
    pub fn new(what: NodeFault, nodes: Vec<N>) -> Self {
        Self {
            what,
            nodes,
            process: None,
            to: None,
            is_at_halt: false,
            is_torn: false,
            failure: None,
            kill_after_ms: None,
            before: None,
        }
    }

    /// Returns whether the nodes have no process while the fault lasts.
    pub fn ends_processes(&self) -> bool {
        !matches!(self.what, NodeFault::Pause | NodeFault::FailingDisk) && self.process.is_none()
    }

    /// Returns whether the fault acts only on one process or on the disk, so that a node may answer without data.
    pub fn is_partial(&self) -> bool {
        self.process.is_some() || self.failure.is_some()
    }

    /// Returns whether the fault keeps one process of each node down, while the others may run.
    pub fn ends_one_process(&self) -> bool {
        self.what != NodeFault::Pause && self.process.is_some()
    }

    /// Returns a description such as `kill app` or `upgrade to ./new`, if the kind of fault alone is not
    /// enough.
    fn detail(&self) -> Option<String> {
        match (&self.process, &self.to) {
            (Some(process), Some(to)) => Some(format!("upgrade `{process}` to {to}")),
            (Some(process), None) => Some(format!("{} `{process}`", self.what.as_str())),
            (None, Some(to)) => Some(format!("upgrade to {to}")),
            (None, None) => self.failure.map(|failure| format!("disk {failure}")),
        }
    }
}

impl<N> Kind<N> for SuspensionFault<N> {
    fn nodes(&self) -> &[N] {
        &self.nodes
    }

    fn on_node(&self) -> Option<String> {
        let Some(point) = &self.before else { return self.detail() };
        Some(format!("{} before {point}", self.detail().as_deref().unwrap_or(self.what.as_str())))
    }

    fn words(&self) -> Words {
        let proof = match self.what {
            NodeFault::Upgrade => "the nodes run different software than before",
            NodeFault::Pause if self.process.is_some() => "the process is stopped",
            NodeFault::Pause => "processes stopped, no node answers",
            NodeFault::FailingDisk => "failed calls counted for each node",
            NodeFault::PowerOff => "processes gone, unsynced changes taken back",
            _ if self.process.is_some() => "the process is gone",
            _ => "processes gone, block streams disconnected",
        };
        Words { targets: "nodes", healed: "running", proof, witness: "the nodes' supervisor" }
    }

    /// Allows time for a node to shut down gracefully, for an image to be pulled, or for a sidecar to start.
    fn extra_proof_ms(&self) -> u64 {
        match &self.to {
            Some(to) if to.image.is_some() || to.program.is_none() => PULL_MS,
            // The kubelet delays the restart of a container that has exited.
            _ if self.is_at_halt => PULL_MS,
            _ if self.what.is_gradual() || self.process.is_some() => SHUTDOWN_MS,
            // A large undo log takes a while to apply.
            _ if self.what == NodeFault::PowerOff => SHUTDOWN_MS,
            _ => 0,
        }
    }
}

impl<N: Display> Display for SuspensionFault<N> {
    /// Writes a text such as `kill validator-0, validator-1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = joined(&self.nodes, ", ");
        if let Some(failure) = self.failure {
            return write!(f, "disk {nodes} {failure}");
        }
        if let Some(after_ms) = self.kill_after_ms {
            return write!(f, "{} {nodes} with SIGKILL after {after_ms}ms", self.what.as_str());
        }
        match (&self.process, &self.to) {
            (Some(process), Some(to)) => write!(f, "upgrade `{process}` of {nodes} to {to}"),
            (Some(process), None) => write!(f, "{} `{process}` of {nodes}", self.what.as_str()),
            (None, Some(to)) => write!(f, "upgrade {nodes} to {to}"),
            (None, None) if self.is_torn => write!(f, "{} {nodes} with torn writes", self.what.as_str()),
            (None, None) => write!(f, "{} {nodes}", self.what.as_str()),
        }?;
        self.before.iter().try_for_each(|point| write!(f, " before {point}"))
    }
}
