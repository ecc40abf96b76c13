//! Records the fields of a node's final blocks, and reads them again for the final audit.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use minijinja::Value;
use netsplit_chain_api::{ClientError, Id, Reread};
use netsplit_plan::experiment::{BlockField, MissingBlocks, Replaced};
use tokio::time::sleep;

use super::{
    Node, With,
    blocks::{BARE, Block, Fetched},
    client::Inner,
    shorten, values,
};
use crate::language::Expression;

/// The number of blocks or batches that are requested concurrently.
pub(super) const AT_ONCE: usize = 4;
/// How often a missing block is requested before it counts as lost. A busy node may refuse single calls.
const ATTEMPTS: u32 = 6;
const PAUSE: Duration = Duration::from_secs(1);

/// The fields of a block that can be compared. A field is `None` if it was not read, or if the node did not
/// show it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Fields {
    pub id: Option<Id>,
    parent: Option<Id>,
    pub count: Option<u64>,
    transactions: Option<Transactions>,
    pub state: Option<Arc<str>>,
    /// The length of the list of evidence. It is kept only if it was 0, because any other evidence has been
    /// reported already.
    evidence: Option<usize>,
}

/// A digest of a list of transactions. Keeping thousands of the lists themselves would take too much memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transactions {
    count: usize,
    pub digest: Id,
}

impl Transactions {
    pub fn of(ids: &[Id]) -> Self {
        let mut hasher = blake3::Hasher::new();
        for id in ids {
            hasher.update(&id.0);
        }
        Self { count: ids.len(), digest: Id(hasher.finalize().into()) }
    }
}

impl std::fmt::Display for Transactions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a list of {} (digest {})", self.count, hex::encode(&self.digest.0[..4]))
    }
}

impl Fields {
    pub fn of(block: &Block) -> Self {
        Self {
            id: Some(block.seen.id),
            parent: block.parent,
            count: Some(block.seen.transactions.into()),
            transactions: block.transactions,
            state: block.seen.state_root.clone(),
            evidence: block.is_without_evidence.then_some(0),
        }
    }

    /// Returns the first field that has a different value in `now`. A block without transactions does not
    /// count as a difference, because a node that prunes block bodies may return that.
    fn difference(&self, height: u64, now: &Self) -> Option<Replaced> {
        let evidence = |fields: &Self| fields.evidence.map(|length| format!("a list of {length}"));
        let transactions = now.transactions.filter(|list| list.count > 0);
        let (field, (was, is)) = [
            (BlockField::Id, changed(self.id, now.id)),
            (BlockField::Parent, changed(self.parent, now.parent)),
            (BlockField::Transactions, changed(self.transactions, transactions)),
            (BlockField::Count, changed(self.count, now.count.filter(|count| *count > 0))),
            (BlockField::State, changed(self.state.as_deref(), now.state.as_deref())),
            (BlockField::Misbehaviour, changed(evidence(self), evidence(now))),
        ]
        .into_iter()
        .find_map(|(field, change)| Some((field, change?)))?;
        Some(Replaced { height, field, was, is })
    }
}

/// Returns both values as text, if both are known and they differ.
fn changed<T: PartialEq + ToString>(was: Option<T>, is: Option<T>) -> Option<(String, String)> {
    let (was, is) = was.zip(is).filter(|(was, is)| was != is)?;
    Some((shorten(&was.to_string()), shorten(&is.to_string())))
}

/// Blocks by height, as they were first read.
type Known = BTreeMap<u64, Fields>;

/// See [`ChainClient::reread`](netsplit_chain_api::ChainClient::reread).
pub(super) async fn reread(client: &Inner, up_to: u64, with_states: bool) -> Result<Reread, ClientError> {
    let node = &*client.node;
    let mut unread: Known = {
        let memory = client.memory.lock();
        let known = memory.sample.range(..=up_to).chain(memory.blocks.range(..=up_to));
        known.map(|(height, was)| (*height, was.clone())).collect()
    };
    let mut attempts = 0;
    loop {
        // The node may have pruned a block between its `lowestHeight` and the request, so that is always read last.
        let heights = node.heights().await?;
        let lowest = node.lowest_height(heights).await?;
        let kept = lowest.unwrap_or(1)..=up_to.min(heights.last_final);
        // A block that the node has claimed and not shown stays missing, even if the node's height falls below it.
        unread.retain(|height, _| kept.contains(height) || (attempts > 0 && height >= kept.start()));
        let is_lost = lowest.is_some();
        if unread.is_empty() || attempts == ATTEMPTS {
            let count = unread.len() as u64;
            let missing = unread.keys().next().map(|first| MissingBlocks { first: *first, count, is_lost });
            if missing.is_some() {
                // A node that shows no block at all is not known to have lost any.
                node.block(heights.last_final, BARE).await?;
            }
            return Ok(Reread { replaced: node.replaced_results(kept).await?, missing });
        }
        if attempts > 0 {
            sleep(PAUSE).await;
        }
        attempts += 1;
        if let Some(replaced) = node.compare(&mut unread, with_states).await? {
            return Ok(Reread { replaced: Some(replaced), missing: None });
        }
    }
}

