//! Reads a node's heights and blocks, and tracks its branches above the final block.

use std::{collections::BTreeMap, sync::Arc};

use minijinja::Value;
use netsplit_chain_api::{
    BlockSeen, BlocksQuery, ClientError, Complaint, ConsensusState, Id, MinedBlock, StartAt,
};
use netsplit_plan::experiment::BlockResults;

use super::{Evaluated, Node, With, history::Transactions, results::summary, values};

/// The maximum number of blocks above the final one that are read.
const MAX_UNFINAL: u64 = 256;
const GENESIS: Id = Id([0; 32]);
/// A query for only the fields that every block has.
pub(super) const BARE: BlocksQuery =
    BlocksQuery { from: StartAt::Next, transaction_ids: false, state_roots: false };

/// The heights of a node's newest block and of its newest final block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Heights {
    pub newest: u64,
    pub last_final: u64,
}

pub(super) struct Block {
    pub seen: BlockSeen,
    /// The parent's id. It is `None` for the first block, and if the chain does not report parents.
    pub parent: Option<Id>,
    /// The digest of the block's transactions, or `None` if their list was not read.
    pub transactions: Option<Transactions>,
    /// Whether the block was searched for evidence of misbehaviour, and had none.
    pub is_without_evidence: bool,
}

/// The inputs of the expressions that read the fields of one block.
pub(super) struct Fetched {
    own: Vec<(&'static str, Value)>,
    source: Option<Arc<Evaluated>>,
}

impl Fetched {
    /// `source` is the evaluation that produced `block`.
    pub fn new(height: u64, block: Value, source: Arc<Evaluated>) -> Self {
        Self { own: vec![("height", height.into()), ("it", block)], source: Some(source) }
    }

    pub fn with(&self) -> With<'_> {
        With { own: &self.own, source: self.source.as_deref(), ..With::default() }
    }
}

impl Node {
    pub async fn heights(&self) -> Result<Heights, ClientError> {
        let expressions = &self.chain.expressions;
        // Read the final height first, so that it cannot be above the newest height.
        let reported = match &expressions.final_height {
            Some(reported) => Some(self.read(reported, With::default(), values::number).await?.0),
            None => None,
        };
        let (newest, _) = self.read(&expressions.height, With::default(), values::number).await?;
        if let Some(reported) = reported.filter(|reported| *reported > newest) {
            return Err(self.inconsistent(
                "finality",
                format!("it gives {reported}, which is above `height`, {newest}"),
            ));
        }
        let by_depth = newest.saturating_sub(self.chain.plan.declared_depth().into());
        Ok(Heights { newest, last_final: reported.unwrap_or(by_depth) })
    }

    /// Evaluates `lowestHeight` and `hasBlock`. Returns `None` if the Chain lacks the former, its value is `none`,
    /// or the node has no final block.
    pub(super) async fn lowest_height(&self, heights: Heights) -> Result<Option<u64>, ClientError> {
        let expression = self.chain.expressions.lowest_height.as_ref().filter(|_| heights.last_final > 0);
        let Some(expression) = expression else { return Ok(None) };
        let (Some(lowest), _) = self.read(expression, With::default(), values::optional_number).await? else {
            return Ok(None);
        };
        // The node may have advanced since `heights` were read. After a snapshot, its first block may be the next one.
        if lowest > heights.newest + 1 && lowest > self.heights().await?.newest + 1 {
            return Err(
                self.inconsistent(expression.field, format!("it gives {lowest}, which is above `height`"))
            );
        }
        self.first_present(lowest.max(1), heights.last_final).await.map(Some)
    }

    /// Returns the first height from `lowest` on for which `hasBlock` holds, or the one after `last_final`.
    async fn first_present(&self, mut lowest: u64, last_final: u64) -> Result<u64, ClientError> {
        let Some(expression) = &self.chain.expressions.has_block else { return Ok(lowest) };
        let mut present = last_final + 1;
        // Begin with the oldest block. If the node has it, a gap above it is a loss and must not raise the result.
        let mut height = lowest;
        while lowest < present {
            let with = With { own: &[("height", height.into())], ..With::default() };
            if self.read(expression, with, values::boolean).await?.0 {
                present = height;
            } else {
                lowest = height + 1;
            }
            height = lowest.midpoint(present);
        }
        Ok(lowest)
    }

