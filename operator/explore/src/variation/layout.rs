//! Prepares a testnet for a search that varies it, and draws its variations.
//!
//! Parameters belong to groups, so large groups are split. The groups then stay the same for the whole search.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_spec::{
    Conduct, Expectation, FaultKind, Feature, Mix, NodeGroup, ParameterValue, Role, Software, Testnet, Vary,
};
use rand::{RngExt as _, seq::IndexedRandom as _};
use rand_chacha::ChaCha8Rng;

use super::{GroupParameter, SettingsTried, Variation, group_of, parameter_label};
use crate::{Settings, Style, case::with_rate};

const JOINER: &str = "joiner";
/// The suffixes of the parts into which a group is split.
const PARTS: [&str; 4] = ["", "-b", "-c", "-d"];

/// What may be varied in a testnet. The default is nothing.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    groups: Vec<Group>,
    /// The settings that are not drawn.
    fixed: Variation,
    /// The groups that are not varied only because they have settings of their own.
    pub customized: Vec<String>,
}

#[derive(Debug)]
struct Group {
    name: String,
    /// The Chain's `vary` without the parameters that the user has set.
    vary: Vary,
    /// The default of each of the Chain's parameters.
    defaults: BTreeMap<String, ParameterValue>,
    part: Part,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Archive,
    Joiner,
    Other,
}

impl Layout {
    /// Returns the testnet with the groups that the search uses, and what may be varied in it.
    pub fn of(own: &Testnet, settings: &Settings) -> (Testnet, Self) {
        if !settings.varies {
            return (own.clone(), Self::default());
        }
        let is_valid = |testnet: &Testnet| netsplit_spec::validate_testnet(testnet).is_ok();
        // A topology and an upgrade say something about each node, and a check may depend on the nodes' names.
        let may_grow = own.topology.is_none() && own.discovery.is_none() && settings.upgrades.is_empty();
        let may_rename = may_grow && own.load_script.is_none() && !settings.checks.iter().any(may_name_nodes);
        let split = may_rename.then(|| split(own)).filter(is_valid).unwrap_or_else(|| own.clone());
        let grown = may_grow.then(|| with_joiner(&split)).flatten().filter(is_valid);
        let added = grown.as_ref().map(|_| JOINER.to_owned());
        let testnet = grown.unwrap_or(split);

        let has_load = testnet.capabilities().has(Feature::Load);
        let mix = Mix::of_all_kinds(&testnet).filter(|mix| {
            let mut loaded = with_rate(testnet.clone(), 1);
            Variation { mix: Some(*mix), ..Variation::default() }.apply(&mut loaded);
            has_load && testnet.load.is_none_or(|load| load.mix.is_none()) && is_valid(&loaded)
        });
        let mut background: Vec<String> =
            testnet.declarations().iter().flat_map(|chain| chain.background.keys().cloned()).collect();
        background.sort();
        background.dedup();
        background.retain(|name| testnet.background.iter().all(|asked| asked.name != *name));
        let layout = Self {
            groups: groups(&testnet),
            fixed: Variation { mix, background, added, ..Variation::default() },
            customized: customized(&testnet),
        };
        (testnet, layout)
    }

    /// Draws the settings for a run of this style. `turn` selects the values of the joiner.
    pub fn draw(&self, style: Style, turn: u32, tried: &SettingsTried, random: &mut ChaCha8Rng) -> Variation {
        let mut variation = self.fixed.clone();
        // The load of storms is measured with transfers.
        variation.mix.take_if(|_| style == Style::Storm);
        // One group gets a value for every parameter, because many bugs need two features on the same node.
        let candidates: Vec<&Group> =
            self.groups.iter().filter(|group| group.part != Part::Archive).collect();
        let richest = candidates.choose(random).copied().or(self.groups.first()).map(|group| &group.name);
        for Group { name, vary, defaults, part } in &self.groups {
            let mut values = BTreeMap::new();
            for (parameter, choices) in &vary.parameters {
                let (is_varied, value) =
                    (random.random_bool(0.5) || Some(name) == richest, choices.choose(random));
                values.extend(value.filter(|_| is_varied).map(|value| (parameter.clone(), value.clone())));
            }
            // Another way to sync may take much longer than the limit for recovery of the other runs allows.
            if *part == Part::Joiner && style.is_of_points() {
                for (parameter, choices) in vary.joiner.iter().flatten() {
                    values.insert(parameter.clone(), choices[turn as usize % choices.len()].clone());
                }
            }
            if *part == Part::Archive {
                values.extend(vary.archive.clone());
            }
            values.retain(|parameter, value| defaults.get(parameter) != Some(value));
            variation.parameters.extend((!values.is_empty()).then(|| (name.clone(), values)));
        }
        // Other nodes rely on the archive, so its values are tried first, and none is varied without them.
        let archive = self
            .groups
            .iter()
            .filter(|group| group.part == Part::Archive)
            .flat_map(|group| &group.vary.archive);
        let of_archive: Vec<String> = archive.map(|(name, value)| parameter_label(name, value)).collect();
        if of_archive.iter().any(|label| tried.has_dropped(label)) {
            variation.parameters.clear();
        }
        let mut order = Vec::from_iter(variation.labels());
        order.sort_by_key(|label| !of_archive.contains(label));
        tried.allowed(&variation, &order)
    }

    /// Returns whether the setting with this label takes effect only when a node joins.
    pub fn needs_join(&self, label: &str) -> bool {
        let mut ways = self.groups.iter().flat_map(|group| group.vary.joiner.iter().flatten());
        ways.any(|(name, values)| values.iter().any(|value| parameter_label(name, value) == label))
    }

