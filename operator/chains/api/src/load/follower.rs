//! Follows the final blocks for the tracker. A transfer is final when the first node reports its block.
//!
//! All nodes stream their blocks' heights. One streams the ids of the transactions, too, and gives way to
//! another when it falls behind, as behind a cut. So N nodes cost N small messages a block, and one large.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::tracker::Tracker;
use crate::client::{BlocksQuery, ChainClient, ClientError, StartAt};

/// Pauses between attempts to follow a stream.
const BACKOFF: Duration = Duration::from_millis(50);
const BACKOFF_LIMIT: Duration = Duration::from_millis(500);
/// How long a block is waited for that another node has reported, and how long at least from the opening of a
/// stream, which may have to go a long way.
const BEHIND: Duration = Duration::from_millis(250);
const OPENING: Duration = Duration::from_secs(1);
/// The time for an opening doubles up to this while streams deliver nothing in it. Otherwise, if all nodes answer slowly,
/// each stream would give way before its first block.
const LONGEST_OPENING: Duration = Duration::from_secs(4);
/// The most heights that wait for their transactions. Later ones are timed when those arrive.
const MAX_NEWS: usize = 4_096;

/// The first report of a height.
#[derive(Clone, Copy)]
struct First {
    client: usize,
    at: Instant,
}

/// By height, the blocks that some node has reported and whose transactions are not read yet.
#[derive(Default)]
struct News {
    /// The lowest such height; 0 until the first stream of transactions opens.
    next_height: u64,
    firsts: BTreeMap<u64, First>,
}

impl News {
    fn unread_since(&self) -> Option<Instant> {
        self.firsts.values().next().map(|first| first.at)
    }
}

/// Sets `open` when the first stream of transactions is open. Never returns.
pub(super) async fn follow(
    tracker: Arc<Tracker>,
    clients: Vec<Arc<dyn ChainClient>>,
    open: watch::Sender<bool>,
) {
    let news = watch::Sender::new(News::default());
    let rivals = clients.iter().enumerate().filter(|_| clients.len() > 1);
    let heights =
        join_all(rivals.map(|(number, client)| follow_heights(&tracker, &news, number, client.as_ref())));
    let mut reader = Reader { tracker: &tracker, news: &news, open, next_height: None, backoff: BACKOFF };
    tokio::join!(heights, reader.follow(&clients));
}

async fn follow_heights(
    tracker: &Tracker,
    news: &watch::Sender<News>,
    number: usize,
    client: &dyn ChainClient,
) {
    loop {
        if let Ok(mut heights) = client.final_heights().await {
            while let Some(Ok(height)) = heights.next().await {
                news.send_if_modified(|news| {
                    let is_new = height >= news.next_height
                        && news.firsts.len() < MAX_NEWS
                        && !news.firsts.contains_key(&height);
                    if is_new {
                        news.firsts.insert(height, First { client: number, at: Instant::now() });
                        tracker.set_unread_since(news.unread_since());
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
    news: &'a watch::Sender<News>,
    open: watch::Sender<bool>,
    /// Fixed before the load begins, so that a change of client misses no block.
    next_height: Option<u64>,
    backoff: Duration,
}

impl Reader<'_> {
    async fn follow(&mut self, clients: &[Arc<dyn ChainClient>]) {
        let mut number = 0;
        let mut opening = OPENING;
        loop {
            let news = self.news.subscribe();
            let height_before = self.tracker.height();
            let ended = tokio::select! {
                biased;
                ended = self.read(clients[number].as_ref()) => ended,
                ahead = another_is_ahead(news, number, opening) => {
                    let has_delivered = self.tracker.height() > height_before;
                    opening = if has_delivered { OPENING } else { (opening * 2).min(LONGEST_OPENING) };
                    number = ahead;
                    continue;
                }
            };
            match ended {
                Err(ClientError::Pruned { node, height, message }) => {
                    tracing::warn!(%node, height, %message, "transfers in pruned blocks will not be counted");
                    self.next_height = None;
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
        self.go_on_at(from);
        let query = BlocksQuery { from: StartAt::Height(from), transaction_ids: true, state_roots: false };
        let mut blocks = client.blocks(query).await?;
        self.open.send_replace(true);
        while let Some(block) = blocks.next().await {
            let block = block?;
            let first = self.news.borrow().firsts.get(&block.height).copied();
            self.tracker.block(&block, first.map_or_else(Instant::now, |first| first.at));
            self.go_on_at(block.height + 1);
            self.backoff = BACKOFF;
        }
        Ok(())
    }

    fn go_on_at(&mut self, height: u64) {
        self.next_height = Some(height);
        self.news.send_modify(|news| {
            news.next_height = height;
            news.firsts = news.firsts.split_off(&height);
            self.tracker.set_unread_since(news.unread_since());
        });
    }
}

/// Waits until the followed client delivers nothing though another is ahead; returns the one that is furthest.
async fn another_is_ahead(mut news: watch::Receiver<News>, followed: usize, opening: Duration) -> usize {
    let mut not_before = Instant::now() + opening;
    let mut next_height = news.borrow().next_height;
    loop {
        let ahead = {
            let news = news.borrow_and_update();
            if std::mem::replace(&mut next_height, news.next_height) != news.next_height {
                not_before = not_before.max(Instant::now() + BEHIND);
            }
            let oldest = news.firsts.values().next();
            let furthest = news.firsts.values().next_back().filter(|first| first.client != followed);
            oldest.zip(furthest).map(|(oldest, furthest)| First { at: oldest.at, ..*furthest })
        };
        let deadline = ahead.map_or(not_before, |ahead| not_before.max(ahead.at + BEHIND));
        tokio::select! {
            biased;
            Ok(()) = news.changed() => {}
            () = sleep_until(deadline), if ahead.is_some() => return ahead.map_or(followed, |ahead| ahead.client),
        }
    }
}
