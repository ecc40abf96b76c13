//! A fake node. It serves the real API over in-memory connections, keeps its chain in a list, and has
//! switches for everything that can go wrong between a client and a node.

#![allow(dead_code, reason = "each test program uses its own part")]
#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::stream::{self, BoxStream, StreamExt};
use futures::{FutureExt, SinkExt};
use netsplit_chain_api::{Connector, Io};
use netsplit_core::{Address, SignedTransaction};
use netsplit_proto::node::node_server::{Node, NodeServer};
use netsplit_proto::node::submit_result::Outcome;
use netsplit_proto::node::{
    Account, FinalBlock, GetAccountRequest, GetBlockRequest, GetBlockResponse, GetStatusRequest,
    GetTransactionRequest, GetTransactionResponse, Mempool, Peer, RefusalCode, Refused, Status as NodeStatus,
    StreamBlocksRequest, SubmitResult, SubmitTransactionsRequest, SubmitTransactionsResponse,
};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::watch;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

/// Blocks and a mempool, shared by the nodes of a chain.
pub struct Chain {
    inner: Mutex<Inner>,
    changed: watch::Sender<u64>,
}

#[derive(Default)]
struct Inner {
    /// `blocks[i]` has height `i + 1`.
    blocks: Vec<Block>,
    first_height: u64,
    waiting: Vec<Waiting>,
    /// The ids of the transactions in blocks and in the mempool.
    known: HashSet<Bytes>,
    /// The number of each signer's transactions in blocks, which is also its next nonce.
    nonces: HashMap<Address, u64>,
    capacity: Option<usize>,
    final_at_ms: u64,
    executed_root: Bytes,
    /// The first transaction of each block fails.
    fails_first: bool,
    /// The time that the clocks of the chain's nodes show.
    time_ms: u64,
}

struct Waiting {
    signer: Address,
    nonce: u64,
    id: Bytes,
}

struct Block {
    id: [u8; 32],
    transactions: Vec<Bytes>,
}

impl Chain {
    pub fn new() -> Arc<Self> {
        let inner = Inner { first_height: 1, ..Inner::default() };
        Arc::new(Self { inner: Mutex::new(inner), changed: watch::Sender::new(0) })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap()
    }

    fn change<T>(&self, with: impl FnOnce(&mut Inner) -> T) -> T {
        let result = with(&mut self.lock());
        self.changed.send_modify(|count| *count += 1);
        result
    }

    /// Adds a block with all waiting transactions that have their signer's next nonce. The block's id
    /// consists of its height and `salt`.
    pub fn make_block(&self, salt: u8) -> u64 {
        self.change(|inner| {
            let height = inner.blocks.len() as u64 + 1;
            let mut id = [salt; 32];
            id[..8].copy_from_slice(&height.to_be_bytes());
            let mut waiting = std::mem::take(&mut inner.waiting);
            waiting.sort_by_key(|transaction| transaction.nonce);
            let mut transactions = Vec::new();
            for transaction in waiting {
                let next = inner.nonces.entry(transaction.signer).or_default();
                if transaction.nonce == *next {
                    *next += 1;
                    transactions.push(transaction.id);
                } else {
                    inner.waiting.push(transaction);
                }
            }
            inner.blocks.push(Block { id, transactions });
            height
        })
    }

    /// Spawns a task that makes blocks forever.
    pub fn produce(self: &Arc<Self>, every: Duration) -> tokio::task::JoinHandle<()> {
        let chain = Arc::clone(self);
        tokio::spawn(async move {
            let mut ticks = tokio::time::interval(every);
            loop {
                ticks.tick().await;
                chain.make_block(0);
            }
        })
    }

    /// Deletes all blocks, as if the nodes had lost their data.
    pub fn wipe(&self) {
        self.change(|inner| inner.blocks.clear());
    }

    /// Drops all blocks below that height.
    pub fn prune(&self, first_height: u64) {
        self.change(|inner| inner.first_height = first_height);
    }

    /// Sets the maximum number of transactions in the mempool.
    pub fn set_capacity(&self, capacity: Option<usize>) {
        self.change(|inner| inner.capacity = capacity);
    }

    /// Empties the mempool, as when a node restarts.
    pub fn lose_mempool(&self) -> usize {
        self.change(|inner| {
            let lost = std::mem::take(&mut inner.waiting);
            for transaction in &lost {
                inner.known.remove(&transaction.id);
            }
            lost.len()
        })
    }

    pub fn set_final_at_ms(&self, at_ms: u64) {
        self.change(|inner| inner.final_at_ms = at_ms);
    }

    /// Sets the state root that the nodes report after each block.
    pub fn set_executed_root(&self, root: [u8; 32]) {
        self.change(|inner| inner.executed_root = Bytes::copy_from_slice(&root));
    }

    pub fn fail_first_transactions(&self) {
        self.lock().fails_first = true;
    }

    pub fn set_time_ms(&self, time_ms: u64) {
        self.change(|inner| inner.time_ms = time_ms);
    }

    pub fn committed(&self) -> u64 {
        self.lock().nonces.values().sum()
    }

