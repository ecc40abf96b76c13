//! What a run has shown.

use netsplit_core::Height;

use crate::Micros;

/// The result of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub seed: u64,
    pub failure: Option<String>,
    /// A hash of the run's events, which is equal for equal histories.
    pub trace: u64,

    /// The lowest height of any honest node at the end.
    pub heights: Height,
    pub virtual_time: Micros,
    /// The time from the last fault until every honest node had decided three more heights.
    pub recovery: Micros,
    pub crashes: u64,
    pub crashes_in_boot: u64,
    /// The number of nodes that have lost all their data. `snapshots` counts those that then restored a
    /// snapshot.
    pub wipes: u64,
    pub snapshots: u64,
    pub messages: u64,
    pub syncs: u64,
    pub forged: u64,
    pub evidence: u64,
    pub max_round: u32,
    /// The number of changes of the validator set or, under proof of work, the number of reorganisations.
    pub changes: u64,
}
