//! What a run has shown.

use netsplit_core::Height;

use crate::Micros;

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub seed: u64,
    pub failure: Option<String>,
    /// Equal for equal histories.
    pub trace: u64,

    /// Least height of an honest node at the end.
    pub heights: Height,
    pub virtual_time: Micros,
    /// From the last fault until every honest node had three more heights.
    pub recovery: Micros,
    pub crashes: u64,
    pub crashes_in_boot: u64,
    /// Nodes that have lost all their data, and those of them that have restored a snapshot.
    pub wipes: u64,
    pub snapshots: u64,
    pub messages: u64,
    pub syncs: u64,
    pub forged: u64,
    pub evidence: u64,
    pub max_round: u32,
    /// Changes of the validators; with proof of work, reorganisations.
    pub changes: u64,
}