    /// Evaluates `block.get`, if the Chain has it.
    pub(super) async fn fetch(&self, height: u64) -> Result<Fetched, ClientError> {
        let only_height = Fetched { own: vec![("height", Value::from(height))], source: None };
        let Some(get) = &self.chain.expressions.get else { return Ok(only_height) };
        let ((), got) = self.read(get, only_height.with(), values::present).await?;
        Ok(Fetched::new(height, got.value.clone(), Arc::new(got)))
    }

    /// Returns the block from a batch, or fetches it if no batch had it.
    pub(super) async fn or_fetch(
        &self,
        height: u64,
        batched: Option<Fetched>,
    ) -> Result<Fetched, ClientError> {
        match batched {
            Some(fetched) => Ok(fetched),
            None => self.fetch(height).await,
        }
    }

    /// Reads the block that the node currently has at this height.
    pub(super) async fn block(&self, height: u64, query: BlocksQuery) -> Result<Block, ClientError> {
        self.block_from(height, &self.fetch(height).await?, query).await
    }

    /// Evaluates the fields of a block that has been fetched.
    pub(super) async fn block_from(
        &self,
        height: u64,
        fetched: &Fetched,
        query: BlocksQuery,
    ) -> Result<Block, ClientError> {
        let expressions = &self.chain.expressions;
        let with = fetched.with();
        let mut seen = BlockSeen {
            height,
            id: self.read(&expressions.id, with, values::id).await?.0,
            time_ms: 0,
            final_at_ms: None,
            poll_lag_ms: 0,
            state_root: None,
            accusations: Vec::new(),
            transactions: 0,
            transaction_ids: Vec::new(),
            failed: Vec::new(),
        };
        let mut count = None;
        if let Some(counted) = &expressions.count {
            count = Some(self.read(counted, with, values::number).await?.0);
        }
        let needs_list = count.is_none_or(|count| count > 0 && query.transaction_ids);
        let mut listed = None;
        if let Some(transactions) = expressions.transactions.as_ref().filter(|_| needs_list) {
            let (ids, _) = self.read(transactions, with, values::ids).await?;
            count = Some(ids.len() as u64);
            listed = Some(Transactions::of(&ids));
            seen.transaction_ids = if query.transaction_ids { ids } else { Vec::new() };
        }
        if self.reads_results && query.transaction_ids {
            seen.failed = self.failed(seen.transaction_ids.len(), with).await?;
            self.remember_results(&seen);
            self.check_base_fee(height).await?;
        }
        seen.transactions = u32::try_from(count.unwrap_or_default()).unwrap_or(u32::MAX);
        if let Some(state) = expressions.state.as_ref().filter(|_| query.state_roots) {
            let convert = values::state(&self.chain.plan);
            seen.state_root = Some(self.read(state, with, convert).await?.0.into());
        }
        let mut is_without_evidence = false;
        if let Some(misbehaviour) = self.chain.misbehaviour.as_ref().filter(|_| query.state_roots) {
            seen.accusations = misbehaviour.read(self, height, with).await?;
            is_without_evidence = seen.accusations.is_empty();
        }
        let parent = match expressions.parent.as_ref().filter(|_| height > 1) {
            Some(parent) => Some(self.read(parent, with, values::id).await?.0),
            None => None,
        };
        Ok(Block { seen, parent, transactions: listed, is_without_evidence })
    }

    /// See [`ChainClient::block_results`](netsplit_chain_api::ChainClient::block_results).
    pub(super) async fn block_results(&self, height: u64) -> Result<Option<BlockResults>, ClientError> {
        Ok(self.results_at(height).await?.map(|it| summary(height, it.id, &it.transaction_ids, &it.failed)))
    }

    /// Reads a block's id, its transactions and their results, if it has any.
    pub(super) async fn results_at(&self, height: u64) -> Result<Option<BlockSeen>, ClientError> {
        let expressions = &self.chain.expressions;
        let (Some(list), Some(_)) = (&expressions.transactions, &expressions.results) else {
            return Ok(None);
        };
        let fetched = self.fetch(height).await?;
        let (ids, _) = self.read(list, fetched.with(), values::ids).await?;
        if ids.is_empty() {
            return Ok(None);
        }
        let (id, _) = self.read(&expressions.id, fetched.with(), values::id).await?;
        let failed = self.failed(ids.len(), fetched.with()).await?;
        Ok(Some(BlockSeen { height, id, transaction_ids: ids, failed, ..BlockSeen::default() }))
    }

