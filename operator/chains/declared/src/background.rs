//! The calls from a Chain's `background` that its testnet asks for.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use minijinja::Value;
use netsplit_chain_api::{ArtifactsError, Background, BackgroundCaller, ClientError, Network};

use crate::{
    Declared, Shared,
    language::Expression,
    node::{Node, With, unique},
};

const ADDRESS: &str = "address";
const TRANSACTION: &str = "transaction";
const DISPOSABLE_HEIGHT: &str = "disposableHeight";
/// The variables of a call, in addition to the testnet's.
pub(crate) const VARIABLES: [&str; 5] = ["unique", "sequence", ADDRESS, TRANSACTION, DISPOSABLE_HEIGHT];
/// The time limit of one call, which may rewrite a database.
const LIMIT: Duration = Duration::from_secs(30);

struct Caller {
    name: String,
    nodes: BTreeMap<usize, Arc<Node>>,
    sequence: AtomicU64,
    /// The highest `disposableHeight` with which a call has succeeded. Nodes may refuse to discard a block twice.
    disposed_height: AtomicU64,
}

#[async_trait]
impl BackgroundCaller for Caller {
    async fn call(&self, node: usize, disposable_height: u64) -> Option<Result<(), ClientError>> {
        let node = self.nodes.get(&node)?;
        let expression = &node.chain.expressions.background[&self.name];
        if expression.uses(DISPOSABLE_HEIGHT)
            && disposable_height <= self.disposed_height.load(Ordering::Relaxed)
        {
            return None;
        }
        let mut own = vec![("unique", unique()), (DISPOSABLE_HEIGHT, Value::from(disposable_height))];
        if expression.uses(ADDRESS) {
            own.push((ADDRESS, node.chain.wallet()?.active_address(node.index)?.into()));
        }
        if expression.uses(TRANSACTION) {
            own.push((TRANSACTION, node.chain.wallet()?.next_transfer(node.index)?.into()));
        }
        own.push(("sequence", self.sequence.fetch_add(1, Ordering::Relaxed).into()));
        let ended = node.run(expression, With { own: &own, limit: LIMIT, ..With::default() }).await;
        Some(ended.map(|_| {
            self.disposed_height.fetch_max(disposable_height, Ordering::Relaxed);
        }))
    }
}

impl Shared {
    /// Returns the calls of this Chain that the testnet asks for, each with its name and its interval.
    fn requested_calls(&self) -> impl Iterator<Item = (&String, Duration, &Expression)> {
        self.plan.background.iter().filter_map(|request| {
            let every = request.every.unwrap_or(self.declaration.background.get(&request.name)?.every);
            Some((&request.name, every, self.expressions.background.get(&request.name)?))
        })
    }
}

impl Declared {
    pub(crate) fn background(&self, network: &Network) -> Vec<Background> {
        let mut all = Vec::new();
        for chain in self.chains() {
            for (name, every, expression) in chain.requested_calls() {
                let caller = Caller {
                    name: name.clone(),
                    nodes: chain.members.iter().map(|index| (*index, self.node(*index, network))).collect(),
                    sequence: AtomicU64::new(0),
                    disposed_height: AtomicU64::new(0),
                };
                all.push(Background {
                    name: name.clone(),
                    every,
                    nodes: chain.members.clone(),
                    removes_blocks: expression.uses(DISPOSABLE_HEIGHT),
                    caller: Arc::new(caller),
                });
            }
        }
        all.extend(self.emptying(network));
        all
    }

    /// Refuses a requested call that could never be made, or whose effect would look like a fault of the node.
    pub(crate) fn validate_background(&self) -> Result<(), ArtifactsError> {
        for chain in self.chains() {
            let has_signed_load = chain.wallet().is_some() && chain.plan.load.is_some();
            for (name, _, expression) in chain.requested_calls() {
                let problem = if (expression.uses(ADDRESS) || expression.uses(TRANSACTION))
                    && !has_signed_load
                {
                    "uses the accounts of a signed load: add `load` to the Testnet, or remove the call"
                } else if expression.uses(DISPOSABLE_HEIGHT) && chain.expressions.lowest_height.is_none() {
                    "removes blocks: add `lowestHeight` to the Chain"
                } else {
                    continue;
                };
                return Err(ArtifactsError::Declared {
                    place: format!("Testnet/{}: spec.background", chain.plan.name),
                    problem: format!("`{name}` {problem}"),
                });
            }
        }
        Ok(())
    }
}
