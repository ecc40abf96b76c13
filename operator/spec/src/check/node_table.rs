//! Looks up nodes by name, group, role or region.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use super::Standing;
use crate::allowance::Allowance;
use crate::attack::Attack;
use crate::capabilities::Feature;
use crate::chain_checks;
use crate::consensus::Consensus;
use crate::declaration::Declaration;
use crate::processes::Processes;
use crate::suggest;
use crate::testnet::{Role, Testnet};
use crate::units::clip;
use crate::valid::{Finality, NodeIndex};

pub(crate) struct NodeTable {
    nodes: Vec<String>,
    by_name: BTreeMap<String, NodeIndex>,
    groups: BTreeMap<String, std::ops::Range<NodeIndex>>,
    /// The role of each node, by index.
    roles: Vec<Role>,
    attacks: Vec<Option<Attack>>,
    /// The software of each group, in the order of the spec.
    software: Vec<GroupSoftware>,
    /// The nodes of each region, including regions that have no nodes.
    regions: BTreeMap<String, Vec<NodeIndex>>,
    /// The testnet's seed.
    pub seed: u64,
    pub standing: Standing,
    pub finality: Finality,
    pub extra_shutdown_time: Duration,
    /// See [`crate::ValidExperiment::chains`].
    pub chains: Vec<String>,
    pub genesis_difference: Option<String>,
    /// The names that the testnet and its Chains list in `secrets`.
    pub secrets: Vec<String>,
    /// The work budget, which any code that lists nodes must charge.
    pub allowance: Allowance,
}

/// The facts about a group's software that are needed to check faults.
struct GroupSoftware {
    /// The index after the group's last node.
    end: NodeIndex,
    processes: Processes,
    env: BTreeMap<String, String>,
    /// The processes that additional arguments would not reach.
    drops_args: Vec<String>,
    chain: Option<Arc<Declaration>>,
    /// The names of the Chain's checks that apply to the group.
    checks: BTreeSet<String>,
}

/// The words that can come before the `:` of a selector. A name cannot contain `:`, so it is never confused
/// with such a selector.
const WORDS: [&str; 3] = ["role", "region", "random"];

fn finality(testnet: &Testnet, roles: &[Role]) -> Finality {
    let makes_blocks = |node: &NodeIndex| matches!(roles[*node], Role::Validator | Role::Miner);
    let makers: Vec<NodeIndex> = (0..roles.len()).filter(makes_blocks).collect();
    let chain = testnet.capabilities();
    let mut finality = Finality { makers, depth: testnet.final_depth(), ..Finality::default() };
    if chain.has(Feature::FixedStake) {
        let mut powers = Standing::assumed(testnet).powers;
        powers.sort_unstable();
        if powers.iter().any(|(_, power)| *power != 1) {
            finality.stakes = powers.into_iter().map(|(_, power)| power as usize).collect();
        }
    }
    if matches!(testnet.consensus, Consensus::Bft { .. }) {
        finality.fraction = chain.quorum;
        finality.quorum = chain.quorum.map(|quorum| quorum.of(finality.votes(&finality.makers)));
    }
    finality
}

impl NodeTable {
    pub fn is_mined(&self) -> bool {
        self.finality.depth > 0
    }

    /// Returns the Chain that a node runs, if it is declared and known.
    pub fn declaration_of(&self, node: NodeIndex) -> Option<&Declaration> {
        self.software_of(node).chain.as_deref()
    }

    /// Returns the check of a node's Chain, if it applies to that node.
    pub fn check(&self, node: NodeIndex, name: &str) -> Option<&crate::ChainCheck> {
        let GroupSoftware { chain, checks, .. } = self.software_of(node);
        chain_checks::all_of(chain.as_deref()).get(checks.get(name)?)
    }