    /// Returns an error if the node shows its newest final block, but not block 1.
    pub(super) async fn missing_first_block(&self) -> Option<ClientError> {
        let newest = self.heights().await.ok().filter(|heights| heights.last_final > 1)?.last_final;
        self.block(newest, BARE).await.ok()?;
        let error = self.block(1, BARE).await.err()?;
        let (call, cause) = match error {
            ClientError::Refused { call, message, .. } => (call, message.to_string()),
            ClientError::Unusable { call, what, .. } => (call, what),
            _ => return None,
        };
        let node = self.name().to_owned();
        matches!(call, "block.get" | "block.id").then_some(ClientError::NoFirstBlock { node, call, cause })
    }

    /// Returns the indexes of the failed transactions in a block that has `count` transactions.
    async fn failed(&self, count: usize, with: With<'_>) -> Result<Vec<u32>, ClientError> {
        let expression = self.chain.expressions.results.as_ref().filter(|_| count > 0);
        let Some(expression) = expression else { return Ok(Vec::new()) };
        let (results, _) = self.read(expression, with, values::results).await?;
        if results.len() != count {
            let what = format!("it gives {} results for {count} transactions", results.len());
            let error = self.inconsistent(expression.field, what);
            // Neither pruning nor a late index explains too many results.
            if results.len() > count {
                *self.chain.unusable.lock() = Some(Complaint::of(&error));
            }
            return Err(error);
        }
        let success = self.chain.declaration.block.success.as_deref().unwrap_or("0");
        Ok((0..).zip(results).filter(|(_, result)| result != success).map(|(index, _)| index).collect())
    }

    /// Returns the error for answers that contradict each other, such as a block that is not the parent of
    /// the next one, or two blocks with the same id.
    pub(super) fn inconsistent(&self, field: &'static str, what: String) -> ClientError {
        ClientError::Unusable { node: self.name().to_owned(), call: field, what }
    }
}

/// The blocks that a node has had above its final one.
#[derive(Default)]
pub(super) struct Branches {
    /// The node's best branch at the last read, starting at the final block.
    best: BTreeMap<u64, Id>,
    /// The blocks of all branches, including those that have lost.
    all: BTreeMap<(u64, Id), MinedBlock>,
}

impl Branches {
    pub fn newest(&self) -> u64 {
        self.best.last_key_value().map_or(0, |(height, _)| *height)
    }

    pub fn id_at(&self, height: u64) -> Option<Id> {
        self.best.get(&height).copied()
    }

    /// Reads the node's branch from its tip down to a known block, or to its `oldest` one. If the branch changes
    /// during the read, the result is discarded.
    pub async fn update(&mut self, node: &Node, heights: Heights, oldest: u64) -> Result<(), ClientError> {
        let lowest = heights.last_final.max(heights.newest.saturating_sub(MAX_UNFINAL)).max(oldest);
        let mut read: Vec<Block> = Vec::new();
        for height in (lowest..=heights.newest).rev() {
            let block = node.block(height, BARE).await?;
            if read.last().and_then(|child| child.parent).is_some_and(|parent| parent != block.seen.id) {
                return Err(node.inconsistent(
                    "block.parent",
                    format!("the parent of block {} is not block {height}", height + 1),
                ));
            }
            let is_known = self.id_at(height) == Some(block.seen.id) && self.best.contains_key(&lowest);
            read.push(block);
            if is_known {
                break;
            }
        }
        if let [tip, _, ..] = &read[..]
            && tip.parent.is_none()
            && node.block(tip.seen.height, BARE).await?.seen.id != tip.seen.id
        {
            return Err(node.inconsistent(
                "block.id",
                format!("block {} has a different id on each read", tip.seen.height),
            ));
        }
        self.best.retain(|height, _| (lowest..=heights.newest).contains(height));
        self.all.retain(|(height, _), _| *height > heights.last_final);
        for Block { seen, .. } in read.into_iter().rev() {
            let BlockSeen { height, id, transactions, .. } = seen;
            self.best.insert(height, id);
            if height > heights.last_final {
                let parent = self.id_at(height - 1).unwrap_or(GENESIS);
                self.all.insert(
                    (height, id),
                    MinedBlock { height, id, parent, miner: String::new(), transactions },
                );
            }
        }
        while self.all.len() > 4 * MAX_UNFINAL as usize {
            self.all.pop_first();
        }
        Ok(())
    }

    pub fn state(&self) -> ConsensusState {
        let tip = self.best.last_key_value().map(|(_, id)| *id);
        ConsensusState { unfinal: self.all.values().cloned().collect(), tip, ..ConsensusState::default() }
    }
}
