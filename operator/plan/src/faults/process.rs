//! Processes of nodes: killed, paused, or ended in order and kept down.

use std::fmt::{self, Display};

use netsplit_spec::{NodeFault, NodeIndex, Upgrade};
use serde::{Deserialize, Serialize};

use super::{Kind, Words, joined};
use crate::experiment::limits::{ORDERLY_MS, PULL_MS};

/// The processes of these nodes are killed, paused or ended in order. In a plan the nodes are sorted and
/// without duplicates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspensionFault<N = NodeIndex> {
    pub what: NodeFault,
    pub nodes: Vec<N>,
    /// Only this process of each node, which has sidecars. The node as a whole keeps running then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    /// Of an upgrade: what the nodes run afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Box<Upgrade>>,
}

impl<N> SuspensionFault<N> {
    /// Of all processes of these nodes.
    pub fn new(what: NodeFault, nodes: Vec<N>) -> Self {
        Self { what, nodes, process: None, to: None }
    }

    /// Whether the nodes have no process while it lasts.
    pub fn ends_processes(&self) -> bool {
        self.what != NodeFault::Pause && self.process.is_none()
    }

    /// `kill app`, or `upgrade to ./new`, if its kind does not say all.
    fn detail(&self) -> Option<String> {
        let one = self.process.as_ref().map(|process| format!("{} `{process}`", self.what.as_str()));
        one.or_else(|| Some(format!("upgrade to {}", self.to.as_ref()?)))
    }
}

impl<N> Kind<N> for SuspensionFault<N> {
    fn nodes(&self) -> &[N] {
        &self.nodes
    }

    fn on_node(&self) -> Option<String> {
        self.detail()
    }

    fn words(&self) -> Words {
        let proof = match self.what {
            NodeFault::Upgrade => "the nodes run something else than before",
            NodeFault::Pause if self.process.is_some() => "the process is stopped",
            NodeFault::Pause => "processes stopped, no node answers",
            _ if self.process.is_some() => "the process is gone",
            _ => "processes gone, block streams disconnected",
        };
        Words { targets: "nodes", healed: "running", proof, witness: "the nodes' supervisor" }
    }

    /// A node that ends in order may need this time, and so may an image or a sidecar that starts.
    fn extra_proof_ms(&self) -> u64 {
        match &self.to {
            Some(to) if to.image.is_some() || to.program.is_none() => PULL_MS,
            _ if self.what.is_gradual() || self.process.is_some() => ORDERLY_MS,
            _ => 0,
        }
    }
}

impl<N: Display> Display for SuspensionFault<N> {
    /// `kill validator-0, validator-1`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = joined(&self.nodes, ", ");
        match (&self.process, &self.to) {
            (Some(process), _) => write!(f, "{} `{process}` of {nodes}", self.what.as_str()),
            (None, Some(to)) => write!(f, "upgrade {nodes} to {to}"),
            (None, None) => write!(f, "{} {nodes}", self.what.as_str()),
        }
    }
}