impl Node {
    /// Reads these blocks again, and keeps only those that the node does not show. Returns the first difference.
    async fn compare(&self, blocks: &mut Known, with_states: bool) -> Result<Option<Replaced>, ClientError> {
        let mut known = std::mem::take(blocks);
        let up_to = known.keys().next_back().copied().unwrap_or(0);
        while let Some(first) = known.keys().next().copied() {
            let last = self.batched_heights().map_or(up_to, |heights| up_to.min(first + heights - 1));
            let later = known.split_off(&(last + 1));
            let piece = std::mem::replace(&mut known, later);
            let last = piece.keys().next_back().copied().unwrap_or(last);
            // A node may refuse a whole batch because of one pruned block. The others are then read one by one.
            let mut batched = unless_pruned(self.batches(first, last).await)?.unwrap_or_default();
            let read = |(height, was): (u64, Fields)| {
                let fetched = batched.remove(&height);
                async move {
                    let now = self.fields_again(height, fetched, &was, with_states).await?;
                    Ok::<_, ClientError>((height, was, now))
                }
            };
            let mut pairs = stream::iter(piece).map(read).buffered(AT_ONCE);
            while let Some((height, was, now)) = pairs.try_next().await? {
                if let Some(difference) = was.difference(height, &now) {
                    return Ok(Some(difference));
                }
                if now.id.is_none() {
                    blocks.insert(height, was);
                }
            }
        }
        Ok(None)
    }

    /// Reads each field of a block separately, because a node may have pruned the block's state or body and
    /// still return the rest.
    async fn fields_again(
        &self,
        height: u64,
        batched: Option<Fetched>,
        was: &Fields,
        with_state: bool,
    ) -> Result<Fields, ClientError> {
        let expressions = &self.chain.expressions;
        let Some(fetched) = unless_pruned(self.or_fetch(height, batched).await)? else {
            return Ok(Fields::default());
        };
        let with = fetched.with();
        let list = expressions.transactions.as_ref().filter(|_| was.transactions.is_some());
        let state = expressions.state.as_ref().filter(|_| with_state && was.state.is_some());
        let evidence = was.evidence.and(self.chain.misbehaviour.as_ref()).map(|it| &it.evidence);
        Ok(Fields {
            id: self.field(Some(&expressions.id), with, values::id).await?,
            parent: self.field(expressions.parent.as_ref().filter(|_| height > 1), with, values::id).await?,
            count: self.field(expressions.count.as_ref(), with, values::number).await?,
            transactions: self.field(list, with, values::ids).await?.map(|ids| Transactions::of(&ids)),
            state: self.field(state, with, values::state(&self.chain.plan)).await?.map(Arc::from),
            evidence: self.field(evidence, with, values::items).await?.map(|items| items.len()),
        })
    }

    async fn field<T>(
        &self,
        expression: Option<&Expression>,
        with: With<'_>,
        convert: fn(&Value) -> Result<T, &'static str>,
    ) -> Result<Option<T>, ClientError> {
        let Some(expression) = expression else { return Ok(None) };
        Ok(unless_pruned(self.read(expression, with, convert).await)?.map(|(value, _)| value))
    }
}

/// Returns `None` if the data seems to be pruned. APIs have no common error for pruned data, so any answer
/// without a value counts as pruned. A node that does not answer at all is still an error.
pub(super) fn unless_pruned<T>(read: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(error @ ClientError::Unreachable { .. }) => Err(error),
        Err(error) => {
            tracing::trace!(%error, "the node no longer shows a part of a block");
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(byte: u8) -> Id {
        Id([byte; 32])
    }

    fn block() -> Fields {
        Fields {
            id: Some(id(7)),
            parent: Some(id(6)),
            count: Some(2),
            transactions: Some(Transactions::of(&[id(1), id(2)])),
            state: Some("old".into()),
            evidence: Some(0),
        }
    }

    fn changed_field(now: &Fields) -> Option<BlockField> {
        block().difference(7, now).map(|replaced| replaced.field)
    }

    #[test]
    fn each_field_of_a_block_is_compared() {
        assert_eq!(changed_field(&block()), None);
        let transactions = Some(Transactions::of(&[id(1), id(3)]));
        for (now, field) in [
            (Fields { id: Some(id(8)), state: Some("new".into()), ..block() }, BlockField::Id),
            (Fields { parent: Some(id(5)), ..block() }, BlockField::Parent),
            (Fields { transactions, ..block() }, BlockField::Transactions),
            (Fields { count: Some(1), ..block() }, BlockField::Count),
            (Fields { state: Some("new".into()), ..block() }, BlockField::State),
            (Fields { evidence: Some(1), ..block() }, BlockField::Misbehaviour),
        ] {
            assert_eq!(changed_field(&now), Some(field));
        }
    }

    #[test]
    fn pruned_data_is_no_difference_and_hides_none() {
        assert_eq!(changed_field(&Fields::default()), None);
        let header =
            Fields { count: Some(0), transactions: Some(Transactions::of(&[])), state: None, ..block() };
        assert_eq!(changed_field(&header), None);
        assert_eq!(changed_field(&Fields { id: Some(id(8)), ..header }), Some(BlockField::Id));
    }

    #[test]
    fn a_node_that_does_not_answer_has_not_pruned() {
        let refused =
            ClientError::Refused { node: "a".to_owned(), call: "block.state", message: String::new().into() };
        assert!(matches!(unless_pruned::<()>(Err(refused)), Ok(None)));
        assert!(unless_pruned::<()>(Err(ClientError::unreachable("a", "block.state", "timeout"))).is_err());
    }
}
