//! A chain that the user declares in YAML. It works with any node that has an HTTP API.
//!
//! Templates produce a node's files and commands, and expressions read its blocks. Both are written in
//! MiniJinja. This crate does not run any command itself, but passes the commands to a backend. An expression
//! can reach only the node for which it is evaluated.
//!
//! # Where to change what
//!
//! * `variables.rs` and `language/` define what templates and expressions can use.
//! * `language/rewrite.rs`, `language/fields.rs`, `language/signatures.rs` and `language/numbers.rs` handle
//!   missing fields, known names and exact numbers in expressions.
//! * `memory.rs`, `language/worker` and `language/inline.rs` limit the memory of an evaluation.
//! * `node/client.rs` polls the nodes.
//! * `transfers.rs` and `node/cosmos.rs` sign and submit the transfers of a signed load.
//! * `node/misbehaviour.rs` reads the evidence in a block.
//! * `node/history.rs` reads blocks again for the final audit.
//!
//! The fields of a Chain are defined in `operator/spec/src/declaration.rs`. If you change them, update
//! `docs/reference/chain.md`.

mod ceremony;
mod hooks;
mod images;
mod keys;
mod language;
mod launch;
mod memory;
mod node;
mod patches;
mod ports;
mod stake;
mod tls;
mod topology;
mod transfers;
mod variables;

use std::{collections::HashMap, sync::Arc};

use netsplit_chain_api::{
    ArtifactsError, Chain, ChainClient, Complaint, Extras, Inspector, LoadSource, Network,
};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::Declaration;
use parking_lot::Mutex;

use self::{
    hooks::Hooks,
    language::{Evaluator, Expressions, Templates},
    node::{Client, Misbehaviour, Node, Nodes},
    transfers::Wallet,
    variables::Variables,
};
pub use self::{
    language::worker::{WORKER_COMMAND, run_worker, use_workers},
    memory::fit_into_memory,
    node::{Exchange, Rpc, Step, Trace},
};

/// A declared chain, for one testnet.
#[derive(Clone)]
pub struct Declared(Arc<Shared>);

struct Shared {
    declaration: Arc<Declaration>,
    plan: TestnetPlan,
    expressions: Expressions,
    evaluator: Evaluator,
    memory: memory::Account,
    /// The testnet's variables, without the nodes' addresses, which are not known yet.
    variables: Variables,
    /// The accounts of the load, if the Chain has `transfers`.
    wallet: Option<Wallet>,
    /// The value that `identity` must have, for each node.
    expected: Vec<Option<String>>,
    /// The names of the nodes that have reported their identities, by identity.
    names: Mutex<HashMap<String, String>>,
    /// The latest error that shows that `send`, `block.results` or a hook is declared incorrectly.
    unusable: Mutex<Option<Complaint>>,
    /// See [`netsplit_chain_api::LifecycleHooks::load_complaint`].
    load_complaint: Mutex<Option<Complaint>>,
    misbehaviour: Option<Misbehaviour>,
    /// The chain's height after `prepare`. It is `None` while `prepare` runs, and 0 if it does not run at
    /// all.
    prepared_height: Mutex<Option<u64>>,
    trace: Option<Trace>,
}

impl std::fmt::Debug for Declared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Declared").field(&self.0.declaration.name).finish()
    }
}

impl Declared {
    /// Compiles the Chain's expressions, and fails if one is invalid. `trace` is called for each evaluation.
    pub fn new(plan: &TestnetPlan, trace: Option<Trace>) -> Result<Self, ArtifactsError> {
        let unknown = || ArtifactsError::UnknownChain(plan.chain.as_str().to_owned());
        let declaration = plan.declaration.clone().ok_or_else(unknown)?;
        let expressions = Expressions::of(&declaration)?;
        let variables = Variables::of(&declaration, plan, None);
        let templates = Templates::new(&declaration);
        let expected = |node: &PlannedNode| {
            let Some(expression) = &expressions.expected_identity else { return Ok(None) };
            let value = templates.value(expression, &variables.scope(Some(node.index), &[]))?;
            Ok(Some(node::abbreviate(value.to_string())))
        };
        let expected = plan.nodes.iter().map(expected).collect::<Result<_, ArtifactsError>>()?;
        let wallet = Wallet::of(&declaration, plan, &variables)?;
        let misbehaviour = Misbehaviour::of(&declaration, plan, &variables)?;
        let names = Mutex::default();
        Ok(Self(Arc::new(Shared {
            declaration,
            plan: plan.clone(),
            expressions,
            evaluator: Evaluator::default(),
            memory: memory::Account::default(),
            variables,
            wallet,
            expected,
            names,
            load_complaint: Mutex::default(),
            misbehaviour,
            unusable: Mutex::default(),
            prepared_height: Mutex::new(Some(0)),
            trace,
        })))
    }

