//! The settings that a search gives a testnet in addition to those that its user has written.

mod layout;
mod record;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use netsplit_spec::{BackgroundRequest, Chain, Mix, ParameterValue, Testnet};
use serde::{Deserialize, Serialize};

pub(crate) use self::layout::Layout;
pub use self::record::{SettingRecord, SettingState, SettingsTried};

const MIXED_LOAD: &str = "mixed load";

/// The settings of one testnet. The default changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Variation {
    /// The values of parameters, by group.
    parameters: BTreeMap<String, Values>,
    mix: Option<Mix>,
    background: Vec<String>,
    /// The group that the search has added, which shrinking may leave out again.
    added: Option<String>,
    omits_added: bool,
}

/// The values of one group's parameters, by name.
type Values = BTreeMap<String, ParameterValue>;

/// The names of a group and of one of its parameters.
pub(crate) type GroupParameter = (String, String);

fn group_of(node: &str) -> &str {
    node.rsplit_once('-').map_or(node, |(group, _)| group)
}

fn parameter_label(name: &str, value: &ParameterValue) -> String {
    format!("{name}: {value}")
}

fn background_label(name: &str) -> String {
    format!("background call {name}")
}

impl Variation {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Applies the settings to a testnet that has its final load.
    pub(crate) fn apply(&self, testnet: &mut Testnet) {
        testnet.nodes.retain(|group| !self.omits_added || self.added.as_ref() != Some(&group.name));
        for group in &mut testnet.nodes {
            let Some(values) = self.parameters.get(&group.name) else { continue };
            let name = group.chain.as_ref().unwrap_or(&testnet.chain).as_str().to_owned();
            let mut parameters = group.chain.as_ref().map_or_default(|own| own.parameters().clone());
            parameters.extend(values.clone());
            group.chain = Some(Chain::WithParameters { name, parameters });
        }
        if let Some(load) = &mut testnet.load {
            load.mix = load.mix.or(self.mix);
        }
        let request = |name: &String| BackgroundRequest { name: name.clone(), every: None };
        testnet.background.extend(self.background.iter().map(request));
    }

    /// Returns the label of each setting, such as `pruning: tight`, whichever nodes have it.
    pub(crate) fn labels(&self) -> BTreeSet<String> {
        let values = self.parameters.values().flatten().map(|(name, value)| parameter_label(name, value));
        values.chain(self.shared_labels()).collect()
    }

    fn shared_labels(&self) -> impl Iterator<Item = String> {
        let calls = self.background.iter().map(|name| background_label(name));
        self.mix.map(|_| MIXED_LOAD.to_owned()).into_iter().chain(calls)
    }

    /// Describes the settings, with one line for each group and one for the rest.
    pub fn lines(&self) -> Vec<String> {
        let of_group = |(group, values): (&String, &Values)| {
            let values: Vec<String> =
                values.iter().map(|(name, value)| parameter_label(name, value)).collect();
            format!("{group} with {}", values.join(", "))
        };
        let shared = self.shared_labels().reduce(|all, label| format!("{all}, {label}"));
        self.parameters.iter().map(of_group).chain(shared).collect()
    }

    /// Returns the number of parameters that are varied on a node.
    pub(crate) fn count_on(&self, node: &str) -> usize {
        self.parameters.get(group_of(node)).map_or(0, BTreeMap::len)
    }

    /// Returns the number of settings, counting a parameter once for each group.
    pub fn count(&self) -> usize {
        self.parameters.values().map(BTreeMap::len).sum::<usize>() + self.shared_labels().count()
    }

    /// Returns the same settings without these parameters.
    pub(crate) fn without(mut self, spared: &BTreeSet<GroupParameter>) -> Self {
        self.parameters.retain(|group, values| {
            values.retain(|name, _| !spared.contains(&(group.clone(), name.clone())));
            !values.is_empty()
        });
        self
    }

    /// Returns whether a setting may need the testnet's load.
    pub(crate) fn needs_load(&self) -> bool {
        self.shared_labels().next().is_some()
    }

    /// Returns the variations that lack some of the settings, beginning with those that lack the most.
    pub(crate) fn smaller(&self, testnet: &Testnet) -> Vec<Self> {
        let without_added = self.added.as_ref().filter(|_| !self.omits_added).map(|added| {
            let mut smaller = Self { omits_added: true, ..self.clone() };
            smaller.parameters.remove(added);
            smaller
        });
        let without_group = self.parameters.keys().map(|group| {
            let mut smaller = self.clone();
            smaller.parameters.remove(group);
            smaller
        });
        let without_load = Self { mix: None, background: Vec::new(), ..self.clone() };
        let without_one = self.labels().into_iter().map(|label| self.keeping(|other| *other != label));
        let mut all: Vec<Self> = Vec::new();
        let largest_gains = [self.keeping(|_| false), without_load].into_iter().chain(without_added);
        for smaller in largest_gains.chain(without_group).chain(without_one) {
            if smaller != *self && !all.contains(&smaller) && !self.strands_joiner(&smaller, testnet) {
                all.push(smaller);
            }
        }
        all
    }

    /// Returns whether `smaller` keeps a joiner's way to sync, but not a value of the archive on which that may rely.
    fn strands_joiner(&self, smaller: &Self, testnet: &Testnet) -> bool {
        testnet.declarations().iter().filter_map(|chain| chain.vary.as_ref()).any(|vary| {
            let joins =
                |values: &Values| vary.joiner.iter().flatten().any(|(name, _)| values.contains_key(name));
            let is_archive = |values: &&Values| {
                !joins(values)
                    && vary
                        .archive
                        .iter()
                        .all(|(name, value)| values.get(name).is_none_or(|own| own == value))
            };
            let archive_values = |variation: &Self| {
                let count =
                    |values: &Values| vary.archive.keys().filter(|name| values.contains_key(*name)).count();
                variation.parameters.values().filter(is_archive).map(count).max().unwrap_or(0)
            };
            smaller.parameters.values().any(joins) && archive_values(smaller) < archive_values(self)
        })
    }

    fn keeping(&self, is_kept: impl Fn(&str) -> bool) -> Self {
        let mut kept = self.clone();
        kept.parameters.retain(|_, values| {
            values.retain(|name, value| is_kept(&parameter_label(name, value)));
            !values.is_empty()
        });
        kept.mix = kept.mix.filter(|_| is_kept(MIXED_LOAD));
        kept.background.retain(|name| is_kept(&background_label(name)));
        kept
    }
}