    pub fn height(&self) -> u64 {
        self.lock().blocks.len() as u64
    }
}

impl Inner {
    fn submit(&mut self, bytes: &[u8]) -> Outcome {
        let refuse = |code: RefusalCode| {
            Outcome::Refused(Refused { code: code.into(), message: format!("test: {code:?}") })
        };
        let Ok(transaction) = SignedTransaction::from_bytes(bytes) else {
            return refuse(RefusalCode::Malformed);
        };
        if !transaction.verify() {
            return refuse(RefusalCode::BadSignature);
        }
        let id = Bytes::copy_from_slice(transaction.id().as_bytes());
        if self.known.contains(&id) {
            return refuse(RefusalCode::Duplicate);
        }
        let nonce = transaction.decode_body().unwrap().nonce;
        if nonce < self.nonces.get(&transaction.signer()).copied().unwrap_or_default() {
            return refuse(RefusalCode::StaleNonce);
        }
        if self.capacity.is_some_and(|capacity| self.waiting.len() >= capacity) {
            return refuse(RefusalCode::MempoolFull);
        }
        // A transaction behind a nonce gap waits until the gap is filled.
        self.known.insert(id.clone());
        self.waiting.push(Waiting { signer: transaction.signer(), nonce, id: id.clone() });
        Outcome::Accepted(id)
    }
}

/// How the connections of a node behave.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Link {
    Up,
    /// Refuses new connections and breaks open ones.
    Down,
    /// Accepts connections and carries nothing, in either direction.
    Silent,
}

/// One node of a fake chain. Its server runs until the runtime shuts down.
pub struct FakeNode {
    name: String,
    link: watch::Sender<Link>,
    incoming: mpsc::Sender<io::Result<DuplexStream>>,
    refused: AtomicUsize,
    shared: Arc<Shared>,
}

struct Shared {
    name: String,
    chain: Arc<Chain>,
    /// The number of blocks after which a stream breaks, or 0 for no limit.
    stream_limit: AtomicU64,
    /// The highest block that the node's streams deliver.
    last_height: AtomicU64,
    streams: AtomicUsize,
    calls: AtomicUsize,
}

