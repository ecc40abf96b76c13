//! Polls a node for final blocks, and notices those that it replaces or withholds.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use netsplit_chain_api::{BlockSeen, BlocksQuery, ClientError, HeightStream, Id};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    READ_LIMIT,
    blocks::{BARE, Block, Heights},
    client::{Inner, is_state_missing, retry_time_for},
    history::{AT_ONCE, Fields},
    misbehaviour::EVIDENCE,
};

/// The interval at which a node's height is polled. A block is seen at most this much later.
const POLL: Duration = Duration::from_millis(50);
/// The polling interval in a testnet with more than [`FEW`] nodes.
const POLL_OF_MANY: Duration = Duration::from_millis(90);
/// The longest polling interval of a chain with `finalityBlocks`. It must stay well below [`RECENT`].
const POLL_OF_SLOW: Duration = Duration::from_millis(200);
const FEW: usize = 16;
/// The maximum number of blocks that get a request of their own before the first block is delivered.
const PIECE: u64 = 32;
/// A block gets the time of the poll that showed it, provided that the previous poll was at most this long
/// ago.
const RECENT: Duration = Duration::from_millis(500);
/// The interval at which the last final block is read again while a node makes no progress.
const READ_AGAIN: Duration = Duration::from_millis(500);
pub(super) const REMEMBERED: usize = 4_096;
/// The largest number of older blocks that are remembered in addition.
const SAMPLE: usize = 64;

/// The state that outlives a stream, and therefore also a restart of the node.
#[derive(Default)]
pub(super) struct Memory {
    /// The newest final blocks that were read, by height.
    pub blocks: BTreeMap<u64, Fields>,
    /// The oldest block that was read, and some that are spread evenly from there up to `blocks`.
    pub sample: BTreeMap<u64, Fields>,
    /// The distance between the heights of the sample is 2 to this power.
    sparseness: u32,
    /// The time since which the node has reported a final height without returning a block at or below it.
    pub withholds_since: Option<Instant>,
    /// The longest retry time of any error since then. The time spent waiting for a state must not count
    /// against the shorter limit of another error.
    withholding_limit: Duration,
    /// The height of the last block with a state, while the next one has none yet.
    pub last_executed: Option<u64>,
    /// For each final height, the time at which the last poll that returned this height was sent.
    polled_at: BTreeMap<u64, Instant>,
}

impl Memory {
    fn remember(&mut self, height: u64, fields: Fields) {
        self.blocks.insert(height, fields);
        if self.blocks.len() <= REMEMBERED {
            return;
        }
        let Some((height, fields)) = self.blocks.pop_first() else { return };
        let oldest = self.sample.keys().next().map_or(height, |first| height.min(*first));
        let is_sampled = |height: u64, sparseness| height == oldest || height.trailing_zeros() >= sparseness;
        if is_sampled(height, self.sparseness) {
            self.sample.insert(height, fields);
        }
        while self.sample.len() > SAMPLE {
            self.sparseness += 1;
            self.sample.retain(|height, _| is_sampled(*height, self.sparseness));
        }
    }

    /// Forgets the blocks that the node has replaced. If it has replaced all of `blocks`, nothing shows how many
    /// of the older ones it has kept.
    fn forget_above(&mut self, kept_height: u64) {
        self.blocks.retain(|height, _| *height <= kept_height);
        if self.blocks.is_empty() {
            self.sample.clear();
        }
    }

    fn note_poll(&mut self, last_final: u64, asked_at: Instant) {
        // A node's height may fall, for example after a restart.
        drop(self.polled_at.split_off(&last_final));
        self.polled_at.insert(last_final, asked_at);
        if self.polled_at.len() > REMEMBERED {
            self.polled_at.pop_first();
        }
    }

    /// Returns how long a block with the time `dated_at` may have been final before it was noticed. This
    /// counts from the last poll that did not show the block, so it includes later failed polls and the wait
    /// for the block's state.
    fn poll_lag_ms(&self, height: u64, dated_at: Instant) -> u64 {
        let last_without = self.polled_at.range(..height).next_back();
        last_without
            .map_or(0, |(_, asked_at)| dated_at.saturating_duration_since(*asked_at).as_millis() as u64)
    }
}

