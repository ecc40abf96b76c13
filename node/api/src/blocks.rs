//! Reads final blocks for the API: recent blocks from memory, and older ones from the chain's store.

use std::sync::Arc;

use bytes::Bytes;
use netsplit_chain::Chain;
use netsplit_core::{Block, Commit, Hash, Height, SignedTransaction, error_chain};
use netsplit_store::Store;
use tokio::sync::Semaphore;
use tonic::Status;
use tracing::error;

use netsplit_node_runtime::feed::{Feed, FinalBlock, Own};

/// The maximum number of blocks that are read from the chain concurrently, across all clients. Each one is in
/// memory twice: encoded and decoded.
const READERS: usize = 4;

pub(crate) struct Blocks<S> {
    chain: Arc<Chain<S>>,
    feed: Arc<Feed>,
    readers: Arc<Semaphore>,
}

impl<S: Store + 'static> Blocks<S> {
    pub(crate) fn new(chain: Arc<Chain<S>>, feed: Arc<Feed>) -> Self {
        Self { chain, feed, readers: Arc::new(Semaphore::new(READERS)) }
    }

    /// Returns a final block in the form in which followers receive it. Fails with `NOT_FOUND` if the height
    /// is above the head or has been pruned.
    pub(crate) async fn get(&self, height: Height) -> Result<Arc<FinalBlock>, Status> {
        if let Some(block) = self.feed.get(height) {
            return Ok(block);
        }
        let own = self.feed.own(height);
        self.read(move |chain| load(chain, height, own)).await.map(Arc::new)
    }

    /// Returns the canonical encoding of a block, or `None` if the node does not store the block.
    pub(crate) async fn bytes(&self, height: Height) -> Result<Option<Bytes>, Status> {
        self.read(move |chain| Ok(stored(chain, height)?.map(|(bytes, _)| bytes))).await
    }

    /// Returns the canonical encoding of the transaction at `index` in the block at `height`.
    pub(crate) async fn transaction(&self, height: Height, index: u32) -> Result<Option<Bytes>, Status> {
        self.read(move |chain| {
            let Some((bytes, _)) = stored(chain, height)? else { return Ok(None) };
            let block = Block::from_bytes(&bytes).map_err(|error| store_error(&error))?;
            Ok(block.transactions.get(index as usize).map(|transaction| transaction.to_bytes()))
        })
        .await
    }

    /// Runs `work` on a thread that may block, because reading and hashing a block with thousands of
    /// transactions is slow.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Chain<S>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let reader = self.readers.clone().acquire_owned().await.expect("the semaphore is never closed");
        let chain = self.chain.clone();
        let read = tokio::task::spawn_blocking(move || {
            // Keep the permit until the work is done, even if the caller has gone away.
            let _reader = reader;
            work(&chain)
        });
        read.await.map_err(|_| Status::internal("reading the block failed"))?
    }
}

fn stored<S: Store>(chain: &Chain<S>, height: Height) -> Result<Option<(Bytes, Commit)>, Status> {
    chain.block(height).map_err(|error| store_error(&error))
}

pub(crate) fn missing<S: Store>(chain: &Chain<S>, height: Height) -> Status {
    Status::not_found(format!(
        "this node has no block {height}, only {} to {}",
        chain.first_block(),
        chain.height()
    ))
}

fn load<S: Store>(chain: &Chain<S>, height: Height, mut own: Own) -> Result<FinalBlock, Status> {
    let (bytes, commit) = stored(chain, height)?.ok_or_else(|| missing(chain, height))?;
    let block = Block::from_bytes(&bytes).map_err(|error| store_error(&error))?;
    let ids = block.transactions.iter().map(|transaction| transaction.id()).collect();
    if own.executed_root.is_none() {
        own.executed_root = chain.state_root(height).map_err(|error| store_error(&error))?;
    }
    let failed =
        netsplit_node_runtime::feed::failed(&chain.receipts(height).map_err(|error| store_error(&error))?);
    Ok(FinalBlock { failed, ..FinalBlock::new(&block.header, &commit, bytes.len(), ids, own) })
}

/// Logs a store error and returns a generic status. The details belong in the node's log, not in the response
/// to the user.
pub(crate) fn store_error(error: &dyn std::error::Error) -> Status {
    error!(error = error_chain(error), "the store failed under a request");
    Status::internal("the node's store failed; see its log")
}

/// The location of a transaction that has left the mempool.
pub(crate) enum Located {
    Final {
        height: Height,
        index: u32,
    },
    /// The transaction is in a mined block that may still be replaced.
    Mined(Arc<SignedTransaction>),
}

pub(crate) fn locate<S: Store>(chain: &Chain<S>, id: &Hash) -> Result<Option<Located>, Status> {
    let in_final_block = || {
        let place = chain.transaction(id).map_err(|error| store_error(&error))?;
        Ok::<_, Status>(place.map(|(height, index)| Located::Final { height, index }))
    };
    if let Some(found) = in_final_block()? {
        return Ok(Some(found));
    }
    let mut mined = chain.unfinal_transactions().map_err(|error| store_error(&error))?;
    match mined.find(|transaction| transaction.id() == *id) {
        Some(transaction) => Ok(Some(Located::Mined(transaction))),
        // The transaction's block may have become final between the two reads.
        None => in_final_block(),
    }
}
