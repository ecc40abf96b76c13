//! Turns a testnet's spec into the plan of its nodes.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use netsplit_spec::{
    BaseLinks, Chain, Conduct, Consensus, Declaration, Discovery, Load, NodeIndex, ParameterValue, Processes,
    Retention, Role, Software, Testnet, Timeouts, Topology, units,
};
use serde::{Deserialize, Serialize};

/// What a backend and a chain need to create a testnet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TestnetPlan {
    pub name: String,
    pub chain: Chain,
    /// The declaration of the chain, or `None` if the chain is built in.
    #[serde(skip)]
    pub declaration: Option<Arc<Declaration>>,
    /// The value of the Chain's `finalityBlocks`.
    #[serde(skip)]
    pub finality_blocks: Option<u32>,
    /// The folder against which the relative paths of the groups' programs are resolved.
    #[serde(skip)]
    pub folder: Option<PathBuf>,
    /// The genesis that the testnet's owner has chosen, if the Chain has `start`. Without it, templates get a
    /// sample time.
    #[serde(skip)]
    pub genesis: Option<crate::Genesis>,
    /// The seed of all randomness, keys included.
    pub seed: u64,
    #[serde(with = "units::serde_duration")]
    pub block_time: Duration,
    #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
    pub timeouts: Timeouts,
    /// The consensus, or `None` for `bft`, which `block_time` and `timeouts` describe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consensus: Option<Consensus>,
    pub topology: Topology,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<Discovery>,
    /// The seeds of `discovery`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seed_nodes: Vec<NodeIndex>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links: Option<BaseLinks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Load>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub background: Vec<netsplit_spec::BackgroundRequest>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_lag: Option<u64>,
    /// The revision of the built-in chain's rules, or `None` for the newest one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<netsplit_spec::FileLimits>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dandelion: bool,
    /// The nodes, ordered so that `nodes[i].index == i`.
    pub nodes: Vec<PlannedNode>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlannedNode {
    /// The name in the form `group-ordinal`, which is unique in the testnet.
    pub name: String,
    pub group: String,
    pub role: Role,
    #[serde(flatten)]
    pub conduct: Conduct,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stake: Option<u32>,
    /// A miner's hash rate, in millionths.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_rate: Option<u32>,
    /// The Chain that its group names, unless that is the Testnet's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain: Option<Chain>,
    /// The declaration of `chain`. See [`TestnetPlan::declaration_of`].
    #[serde(skip)]
    pub declaration: Option<Arc<Declaration>>,
    /// The value of each parameter of its Chain.
    #[serde(skip)]
    pub parameters: Arc<BTreeMap<String, ParameterValue>>,
    /// What its group adds to the chain's command and files.
    #[serde(skip)]
    pub software: Arc<Software>,
    /// The entries of `sidecars` that apply to it, from both its Chain and its group.
    #[serde(skip)]
    pub processes: Arc<Processes>,
    /// The node's index in its group.
    pub ordinal: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The node's index in the testnet.
    pub index: NodeIndex,
    /// The node's neighbours, in ascending order. The relation is symmetric.
    pub peers: Vec<NodeIndex>,
}

impl PlannedNode {
    pub fn is_honest(&self) -> bool {
        self.conduct.byzantine.is_none()
    }

    /// Returns whether the node is honest and has whole blocks, so that it relays what it receives.
    pub fn serves_honestly(&self) -> bool {
        self.is_honest() && self.role != Role::Light
    }
}

impl TestnetPlan {
    /// Returns how long a transaction usually takes to become final.
    pub fn time_to_finality(&self) -> Duration {
        if let Some(blocks) = self.finality_blocks {
            return self.block_time * (blocks + 1);
        }
        match self.consensus {
            Some(Consensus::Pow { final_depth, .. }) => self.block_time * (final_depth + 1),
            _ => self.block_time * (self.declared_depth() + 1),
        }
    }

    /// Returns how many blocks must follow a block of a declared chain before it is final.
    pub fn declared_depth(&self) -> u32 {
        self.declaration.as_ref().map_or(0, |chain| chain.finality.depth(self.validators().count()))
    }

    /// Returns the longest time that a packet takes from one node to another, as long as no fault slows it
    /// down.
    pub fn farthest(&self) -> Duration {
        let Some(base) = &self.links else { return Duration::ZERO };
        let regions: std::collections::BTreeSet<&str> =
            self.nodes.iter().filter_map(|node| node.region.as_deref()).collect();
        let rows = base.rows();
        let used =
            rows.iter().filter(|row| [&row.from, &row.to].iter().all(|end| regions.contains(end.as_str())));
        let latencies = used.map(|row| row.links.latency).chain([base.links.latency]);
        latencies.flatten().max().unwrap_or_default() + base.links.jitter.unwrap_or_default()
    }

    /// Returns the neighbours of each node, or nothing if every node can connect to every other.
    pub fn fixed_neighbours(&self) -> Vec<Vec<NodeIndex>> {
        if self.discovery.is_some() || self.topology == Topology::Mesh {
            return Vec::new();
        }
        self.nodes.iter().map(|node| node.peers.clone()).collect()
    }

