//! Reads the final blocks again, and counts how often they contain each transaction that was reported to the
//! load as final.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, future::try_join_all, stream};
use netsplit_chain_api::{BlockSeen, BlockStream, BlocksQuery, ChainClient, ClientError, Id, StartAt};
use netsplit_load::{Keeping, Kept};
use netsplit_plan::experiment::{ChainRead, Found, Recount, Wrong};
use tokio::time::{Instant, sleep, timeout};

use crate::{Session, network};

/// The number of nodes that are read concurrently. Each needs one byte of memory per transaction.
const AT_ONCE: usize = 8;
/// The timeout for the next block, even if the node still has to fetch it.
const BLOCK_LIMIT: Duration = Duration::from_secs(10);
/// A node may acknowledge a transaction before its API shows the block. It has this long to show it, in
/// addition to the chain's usual time to finality.
const SHOWN_WITHIN: Duration = Duration::from_secs(5);
/// The pause before the nodes are asked for new blocks in that time.
const PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn recount(session: &Session, finals: &Keeping) -> Recount {
    if let Err(error) = session.forget_lost_blocks().await {
        tracing::warn!("cannot restart the load: {error:#}");
    }
    let kept = finals.so_far();
    let has_overflowed = kept.has_overflowed;
    let excused = kept.forgotten;
    let Some(wanted) = Wanted::of(&kept) else { return Recount { excused, ..Recount::default() } };
    drop(kept);
    let mut chains = session.plan.nodes.iter().filter_map(|node| session.plan.declaration_of(node));
    let wanted = Wanted { may_repeat: chains.any(|chain| chain.replay_protection == Some(false)), ..wanted };
    let network = network(&session.backend);
    let serving = || session.plan.nodes.iter().filter(|node| node.serves_honestly());
    let all: Vec<_> = serving().map(|node| Arc::clone(&session.clients[node.index])).collect();
    let shown_at = Instant::now() + SHOWN_WITHIN + session.plan.time_to_finality();
    let read = async |node: usize| {
        // Use a new client, which has no cached blocks.
        let client = session.chain.client(&session.plan.nodes[node].name, &network);
        let (Ok(found) | Err(found)) = wanted.search(client.as_ref(), &all, shown_at).await;
        ChainRead { node, found }
    };
    let reads: Vec<_> = serving().map(|node| read(node.index)).collect();
    let chains = stream::iter(reads).buffered(AT_ONCE).collect().await;
    Recount { reported: wanted.transactions.len() as u64, excused, has_overflowed, chains }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Transaction {
    id: Id,
    /// Whether the load has seen it in no block, so that `height` is only a lower bound.
    is_only_acknowledged: bool,
    height: u64,
}

/// The transactions to look for, and the heights that must be read in any case.
struct Wanted {
    /// Sorted by id, without duplicates.
    transactions: Vec<Transaction>,
    lowest: u64,
    highest: u64,
    /// Whether the chain has no replay protection.
    may_repeat: bool,
}

impl Wanted {
    fn of(Kept { finals, acknowledged, .. }: &Kept) -> Option<Self> {
        let seen = finals.iter().map(|one| Transaction {
            id: one.id,
            is_only_acknowledged: false,
            height: one.height,
        });
        let unseen =
            acknowledged.iter().map(|(&id, &height)| Transaction { id, is_only_acknowledged: true, height });
        let mut transactions: Vec<_> = seen.chain(unseen).collect();
        // Find the heights before deduplicating, so that both blocks of a transaction that was reported twice
        // are read.
        let lowest = transactions.iter().map(|one| one.height).min()?;
        let highest = finals.iter().map(|one| one.height).max().unwrap_or(0);
        transactions.sort_unstable();
        transactions.dedup_by_key(|one| one.id);
        Some(Self { transactions, lowest, highest, may_repeat: false })
    }

    /// Searches one node's blocks. Any of `all` nodes may have acknowledged a transaction, so that counts as
    /// missing only once this node has reached the heights that they report after `shown_at`.
    async fn search(
        &self,
        client: &dyn ChainClient,
        all: &[Arc<dyn ChainClient>],
        shown_at: Instant,
    ) -> Result<Found, Found> {
        let last = client.status().await.map_err(unread)?.final_height.max(self.highest);
        let mut reader = self.reader(client, Counted::All).await?;
        reader.read_up_to(last).await?;
        let mut is_overdue = false;
        while !is_overdue && reader.may_find_missing() {
            sleep(PAUSE).await;
            is_overdue = Instant::now() >= shown_at;
            let calls: Vec<_> = all.iter().map(|client| client.status()).collect();
            let states = try_join_all(calls).await.map_err(unread)?;
            let highest = states.iter().map(|state| state.final_height).max().unwrap_or(0);
            reader.read_up_to(highest).await?;
        }
        if let Some(missing) = reader.wrong(|count| count == 0) {
            return Ok(Found::Missing(missing));
        }
        if self.may_repeat {
            return Ok(if reader.whole_from == 0 { Found::Each } else { Found::Pruned });
        }
        // After a crash, a Cosmos chain may include a transaction too early, so that it fails. The load then sends it
        // again. The results of a block are large, so they are read only for transactions with several copies.
        let copied = Self { transactions: reader.with_count(|count| count > 1).copied().collect(), ..*self };
        if !copied.transactions.is_empty() {
            let last = reader.next - 1;
            reader = copied.reader(client, Counted::Successful).await?;
            reader.read_up_to(last).await?;
        }
        let right = if reader.whole_from == 0 { Found::EachOnce } else { Found::Pruned };
        Ok(reader.wrong(|count| count > 1).map_or(right, Found::Repeated))
    }

    async fn reader<'a>(
        &'a self,
        client: &'a dyn ChainClient,
        counted: Counted,
    ) -> Result<Reader<'a>, Found> {
        Ok(Reader {
            client,
            transactions: &self.transactions,
            counted,
            counts: vec![0; self.transactions.len()],
            blocks: open(client, self.lowest).await?,
            next: self.lowest,
            whole_from: 0,
        })
    }
}

