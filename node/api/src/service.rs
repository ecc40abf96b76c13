//! A full node's implementation of the `Node` gRPC service.

use std::sync::Arc;
use std::time::Duration;

use netsplit_chain::Chain;
use netsplit_core::{Height, SignedTransaction};
use netsplit_proto::files::files_server::{self, Files, FilesServer};
use netsplit_proto::ledger::ledger_server::{self, LedgerServer};
use netsplit_proto::node as wire;
use netsplit_proto::node::node_server::Node;
use netsplit_store::{RocksStore, Store};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::blocks::{Blocks, Located, locate, store_error};
use crate::convert::{self, address_of, batch_of, bytes_of, final_block, hash_of, submit_result};
use crate::followers::{BlockStream, Followers};
use crate::http::Watched;
use crate::ledger::LedgerService;
use crate::scrape::Reading;
use crate::unread::Turns;
use crate::{About, MAX_REQUEST_BYTES, Others};
use netsplit_node_attacks::Attacker;
use netsplit_node_relay::admission::AdmissionHandle;
use netsplit_node_relay::pool::Pool;
use netsplit_node_runtime::engine::EngineHandle;
use netsplit_node_runtime::feed::Feed;

/// How long a submission may wait for its signatures to be verified. This is shorter than the time limit of a
/// call, so that the client learns the reason for the failure.
const SUBMIT_TIME: Duration = Duration::from_secs(5);

/// The parts of the node that the service needs to answer requests.
pub struct ApiContext<S> {
    pub chain: Arc<Chain<S>>,
    pub pool: Arc<Pool>,
    pub feed: Arc<Feed>,
    pub admission: AdmissionHandle,
    pub engine: EngineHandle,
    pub about: Arc<About>,
    pub attacker: Option<Arc<Attacker>>,
}

/// The node service of a full node.
pub struct NodeService<S> {
    context: Arc<ApiContext<S>>,
    blocks: Arc<Blocks<S>>,
    followers: Followers,
}

impl<S: Store + 'static> NodeService<S> {
    /// Creates the service. Its block streams end when `stop` is cancelled.
    pub fn new(context: Arc<ApiContext<S>>, stop: CancellationToken) -> Self {
        let blocks = Arc::new(Blocks::new(context.chain.clone(), context.feed.clone()));
        Self { followers: Followers::new(context.feed.head(), stop), context, blocks }
    }
}

impl NodeService<RocksStore> {
    /// Returns the other services of a full node: the ledger service and the files service.
    pub fn others(&self, files: impl Files) -> Others {
        let ledger = LedgerService { node: self.context.clone(), blocks: self.blocks.clone() };
        let routes = Routes::new(LedgerServer::new(ledger).max_decoding_message_size(MAX_REQUEST_BYTES))
            .add_service(FilesServer::new(files).max_decoding_message_size(MAX_REQUEST_BYTES));
        Others { routes, names: vec![ledger_server::SERVICE_NAME, files_server::SERVICE_NAME] }
    }
}

