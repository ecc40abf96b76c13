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
//! * `implementations.rs` finds the Chain of each node, if groups name their own.
//! * `node/client.rs` polls the nodes, and `node/batch.rs` fetches many blocks in one request.
//! * `transfers.rs` and `node/sequenced.rs` sign and submit the transfers of a signed load.
//! * `join.rs` renders what a node gets after a `join`, and `background.rs` makes the background calls.
//! * `node/misbehaviour.rs` reads the evidence in a block.
//! * `node/history.rs` reads blocks again for the final audit.
//!
//! The fields of a Chain are defined in `operator/spec/src/declaration.rs`. If you change them, update
//! `docs/reference/chain.md`.

mod background;
mod ceremony;
mod genesis;
mod hooks;
mod images;
mod implementations;
mod join;
mod keys;
mod language;
mod launch;
mod memory;
mod node;
mod patches;
mod ports;
mod processes;
mod stake;
mod tls;
mod topology;
mod transfers;
mod variables;

use std::{
    collections::{BTreeMap, HashMap},
    ops::RangeInclusive,
    sync::{Arc, atomic::AtomicU64},
};

use netsplit_chain_api::{
    ArtifactsError, Chain, ChainClient, ClientError, Complaint, Extras, Inspector, LoadSource, Network,
};
use netsplit_plan::TestnetPlan;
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

/// The declared chains of one testnet: the Testnet's own Chain, and the others that its groups name.
#[derive(Clone)]
pub struct Declared(Arc<Shared>, Vec<Arc<Shared>>);

/// What the nodes of one Chain share. State that belongs to the whole testnet is behind an `Arc`, which all
/// of its Chains hold.
struct Shared {
    declaration: Arc<Declaration>,
    plan: TestnetPlan,
    /// The nodes that run this Chain, in ascending order.
    members: Vec<usize>,
    expressions: Expressions,
    group_versions: processes::GroupVersions,
    evaluator: Evaluator,
    memory: memory::Account,
    /// The testnet's variables, without the nodes' addresses, which are not known yet.
    variables: Variables,
    /// The accounts of the load, if the Chain has `transfers`.
    wallet: Option<Arc<Wallet>>,
    /// The value that `identity` must have, by the index of the node.
    expected: HashMap<usize, String>,
    /// The names of the nodes that have reported their identities, by identity.
    names: Arc<Mutex<HashMap<String, String>>>,
    /// The latest error that shows that `send`, `block.results` or a hook is declared incorrectly.
    unusable: Arc<Mutex<Option<Complaint>>>,
    /// See [`netsplit_chain_api::LifecycleHooks::load_complaint`].
    load_complaint: Arc<Mutex<Option<Complaint>>>,
    load_results: node::LoadResults,
    misbehaviour: Option<Misbehaviour>,
    /// The chain's height after `prepare`. It is `None` while `prepare` runs, and 0 if it does not run at
    /// all.
    prepared_height: Arc<Mutex<Option<u64>>>,
    /// The next value of the variable `sequence`.
    sequence: Arc<AtomicU64>,
    trace: Option<Trace>,
}

impl std::fmt::Debug for Declared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Declared").field(&self.0.declaration.name).finish()
    }
}

impl Shared {
    /// Compiles one Chain. `first` is the Testnet's Chain, unless that is the one to compile.
    fn new(
        declaration: Arc<Declaration>,
        plan: &TestnetPlan,
        first: Option<&Self>,
        trace: Option<Trace>,
    ) -> Result<Self, ArtifactsError> {
        let expressions = Expressions::of(&declaration)?;
        let group_versions = processes::group_versions(&declaration, plan)?;
        let variables = Variables::of(&declaration, plan, None);
        let members: Vec<usize> = plan.nodes_of(&declaration).map(|node| node.index).collect();
        let mut expected = HashMap::new();
        if let Some(expression) = &expressions.expected_identity {
            let templates = Templates::new(&declaration);
            for node in &members {
                let value = templates.value(expression, &variables.scope(Some(*node), &[]))?;
                expected.insert(*node, node::abbreviate(value.to_string()));
            }
        }
        let wallet = match first {
            Some(first) => first.wallet.clone(),
            None => Wallet::of(&declaration, plan, &variables)?.map(Arc::new),
        };
        let misbehaviour = Misbehaviour::of(&declaration, plan, &variables)?;
        Ok(Self {
            declaration,
            plan: plan.clone(),
            members,
            expressions,
            group_versions,
            evaluator: Evaluator::default(),
            memory: first.map_or_default(|first| first.memory.clone()),
            variables,
            wallet,
            expected,
            names: first.map_or_default(|first| Arc::clone(&first.names)),
            load_complaint: first.map_or_default(|first| Arc::clone(&first.load_complaint)),
            load_results: node::LoadResults::default(),
            misbehaviour,
            unusable: first.map_or_default(|first| Arc::clone(&first.unusable)),
            prepared_height: first
                .map_or_else(|| Arc::new(Mutex::new(Some(0))), |first| Arc::clone(&first.prepared_height)),
            sequence: first.map_or_default(|first| Arc::clone(&first.sequence)),
            trace,
        })
    }
}

