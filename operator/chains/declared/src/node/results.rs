//! Remembers the results that the load has seen, so that the final audit notices if they change on all nodes
//! alike.

use std::{collections::BTreeMap, ops::RangeInclusive};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use netsplit_chain_api::{BlockSeen, ClientError, Id};
use netsplit_plan::experiment::{BlockField, BlockResults, Replaced};
use parking_lot::Mutex;

use super::{
    Node,
    follower::REMEMBERED,
    history::{AT_ONCE, Transactions, unless_pruned},
};

/// Summarizes a block's results. `failed` has indexes into `transactions`.
pub(super) fn summary(height: u64, id: Id, transactions: &[Id], failed: &[u32]) -> BlockResults {
    let mut failed: Vec<Id> = failed.iter().map(|index| transactions[*index as usize]).collect();
    failed.sort_unstable();
    BlockResults {
        height,
        id: id.0,
        transactions: transactions.len(),
        failed: failed.len(),
        failed_digest: Transactions::of(&failed).digest.0,
    }
}

/// The results of the newest blocks by height, each with the index of the node that showed them.
#[derive(Default)]
pub(crate) struct LoadResults(Mutex<BTreeMap<u64, (usize, BlockResults)>>);

impl Node {
    pub(super) fn remember_results(&self, block: &BlockSeen) {
        if block.transaction_ids.is_empty() || self.chain.expressions.results.is_none() {
            return;
        }
        let results = summary(block.height, block.id, &block.transaction_ids, &block.failed);
        let mut known = self.chain.load_results.0.lock();
        known.insert(block.height, (self.index, results));
        if known.len() > REMEMBERED {
            known.pop_first();
        }
    }

    /// Returns the lowest block among these heights for which the node has shown the load other results.
    pub(super) async fn replaced_results(
        &self,
        heights: RangeInclusive<u64>,
    ) -> Result<Option<Replaced>, ClientError> {
        let known: Vec<BlockResults> = {
            let all = self.chain.load_results.0.lock();
            let own = all.values().filter(|(node, was)| *node == self.index && heights.contains(&was.height));
            own.map(|(_, was)| was.clone()).collect()
        };
        let read = |was: BlockResults| async move {
            let now = unless_pruned(self.block_results(was.height).await)?.flatten();
            Ok::<_, ClientError>((was, now))
        };
        let mut pairs = stream::iter(known).map(read).buffered(AT_ONCE);
        while let Some((was, now)) = pairs.try_next().await? {
            if let Some(now) = now.filter(|now| now.id == was.id && now.failed_digest != was.failed_digest) {
                let field = BlockField::Results;
                return Ok(Some(Replaced { height: was.height, field, was: shown(&was), is: shown(&now) }));
            }
        }
        Ok(None)
    }
}

fn shown(results: &BlockResults) -> String {
    let digest = hex::encode(&results.failed_digest[..4]);
    format!("{} failed of {} (digest {digest})", results.failed, results.transactions)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use netsplit_chain_api::{BlocksQuery, ChainClient as _};
    use serde_json::json;

    use super::*;
    use crate::node::{
        Client,
        blocks::BARE,
        load_tests::{SPEC, node},
    };

    #[tokio::test]
    async fn results_that_the_load_has_seen_may_be_pruned_but_not_changed() {
        let showing =
            |results: serde_json::Value| node(SPEC, json!({ "height": 1, "ids": ["a"], "results": results }));
        let before = showing(json!([0]));
        before.block(1, BlocksQuery { transaction_ids: true, ..BARE }).await.unwrap();
        for (results, field) in
            [(json!([0]), None), (json!(null), None), (json!([5]), Some(BlockField::Results))]
        {
            let after = Node { chain: Arc::clone(&before.chain), ..showing(results) };
            let replaced = Client::of_final_blocks(Arc::new(after)).reread(1, false).await.unwrap().replaced;
            assert_eq!(replaced.map(|replaced| replaced.field), field);
        }
    }
}
