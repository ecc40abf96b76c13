//! A client of `netsplit-node` over its gRPC API.

use std::fmt;
use std::future::Future;
use std::io;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use hyper_util::rt::TokioIo;
use netsplit_proto::node::node_client::NodeClient;
use netsplit_proto::node::{
    GetAccountRequest, GetStatusRequest, StreamBlocksRequest, SubmitTransactionsRequest,
    TakeSightingsRequest, Validator,
};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tower::service_fn;

use super::spies::Sighting;
use super::wire;
use netsplit_chain_api::{
    BlockStream, BlocksQuery, ChainClient, ClientError, Connector, NodeState, StartAt, Submission, Submitter,
};

/// The time limit for opening a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// The interval between pings on a connection, whether it is idle or busy.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(1);
/// A connection counts as dead if a ping is not answered within this time.
const KEEPALIVE_LIMIT: Duration = Duration::from_secs(2);
/// The time limit for one answer, and for opening a stream.
const CALL_LIMIT: Duration = Duration::from_secs(5);
/// The maximum size of an answer. A block's list of ids is far smaller.
const ANSWER_BYTES: usize = 16 * 1024 * 1024;
/// The API's limit on the number of transactions in one call.
const MAX_BATCH: usize = 1_000;

/// A client that connects on first use, and reconnects after a connection is lost. All calls share one HTTP/2
/// connection.
pub(super) struct NetsplitClient {
    node: String,
    api: NodeClient<Channel>,
}

impl fmt::Debug for NetsplitClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetsplitClient").field("node", &self.node).finish_non_exhaustive()
    }
}

impl NetsplitClient {
    /// Creates a client. This must be called within a tokio runtime.
    pub fn new(node: &str, connector: Connector) -> Self {
        Self::on_channel(node, channel(connector))
    }

    pub fn on_channel(node: &str, channel: Channel) -> Self {
        Self { node: node.to_owned(), api: NodeClient::new(channel).max_decoding_message_size(ANSWER_BYTES) }
    }

    /// Returns the validators of the node's current height. The list is empty if its consensus was too busy to answer.
    pub async fn validators(&self) -> Result<Vec<Validator>, ClientError> {
        let mut api = self.api.clone();
        Ok(timed_call(&self.node, "status", api.get_status(GetStatusRequest {})).await?.validators)
    }

    /// Returns the sightings that a spy has made since the last call.
    pub async fn take_sightings(&self) -> Result<Vec<Sighting>, ClientError> {
        let mut api = self.api.clone();
        let answer = timed_call(&self.node, "sightings", api.take_sightings(TakeSightingsRequest {})).await?;
        let read = |seen| wire::sighting(seen).map_err(|malformed| malformed.from(&self.node, "sightings"));
        answer.sightings.into_iter().map(read).collect()
    }
}

/// Returns a channel for all gRPC services of a node. It connects on first use.
pub fn channel(connector: Connector) -> Channel {
    // The address is not used: the connector knows where the node is.
    let endpoint = Endpoint::from_static("http://node")
        .http2_keep_alive_interval(KEEPALIVE_EVERY)
        .keep_alive_timeout(KEEPALIVE_LIMIT)
        .keep_alive_while_idle(true);
    endpoint.connect_with_connector_lazy(service_fn(move |_| {
        let connecting = connector();
        async move {
            match timeout(CONNECT_LIMIT, connecting).await {
                Ok(connected) => connected.map(TokioIo::new),
                Err(elapsed) => Err(io::Error::new(io::ErrorKind::TimedOut, elapsed)),
            }
        }
    }))
}

/// Awaits the answer to one call, within [`CALL_LIMIT`].
pub(super) async fn timed_call<T>(
    node: &str,
    call: &'static str,
    answer: impl Future<Output = tonic::Result<tonic::Response<T>>>,
) -> Result<T, ClientError> {
    match timeout(CALL_LIMIT, answer).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(failed(node, call, status)),
        Err(elapsed) => Err(ClientError::unreachable(node, call, elapsed)),
    }
}

/// Separates failures of the network from errors of the node. tonic reports what it cannot classify, such as
/// a broken connection, as `Unknown`.
#[allow(clippy::needless_pass_by_value, reason = "callers have no further use for it")]
pub(super) fn failed(node: &str, call: &'static str, status: Status) -> ClientError {
    match status.code() {
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
            ClientError::unreachable(node, call, reason(&status))
        }
        _ => ClientError::Refused { node: node.to_owned(), call, message: reason(&status).into() },
    }
}

/// Returns the reason why a call failed. This is the root cause for a broken connection, and otherwise the
/// node's message.
pub(super) fn reason(status: &Status) -> String {
    let causes = std::iter::successors(std::error::Error::source(status), |cause| cause.source());
    match causes.last() {
        Some(first) => first.to_string(),
        None if status.message().is_empty() => status.code().description().to_lowercase(),
        None => status.message().to_owned(),
    }
}

#[async_trait]
impl ChainClient for NetsplitClient {
    fn node(&self) -> &str {
        &self.node
    }

    async fn status(&self) -> Result<NodeState, ClientError> {
        let mut api = self.api.clone();
        let status = timed_call(&self.node, "status", api.get_status(GetStatusRequest {})).await?;
        wire::state(status).map_err(|malformed| malformed.from(&self.node, "status"))
    }

    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
        const CALL: &str = "blocks";
        let from_height = match query.from {
            StartAt::Height(height) => height.max(1),
            StartAt::Next => 0,
        };
        let request = StreamBlocksRequest { from_height, include_transactions: query.transaction_ids };
        let mut api = self.api.clone();
        let answer = match timeout(CALL_LIMIT, api.stream_blocks(request)).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return Err(stream_failed(&self.node, from_height, status)),
            Err(elapsed) => return Err(ClientError::unreachable(&self.node, CALL, elapsed)),
        };
        let node = self.node.clone();
        // The stream ends at the first error, because continuing would leave a gap.
        let blocks = stream::unfold(Some((answer, from_height)), move |open| {
            let node = node.clone();
            async move {
                let (mut answer, expected) = open?;
                let item = match answer.message().await {
                    Ok(None) => return None,
                    Ok(Some(block)) => {
                        wire::block(&block, expected).map_err(|malformed| malformed.from(&node, CALL))
                    }
                    Err(status) => Err(stream_failed(&node, expected, status)),
                };
                let next = item.as_ref().ok().map(|block| (answer, block.height + 1));
                Some((item, next))
            }
        });
        Ok(blocks.boxed())
    }
}

#[async_trait]
impl Submitter for NetsplitClient {
    async fn submit(&self, transactions: Vec<Bytes>) -> Result<Vec<Submission>, ClientError> {
        let mut api = self.api.clone();
        let request = SubmitTransactionsRequest { transactions };
        let answer = timed_call(&self.node, "submit", api.submit_transactions(request)).await?;
        answer
            .results
            .into_iter()
            .map(|result| wire::submission(result).map_err(|malformed| malformed.from(&self.node, "submit")))
            .collect()
    }

    async fn next_nonce(&self, address: &str) -> Result<u64, ClientError> {
        let mut api = self.api.clone();
        let request = GetAccountRequest { address: address.to_owned() };
        Ok(timed_call(&self.node, "account", api.get_account(request)).await?.nonce)
    }

    fn max_batch(&self) -> usize {
        MAX_BATCH
    }
}

fn stream_failed(node: &str, height: u64, status: Status) -> ClientError {
    if status.code() == Code::OutOfRange {
        let message = status.message().to_owned();
        return ClientError::Pruned { node: node.to_owned(), height, message };
    }
    failed(node, "blocks", status)
}