async fn open(client: &dyn ChainClient, height: u64) -> Result<BlockStream, Found> {
    let query = BlocksQuery { from: StartAt::Height(height), transaction_ids: true, state_roots: false };
    client.blocks(query).await.map_err(unread)
}

/// The copies of a transaction that a [`Reader`] counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Counted {
    All,
    Successful,
}

struct Reader<'a> {
    client: &'a dyn ChainClient,
    transactions: &'a [Transaction],
    counted: Counted,
    /// How often each of `transactions` has occurred so far.
    counts: Vec<u8>,
    blocks: BlockStream,
    next: u64,
    /// The height from which no block was left out, or 0 if none was left out at all.
    whole_from: u64,
}

impl Reader<'_> {
    async fn read_up_to(&mut self, last: u64) -> Result<(), Found> {
        while self.next <= last {
            let height = self.next;
            let block = timeout(BLOCK_LIMIT, self.blocks.next()).await.ok().flatten();
            let block = block.ok_or_else(|| Found::Unread(format!("block {height} did not arrive")))?;
            if matches!(block, Err(ClientError::Pruned { .. })) {
                self.skip_to_lowest().await?;
                continue;
            }
            let block = block.map_err(unread)?;
            if block.height != height {
                return Err(Found::Unread(format!(
                    "expected block {height}, but received block {}",
                    block.height
                )));
            }
            self.count(&block).await?;
            self.next += 1;
        }
        Ok(())
    }

    async fn count(&mut self, block: &BlockSeen) -> Result<(), Found> {
        let place_of = |id: &Id| self.transactions.binary_search_by_key(id, |one| one.id).ok();
        let mut copies: Vec<(u32, usize)> = (0..)
            .zip(&block.transaction_ids)
            .filter_map(|(index, id)| Some((index, place_of(id)?)))
            .collect();
        if self.counted == Counted::Successful && !copies.is_empty() {
            let failed = self.client.failed_transactions(block.height).await.map_err(unread)?;
            copies.retain(|(index, _)| failed.binary_search(index).is_err());
        }
        for (_, place) in copies {
            self.counts[place] = self.counts[place].saturating_add(1);
        }
        Ok(())
    }

    /// Continues at the node's oldest block, if it names one.
    async fn skip_to_lowest(&mut self) -> Result<(), Found> {
        let lowest = self.client.status().await.map_err(unread)?.lowest_height;
        self.next = lowest.filter(|lowest| *lowest > self.next).ok_or(Found::Pruned)?;
        self.whole_from = self.next;
        self.blocks = open(self.client, self.next).await?;
        Ok(())
    }

    /// Returns the transactions whose count `fits`, except for those that may be in a block that was left out.
    fn with_count(&self, fits: fn(u8) -> bool) -> impl Iterator<Item = &Transaction> {
        let counted = self.transactions.iter().zip(&self.counts);
        let known = counted.filter(|(one, count)| **count > 0 || one.height >= self.whole_from);
        known.filter(move |(_, count)| fits(**count)).map(|(one, _)| one)
    }

    /// Returns whether a missing transaction may be in a later block.
    fn may_find_missing(&self) -> bool {
        self.with_count(|count| count == 0).any(|one| one.is_only_acknowledged)
    }

    fn wrong(&self, is_wrong: fn(u8) -> bool) -> Option<Wrong> {
        let first = self.with_count(is_wrong).min_by_key(|one| one.height)?;
        Some(Wrong {
            count: self.with_count(is_wrong).count() as u64,
            id: first.id.to_string(),
            height: (!first.is_only_acknowledged).then_some(first.height),
        })
    }
}