#[tonic::async_trait]
impl<S: Store + 'static> Node for NodeService<S> {
    type StreamBlocksStream = BlockStream;

    async fn get_status(&self, _: Request<wire::GetStatusRequest>) -> Result<Response<wire::Status>, Status> {
        let context = &self.context;
        let (round, details) =
            context.engine.details().await.ok_or_else(|| {
                Status::unavailable("consensus is starting, stopping or too busy; try again")
            })?;
        let head = context.chain.head();
        let (count, bytes) = context.pool.size();
        Ok(Response::new(wire::Status {
            height: round.height,
            round: round.round.unwrap_or(0),
            step: round.step.to_owned(),
            final_height: head.height,
            final_id: bytes_of(&head.id),
            final_time_ms: head.time_ms,
            state_root: bytes_of(&head.state_root),
            first_height: context.chain.first_block(),

            mempool: Some(wire::Mempool { count: count as u64, bytes: bytes as u64 }),
            catching_up: is_behind(head.height, round.best_peer_height),
            joined_height: context.feed.joined_height(),
            attack_acts: details.attack_acts
                + context.attacker.as_ref().map_or(0, |attacker| attacker.acts()),
            ..context.about.status(details)
        }))
    }

    async fn get_block(
        &self,
        request: Request<wire::GetBlockRequest>,
    ) -> Result<Response<wire::GetBlockResponse>, Status> {
        let turns = Turns::of(&request);
        let height = request.into_inner().height;
        if height == 0 {
            return Err(Status::invalid_argument(
                "height 0 is the genesis, which has no block; blocks start at 1",
            ));
        }
        let turn = turns.next().await;
        let block = self.blocks.get(height).await?;
        let bytes = self.blocks.bytes(height).await?;
        let bytes = bytes.ok_or_else(|| Status::not_found(format!("block {height} was just pruned")))?;
        Ok(turn.answer(wire::GetBlockResponse { block: Some(final_block(&block, true)), bytes }))
    }

    async fn get_transaction(
        &self,
        request: Request<wire::GetTransactionRequest>,
    ) -> Result<Response<wire::GetTransactionResponse>, Status> {
        let id = hash_of("a transaction's id", &request.into_inner().id)?;
        let context = &self.context;
        let missing =
            || Status::not_found(format!("transaction {id} is neither in a kept block nor in the mempool"));
        let not_final = |transaction: Arc<SignedTransaction>| {
            let bytes = transaction.to_bytes();
            Ok(Response::new(wire::GetTransactionResponse { id: bytes_of(&id), height: 0, index: 0, bytes }))
        };
        if let Some(waiting) = context.pool.get(&id) {
            return not_final(waiting);
        }
        let (height, index) =
            match self.blocks.read(move |chain| locate(chain, &id)).await?.ok_or_else(missing)? {
                Located::Final { height, index } => (height, index),
                Located::Mined(mined) => return not_final(mined),
            };
        let bytes = self.blocks.transaction(height, index).await?.ok_or_else(missing)?;
        Ok(Response::new(wire::GetTransactionResponse { id: bytes_of(&id), height, index, bytes }))
    }

    async fn get_account(
        &self,
        request: Request<wire::GetAccountRequest>,
    ) -> Result<Response<wire::Account>, Status> {
        let address = request.into_inner().address;
        let key = address_of(&address)?;
        // Read the height first, so that the account is from this height or a later one, and never from an
        // earlier one.
        let at_height = self.context.chain.height();
        let account = self.context.chain.account(&key).map_err(|error| store_error(&error))?;
        Ok(Response::new(convert::account(address, account, at_height)))
    }

    async fn submit_transactions(
        &self,
        request: Request<wire::SubmitTransactionsRequest>,
    ) -> Result<Response<wire::SubmitTransactionsResponse>, Status> {
        let turns = Turns::of(&request);
        let transactions = batch_of(request.into_inner())?;
        let results = tokio::time::timeout(SUBMIT_TIME, self.context.admission.submit(transactions))
            .await
            .map_err(|_| Status::unavailable("the node is too busy to verify the signatures; try again"))?;
        let results = results.into_iter().map(submit_result).collect();
        Ok(turns.next().await.answer(wire::SubmitTransactionsResponse { results }))
    }

    async fn stream_blocks(
        &self,
        request: Request<wire::StreamBlocksRequest>,
    ) -> Result<Response<BlockStream>, Status> {
        let blocks = self.blocks.clone();
        let read = move |height| {
            let blocks = blocks.clone();
            async move { blocks.get(height).await }
        };
        self.followers.add(request.into_inner(), self.context.chain.first_block(), read)
    }

    async fn get_stakes(
        &self,
        request: Request<wire::GetStakesRequest>,
    ) -> Result<Response<wire::Stakes>, Status> {
        crate::stakes::read(&self.context.chain, &request.into_inner().owner).map(Response::new)
    }

    async fn take_sightings(
        &self,
        _: Request<wire::TakeSightingsRequest>,
    ) -> Result<Response<wire::Sightings>, Status> {
        let sightings = self.context.attacker.as_ref().map_or_default(|attacker| attacker.take_sightings());
        Ok(Response::new(wire::Sightings { sightings }))
    }
}

#[tonic::async_trait]
impl<S: Store> Watched for ApiContext<S> {
    async fn is_ready(&self) -> Option<bool> {
        let round = self.engine.round_state().await?;
        let height = self.chain.height();
        Some(height > 0 && !is_behind(height, round.best_peer_height))
    }

    async fn reading(&self) -> Reading {
        Reading {
            round: self.engine.round_state().await,
            height: self.chain.height(),
            first_height: self.chain.first_block(),
            mempool: self.pool.size(),
            ..Reading::default()
        }
    }
}

/// Returns whether a peer is ahead of this node by more than the one block that may be in transit.
fn is_behind(final_height: Height, best_peer_height: Height) -> bool {
    // A peer that works on height h + 2 has finalized h + 1. Being one block behind it is normal.
    best_peer_height > final_height + 2
}