/// Streams the node's final heights. This takes one request per poll, however many blocks the node makes.
pub(super) async fn final_heights(client: Arc<Inner>) -> Result<HeightStream, ClientError> {
    let first = client.node.heights().await?.last_final;
    let polls = stream::try_unfold(first, move |reported| {
        let client = Arc::clone(&client);
        async move {
            sleep(poll_pause(&client)).await;
            // Limit the step, because a node may report any number.
            let now = client
                .heights()
                .await?
                .last_final
                .clamp(reported, reported.saturating_add(REMEMBERED as u64));
            Ok::<_, ClientError>(Some((stream::iter((reported..now).map(|below| Ok(below + 1))), now)))
        }
    });
    Ok(polls.try_flatten().boxed())
}

fn poll_pause(client: &Inner) -> Duration {
    let plan = &client.node.chain.plan;
    let shortest = if plan.nodes.len() <= FEW { POLL } else { POLL_OF_MANY };
    // Where finality takes many blocks, a tenth of one does not matter to any measurement.
    let is_slow = plan.finality_blocks.is_some();
    if is_slow { (plan.block_time / 10).clamp(shortest, POLL_OF_SLOW) } else { shortest }
}

pub(super) struct Follower {
    client: Arc<Inner>,
    query: BlocksQuery,
    /// The height of the next block to read.
    next: u64,
    /// The node's oldest block, as of the last time that it mattered.
    lowest: u64,
    /// The height that was read last, and when.
    last_read: Option<(u64, Instant)>,
    /// Whether the node's final height has fallen below the block before `next` since that block was read. If
    /// so, the node may have replaced it.
    has_fallen: bool,
    /// Whether the stream goes back to the first block that the node has replaced.
    rewinds: bool,
    /// The last time at which all of the node's final blocks had been read.
    caught_up_at: Option<Instant>,
    /// The blocks that have been read but not delivered yet.
    read: VecDeque<BlockSeen>,
}

impl Follower {
    pub fn new(client: Arc<Inner>, query: BlocksQuery, next: u64) -> Self {
        let rewinds = query.state_roots && client.node.chain.plan.loses_recent_blocks();
        // The final audit covers only the last seconds of a fast chain, so it may miss what a crash replaced.
        let is_fast = query.state_roots && client.node.batched_heights().is_some();
        Self {
            client,
            query,
            next,
            lowest: 1,
            last_read: None,
            // The node may have crashed since the previous stream.
            has_fallen: rewinds || is_fast,
            rewinds,
            caught_up_at: None,
            read: VecDeque::new(),
        }
    }

    /// Returns the next block, or an earlier one that the node has replaced.
    pub async fn block(&mut self) -> Result<BlockSeen, ClientError> {
        match self.poll_until_block().await {
            Err(error)
                if self.next == 1
                    && !matches!(error, ClientError::Unreachable { .. } | ClientError::Pruned { .. }) =>
            {
                Err(self.client.node.missing_first_block().await.unwrap_or(error))
            }
            read => read,
        }
    }

    async fn poll_until_block(&mut self) -> Result<BlockSeen, ClientError> {
        let client = Arc::clone(&self.client);
        let pause = poll_pause(&client);
        let mut retry = client.retry();
        loop {
            if let Some(block) = self.read.pop_front() {
                return Ok(block);
            }
            if let Some(at) = self.caught_up_at {
                sleep_until(at + pause).await;
            }
            match self.poll().await {
                Ok(()) => retry = client.retry(),
                Err(error @ ClientError::Pruned { .. }) => return Err(error),
                Err(error) => retry.wait_or_fail(self.unless_withheld(error)?).await?,
            }
        }
    }

    /// Returns `Ok(error)` if the error may be retried, and fails if the node has withheld a final block for
    /// too long. A node that hides its final blocks would otherwise seem to be stalled, and to agree with the
    /// others.
    fn unless_withheld(&self, error: ClientError) -> Result<ClientError, ClientError> {
        let mut memory = self.client.memory.lock();
        memory.withholding_limit = memory.withholding_limit.max(retry_time_for(&error));
        if memory.withholds_since.is_none_or(|since| since.elapsed() <= memory.withholding_limit) {
            return Ok(error);
        }
        if matches!(error, ClientError::Unusable { .. }) {
            return Err(error);
        }
        let what = format!("it reports a final height, but does not show the block: {}", error.with_causes());
        Err(self.client.node.inconsistent(error.call(), what))
    }

