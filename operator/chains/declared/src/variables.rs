//! The variables that describe a testnet to templates and expressions. `docs/reference/chain.md` lists them.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc, time::Duration};

use borsh::{BorshDeserialize, BorshSerialize};
use minijinja::{Value, value::Object};
use netsplit_chain_api::NodeHost;
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{Declaration, ParameterValue, Role, Software};

use crate::{keys, language::worker::Data};

type Map = BTreeMap<String, Value>;

pub(crate) const PARAMETERS: &str = "parameters";
/// The names that every template and expression may use.
pub(crate) const GLOBALS: [&str; 11] = [
    "testnet",
    "seed",
    "nodes",
    "validators",
    "ports",
    "blockMs",
    "blockSeconds",
    "timeouts",
    "farthestMs",
    "background",
    PARAMETERS,
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(Arc<Linked>);

/// The variables in the form that is sent to a worker. Nodes refer to each other by index here, because
/// encoding a copy of each neighbour would take quadratic space.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Source {
    /// The global variables, except for the lists of nodes.
    globals: Vec<(String, Data)>,
    nodes: Vec<NodeSource>,
    validators: Vec<usize>,
    /// The different values of `parameters` among the nodes. One of them may contain a whole genesis.
    parameters: Vec<Data>,
    /// The nodes that run the Chain to which these variables belong, in ascending order.
    members: Vec<usize>,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
struct NodeSource {
    fields: Vec<(String, Data)>,
    peers: Vec<usize>,
    /// An index into [`Source::parameters`].
    parameters: usize,
}

#[derive(Clone, Debug, Default)]
struct Linked {
    source: Source,
    globals: Map,
    nodes: Vec<Value>,
}

impl From<Source> for Variables {
    fn from(source: Source) -> Self {
        let map = |pairs: &[(String, Data)]| -> Map {
            pairs.iter().map(|(name, value)| (name.clone(), value.0.clone())).collect()
        };
        let fields_of = |node: &NodeSource| {
            let mut fields = map(&node.fields);
            fields
                .entry(PARAMETERS.to_owned())
                .or_insert_with(|| source.parameters[node.parameters].0.clone());
            fields
        };
        // A neighbour does not list its own neighbours, because values cannot form a cycle.
        let peers: Vec<Value> = source.nodes.iter().map(|node| Value::from_object(fields_of(node))).collect();
        let with_peers = |(index, node): (usize, &NodeSource)| {
            let of = |peer: &usize| peers[*peer].clone();
            let earlier = node.peers.iter().filter(|peer| **peer < index);
            let mut fields = fields_of(node);
            fields.insert("dials".to_owned(), earlier.map(of).collect::<Vec<_>>().into());
            fields.insert("neighbours".to_owned(), node.peers.iter().map(of).collect::<Vec<_>>().into());
            Value::from_object(fields)
        };
        let nodes: Vec<Value> = source.nodes.iter().enumerate().map(with_peers).collect();
        let validators: Vec<Value> = source.validators.iter().map(|index| nodes[*index].clone()).collect();
        let mut globals = map(&source.globals);
        globals.insert("nodes".to_owned(), nodes.clone().into());
        globals.insert("validators".to_owned(), validators.into());
        Self(Arc::new(Linked { source, globals, nodes }))
    }
}

impl Variables {
    /// Builds the variables of a testnet. `hosts` has one entry per node.
    pub fn of(chain: &Declaration, plan: &TestnetPlan, hosts: Option<&[NodeHost]>) -> Self {
        let mut sets: Vec<&Arc<BTreeMap<String, ParameterValue>>> = Vec::new();
        let mut nodes = Vec::new();
        for node in &plan.nodes {
            let parameters = sets.iter().position(|set| **set == node.parameters).unwrap_or_else(|| {
                sets.push(&node.parameters);
                sets.len() - 1
            });
            let fields = fields(chain, plan, node, hosts.map(|hosts| &hosts[node.index]));
            let fields = fields.into_iter().map(|(name, value)| (name, Data(value))).collect();
            nodes.push(NodeSource { fields, peers: node.peers.clone(), parameters });
        }
        let millis = |time: Duration| time.as_millis() as u64;
        let timeouts = [
            ("proposeMs", plan.timeouts.propose),
            ("prevoteMs", plan.timeouts.prevote),
            ("precommitMs", plan.timeouts.precommit),
        ];
        // This is the first node of `Testnet::leading_group`.
        let leading = plan.nodes_of(chain).min_by_key(|node| node.role != Role::Validator);
        let globals: [(&str, Value); GLOBALS.len() - 2] = [
            ("testnet", plan.name.as_str().into()),
            ("seed", plan.seed.into()),
            ("ports", crate::ports::variable(chain)),
            ("blockMs", millis(plan.block_time).into()),
            ("blockSeconds", millis(plan.block_time).div_ceil(1_000).into()),
            ("timeouts", Value::from_pairs(timeouts.map(|(name, time)| (name, time.map(millis))))),
            ("farthestMs", millis(plan.farthest()).into()),
            (
                "background",
                plan.background.iter().map(|request| request.name.clone()).collect::<Vec<_>>().into(),
            ),
            (
                PARAMETERS,
                leading.map_or_else(|| parameters(&BTreeMap::new()), |node| parameters(&node.parameters)),
            ),
        ];
        // This is not among `GLOBALS`, because only a Chain with `start` has it.
        let genesis = crate::genesis::time(plan).map(|time| (crate::genesis::VARIABLE, time.into()));
        let globals = globals.into_iter().chain(genesis);
        Self::from(Source {
            globals: globals.map(|(name, value)| (name.to_owned(), Data(value))).collect(),
            nodes,
            validators: plan.validators().map(|node| node.index).collect(),
            parameters: sets.into_iter().map(|set| Data(parameters(set))).collect(),
            members: plan.nodes_of(chain).map(|node| node.index).collect(),
        })
    }

    /// Returns these variables with the `ports`, `parameters` and members of another Chain's variables.
    pub fn for_chain(&self, other: &Self) -> Self {
        let mut variables = self.clone();
        if self.0.source.members != other.0.source.members {
            Arc::make_mut(&mut variables.0).source.members.clone_from(&other.0.source.members);
        }
        for (n, (name, value)) in other.0.source.globals.iter().enumerate() {
            if ["ports", PARAMETERS].contains(&name.as_str()) && self.0.globals[name] != value.0 {
                let linked = Arc::make_mut(&mut variables.0);
                linked.globals.insert(name.clone(), value.0.clone());
                linked.source.globals[n].1 = value.clone();
            }
        }
        variables
    }

    pub fn source(&self) -> &Source {
        &self.0.source
    }

    /// Adds `loadAccounts`. Only templates get it, because the list is long and takes time to derive.
    pub fn with_load_accounts(mut self, accounts: Value) -> Self {
        const NAME: &str = "loadAccounts";
        let linked = Arc::make_mut(&mut self.0);
        linked.globals.insert(NAME.to_owned(), accounts.clone());
        linked.source.globals.push((NAME.to_owned(), Data(accounts)));
        self
    }

    pub fn node(&self, index: usize) -> Value {
        self.0.nodes[index].clone()
    }

    /// Returns the value of `parameters` for a node. A node of another Chain has other parameters, so it gets the
    /// global value.
    pub fn parameters(&self, node: usize) -> Value {
        let source = &self.0.source;
        if source.members.binary_search(&node).is_ok() {
            source.parameters[source.nodes[node].parameters].0.clone()
        } else {
            self.0.globals[PARAMETERS].clone()
        }
    }

    /// Returns whether the Chain's nodes have different parameters.
    pub fn has_group_parameters(&self) -> bool {
        let source = &self.0.source;
        source
            .members
            .windows(2)
            .any(|pair| source.nodes[pair[0]].parameters != source.nodes[pair[1]].parameters)
    }

    /// Returns the scope of one evaluation. It contains the global variables, `further`, and `node` if a node
    /// is given.
    pub fn scope(&self, node: Option<usize>, further: &[(&'static str, Value)]) -> Scope {
        let own = further.iter().map(|(name, value)| (Cow::Borrowed(*name), value.clone())).collect();
        Scope { variables: self.clone(), node, own }
    }
}

fn parameters(values: &BTreeMap<String, ParameterValue>) -> Value {
    Value::from_pairs(values.iter().map(|(name, value)| (name.as_str(), parameter(value))))
}

fn parameter(value: &ParameterValue) -> Value {
    match value {
        ParameterValue::Boolean(value) => (*value).into(),
        ParameterValue::Integer(number) => (*number).into(),
        ParameterValue::String(text) => text.as_str().into(),
        // A testnet with such a value does not pass validation.
        ParameterValue::Unread { .. } => Value::UNDEFINED,
    }
}

fn fields(chain: &Declaration, plan: &TestnetPlan, node: &PlannedNode, host: Option<&NodeHost>) -> Map {
    let key = |(name, kind): (&String, &_)| {
        (name.clone(), keys::derive(plan.seed, plan.chain.as_str(), name, *kind, &node.name))
    };
    let mut all: Map = chain.keys.iter().map(key).collect();
    let mut own = vec![
        ("keys", Value::from_object(all.clone())),
        ("name", node.name.as_str().into()),
        ("group", node.group.as_str().into()),
        ("role", node.role.as_str().into()),
        ("region", node.region.clone().into()),
        ("index", node.index.into()),
        ("ordinal", node.ordinal.into()),
    ];
    // A key with one of these names takes precedence, because stored Chains may read it as `node.NAME`.
    all.entry("chain".to_owned()).or_insert_with(|| plan.chain_of(node).as_str().into());
    let Software { program, args, env, files, patches, .. } = &*node.software;
    let is_plain =
        program.is_none() && args.is_empty() && env.is_empty() && files.is_empty() && patches.is_empty();
    let is_replacement = |entry: &netsplit_spec::ActiveEntry| {
        let of_chain = &plan.declaration_of(node).map_or(chain, Arc::as_ref).sidecars;
        entry.is_of_group && of_chain.iter().any(|replaced| replaced.name == entry.written.name)
    };
    let is_customized = !is_plain || node.processes.entries().any(is_replacement);
    all.entry("customized".to_owned()).or_insert_with(|| is_customized.into());
    all.entry("ports".to_owned())
        .or_insert_with(|| crate::ports::variable(plan.declaration_of(node).map_or(chain, Arc::as_ref)));
    own.extend(chain.staked.then(|| ("stake", crate::stake::of(node).into())));
    if let Some(NodeHost { host, bind, folder, .. }) = host {
        own.push(("host", host.as_str().into()));
        own.push(("bind", bind.to_string().into()));
        own.push(("folder", folder.display().to_string().into()));
        own.extend(host.parse::<std::net::IpAddr>().is_ok().then(|| ("ip", host.as_str().into())));
    }
    all.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
    all
}

/// The variables of one evaluation. A scope is created for every evaluation, so it shares the map of globals
/// instead of copying it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub variables: Variables,
    pub node: Option<usize>,
    pub own: Vec<(Cow<'static, str>, Value)>,
}

impl Object for Scope {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let name = key.as_str()?;
        if name == "node" {
            return self.node.map(|index| self.variables.node(index));
        }
        if let Some(node) = self.node.filter(|_| name == PARAMETERS) {
            return Some(self.variables.parameters(node));
        }
        let own = self.own.iter().find(|(one, _)| *one == name).map(|(_, value)| value);
        own.or_else(|| self.variables.0.globals.get(name)).cloned()
    }
}
