//! A light node's implementation of the `Node` gRPC service.

use std::sync::Arc;

use bytes::Bytes;
use netsplit_core::{Height, SignedTransaction};
use netsplit_proto::node as wire;
use netsplit_proto::node::node_server::Node;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::About;
use crate::convert::{self, address_of, batch_of, bytes_of, final_block, submit_result};
use crate::followers::{BlockStream, Followers};
use crate::http::Watched;
use crate::scrape::Reading;
use netsplit_node_relay::admission::Refused;
use netsplit_node_runtime::feed::FinalBlock;
use netsplit_node_sync::light::Light;

/// The node service of a light node.
pub struct LightService {
    light: Arc<Light>,
    about: Arc<About>,
    followers: Followers,
}

impl LightService {
    /// Creates the service. Its block streams end when `stop` is cancelled.
    pub fn new(light: Arc<Light>, about: Arc<About>, stop: CancellationToken) -> Self {
        Self { followers: Followers::new(light.feed.head(), stop), light, about }
    }
}

fn header(light: &Light, height: Height) -> Result<Arc<FinalBlock>, Status> {
    light.feed.get(height).ok_or_else(|| {
        let first = light.first_height();
        let head = light.height();
        Status::not_found(format!("this light node has no header {height}, only {first} to {head}"))
    })
}

fn signed(bytes: &Bytes) -> Result<Arc<SignedTransaction>, Refused> {
    let transaction = SignedTransaction::from_bytes(bytes).map_err(Refused::Malformed)?;
    if transaction.verify() { Ok(Arc::new(transaction)) } else { Err(Refused::Signature) }
}

#[tonic::async_trait]
impl Node for LightService {
    type StreamBlocksStream = BlockStream;

    async fn get_status(&self, _: Request<wire::GetStatusRequest>) -> Result<Response<wire::Status>, Status> {
        let light = &self.light;
        let head = light.feed.get(light.height()).map(|head| final_block(&head, false));
        let head = head
            .unwrap_or_else(|| wire::FinalBlock { id: bytes_of(&self.about.chain_id), ..Default::default() });
        Ok(Response::new(wire::Status {
            height: head.height + 1,
            final_height: head.height,
            final_id: head.id,
            final_time_ms: head.time_ms,
            first_height: light.first_height(),
            joined_height: light.feed.joined_height(),
            catching_up: light.is_catching_up(),
            ..self.about.status(wire::Status::default())
        }))
    }

    async fn get_block(
        &self,
        request: Request<wire::GetBlockRequest>,
    ) -> Result<Response<wire::GetBlockResponse>, Status> {
        let header = header(&self.light, request.into_inner().height)?;
        Ok(Response::new(wire::GetBlockResponse {
            block: Some(final_block(&header, false)),
            bytes: Bytes::new(),
        }))
    }

    async fn get_transaction(
        &self,
        _: Request<wire::GetTransactionRequest>,
    ) -> Result<Response<wire::GetTransactionResponse>, Status> {
        Err(Status::failed_precondition("a light node has no transactions: ask a full node"))
    }

    async fn get_account(
        &self,
        request: Request<wire::GetAccountRequest>,
    ) -> Result<Response<wire::Account>, Status> {
        let address = request.into_inner().address;
        let proven = self.light.account(&address_of(&address)?).await;
        let (account, at_height) = proven.ok_or_else(|| {
            Status::unavailable("no peer has proven the account; try again after the next block")
        })?;
        Ok(Response::new(convert::account(address, account, at_height)))
    }

    async fn submit_transactions(
        &self,
        request: Request<wire::SubmitTransactionsRequest>,
    ) -> Result<Response<wire::SubmitTransactionsResponse>, Status> {
        let batch = batch_of(request.into_inner())?;
        let checked: Vec<_> = tokio::task::spawn_blocking(move || batch.iter().map(signed).collect())
            .await
            .map_err(|_| Status::internal("checking the signatures failed"))?;
        if !self.light.hand_on(&checked.iter().flatten().cloned().collect::<Vec<_>>()) {
            return Err(Status::unavailable("this light node has no full peer to hand transactions to"));
        }
        let results = checked
            .into_iter()
            .map(|checked| submit_result(checked.map(|transaction| transaction.id())))
            .collect();
        Ok(Response::new(wire::SubmitTransactionsResponse { results }))
    }

    async fn stream_blocks(
        &self,
        request: Request<wire::StreamBlocksRequest>,
    ) -> Result<Response<BlockStream>, Status> {
        let light = self.light.clone();
        self.followers.add(request.into_inner(), light.first_height(), move |height| {
            std::future::ready(header(&light, height))
        })
    }

    async fn get_stakes(&self, _: Request<wire::GetStakesRequest>) -> Result<Response<wire::Stakes>, Status> {
        Err(Status::failed_precondition("a light node has no stakes: ask a full node"))
    }

    async fn take_sightings(
        &self,
        _: Request<wire::TakeSightingsRequest>,
    ) -> Result<Response<wire::Sightings>, Status> {
        Ok(Response::new(wire::Sightings::default()))
    }
}

#[tonic::async_trait]
impl Watched for Light {
    async fn is_ready(&self) -> Option<bool> {
        Some(self.height() > 0 && !self.is_catching_up())
    }

    async fn reading(&self) -> Reading {
        Reading { height: self.height(), first_height: self.first_height(), ..Reading::default() }
    }
}
