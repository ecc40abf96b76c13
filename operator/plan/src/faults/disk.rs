//! Faults of the nodes' disks. A full or failing disk may end its node's process, so it is a
//! [`SuspensionFault`](super::SuspensionFault).

use std::fmt::{self, Display};
use std::time::Duration;

use netsplit_spec::{DiskErrors, NodeIndex, format_duration};
use serde::{Deserialize, Serialize};

use super::{Kind, Words, joined};

/// How the disk of a declared chain's node fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum DiskFailure {
    Full,
    Errors(DiskErrors),
}

impl Display for DiskFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("full"),
            Self::Errors(errors) => write!(f, "errors {}", errors.as_str()),
        }
    }
}

/// A fault that delays each sync of these nodes, or each write to a built-in node's log. In a plan, the nodes
/// are sorted and have no duplicates.
///
/// Faults compose: the delays of one disk add up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskFault<N = NodeIndex> {
    pub nodes: Vec<N>,
    pub delay_ms: u32,
}

impl<N> DiskFault<N> {
    fn delay(&self) -> impl Display {
        format_duration(Duration::from_millis(self.delay_ms.into()))
    }
}

impl<N> Kind<N> for DiskFault<N> {
    fn nodes(&self) -> &[N] {
        &self.nodes
    }

    fn on_node(&self) -> Option<String> {
        Some(format!("disk delay {}", self.delay()))
    }

    fn words(&self) -> Words {
        Words {
            targets: "disks",
            healed: "restored",
            proof: "delayed writes counted by the nodes",
            witness: "the admin socket or the listener of a node",
        }
    }

    /// A block takes several writes, and every node has to write once.
    fn extra_proof_ms(&self) -> u64 {
        10 * u64::from(self.delay_ms)
    }
}

impl<N: Display> Display for DiskFault<N> {
    /// Writes a text such as `disk validator-0, validator-1 delay 200ms`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk {} delay {}", joined(&self.nodes, ", "), self.delay())
    }
}
