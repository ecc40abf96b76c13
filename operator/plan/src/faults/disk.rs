//! Faults that slow down the disks of nodes. A full disk ends its node's process, so it is a
//! [`SuspensionFault`](super::SuspensionFault).

use std::fmt::{self, Display};
use std::time::Duration;

use netsplit_spec::{NodeIndex, format_duration};
use serde::{Deserialize, Serialize};

use super::{Kind, Words, joined};

/// A fault that delays each write to these nodes' logs. In a plan, the nodes are sorted and have no
/// duplicates.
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
            witness: "the admin socket of a node",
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