    /// Returns an inspector like [`Chain::inspector`]. If `rpc` is given, it answers the `rpc(...)` calls in
    /// place of JSON-RPC.
    pub fn inspector_with(&self, network: &Network, rpc: Option<&Arc<dyn Rpc>>) -> Arc<dyn Inspector> {
        let node = |index| Node::new(Arc::clone(&self.0), index, network).with_rpc(rpc.cloned());
        Arc::new(Nodes((0..self.0.plan.nodes.len()).map(node).collect()))
    }

    fn node(&self, index: usize, network: &Network) -> Arc<Node> {
        Arc::new(Node::new(Arc::clone(&self.0), index, network))
    }

    fn load(&self, network: &Network) -> Result<Option<LoadSource>, ArtifactsError> {
        let Shared { declaration, plan, expressions, variables, wallet, .. } = &*self.0;
        if expressions.send.is_none() && wallet.is_none() {
            return Ok(None);
        }
        let node = |index| Arc::new(Node::new(Arc::clone(&self.0), index, network).with_results());
        let nodes: Vec<_> = (0..plan.nodes.len()).map(node).collect();
        let mut senders = Vec::new();
        let templates = Templates::new(declaration);
        for (index, node) in nodes.iter().enumerate() {
            let chosen = expressions
                .senders
                .as_ref()
                .map(|chosen| templates.value(chosen, &variables.scope(Some(index), &[])));
            if chosen.transpose()?.is_none_or(|chosen| chosen.is_true()) {
                senders.push(Arc::clone(node));
            }
        }
        let followed = nodes.into_iter().map(|node| Arc::new(Client::of_final_blocks(node)) as _).collect();
        let accounts = netsplit_chain_api::load::account_count(plan);
        Ok(Some(if wallet.is_some() {
            let nodes = senders.into_iter().map(|node| node as _).collect();
            LoadSource::Sequenced { nodes, followed, accounts }
        } else {
            let senders = senders.into_iter().map(|node| node as _).collect();
            LoadSource::Sent { senders, followed, accounts, is_checked: declaration.signed }
        }))
    }
}

impl Chain for Declared {
    /// Fails for an unknown filter, test, function or argument anywhere in the Chain or in the templates of
    /// the testnet's groups, for a missing field in what can be evaluated without a node, and for a topology
    /// that the Chain would ignore.
    fn validate(&self) -> Result<(), ArtifactsError> {
        self.0.expressions.validate(&self.0.declaration, &self.0.variables, self.0.plan.nodes.len())?;
        self.validate_templates()?;
        self.validate_hooks()?;
        self.validate_stake()?;
        self.validate_topology()
    }

    fn client(&self, node: &str, network: &Network) -> Arc<dyn ChainClient> {
        let index = self.0.plan.node(node).expect("a client is made for a node of the plan").index;
        Arc::new(Client::with_branches(self.node(index, network)))
    }

    fn inspector(&self, _: &TestnetPlan, network: &Network) -> Result<Arc<dyn Inspector>, ArtifactsError> {
        Ok(self.inspector_with(network, None))
    }

    fn extras(&self, plan: &TestnetPlan, network: &Network) -> Result<Extras, ArtifactsError> {
        let nodes = (0..plan.nodes.len()).map(|index| self.node(index, network)).collect();
        let hooks = Arc::new(Hooks::new(Arc::clone(&self.0), nodes));
        Ok(Extras { load: self.load(network)?, hooks: Some(hooks), ..Extras::default() })
    }
}
