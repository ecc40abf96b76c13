//! Faults that shift the wall clocks of nodes.

use std::fmt::{self, Display};

use netsplit_spec::{NodeIndex, Offset};
use serde::{Deserialize, Serialize};

use super::{Kind, Words, joined};

/// A fault that shifts the wall clocks of these nodes. In a plan, the nodes are sorted and have no
/// duplicates.
///
/// Faults compose: the offsets of one clock add up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockFault<N = NodeIndex> {
    pub nodes: Vec<N>,
    pub offset: Offset,
}

impl<N> Kind<N> for ClockFault<N> {
    fn nodes(&self) -> &[N] {
        &self.nodes
    }

    fn words(&self) -> Words {
        Words {
            targets: "clocks",
            healed: "restored",
            proof: "clocks shifted, as the nodes and their times show",
            witness: "some node's clock",
        }
    }
}

impl<N: Display> Display for ClockFault<N> {
    /// Writes a text such as `clock validator-0, validator-1 +2s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "clock {} {}", joined(&self.nodes, ", "), self.offset)
    }
}