    /// Returns a parameter that is varied on this node, and on which no other node relies. If it is `spared` in another
    /// group already, it is probably at fault everywhere, and is returned for all groups.
    pub fn dispensable(
        &self,
        variation: &Variation,
        node: &str,
        spared: &BTreeSet<GroupParameter>,
    ) -> Option<Vec<GroupParameter>> {
        let own = self.groups.iter().find(|group| group.name == group_of(node))?;
        let name = variation.parameters.get(&own.name)?.keys().find(|name| !own.is_needed(name))?;
        let is_common = spared.iter().any(|(_, other)| other == name);
        let groups = self
            .groups
            .iter()
            .filter(|group| (is_common || group.name == own.name) && !group.is_needed(name));
        Some(groups.map(|group| (group.name.clone(), name.clone())).collect())
    }
}

impl Group {
    /// Returns whether other nodes rely on this parameter's value.
    fn is_needed(&self, parameter: &str) -> bool {
        self.part == Part::Archive && self.vary.archive.contains_key(parameter)
    }
}

fn may_name_nodes(check: &Expectation) -> bool {
    match check {
        Expectation::Log(log) => log.of.is_some(),
        Expectation::Metric(metric) => metric.of.is_some(),
        Expectation::Query(query) => query.of.is_some(),
        Expectation::Check(named) => named.of.is_some(),
        _ => true,
    }
}

/// Returns whether a group has no settings of its own, which a parameter could contradict.
fn is_plain(group: &NodeGroup) -> bool {
    let Software { args, env, files, patches, sidecars, .. } = &group.software;
    args.is_empty() && env.is_empty() && files.is_empty() && patches.is_empty() && sidecars.is_empty()
}

fn customized(testnet: &Testnet) -> Vec<String> {
    let could_vary =
        |group: &&NodeGroup| testnet.declaration_of(group).is_some_and(|chain| chain.vary.is_some());
    testnet
        .nodes
        .iter()
        .filter(could_vary)
        .filter(|group| !is_plain(group))
        .map(|group| group.name.clone())
        .collect()
}

fn vary_of(testnet: &Testnet, group: &NodeGroup) -> Option<Vary> {
    testnet.declaration_of(group).filter(|_| group.count > 0 && is_plain(group))?.vary.clone()
}

fn split(own: &Testnet) -> Testnet {
    let parts = |group: &NodeGroup| {
        if vary_of(own, group).is_none_or(|vary| vary.parameters.is_empty()) {
            return vec![group.clone()];
        }
        let step = PARTS.len().min(group.count as usize);
        let part = |(first, suffix): (u32, &str)| {
            let ordinals = || (first..group.count).step_by(step);
            NodeGroup {
                name: format!("{}{suffix}", group.name),
                count: ordinals().count() as u32,
                regions: ordinals().filter_map(|ordinal| group.region(ordinal)).map(str::to_owned).collect(),
                ..group.clone()
            }
        };
        (0..).zip(PARTS).take(step).map(part).collect()
    };
    Testnet { nodes: own.nodes.iter().flat_map(parts).collect(), ..own.clone() }
}

/// Adds a full node that runs the software of the first honest group, if the testnet needs one and can have it.
fn with_joiner(own: &Testnet) -> Option<Testnet> {
    let first = own.nodes.iter().find(|group| group.count > 0 && group.conduct.byzantine.is_none())?;
    let chain = own.capabilities();
    let is_wanted =
        if chain.has(Feature::Admin) { is_plain(first) } else { vary_of(own, first)?.joiner.is_some() };
    let has_one = own.nodes.iter().any(|group| group.role == Role::Full && group.count > 0);
    if !is_wanted
        || has_one
        || chain.allows_fault_of::<String>(&FaultKind::Join { join: Vec::new() }, None).is_err()
    {
        return None;
    }
    let mut grown = own.clone();
    grown.nodes.push(NodeGroup {
        name: JOINER.to_owned(),
        role: Role::Full,
        count: 1,
        conduct: Conduct::default(),
        stake: None,
        hash_rate: None,
        ..first.clone()
    });
    Some(grown)
}

fn groups(testnet: &Testnet) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    let mut in_order: Vec<&NodeGroup> = testnet.nodes.iter().collect();
    // A full node may lose its data, and so cannot be the archive.
    in_order.sort_by_key(|group| group.role == Role::Full);
    for group in in_order {
        let (Some(mut vary), Some(chain)) = (vary_of(testnet, group), testnet.declaration_of(group)) else {
            continue;
        };
        let has = |part: Part| groups.iter().any(|other| other.part == part);
        let part = match group.role {
            Role::Full if !has(Part::Archive) && !vary.archive.is_empty() => continue,
            Role::Full if !has(Part::Joiner) => Part::Joiner,
            Role::Validator | Role::Miner if !has(Part::Archive) => Part::Archive,
            _ => Part::Other,
        };
        let written = || group.chain.iter().chain([testnet.chain_of(group)]);
        let is_free = |name: &String| written().all(|named| !named.parameters().contains_key(name));
        vary.parameters.retain(|name, _| is_free(name));
        vary.archive.retain(|name, _| is_free(name));
        vary.joiner.iter_mut().for_each(|values| values.retain(|name, _| is_free(name)));
        let defaults =
            chain.parameters.iter().filter_map(|(name, it)| Some((name.clone(), it.default.clone()?)));
        groups.push(Group { name: group.name.clone(), vary, defaults: defaults.collect(), part });
    }
    groups
}
