//! What the caller has observed of the load.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::experiment::LatencyHistogram;

/// The number of a load's transfers that were final up to and including the block at this height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedAt {
    pub height: u64,
    pub committed: u64,
}

/// How many transactions of a load the nodes have accepted since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Accepted {
    pub count: u64,
    /// Whether any of them has succeeded in its block.
    pub has_success: bool,
    /// How many have failed in their blocks since the last success.
    pub failed_in_a_row: u64,
    pub most_frequent_error: Option<String>,
    pub wrong_success: Option<WrongSuccess>,
}

/// A transaction that was meant to fail, and has succeeded in a final block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongSuccess {
    pub id: String,
    pub height: u64,
}

/// Counts of a load since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadObserved {
    /// The number of finalized transfers.
    pub committed: u64,
    /// The number of transfers that failed in their blocks.
    pub failed: u64,
    /// The number of transactions that failed in their blocks, and were meant to.
    pub failed_as_intended: u64,
    /// The times from submission to finality.
    pub latencies: LatencyHistogram,
    /// The number of transfers that were due at the load's rate.
    pub offered: u64,
    /// The number of due transfers that were never sent although the chain might have accepted them, because
    /// their node did not answer or the sender was too slow.
    pub not_sent: u64,
    /// The number of due transfers that were never sent because too many earlier ones were not final.
    #[serde(rename = "held_back")]
    pub throttled: u64,
    /// The ages of the transfers that were sent and are not final.
    pub waiting: LatencyHistogram,
    /// The ages of the unanswered calls that ask a node to make a transfer. The transfer of such a call may
    /// already be final.
    pub open_calls: LatencyHistogram,
    /// How long a final block has been known without its transactions being read. It may contain transfers
    /// that seem to be waiting.
    pub unread_ms: u64,
    /// The durations of the calls to make a transfer that failed, except those that failed at once.
    pub slow_failures: LatencyHistogram,
    /// The part of `latencies` for transfers that were final before their call was answered. These latencies
    /// became known only with the answer.
    pub final_before_answer: LatencyHistogram,
    /// The transfers that became due while their node was hanging, by how long it had been hanging. They were
    /// sent late or never.
    pub due_in_hangs: LatencyHistogram,
    /// The transfers that a node accepted and the chain then lost, by their age when the load gave up on
    /// them.
    pub lost: LatencyHistogram,
    /// The transfers that were not accepted, keyed by the name of the node.
    pub send_errors: BTreeMap<String, SendErrors>,
    pub most_frequent_error: Option<String>,
}

/// The transfers that one node did not accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SendErrors {
    /// The number of refusals, excluding those that the load itself caused, such as duplicates.
    pub refused: u64,
    /// The number of calls that returned neither an id nor an error. The cause may be the node, or the
    /// expression `send`.
    pub unusable: u64,
    /// The number of refusals whose error says that the load caused them.
    pub blamed_on_load: u64,
    /// The largest number of such refusals between which the node accepted no transfer.
    pub blamed_in_a_row: u64,
}