    /// Returns the names of the checks that are a part of the recovery of any node.
    pub(super) fn recovery_checks(&self) -> BTreeSet<&String> {
        let mut names = BTreeSet::new();
        for GroupSoftware { chain, checks, .. } in &self.software {
            let all = chain_checks::all_of(chain.as_deref()).iter();
            let wanted = all.filter(|(name, check)| check.part_of_recovery && checks.contains(*name));
            names.extend(wanted.map(|(name, _)| name));
        }
        names
    }

    /// Builds the table of a valid testnet, without a limit on work.
    pub fn of(testnet: &Testnet) -> Self {
        Self::within(testnet, Allowance::unlimited())
    }

    /// Builds the table with a work budget. The size of the testnet must already have been checked.
    pub fn within(testnet: &Testnet, allowance: Allowance) -> Self {
        let testnet = &*testnet.with_current_rules();
        let nodes = crate::node_names(testnet);
        let by_name = nodes.iter().enumerate().map(|(index, name)| (name.clone(), index)).collect();
        let mut groups = BTreeMap::new();
        let (mut roles, mut attacks) = (Vec::new(), Vec::new());
        let mut regions: BTreeMap<String, Vec<NodeIndex>> = BTreeMap::new();
        let mut software = Vec::new();
        for group in &testnet.nodes {
            let chain = testnet.declaration_of(group);
            let first = roles.len();
            for region in &group.regions {
                regions.entry(region.clone()).or_default();
            }
            for ordinal in 0..group.count {
                if let Some(region) = group.region(ordinal) {
                    regions.entry(region.to_owned()).or_default().push(roles.len());
                }
                roles.push(group.role);
                attacks.push(group.conduct.byzantine);
            }
            groups.insert(group.name.clone(), first..roles.len());
            let processes = testnet.processes_of(group);
            let of_chain = chain.iter().flat_map(|chain| chain.env.clone());
            let env = of_chain.chain(group.software.env.clone()).collect();
            let drops_args = processes
                .sidecars
                .iter()
                .map(|entry| &entry.written)
                .filter(|sidecar| super::shell::drops_arguments(&sidecar.command))
                .map(|sidecar| sidecar.name.clone())
                .chain(super::software::drops_args(testnet, group).then(|| crate::MAIN_PROCESS.to_owned()))
                .collect();
            let checks = testnet.checks_of(group);
            software.push(GroupSoftware { end: roles.len(), processes, env, drops_args, chain, checks });
        }
        Self {
            finality: finality(testnet, &roles),
            extra_shutdown_time: testnet.extra_shutdown_time(),
            nodes,
            chains: testnet.chains_by_node(),
            genesis_difference: testnet.genesis_difference(),
            secrets: testnet
                .declarations()
                .iter()
                .flat_map(|chain| &chain.secrets)
                .chain(&testnet.secrets)
                .cloned()
                .collect(),
            by_name,
            groups,
            roles,
            attacks,
            software,
            regions,
            seed: testnet.seed(),
            standing: Standing::assumed(testnet),
            allowance,
        }
    }

    pub fn nodes(&self) -> &[String] {
        &self.nodes
    }

    pub fn name(&self, index: NodeIndex) -> &str {
        &self.nodes[index]
    }

    pub fn role(&self, index: NodeIndex) -> Role {
        self.roles[index]
    }

    pub fn attack(&self, index: NodeIndex) -> Option<Attack> {
        self.attacks[index]
    }

    /// Returns the nodes that are not Byzantine.
    pub fn honest(&self) -> impl Iterator<Item = NodeIndex> {
        (0..self.nodes.len()).filter(|node| self.attack(*node).is_none())
    }

    pub fn processes(&self, index: NodeIndex) -> &Processes {
        &self.software_of(index).processes
    }

    /// Returns the value that the node's chain or group gives to an environment variable, as it is written.
    pub fn variable(&self, index: NodeIndex, name: &str) -> Option<&String> {
        self.software_of(index).env.get(name)
    }

    /// Returns whether additional `args` would fail to reach the node.
    pub fn drops_args(&self, index: NodeIndex, process: &str) -> bool {
        self.software_of(index).drops_args.iter().any(|name| name == process)
    }