    /// Returns the number of sessions that a node should have. With discovery, this is a minimum.
    pub fn wanted_peers(&self, node: NodeIndex) -> usize {
        match &self.discovery {
            None => self.nodes[node].peers.len(),
            Some(discovery) if discovery.finds_only_seeds() => {
                self.seed_nodes.len().min(discovery.outbound as usize)
            }
            Some(discovery) => discovery.outbound as usize,
        }
        .min(self.nodes.len() - 1)
    }

    /// Sets the genesis time that a running testnet reports, which is 0 if it has none.
    #[must_use]
    pub fn with_genesis_time(self, time: u64) -> Self {
        Self { genesis: (time > 0).then(|| crate::Genesis::at(time)), ..self }
    }

    /// Adapts the plan for pods, or for images on one machine. If a group has both an image and a program, it
    /// runs the chain's own program from that image, unless its overlay puts that program there.
    #[must_use]
    pub fn in_pods(mut self) -> Self {
        let is_for_host = |node: &&mut PlannedNode| {
            let own = &node.software;
            let Some(program) = own.program.as_deref().filter(|_| own.image.is_some()) else { return false };
            !own.overlay.keys().any(|path| path == program || path.rsplit('/').next() == Some(program))
        };
        for node in self.nodes.iter_mut().filter(is_for_host) {
            Arc::make_mut(&mut node.software).program = None;
        }
        self
    }

    /// Returns the chain that a node runs.
    pub fn chain_of<'a>(&'a self, node: &'a PlannedNode) -> &'a Chain {
        node.chain.as_ref().unwrap_or(&self.chain)
    }

    /// Returns whether the Chain of every node has `losesRecentBlocks`.
    pub fn loses_recent_blocks(&self) -> bool {
        self.nodes.iter().all(|node| self.declaration_of(node).is_some_and(|chain| chain.loses_recent_blocks))
    }

    /// Returns the [completed](Testnet::completed) declaration of the chain that a node runs.
    pub fn declaration_of<'a>(&'a self, node: &'a PlannedNode) -> Option<&'a Arc<Declaration>> {
        if node.chain.is_some() { node.declaration.as_ref() } else { self.declaration.as_ref() }
    }

    /// Returns the nodes that run this Chain.
    pub fn nodes_of<'a>(&'a self, chain: &'a Declaration) -> impl Iterator<Item = &'a PlannedNode> {
        self.nodes.iter().filter(|node| self.declaration_of(node).is_some_and(|own| own.name == chain.name))
    }

    /// Returns whether the nodes run more than one Chain.
    pub fn is_mixed(&self) -> bool {
        self.nodes.iter().any(|node| node.chain.is_some())
    }

    pub fn node(&self, name: &str) -> Option<&PlannedNode> {
        self.nodes.iter().find(|node| node.name == name)
    }

    pub fn validators(&self) -> impl Iterator<Item = &PlannedNode> {
        self.nodes.iter().filter(|node| node.role == Role::Validator)
    }
}

/// Returns the plan of a testnet, which [`netsplit_spec::parse`] or [`netsplit_spec::validate_testnet`] must
/// have accepted.
pub fn plan_testnet(testnet: &Testnet) -> TestnetPlan {
    let testnet = &*testnet.with_current_rules();
    let others: Vec<_> = testnet.group_declarations.iter().map(|chain| testnet.completed(chain)).collect();
    let members = testnet.nodes.iter().flat_map(|group| {
        let shared = (
            Arc::new(group.software.clone()),
            Arc::new(testnet.parameters_of(group)),
            Arc::new(testnet.processes_of(group)),
        );
        (0..group.count).map(move |ordinal| (group, ordinal, shared.clone()))
    });
    let nodes = members
        .zip(netsplit_spec::neighbours(testnet))
        .enumerate()
        .map(|(index, ((group, ordinal, (software, parameters, processes)), peers))| PlannedNode {
            name: format!("{}-{ordinal}", group.name),
            group: group.name.clone(),
            role: group.role,
            conduct: group.conduct.clone(),
            stake: group.stake,
            hash_rate: testnet.hash_rate_of(group),
            chain: testnet.own_chain(group).cloned(),
            declaration: others.iter().find(|it| it.name == testnet.chain_of(group).as_str()).cloned(),
            parameters,
            software,
            processes,
            ordinal,
            region: group.region(ordinal).map(str::to_owned),
            index,
            peers,
        })
        .collect();
    let plan = TestnetPlan {
        name: testnet.name.clone(),
        chain: testnet.chain.clone(),
        declaration: testnet.declared().map(|chain| testnet.completed(&chain)),
        finality_blocks: testnet.finality_blocks(),
        folder: testnet.folder.clone(),
        genesis: None,
        seed: testnet.seed(),
        block_time: testnet.consensus.block_time(),
        timeouts: testnet.consensus.timeouts(),
        consensus: Some(testnet.consensus).filter(|given| !matches!(given, Consensus::Bft { .. })),
        topology: testnet.topology(),
        discovery: testnet.discovery.clone(),
        seed_nodes: testnet.discovery.iter().flat_map(|found| found.seed_nodes(testnet)).flatten().collect(),
        links: testnet.links.clone(),
        load: testnet.load,
        background: testnet.background.clone(),
        retention: testnet.retention,
        snapshot_lag: testnet.snapshot_lag,
        rules: testnet.rules,
        files: testnet.files,
        dandelion: testnet.dandelion,
        nodes,
    };
    if testnet.in_images { plan.in_pods() } else { plan }
}