impl FakeNode {
    pub fn start(name: &str, chain: &Arc<Chain>) -> Arc<Self> {
        let (incoming, connections) = mpsc::channel(16);
        let shared = Arc::new(Shared {
            name: name.to_owned(),
            chain: Arc::clone(chain),
            stream_limit: AtomicU64::new(0),
            last_height: AtomicU64::new(u64::MAX),
            streams: AtomicUsize::new(0),
            calls: AtomicUsize::new(0),
        });
        let api = NodeServer::new(Api(Arc::clone(&shared)));
        tokio::spawn(async move {
            let server = Server::builder().add_service(api);
            server.serve_with_incoming(connections).await.unwrap();
        });
        Arc::new(Self {
            name: name.to_owned(),
            link: watch::Sender::new(Link::Up),
            incoming,
            refused: AtomicUsize::new(0),
            shared,
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn set_link(&self, link: Link) {
        self.link.send_replace(link);
    }

    pub fn break_streams_after(&self, blocks: u64) {
        self.shared.stream_limit.store(blocks, Ordering::Relaxed);
    }

    /// Makes the node behave as if it were partitioned: it still answers, but gets no more blocks.
    pub fn fall_behind(&self) {
        self.shared.last_height.store(self.shared.chain.height(), Ordering::Relaxed);
    }

    /// Returns the number of block streams that were opened.
    pub fn streams(&self) -> usize {
        self.shared.streams.load(Ordering::Relaxed)
    }

    /// Returns the number of batches that were submitted.
    pub fn submits(&self) -> usize {
        self.shared.calls.load(Ordering::Relaxed)
    }

    /// Returns the number of connections that were refused.
    pub fn refused(&self) -> usize {
        self.refused.load(Ordering::Relaxed)
    }

    pub fn connector(self: &Arc<Self>) -> Connector {
        let node = Arc::clone(self);
        Arc::new(move || Arc::clone(&node).connect().boxed())
    }

    async fn connect(self: Arc<Self>) -> io::Result<Box<dyn Io>> {
        if *self.link.borrow() == Link::Down {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let (ours, mut near) = duplex(64 * 1024);
        let (mut far, theirs) = duplex(64 * 1024);
        let mut link = self.link.subscribe();
        tokio::spawn(async move {
            while *link.borrow_and_update() == Link::Up {
                tokio::select! {
                    result = copy_bidirectional(&mut near, &mut far) => {
                        result.ok();
                        return;
                    }
                    changed = link.changed() => changed.unwrap(),
                }
            }
            // This connection stays silent even if the link comes back, because lost bytes are not sent
            // again.
            link.wait_for(|link| *link == Link::Down).await.unwrap();
        });
        let mut incoming = self.incoming.clone();
        incoming.send(Ok(theirs)).await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(Box::new(ours))
    }
}

struct Api(Arc<Shared>);

#[tonic::async_trait]
impl Node for Api {
    async fn get_status(&self, _: Request<GetStatusRequest>) -> Result<Response<NodeStatus>, Status> {
        let inner = self.0.chain.lock();
        let height = inner.blocks.len() as u64;
        Ok(Response::new(NodeStatus {
            name: self.0.name.clone(),
            version: "test".to_owned(),
            height: height + 1,
            final_height: height,
            final_id: inner.blocks.last().map_or_else(Bytes::new, |b| Bytes::copy_from_slice(&b.id)),
            first_height: inner.first_height,
            peers: vec![
                Peer { name: "other".to_owned(), classes: vec!["consensus".to_owned()], ..Peer::default() },
                Peer { name: "b".to_owned(), last_error: "refused".to_owned(), ..Peer::default() },
            ],
            mempool: Some(Mempool { count: inner.waiting.len() as u64, bytes: 0 }),
            time_ms: inner.time_ms,
            ..NodeStatus::default()
        }))
    }

    async fn get_block(&self, _: Request<GetBlockRequest>) -> Result<Response<GetBlockResponse>, Status> {
        Err(Status::unimplemented("test"))
    }

    async fn get_transaction(
        &self,
        _: Request<GetTransactionRequest>,
    ) -> Result<Response<GetTransactionResponse>, Status> {
        Err(Status::unimplemented("test"))
    }

    async fn get_stakes(
        &self,
        _: Request<netsplit_proto::node::GetStakesRequest>,
    ) -> Result<Response<netsplit_proto::node::Stakes>, Status> {
        Err(Status::unimplemented("no stake"))
    }

    async fn take_sightings(
        &self,
        _: Request<netsplit_proto::node::TakeSightingsRequest>,
    ) -> Result<Response<netsplit_proto::node::Sightings>, Status> {
        Err(Status::unimplemented("no spy"))
    }

    async fn get_account(&self, request: Request<GetAccountRequest>) -> Result<Response<Account>, Status> {
        let address = request.into_inner().address;
        let key: Address =
            address.parse().map_err(|_| Status::invalid_argument(format!("{address} is no address")))?;
        let inner = self.0.chain.lock();
        let nonce = inner.nonces.get(&key).copied().unwrap_or_default();
        Ok(Response::new(Account { address, balance: 1, nonce, at_height: inner.blocks.len() as u64 }))
    }

    async fn submit_transactions(
        &self,
        request: Request<SubmitTransactionsRequest>,
    ) -> Result<Response<SubmitTransactionsResponse>, Status> {
        self.0.calls.fetch_add(1, Ordering::Relaxed);
        let mut inner = self.0.chain.lock();
        let submit = |bytes: &Bytes| SubmitResult { outcome: Some(inner.submit(bytes)) };
        let results = request.into_inner().transactions.iter().map(submit).collect();
        Ok(Response::new(SubmitTransactionsResponse { results }))
    }

    type StreamBlocksStream = BoxStream<'static, Result<FinalBlock, Status>>;

    async fn stream_blocks(
        &self,
        request: Request<StreamBlocksRequest>,
    ) -> Result<Response<Self::StreamBlocksStream>, Status> {
        self.0.streams.fetch_add(1, Ordering::Relaxed);
        let StreamBlocksRequest { from_height, include_transactions } = request.into_inner();
        let shared = Arc::clone(&self.0);
        let first = match from_height {
            0 => shared.chain.height() + 1,
            height => height,
        };
        let kept = shared.chain.lock().first_height;
        if first < kept {
            return Err(Status::out_of_range(format!("block {first} is pruned, the first kept is {kept}")));
        }
        let changes = shared.chain.changed.subscribe();
        let blocks =
            stream::unfold((shared, changes, first), move |(shared, mut changes, height)| async move {
                let limit = shared.stream_limit.load(Ordering::Relaxed);
                if limit != 0 && height >= first + limit {
                    return Some((
                        Err(Status::unavailable("test: the stream breaks")),
                        (shared, changes, height),
                    ));
                }
                loop {
                    changes.mark_unchanged();
                    let has_it = height <= shared.last_height.load(Ordering::Relaxed);
                    if let Some(block) =
                        shared.chain.lock().block(height, include_transactions).filter(|_| has_it)
                    {
                        return Some((Ok(block), (Arc::clone(&shared), changes, height + 1)));
                    }
                    changes.changed().await.ok()?;
                }
            });
        Ok(Response::new(blocks.boxed()))
    }
}

impl Inner {
    fn block(&self, height: u64, include_transactions: bool) -> Option<FinalBlock> {
        let block = self.blocks.get(height as usize - 1)?;
        Some(FinalBlock {
            height,
            id: Bytes::copy_from_slice(&block.id),
            time_ms: height,
            transaction_count: block.transactions.len() as u32,
            transaction_ids: if include_transactions { block.transactions.clone() } else { Vec::new() },
            failed_transactions: if self.fails_first { vec![0] } else { Vec::new() },
            final_at_ms: self.final_at_ms,
            executed_root: self.executed_root.clone(),
            ..FinalBlock::default()
        })
    }
}