    async fn poll(&mut self) -> Result<(), ClientError> {
        let client = Arc::clone(&self.client);
        let was_caught_up = self.caught_up_at.take().is_some_and(|at| at.elapsed() < RECENT);
        let asked_at = Instant::now();
        let heights = client.heights().await?;
        let answered_at = Instant::now();
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        // A node does not prune the block that it has just made. If it does, the retry comes here.
        if !was_caught_up || heights.last_final > self.next {
            self.check_lowest(heights).await?;
        }
        let first = self.next;
        let read = self.read_up_to(heights.last_final, was_caught_up.then_some(now_ms)).await;
        // A block without a time is timestamped when it is delivered.
        let dated_at = if was_caught_up { answered_at } else { Instant::now() };
        let awaits_state = read.as_ref().is_err_and(is_state_missing);
        // Each block gets its own time limit for its state, because a node's execution may always lag behind.
        let read = if awaits_state && self.next > first { Ok(()) } else { read };
        {
            // A node that is merely slow does not count as withholding. It is unobserved in the meantime,
            // which has its own consequences.
            // The same holds if the evidence comes from another process of the node, which is down.
            let lacks_process = matches!(read, Err(ClientError::Unreachable { call: EVIDENCE, .. }));
            let withholds = read.is_err() && !lacks_process && asked_at.elapsed() < READ_LIMIT;
            let mut memory = client.memory.lock();
            memory.note_poll(heights.last_final, asked_at);
            for block in &mut self.read {
                block.poll_lag_ms = memory.poll_lag_ms(block.height, dated_at);
            }
            if memory.withholds_since.is_none() {
                memory.withholding_limit = Duration::ZERO;
            }
            // Count from the failure, because the node may have been paused since the request was sent.
            memory.withholds_since = withholds.then(|| memory.withholds_since.unwrap_or_else(Instant::now));
            if self.query.state_roots {
                memory.last_executed = awaits_state.then_some(self.next - 1);
            }
        }
        read?;
        if self.next > heights.last_final {
            self.caught_up_at = Some(asked_at);
            self.update_branches(heights).await;
        }
        Ok(())
    }

    /// Updates [`Self::lowest`], and fails if the node has pruned or skipped the next block.
    async fn check_lowest(&mut self, heights: Heights) -> Result<(), ClientError> {
        let node = &self.client.node;
        self.lowest = node.lowest_height(heights).await?.unwrap_or(1);
        if self.next >= self.lowest || self.next > heights.last_final {
            return Ok(());
        }
        let mut memory = self.client.memory.lock();
        memory.withholds_since = None;
        memory.last_executed = None;
        let message = format!("its oldest block is {}", self.lowest);
        Err(ClientError::Pruned { node: node.name().to_owned(), height: self.next, message })
    }

    async fn read_up_to(&mut self, last_final: u64, final_at_ms: Option<u64>) -> Result<(), ClientError> {
        if last_final < self.next {
            self.has_fallen |= last_final + 1 < self.next;
            let is_fresh = |(height, at): (u64, Instant)| height == last_final && at.elapsed() < READ_AGAIN;
            return if self.last_read.is_some_and(is_fresh) {
                Ok(())
            } else if self.has_fallen && self.rewinds {
                self.rewind(last_final).await
            } else {
                self.read_again(last_final).await
            };
        }
        if self.has_fallen && self.rewinds {
            // Deliver its blocks before a further call can fail, which would discard them.
            return self.rewind(self.next - 1).await;
        }
        if self.has_fallen {
            self.read_again(self.next - 1).await?;
            self.has_fallen = false;
            if !self.read.is_empty() {
                return Ok(());
            }
        }
        let client = Arc::clone(&self.client);
        let query = self.query;
        let node = &*client.node;
        // The first piece is short, because some callers open a stream for only one block.
        let is_short = self.last_read.is_none() || node.has_calls_per_block();
        let piece = node.batched_heights().filter(|_| !is_short).unwrap_or(PIECE);
        let last = last_final.min(self.next + piece - 1);
        let mut batched = node.batches(self.next, last).await?;
        let end = (self.next..=last).filter(|height| !batched.contains_key(height)).nth(PIECE as usize);
        let heights = self.next..end.unwrap_or(last + 1);
        let read_block = |height| {
            let fetched = batched.remove(&height);
            async move { node.block_from(height, &node.or_fetch(height, fetched).await?, query).await }
        };
        let mut blocks = stream::iter(heights).map(read_block).buffered(AT_ONCE);
        let mut read = Vec::new();
        let ended = loop {
            match blocks.next().await {
                Some(Ok(block)) => read.push(block),
                // The blocks before it are complete.
                Some(Err(error)) if is_state_missing(&error) => break Err(error),
                Some(Err(error)) => return Err(error),
                None => break Ok(()),
            }
        };
        drop(blocks);
        for mut block in read {
            block.seen.final_at_ms = final_at_ms;
            self.take(block).await?;
        }
        ended
    }

