//! The variables that describe a testnet to templates and expressions. `docs/reference/chain.md` lists them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use minijinja::{Value, value::Object};
use netsplit_chain_api::NodeHost;
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::Declaration;

use crate::keys;

type Map = BTreeMap<String, Value>;

/// The names that every template and expression may use.
pub(crate) const GLOBALS: [&str; 9] =
    ["testnet", "seed", "nodes", "validators", "ports", "blockMs", "blockSeconds", "timeouts", "farthestMs"];

#[derive(Clone, Debug)]
pub(crate) struct Variables {
    globals: Arc<Map>,
    nodes: Arc<[Value]>,
}

impl Variables {
    /// Builds the variables of a testnet. `hosts` has one entry per node.
    pub fn of(chain: &Declaration, plan: &TestnetPlan, hosts: Option<&[NodeHost]>) -> Self {
        let own = |node: &PlannedNode| fields(chain, plan, node, hosts.map(|hosts| &hosts[node.index]));
        let own: Vec<Map> = plan.nodes.iter().map(own).collect();
        // A neighbour does not list its own neighbours, because values cannot form a cycle.
        let peers: Vec<Value> = own.iter().cloned().map(Value::from_object).collect();
        let with_peers = |(node, mut fields): (&PlannedNode, Map)| {
            let of = |index: &usize| peers[*index].clone();
            let earlier = node.peers.iter().filter(|peer| **peer < node.index);
            fields.insert("dials".to_owned(), earlier.map(of).collect::<Vec<_>>().into());
            fields.insert("neighbours".to_owned(), node.peers.iter().map(of).collect::<Vec<_>>().into());
            Value::from_object(fields)
        };
        let nodes: Vec<Value> = plan.nodes.iter().zip(own).map(with_peers).collect();
        let millis = |time: Duration| time.as_millis() as u64;
        let timeouts = [
            ("proposeMs", plan.timeouts.propose),
            ("prevoteMs", plan.timeouts.prevote),
            ("precommitMs", plan.timeouts.precommit),
        ];
        let ports = [
            ("peer", Value::from(chain.ports.peer.iter().map(|port| port.number).collect::<Vec<_>>())),
            ("api", chain.ports.api.into()),
            ("metrics", chain.ports.metrics.into()),
        ];
        let values: [Value; GLOBALS.len()] = [
            plan.name.as_str().into(),
            plan.seed.into(),
            nodes.clone().into(),
            plan.validators().map(|node| nodes[node.index].clone()).collect::<Vec<_>>().into(),
            Value::from_pairs(ports),
            millis(plan.block_time).into(),
            millis(plan.block_time).div_ceil(1_000).into(),
            Value::from_pairs(timeouts.map(|(name, time)| (name, time.map(millis)))),
            millis(plan.farthest()).into(),
        ];
        let globals = GLOBALS.map(str::to_owned).into_iter().zip(values).collect();
        Self { globals: Arc::new(globals), nodes: nodes.into() }
    }

    pub fn node(&self, index: usize) -> Value {
        self.nodes[index].clone()
    }

    /// Returns the scope of one evaluation. It contains the global variables, `further`, and `node` if a node
    /// is given.
    pub fn scope(&self, node: Option<usize>, further: &[(&'static str, Value)]) -> Value {
        let mut own = further.to_vec();
        own.extend(node.map(|index| ("node", self.node(index))));
        Value::from_object(Scope { globals: Arc::clone(&self.globals), own })
    }
}

fn fields(chain: &Declaration, plan: &TestnetPlan, node: &PlannedNode, host: Option<&NodeHost>) -> Map {
    let key = |(name, kind): (&String, &_)| {
        (name.clone(), keys::derive(plan.seed, &chain.name, name, *kind, &node.name))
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
#[derive(Debug)]
struct Scope {
    globals: Arc<Map>,
    own: Vec<(&'static str, Value)>,
}

impl Object for Scope {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let name = key.as_str()?;
        let own = self.own.iter().find(|(one, _)| *one == name).map(|(_, value)| value);
        own.or_else(|| self.globals.get(name)).cloned()
    }
}
