//! What the observer's readers see of one node.

use std::sync::Arc;

use netsplit_chain_api::{Complaint, ConsensusState};
use netsplit_plan::experiment::limits::MUTE_MS;
use serde::Serialize;

/// The current state of a node, as shown to users and scripts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[allow(clippy::struct_excessive_bools, reason = "they are independent observations")]
pub struct NodeView {
    pub name: String,
    /// Whether the node's block stream is open.
    pub following: bool,
    /// The reason why the block stream is not open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Whether `error` is a refused connection.
    #[serde(skip)]
    pub is_connection_refused: bool,
    /// The node's last unusable answer.
    #[serde(skip)]
    pub unusable: Option<Complaint>,
    /// The identity by which the node's peers know it. It is empty until the node has answered.
    #[serde(skip)]
    pub identity: String,
    /// The version of the node's software. It is empty until the node has answered.
    pub version: String,
    #[serde(skip)]
    pub sidecar_versions: std::collections::BTreeMap<String, String>,
    /// How long before the node's last answer the versions were read.
    #[serde(skip)]
    pub versions_age_ms: u64,
    /// The height that the node's consensus is working on, according to its last status.
    pub height: u64,
    /// The final height in the node's last status. The stream reaches this height later, because it delivers
    /// the older blocks first.
    #[serde(skip)]
    pub told_final_height: u64,
    /// Whether the last status shows that the node has lost blocks that its stream had delivered.
    #[serde(skip)]
    pub has_lost_blocks: bool,
    /// The height of the newest final block that the stream has delivered. See also [`Self::held_height`].
    pub final_height: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub final_id: Option<String>,
    /// The time at which that block became final, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_final_at_ms: Option<u64>,
    /// The number of connected peers, according to the last status. The node itself is never counted.
    pub peers: u32,
    /// The names of the connected peers.
    #[serde(skip)]
    pub neighbours: Arc<[String]>,
    /// The identities of the connected peers that the node has dialled, as in
    /// [`NodeState`](netsplit_chain_api::NodeState).
    #[serde(skip)]
    pub dialled: Arc<[String]>,
    #[serde(skip)]
    pub joined_height: u64,
    /// See [`NodeState::lowest_height`](netsplit_chain_api::NodeState::lowest_height).
    #[serde(skip)]
    pub lowest_height: Option<u64>,
    #[serde(skip)]
    pub attack_acts: u64,
    #[serde(skip)]
    pub consensus: Arc<ConsensusState>,
    pub catching_up: bool,
    /// The number of transactions that are waiting in the node's mempool, if it says so.
    pub mempool: Option<u64>,
    /// The time of the last status request, in Unix milliseconds. `answered_at_ms` is the time at which the
    /// last answered request was sent.
    #[serde(skip)]
    pub asked_at_ms: Option<u64>,
    #[serde(skip)]
    pub answered_at_ms: Option<u64>,
    /// When the node last answered any call with an error, or with something unusable.
    #[serde(skip)]
    pub refused_at_ms: Option<u64>,
    /// The time that the node reported in its last status.
    #[serde(skip)]
    pub clock: Option<ReportedTime>,
    /// The time, by the node's own clock, at which it finalized its newest block.
    #[serde(skip)]
    pub block_clock: Option<ReportedTime>,
}

impl NodeView {
    /// Returns the final height to display. For a node that has lost its data, this is the height that it
    /// currently reports, not the one that it had reached.
    pub fn held_height(&self) -> u64 {
        if self.has_lost_blocks { self.told_final_height.min(self.final_height) } else { self.final_height }
    }

    /// See [`NodeObserved::read_until_ms`](netsplit_plan::experiment::NodeObserved::read_until_ms).
    pub(crate) fn read_until_ms(&self) -> Option<u64> {
        let asked_at_ms = self.answered_at_ms.filter(|_| self.clock.is_none())?;
        Some(if self.told_final_height <= self.final_height { asked_at_ms } else { 0 })
    }

    /// See [`NodeObserved::unread_head`](netsplit_plan::experiment::NodeObserved::unread_head).
    pub(crate) fn unread_head(&self) -> Option<u64> {
        (self.read_until_ms() == Some(0))
            .then(|| self.told_final_height.saturating_add(self.unfinal_blocks()))
    }

    /// Returns how far the node's head is above its final height. Note that `height` is one above the head.
    pub(crate) fn unfinal_blocks(&self) -> u64 {
        self.height.saturating_sub(1).saturating_sub(self.told_final_height.max(self.final_height))
    }

    /// Returns whether the node has answered before, but has left its recent status requests unanswered.
    pub fn is_mute(&self, now_ms: u64) -> bool {
        self.asked_at_ms > self.answered_at_ms
            && self.answered_at_ms.is_some_and(|at_ms| at_ms + MUTE_MS <= now_ms)
    }

    /// Whether the node is being called and has not answered once, like one that is stuck in its first start.
    pub fn has_never_answered(&self) -> bool {
        self.answered_at_ms.is_none() && self.asked_at_ms.is_some()
    }

    /// See [`NodeObserved::is_silent`](netsplit_plan::experiment::NodeObserved::is_silent).
    pub(crate) fn is_silent(&self, now_ms: u64) -> bool {
        // A stream that is made of polls stays open only while the node answers them.
        let answers_polls = self.following && self.clock.is_none();
        (self.is_mute(now_ms) || self.has_never_answered())
            && !answers_polls
            && self.refused_at_ms.is_none_or(|at_ms| at_ms + MUTE_MS <= now_ms)
    }
}

/// A time that a node reported, compared with the observer's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedTime {
    /// When the time was requested, or when it arrived if there was no request. This is in Unix milliseconds
    /// on the observer's clock.
    pub at_ms: u64,
    /// How far the reported time was ahead of the observer's clock when it arrived. A correct clock appears
    /// slightly behind, because the answer takes time to travel.
    pub lead_ms: i64,
}

impl ReportedTime {
    pub(crate) fn new(at_ms: u64, reported_ms: u64, now_ms: u64) -> Self {
        let lead_ms = i64::try_from(i128::from(reported_ms) - i128::from(now_ms));
        Self { at_ms, lead_ms: lead_ms.unwrap_or(if reported_ms < now_ms { i64::MIN } else { i64::MAX }) }
    }
}