    fn id_at(&self, height: u64) -> Option<Id> {
        self.client.memory.lock().blocks.get(&height)?.id
    }

    /// Works like [`Self::id_at`] for a block that the node still has.
    fn id_unless_pruned(&self, height: u64) -> Option<Id> {
        self.id_at(height).filter(|_| height >= self.lowest)
    }

    async fn take(&mut self, block: Block) -> Result<(), ClientError> {
        let height = block.seen.height;
        let parent = block.parent;
        let below = height - 1;
        if self.id_at(below) == Some(block.seen.id) {
            let what = format!("blocks {below} and {height} have the same id, but ids must be unique");
            return Err(self.client.node.inconsistent("block.id", what));
        }
        if parent.zip(self.id_at(below)).is_some_and(|(parent, known)| parent != known) {
            self.read_again(below).await?;
            if parent != self.id_at(below) {
                let what = format!("the parent of block {height} is not the id of block {below}");
                return Err(self.client.node.inconsistent("block.parent", what));
            }
        }
        self.next = height + 1;
        self.last_read = Some((height, Instant::now()));
        self.deliver(block);
        Ok(())
    }

    /// Reads a final block again. If the node has replaced it, the new block is delivered, which reveals the
    /// fork.
    async fn read_again(&mut self, height: u64) -> Result<(), ClientError> {
        let Some(known) = self.id_unless_pruned(height) else { return Ok(()) };
        let node = &self.client.node;
        if node.block(height, BARE).await?.seen.id != known {
            let block = node.block(height, self.query).await?;
            self.deliver(block);
        }
        self.last_read = Some((height, Instant::now()));
        Ok(())
    }

    /// Repeats the newest known block up to `height` that the node still has. If the node has replaced the next
    /// one, the stream continues with that.
    async fn rewind(&mut self, height: u64) -> Result<(), ClientError> {
        let client = Arc::clone(&self.client);
        let mut kept_height = height;
        let mut kept = None;
        while let Some(known) = self.id_unless_pruned(kept_height) {
            let seen = client.node.block(kept_height, BARE).await?.seen;
            if seen.id == known {
                // The node may have pruned this state since.
                let state_root =
                    client.memory.lock().blocks.get(&kept_height).and_then(|was| was.state.clone());
                kept = Some(BlockSeen { state_root, ..seen });
                break;
            }
            kept_height -= 1;
        }
        if kept_height < height {
            let replacement = client.node.block(kept_height + 1, self.query).await?;
            client.memory.lock().forget_above(kept_height);
            self.read.extend(kept);
            self.deliver(replacement);
            self.next = kept_height + 2;
        } else if self.last_read.is_none_or(|(last, _)| last != height) {
            self.read.extend(kept);
        }
        self.has_fallen = height + 1 < self.next;
        self.last_read = Some((height, Instant::now()));
        Ok(())
    }

    fn deliver(&mut self, block: Block) {
        // A stream without states only rereads known blocks, and must not overwrite the fields that the final
        // audit compares against.
        if self.query.state_roots || self.id_at(block.seen.height) != Some(block.seen.id) {
            self.client.memory.lock().remember(block.seen.height, Fields::of(&block));
        }
        self.read.push_back(block.seen);
    }

    /// Updates the node's branches, because a losing block may be gone before the next status call.
    async fn update_branches(&self, heights: Heights) {
        let Some(mut branches) = self.client.branches.as_ref().and_then(|branches| branches.try_lock().ok())
        else {
            return;
        };
        if branches.newest() != heights.newest
            && let Err(error) = branches.update(&self.client.node, heights, self.lowest).await
        {
            tracing::debug!(%error, "the next status reads the branch again");
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
