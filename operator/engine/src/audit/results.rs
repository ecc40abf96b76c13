//! Reads the results of a node's final blocks, and keeps them for later audits.

use std::{collections::BTreeMap, ops::RangeInclusive};

use futures::{StreamExt as _, stream};
use netsplit_chain_api::{ChainClient, ClientError};
use netsplit_plan::experiment::BlockResults;
use tokio::time::{Instant, sleep, timeout_at};

use super::{PAUSE, with_retries};

/// The number of a node's newest final blocks whose results are read.
const BLOCKS: u64 = 4_096;
/// The number of blocks that are requested concurrently.
const AT_ONCE: usize = 4;

#[derive(Clone)]
enum Answer {
    Shown(BlockResults),
    NoTransactions,
    /// The node has pruned the results, does not keep any, or has not indexed them yet. The value is the
    /// error if the answer was unusable.
    Missing(Option<String>),
}

/// One node's answers so far.
#[derive(Clone, Default)]
pub(super) struct Results {
    answers: BTreeMap<u64, Answer>,
}

impl Results {
    /// Reads the blocks among the `kept` ones that have no answer yet, until `deadline` or until the node stops
    /// answering. Returns whether all of them have an answer now.
    pub async fn read(
        &mut self,
        client: &dyn ChainClient,
        kept: RangeInclusive<u64>,
        deadline: Instant,
    ) -> bool {
        let newest = kept.end().saturating_sub(BLOCKS) + 1..=*kept.end();
        let heights = *kept.start().max(newest.start())..=*kept.end();
        // Results that were shown still count after the node has pruned their block.
        self.answers.retain(|height, answer| {
            heights.contains(height) || (newest.contains(height) && matches!(answer, Answer::Shown(_)))
        });
        // The oldest blocks come first, because they are pruned first, and the newest may not be indexed yet.
        let mut wanted: Vec<u64> =
            heights.clone().filter(|height| !self.answers.contains_key(height)).collect();
        self.ask_all(client, wanted.clone(), deadline).await;
        // A busy node may refuse a single call.
        wanted.retain(|height| matches!(self.answers.get(height), Some(Answer::Missing(_))));
        if !wanted.is_empty() {
            sleep(PAUSE).await;
            self.ask_all(client, wanted, deadline).await;
        }
        heights.into_iter().all(|height| self.answers.contains_key(&height))
    }

    async fn ask_all(&mut self, client: &dyn ChainClient, wanted: Vec<u64>, deadline: Instant) {
        let read = |height: u64| async move { (height, with_retries(|| ask(client, height)).await) };
        let mut answers = stream::iter(wanted).map(read).buffered(AT_ONCE);
        while let Ok(Some((height, Ok(answer)))) = timeout_at(deadline, answers.next()).await {
            self.answers.insert(height, answer);
        }
    }

    pub fn shown(&self) -> Vec<BlockResults> {
        let shown = |answer: &Answer| match answer {
            Answer::Shown(results) => Some(results.clone()),
            Answer::NoTransactions | Answer::Missing(_) => None,
        };
        self.answers.values().filter_map(shown).collect()
    }

    pub fn unusable(&self) -> Option<String> {
        self.answers.values().rev().find_map(|answer| match answer {
            Answer::Missing(error) => error.clone(),
            Answer::Shown(_) | Answer::NoTransactions => None,
        })
    }

    pub fn missing(&self) -> usize {
        self.answers.values().filter(|answer| matches!(answer, Answer::Missing(_))).count()
    }
}

async fn ask(client: &dyn ChainClient, height: u64) -> Result<Answer, ClientError> {
    let read = client.block_results(height).await;
    match read.inspect_err(|error| tracing::trace!(height, %error, "cannot read the results of a block")) {
        Ok(results) => Ok(results.map_or(Answer::NoTransactions, Answer::Shown)),
        Err(error @ ClientError::Unreachable { .. }) => Err(error),
        Err(error @ ClientError::Unusable { .. }) => Ok(Answer::Missing(Some(error.with_causes()))),
        Err(_) => Ok(Answer::Missing(None)),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netsplit_chain_api::{BlockStream, BlocksQuery, NodeState};

    use super::*;

    /// A node that takes a second for each block, and lacks the results of block 7 until this time.
    struct SlowNode(Instant);

    #[async_trait::async_trait]
    impl ChainClient for SlowNode {
        fn node(&self) -> &'static str {
            "a"
        }

        async fn status(&self) -> Result<NodeState, ClientError> {
            unreachable!("only results are read")
        }

        async fn blocks(&self, _: BlocksQuery) -> Result<BlockStream, ClientError> {
            unreachable!("only results are read")
        }

        async fn block_results(&self, height: u64) -> Result<Option<BlockResults>, ClientError> {
            sleep(Duration::from_secs(1)).await;
            if height == 7 && Instant::now() < self.0 {
                return Err(ClientError::Pruned { node: "a".to_owned(), height, message: String::new() });
            }
            Ok(Some(BlockResults { height, id: [0; 32], transactions: 1, failed: 0, failed_digest: [0; 32] }))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn results_are_complete_only_once_the_node_has_answered_for_each_block() {
        let mut results = Results::default();
        let node = SlowNode(Instant::now() + Duration::from_mins(1));
        let deadline = || Instant::now() + Duration::from_millis(1_500);
        assert!(!results.read(&node, 1..=6, deadline()).await);
        assert!(results.read(&node, 1..=8, deadline()).await);
        let heights: Vec<u64> = results.shown().iter().map(|block| block.height).collect();
        assert_eq!(heights, [1, 2, 3, 4, 5, 6, 8]);
        assert_eq!(results.missing(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn missing_results_are_requested_a_second_time() {
        let mut results = Results::default();
        let node = SlowNode(Instant::now() + Duration::from_millis(2_500));
        assert!(results.read(&node, 1..=8, Instant::now() + Duration::from_mins(1)).await);
        assert_eq!(results.shown().len(), 8);
    }
}
