//! A view of a chain through whichever of its nodes is furthest ahead.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use netsplit_chain_api::Connector;
use netsplit_core::Hash;
use netsplit_proto::node::{self as wire, node_client::NodeClient};
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};

use crate::answers::gather;
use crate::channel;
use crate::wallet::{Error, Result};

const CALL_LIMIT: Duration = Duration::from_secs(5);
/// The time that the other nodes get once one node has answered. It is limited because a node may hang.
const GRACE: Duration = Duration::from_millis(500);
const MAX_NODES: usize = 5;
/// A node is behind if another node is at least two blocks ahead of it, and the newest blocks of the two are
/// more than this far apart in time.
const BEHIND_MS: u64 = 1000;

#[derive(Debug)]
pub struct Ledger {
    pub chain_id: Hash,
    nodes: Vec<(String, Channel)>,
    is_pinned: bool,
    current: AtomicUsize,
}

/// Estimates the time of the next block. This is the node's clock, unless a clock fault has put the chain's
/// time ahead of it.
pub(super) fn chain_time_ms(status: &wire::Status) -> u64 {
    status.time_ms.max(status.final_time_ms)
}

impl Ledger {
    /// Connects to a chain. `nodes` are full nodes, with the most promising one first. If `is_pinned` is
    /// true, only the first one is used.
    pub async fn connect(
        nodes: impl IntoIterator<Item = (String, Connector)>,
        is_pinned: bool,
    ) -> Result<Self> {
        let nodes =
            nodes.into_iter().take(MAX_NODES).map(|(name, connector)| (name, channel(connector))).collect();
        let ledger = Self { chain_id: Hash::ZERO, nodes, is_pinned, current: AtomicUsize::new(0) };
        let id = ledger.choose_node().await?.genesis_hash[..].try_into().map_err(|_| ledger.malformed())?;
        Ok(Self { chain_id: Hash::from_bytes(id), ..ledger })
    }

    pub fn node(&self) -> &str {
        &self.nodes[self.current.load(Ordering::Relaxed)].0
    }

    /// Chooses the node for all following calls, and returns its status.
    pub(crate) async fn choose_node(&self) -> Result<wire::Status> {
        let calls = (0..self.nodes.len()).map(|place| self.status_of(place));
        let suffices = |place, answer: &Result<_>| if self.is_pinned { place == 0 } else { answer.is_ok() };
        let mut answers = gather(calls, GRACE, suffices).await;
        let heads = answers.iter().enumerate().filter_map(|(place, answer)| {
            let status = answer.as_ref()?.as_ref().ok()?;
            Some((status.final_height, status.final_time_ms, Reverse(place)))
        });
        let none = || Error::Unreachable {
            node: "the testnet".to_owned(),
            why: "no honest full node can be reached; see `netsplit status`".to_owned(),
        };
        let (newest, newest_ms, Reverse(best)) = heads.max().ok_or_else(none)?;
        let place = if self.is_pinned { 0 } else { best };
        self.current.store(place, Ordering::Relaxed);
        let status = answers.swap_remove(place).ok_or_else(none)??;
        if status.final_height + 1 < newest && status.final_time_ms + BEHIND_MS < newest_ms {
            return Err(Error::Behind { node: status.name, height: status.final_height, newest });
        }
        Ok(status)
    }

    /// Returns the chain's time (see `chain_time_ms`) plus `duration`, in Unix milliseconds.
    pub async fn time_after(&self, duration: Duration) -> Result<u64> {
        Ok(chain_time_ms(&self.current_status().await?).saturating_add(duration.as_millis() as u64))
    }

    pub(crate) async fn current_status(&self) -> Result<wire::Status> {
        self.status_of(self.current.load(Ordering::Relaxed)).await
    }

    async fn status_of(&self, place: usize) -> Result<wire::Status> {
        self.ask_node(place, |node| async {
            NodeClient::new(node).get_status(wire::GetStatusRequest {}).await
        })
        .await
    }

    pub(crate) async fn ask<T, F: Future<Output = tonic::Result<Response<T>>>>(
        &self,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<T> {
        self.ask_node(self.current.load(Ordering::Relaxed), call).await
    }

    async fn ask_node<T, F: Future<Output = tonic::Result<Response<T>>>>(
        &self,
        place: usize,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<T> {
        let (name, channel) = &self.nodes[place];
        let answer = timeout(CALL_LIMIT, call(channel.clone()))
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out after 5 s")));
        answer.map(Response::into_inner).map_err(|status| Error::of(name, &status))
    }

    pub(crate) fn malformed(&self) -> Error {
        Error::of(self.node(), &Status::internal("its answer is malformed"))
    }
}