    fn software_of(&self, index: NodeIndex) -> &GroupSoftware {
        &self.software[self.software.partition_point(|group| group.end <= index)]
    }

    /// Looks up a node by its name.
    pub fn node(&self, name: &str) -> Option<NodeIndex> {
        self.by_name.get(name).copied()
    }

    /// Returns the nodes of a group, a role or a region, or a single node. The result is sorted and never
    /// empty.
    pub fn find(&self, selector: &str) -> Result<Vec<NodeIndex>, String> {
        self.allowance.spend(1)?;
        let found = self.look_up(selector);
        // Looking up a role scans all nodes, and so does building the message for a wrong name.
        let looks = found.as_ref().ok().filter(|_| !selector.starts_with("role:"));
        self.allowance.spend(2 * looks.map_or(self.nodes.len(), Vec::len))?;
        found
    }

    fn look_up(&self, selector: &str) -> Result<Vec<NodeIndex>, String> {
        match selector.split_once(':') {
            None => self.find_name(selector),
            Some(("role", role)) => self.find_role(role),
            Some(("region", region)) => self.find_region(region),
            Some(("random", _)) => Err(format!(
                "`{}` cannot be used here, since it picks at random: name a group or a node",
                clip(selector)
            )),
            _ if Standing::is_needed_by(selector) => {
                Err(format!("`{}` can be used only in the faults of an experiment", clip(selector)))
            }
            Some((word, _)) => Err(suggest::unknown("selector", word, &WORDS)),
        }
    }

    fn find_role(&self, name: &str) -> Result<Vec<NodeIndex>, String> {
        let Some(role) = Role::ALL.into_iter().find(|role| role.as_str() == name) else {
            return Err(suggest::unknown("role", name, &Role::ALL.map(Role::as_str)));
        };
        let found: Vec<_> = (0..self.nodes.len()).filter(|node| self.roles[*node] == role).collect();
        if found.is_empty() { Err(format!("no node has the role `{name}`")) } else { Ok(found) }
    }

    fn find_region(&self, name: &str) -> Result<Vec<NodeIndex>, String> {
        if self.regions.is_empty() {
            return Err("no node has a region: give the groups a `region` in the testnet".to_owned());
        }
        match self.regions.get(name) {
            Some(nodes) if nodes.is_empty() => {
                Err(format!("no node is in region `{name}`: raise the `count` of a group there"))
            }
            Some(nodes) => Ok(nodes.clone()),
            None => {
                self.allowance.spend(self.regions.len())?;
                let known: Vec<&str> = self.regions.keys().map(String::as_str).collect();
                Err(self.allowance.unknown("region", name, &known))
            }
        }
    }

    fn find_name(&self, name: &str) -> Result<Vec<NodeIndex>, String> {
        let without_nodes = |group: &str| format!("group `{group}` has no nodes (`count: 0`)");
        if let Some(group) = self.groups.get(name) {
            return if group.is_empty() { Err(without_nodes(name)) } else { Ok(group.clone().collect()) };
        }
        if let Some(node) = self.node(name) {
            return Ok(vec![node]);
        }
        // `validator-7` in a group of four is a wrong number, not a typo.
        if let Some((group, ordinal)) = name.rsplit_once('-')
            && let Some(members) = self.groups.get(group)
            && ordinal.parse::<u32>().is_ok_and(|n| n.to_string() == ordinal)
        {
            let Some(last) = members.len().checked_sub(1) else {
                return Err(format!("unknown node `{name}`: {}", without_nodes(group)));
            };
            return Err(format!("unknown node `{name}`: the last of group `{group}` is `{group}-{last}`"));
        }
        let candidates: Vec<&str> =
            self.groups.keys().map(String::as_str).chain(self.nodes.iter().map(String::as_str)).collect();
        Err(self.allowance.unknown("node or group", name, &candidates))
    }
}
