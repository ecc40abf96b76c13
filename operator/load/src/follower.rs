//! Follows the final blocks for the tracker. A transfer is final when the first node reports its block.
//!
//! Every node streams the heights of its blocks, but only one node also streams the transaction ids. If that
//! node falls behind, for example because of a partition, another one takes over. Each block therefore costs
//! one small message per node, and a single large one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use netsplit_chain_api::{BlocksQuery, ChainClient, ClientError, StartAt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::tracker::Tracker;

/// The initial pause between attempts to follow a stream. It doubles up to [`BACKOFF_LIMIT`].
const BACKOFF: Duration = Duration::from_millis(50);
const BACKOFF_LIMIT: Duration = Duration::from_millis(500);
/// The time to wait for a block that another node has already reported, before switching to another node.
const LAG_LIMIT: Duration = Duration::from_millis(250);
/// The minimum time that a newly opened stream gets before such a switch, since its node may be far away.
const OPENING: Duration = Duration::from_secs(1);
/// The time for a newly opened stream doubles up to this limit for as long as streams deliver nothing within
/// it. Otherwise, if all nodes answer slowly, each stream would be replaced before its first block.
const LONGEST_OPENING: Duration = Duration::from_secs(4);
/// The maximum number of reported heights whose transactions have not been read yet. A block beyond that
/// limit is timed when its transactions arrive.
const MAX_UNREAD: usize = 4_096;

/// The first report of a height.
#[derive(Clone, Copy)]
struct FirstReport {
    client: usize,
    at: Instant,
}

/// The blocks that some node has reported and whose transactions have not been read yet, by height.
#[derive(Default)]
struct UnreadHeights {
    /// The next height whose transactions are to be read. It is 0 until the first stream of transactions
    /// opens.
    next_height: u64,
    reports: BTreeMap<u64, FirstReport>,
}

impl UnreadHeights {
    fn unread_since(&self) -> Option<Instant> {
        self.reports.values().next().map(|first| first.at)
    }
}

/// Feeds final blocks to the tracker, and never returns. Sets `open` once the first stream of transactions is
/// open.
pub(super) async fn follow(
    tracker: Arc<Tracker>,
    clients: Vec<Arc<dyn ChainClient>>,
    open: watch::Sender<bool>,
) {
    let unread = watch::Sender::new(UnreadHeights::default());
    let height_sources = clients.iter().enumerate().filter(|_| clients.len() > 1);
    let heights = join_all(
        height_sources.map(|(number, client)| follow_heights(&tracker, &unread, number, client.as_ref())),
    );
    let mut reader = Reader { tracker: &tracker, unread: &unread, open, next_height: None, backoff: BACKOFF };
    tokio::join!(heights, reader.follow(&clients));
}

async fn follow_heights(
    tracker: &Tracker,
    unread: &watch::Sender<UnreadHeights>,
    number: usize,
    client: &dyn ChainClient,
) {
    loop {
        if let Ok(mut heights) = client.final_heights().await {
            while let Some(Ok(height)) = heights.next().await {
                unread.send_if_modified(|unread| {
                    let is_new = height >= unread.next_height
                        && unread.reports.len() < MAX_UNREAD
                        && !unread.reports.contains_key(&height);
                    if is_new {
                        unread.reports.insert(height, FirstReport { client: number, at: Instant::now() });
                        tracker.set_unread_since(unread.unread_since());
                    }
                    is_new
                });
            }
        }
        sleep(BACKOFF_LIMIT).await;
    }
}

struct Reader<'a> {
    tracker: &'a Tracker,
    unread: &'a watch::Sender<UnreadHeights>,
    open: watch::Sender<bool>,
    /// The next height to read. It is set before the load begins, so that switching to another client skips
    /// no block.
    next_height: Option<u64>,
    backoff: Duration,
}

impl Reader<'_> {
    async fn follow(&mut self, clients: &[Arc<dyn ChainClient>]) {
        let mut number = 0;
        let mut opening = OPENING;
        // A height, and the clients whose nodes have pruned it.
        let mut lacking = (0, BTreeSet::new());
        loop {
            let unread = self.unread.subscribe();
            let height_before = self.tracker.height();
            let ended = tokio::select! {
                biased;
                ended = self.read(clients[number].as_ref()) => ended,
                ahead = another_is_ahead(unread, number, opening) => {
                    let has_delivered = self.tracker.height() > height_before;
                    opening = if has_delivered { OPENING } else { (opening * 2).min(LONGEST_OPENING) };
                    number = ahead;
                    continue;
                }
            };
            match ended {
                Err(ClientError::Pruned { node, height, message }) => {
                    if lacking.0 != height {
                        lacking = (height, BTreeSet::new());
                    }
                    lacking.1.insert(number);
                    if lacking.1.len() == clients.len() {
                        tracing::warn!(%node, height, %message, "transfers in pruned blocks will not be counted");
                        self.next_height = None;
                    }
                }
                Err(error) => tracing::debug!(%error, "the stream that measures load ended"),
                Ok(()) => {
                    tracing::debug!(node = clients[number].node(), "the stream that measures load ended");
                }
            }
            sleep(self.backoff).await;
            self.backoff = (self.backoff * 2).min(BACKOFF_LIMIT);
            number = (number + 1) % clients.len();
        }
    }

    async fn read(&mut self, client: &dyn ChainClient) -> Result<(), ClientError> {
        let from = match self.next_height {
            Some(height) => height,
            None => client.status().await?.final_height + 1,
        };
        self.resume_at(from);
        let query = BlocksQuery { from: StartAt::Height(from), transaction_ids: true, state_roots: false };
        let mut blocks = client.blocks(query).await?;
        self.open.send_replace(true);
        while let Some(block) = blocks.next().await {
            let block = block?;
            let first = self.unread.borrow().reports.get(&block.height).copied();
            self.tracker.block(&block, first.map_or_else(Instant::now, |first| first.at));
            self.resume_at(block.height + 1);
            self.backoff = BACKOFF;
        }
        Ok(())
    }

    fn resume_at(&mut self, height: u64) {
        self.next_height = Some(height);
        self.unread.send_modify(|unread| {
            unread.next_height = height;
            unread.reports = unread.reports.split_off(&height);
            self.tracker.set_unread_since(unread.unread_since());
        });
    }
}

/// Waits until the followed client has stopped delivering blocks although another one is ahead. Returns the
/// index of the client that is furthest ahead.
async fn another_is_ahead(
    mut unread: watch::Receiver<UnreadHeights>,
    followed: usize,
    opening: Duration,
) -> usize {
    let mut not_before = Instant::now() + opening;
    let mut next_height = unread.borrow().next_height;
    loop {
        let ahead = {
            let unread = unread.borrow_and_update();
            if std::mem::replace(&mut next_height, unread.next_height) != unread.next_height {
                not_before = not_before.max(Instant::now() + LAG_LIMIT);
            }
            let oldest = unread.reports.values().next();
            let furthest = unread.reports.values().next_back().filter(|first| first.client != followed);
            oldest.zip(furthest).map(|(oldest, furthest)| FirstReport { at: oldest.at, ..*furthest })
        };
        let deadline = ahead.map_or(not_before, |ahead| not_before.max(ahead.at + LAG_LIMIT));
        tokio::select! {
            biased;
            Ok(()) = unread.changed() => {}
            () = sleep_until(deadline), if ahead.is_some() => return ahead.map_or(followed, |ahead| ahead.client),
        }
    }
}