impl Declared {
    /// Compiles the Chains' expressions, and fails if one is invalid. `trace` is called for each evaluation.
    pub fn new(plan: &TestnetPlan, trace: Option<Trace>) -> Result<Self, ArtifactsError> {
        let unknown = |chain: &netsplit_spec::Chain| ArtifactsError::UnknownChain(chain.as_str().to_owned());
        let declaration = plan.declaration.clone().ok_or_else(|| unknown(&plan.chain))?;
        let first = Shared::new(declaration, plan, None, trace)?;
        let mut others: Vec<Arc<Shared>> = Vec::new();
        for node in plan.nodes.iter().filter(|node| node.chain.is_some()) {
            let own = plan.declaration_of(node).ok_or_else(|| unknown(plan.chain_of(node)))?;
            if others.iter().all(|other| other.declaration.name != own.name) {
                others.push(Shared::new(Arc::clone(own), plan, Some(&first), first.trace.clone())?.into());
            }
        }
        Ok(Self(Arc::new(first), others))
    }

    /// Returns an inspector like [`Chain::inspector`]. If `rpc` is given, it answers the `rpc(...)` calls in
    /// place of JSON-RPC.
    pub fn inspector_with(&self, network: &Network, rpc: Option<&Arc<dyn Rpc>>) -> Arc<dyn Inspector> {
        let node = |index| Node::new(Arc::clone(self.chain_of(index)), index, network).with_rpc(rpc.cloned());
        Arc::new(Nodes((0..self.0.plan.nodes.len()).map(node).collect()))
    }

    /// Checks that `block.batch` and `block.get` give the same blocks at these heights, which must be final.
    /// Returns one result for each node.
    pub async fn check_batches(
        &self,
        network: &Network,
        heights: RangeInclusive<u64>,
    ) -> Vec<Result<(), ClientError>> {
        let nodes: Vec<_> = (0..self.0.plan.nodes.len()).map(|index| self.node(index, network)).collect();
        futures::future::join_all(nodes.iter().map(|node| node.check_batch(heights.clone()))).await
    }

    fn node(&self, index: usize, network: &Network) -> Arc<Node> {
        Arc::new(Node::new(Arc::clone(self.chain_of(index)), index, network))
    }

    fn load(&self, network: &Network) -> Result<Option<LoadSource>, ArtifactsError> {
        let Shared { plan, wallet, .. } = &*self.0;
        if !self.chains().any(|chain| chain.can_send()) {
            return Ok(None);
        }
        let node =
            |index| Arc::new(Node::new(Arc::clone(self.chain_of(index)), index, network).with_results());
        let nodes: Vec<_> = (0..plan.nodes.len()).map(node).collect();
        let senders: Vec<_> = self.senders()?.into_iter().map(|index| Arc::clone(&nodes[index])).collect();
        let followed = nodes.into_iter().map(|node| Arc::new(Client::of_final_blocks(node)) as _).collect();
        let accounts = netsplit_chain_api::load::account_count(plan);
        Ok(Some(if wallet.is_some() {
            let nodes = senders.into_iter().map(|node| node as _).collect();
            LoadSource::Sequenced { nodes, followed, accounts }
        } else {
            let senders = senders.into_iter().map(|node| node as _).collect();
            let is_checked = self.chains().all(|chain| chain.declaration.signed || !chain.can_send());
            LoadSource::Sent { senders, followed, accounts, is_checked }
        }))
    }
}

impl Chain for Declared {
    /// Fails for an unknown filter, test, function or argument anywhere in the Chain or in the templates of
    /// the testnet's groups, for a missing field in what can be evaluated without a node, and for a topology
    /// that the Chain would ignore.
    fn validate(&self) -> Result<(), ArtifactsError> {
        for chain in self.chains() {
            chain.expressions.validate(&chain.declaration, &chain.variables, &chain.members)?;
            for version in chain.group_versions.values().flat_map(BTreeMap::values) {
                version.validate().map_err(|problem| version.error(problem))?;
            }
        }
        self.validate_templates()?;
        self.start_within()?;
        self.notes()?;
        self.validate_hooks()?;
        self.validate_joins()?;
        self.validate_background()?;
        self.validate_stake()?;
        self.validate_topology()
    }

    fn start_within(&self) -> Result<Option<std::time::Duration>, ArtifactsError> {
        genesis::start_within(&self.0)
    }

    fn notes(&self) -> Result<Vec<String>, ArtifactsError> {
        let note = |chain: &Arc<Shared>| {
            let Shared { declaration, variables, .. } = &**chain;
            let templates = Templates::validating(declaration);
            images::optional_text(
                "note",
                declaration.note.as_deref(),
                &templates,
                &variables.scope(None, &[]),
            )
        };
        self.chains().map(note).filter_map(Result::transpose).collect()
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
        Ok(Extras {
            load: self.load(network)?,
            hooks: Some(hooks),
            joining: self.joining(network)?,
            background: self.background(network),
            ..Extras::default()
        })
    }
}