fn unread(error: ClientError) -> Found {
    match error {
        ClientError::Pruned { .. } => Found::Pruned,
        other => Found::Unread(other.with_causes()),
    }
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::NodeState;

    use super::*;

    /// A node whose block `n` has the transaction `n`, and whose block 15 also has 10, 11 and 12. The first copy of 10
    /// has failed, and so has the second copy of 11.
    struct Node {
        started: Instant,
        /// The final height after a number of seconds, or `None` if the node does not answer.
        height: fn(u64) -> Option<u64>,
        lowest: u8,
    }

    #[async_trait::async_trait]
    impl ChainClient for Node {
        fn node(&self) -> &'static str {
            "a"
        }

        async fn status(&self) -> Result<NodeState, ClientError> {
            let height = (self.height)(self.started.elapsed().as_secs());
            let final_height = height.ok_or_else(|| ClientError::unreachable("a", "height", "down"))?;
            Ok(NodeState { final_height, lowest_height: Some(self.lowest.into()), ..NodeState::default() })
        }

        async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
            if query.from != StartAt::Height(self.lowest.into()) {
                let error = ClientError::Pruned { node: "a".to_owned(), height: 3, message: String::new() };
                return Ok(stream::iter([Err(error)]).boxed());
            }
            let block = |height: u8| BlockSeen {
                height: height.into(),
                id: Id([height; 32]),
                transaction_ids: [height, 10, 11, 12][..if height == 15 { 4 } else { 1 }]
                    .iter()
                    .map(|id| Id([*id; 32]))
                    .collect(),
                ..BlockSeen::default()
            };
            Ok(stream::iter(self.lowest..20).map(block).map(Ok).boxed())
        }

        async fn failed_transactions(&self, height: u64) -> Result<Vec<u32>, ClientError> {
            Ok([(10, 0), (15, 2)].iter().filter(|(at, _)| *at == height).map(|(_, index)| *index).collect())
        }
    }

    /// Searches a node at height 5 for the acknowledged transaction 9, given the heights of another node.
    async fn search(other: fn(u64) -> Option<u64>) -> Result<Found, Found> {
        let started = Instant::now();
        let all: [Arc<dyn ChainClient>; 2] = [
            Arc::new(Node { started, height: |_| Some(5), lowest: 3 }),
            Arc::new(Node { started, height: other, lowest: 3 }),
        ];
        let kept = Kept { acknowledged: [(Id([9; 32]), 3)].into(), ..Kept::default() };
        Wanted::of(&kept).unwrap().search(all[0].as_ref(), &all, started + SHOWN_WITHIN).await
    }

    #[tokio::test(start_paused = true)]
    async fn an_acknowledged_transaction_that_no_block_has_is_missing() {
        let wrong = Wrong { count: 1, id: "09".repeat(32), height: None };
        assert_eq!(search(|_| Some(8)).await, Ok(Found::Missing(wrong)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_prunes_is_searched_for_the_transactions_of_its_blocks() {
        let node = Node { started: Instant::now(), height: |_| Some(12), lowest: 8 };
        let lost = Found::Missing(Wrong { count: 1, id: "63".repeat(32), height: Some(9) });
        for (id, found) in [(9, Found::Pruned), (99, lost)] {
            let transactions = [(3, 3), (id, 9)].map(|(id, height)| Transaction {
                id: Id([id; 32]),
                is_only_acknowledged: false,
                height,
            });
            let wanted =
                Wanted { transactions: transactions.into(), lowest: 3, highest: 9, may_repeat: false };
            assert_eq!(wanted.search(&node, &[], Instant::now()).await, Ok(found));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_is_repeated_only_if_two_copies_have_succeeded() {
        let node = Node { started: Instant::now(), height: |_| Some(16), lowest: 8 };
        let repeated = Found::Repeated(Wrong { count: 1, id: "0c".repeat(32), height: Some(12) });
        for (id, found) in [(10, Found::EachOnce), (11, Found::EachOnce), (12, repeated)] {
            let only = Transaction { id: Id([id; 32]), is_only_acknowledged: false, height: id.into() };
            let wanted = Wanted { transactions: vec![only], lowest: 8, highest: 16, may_repeat: false };
            assert_eq!(wanted.search(&node, &[], Instant::now()).await, Ok(found));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_chain_without_replay_protection_may_repeat_a_transaction_but_not_lose_one() {
        let node = Node { started: Instant::now(), height: |_| Some(16), lowest: 8 };
        let lost = Found::Missing(Wrong { count: 1, id: "63".repeat(32), height: Some(12) });
        for (id, found) in [(12, Found::Each), (99, lost)] {
            let only = Transaction { id: Id([id; 32]), is_only_acknowledged: false, height: 12 };
            let wanted = Wanted { transactions: vec![only], lowest: 8, highest: 16, may_repeat: true };
            assert_eq!(wanted.search(&node, &[], Instant::now()).await, Ok(found));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_lags_or_does_not_answer_shows_no_loss() {
        assert_eq!(search(|_| Some(9)).await, Ok(Found::EachOnce));
        assert_eq!(search(|seconds| Some(5 + seconds)).await, Ok(Found::EachOnce));
        assert!(matches!(search(|_| None).await, Err(Found::Unread(_))));
    }
}
