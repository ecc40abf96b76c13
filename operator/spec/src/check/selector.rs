//! Resolves the selectors of a fault to nodes. It looks up names in the [`NodeTable`], and makes the random
//! picks.

use std::collections::BTreeSet;

use super::{NodeTable, Standing};
use crate::testnet::{Role, Testnet};
use crate::units::clip;
use crate::valid::NodeIndex;

/// The cost of ranking a node, in steps of the [allowance](crate::allowance).
const STEPS_TO_RANK: usize = 8;

/// Resolves the selectors of one fault, one after the other.
pub(crate) struct NodeSelector<'a> {
    pub table: &'a NodeTable,
    /// An input of the random picks, such as the experiment's name, so that the same selector picks other
    /// nodes in another experiment.
    scope: String,
    /// Whether random selectors skip a node, indexed by node.
    reserved: Vec<bool>,
    standing: Option<&'a Standing>,
    /// Whether a selector depends on the current validators, as `stake:` and `leader:` do.
    pub is_live: bool,
    /// Whether a random selector could have picked a validator.
    pub could_pick_validator: bool,
    /// Each random selector, with the nodes that it picked.
    pub picks: Vec<(String, Vec<NodeIndex>)>,
}

impl<'a> NodeSelector<'a> {
    pub fn new(table: &'a NodeTable, scope: &str) -> Self {
        Self {
            table,
            scope: scope.to_owned(),
            reserved: vec![false; table.nodes().len()],
            standing: None,
            is_live: false,
            could_pick_validator: false,
            picks: Vec::new(),
        }
    }

    pub fn with(self, standing: &'a Standing) -> Self {
        Self { standing: Some(standing), ..self }
    }

    /// Excludes the nodes that `selectors` name individually from random picks.
    pub fn reserve_single(&mut self, selectors: &[String]) {
        let table = self.table;
        self.reserve(selectors.iter().filter_map(|selector| table.node(selector)));
    }

    /// Excludes all nodes of `selectors` from random picks. Selectors that are random themselves are ignored.
    pub fn reserve_all(&mut self, selectors: &[String]) {
        let table = self.table;
        let named = selectors.iter().filter(|selector| !is_random(selector));
        self.reserve(named.filter_map(|selector| table.find(selector).ok()).flatten());
    }

    fn reserve(&mut self, nodes: impl Iterator<Item = NodeIndex>) {
        for node in nodes {
            self.reserved[node] = true;
        }
    }

    /// Returns the nodes of the selector at `path`. The result is sorted and never empty. Random selectors
    /// never pick a node twice.
    pub fn find(&mut self, path: &str, selector: &str) -> Result<Vec<NodeIndex>, String> {
        if Standing::is_needed_by(selector) {
            self.is_live = !self.table.standing.is_fixed();
            self.table.allowance.spend(STEPS_TO_RANK * self.table.standing.powers.len())?;
            return self
                .standing
                .map_or_else(|| self.table.find(selector), |standing| standing.find(selector));
        }
        let Some((of, count)) = random(selector)? else { return self.table.find(selector) };
        let all = match of {
            Some(of) => self.table.find(of)?,
            None => (0..self.table.nodes().len()).collect(),
        };
        self.table.allowance.spend(STEPS_TO_RANK * all.len())?;
        let left: Vec<NodeIndex> = all.into_iter().filter(|node| !self.reserved[*node]).collect();
        if count > left.len() {
            return Err(format!(
                "`{selector}` needs {count} nodes, but only {} can be picked: nodes that the fault names or has picked \
                 are left out",
                left.len()
            ));
        }
        self.could_pick_validator |= left.iter().any(|node| self.table.role(*node) == Role::Validator);
        let picked = self.lowest(path, &left, count);
        self.reserve(picked.iter().copied());
        self.picks.push((selector.to_owned(), picked.clone()));
        Ok(picked)
    }

    /// Returns the `count` nodes with the lowest ranks, sorted by index. A node's rank is a hash that does
    /// not depend on the other nodes.
    fn lowest(&self, path: &str, nodes: &[NodeIndex], count: usize) -> Vec<NodeIndex> {
        let add = |hasher: &mut blake3::Hasher, part: &str| {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part.as_bytes());
        };
        let mut shared = blake3::Hasher::new_derive_key("netsplit random selector v1");
        shared.update(&self.table.seed.to_le_bytes());
        add(&mut shared, &self.scope);
        add(&mut shared, path);
        let rank = |node: &NodeIndex| {
            let mut hasher = shared.clone();
            add(&mut hasher, self.table.name(*node));
            (*hasher.finalize().as_bytes(), *node)
        };
        let mut ranked: Vec<([u8; 32], NodeIndex)> = nodes.iter().map(rank).collect();
        ranked.select_nth_unstable(count - 1);
        let mut picked: Vec<NodeIndex> = ranked[..count].iter().map(|(_, node)| *node).collect();
        picked.sort_unstable();
        picked
    }
}

/// Returns whether the selector is a random pick, which selects other nodes each time that it is written.
pub(super) fn is_random(selector: &str) -> bool {
    matches!(random(selector), Ok(Some(_)))
}

/// Parses `random:2`, which picks from all nodes, and `OTHER/random:2`, which picks from the nodes of
/// `OTHER`. Returns `None` for any other selector.
fn random(selector: &str) -> Result<Option<(Option<&str>, usize)>, String> {
    let (of, pick) = match selector.split_once('/') {
        None if selector.starts_with("random:") => (None, selector),
        None => return Ok(None),
        Some((of, pick)) => (Some(of), pick),
    };
    let count =
        pick.strip_prefix("random:").and_then(|count| count.parse::<usize>().ok()).filter(|count| *count > 0);
    let wrong = || {
        format!(
            "`{}` is not a random pick: write `random:2` for two of all nodes, `validator/random:2` for two of a group",
            clip(selector)
        )
    };
    count.map(|count| Some((of, count))).ok_or_else(wrong)
}

/// Resolves the selectors of a manual fault. Returns the node names for each list, sorted and without
/// duplicates, or a sentence that describes the error. The testnet must be valid. The same lists always give
/// the same nodes, even with random picks.
pub fn select(testnet: &Testnet, lists: &[Vec<String>]) -> Result<Vec<Vec<String>>, String> {
    let table = NodeTable::of(testnet);
    let mut selection = NodeSelector::new(&table, "by hand");
    for list in lists {
        selection.reserve_single(list);
    }
    let mut sides = Vec::new();
    for (side, selectors) in lists.iter().enumerate() {
        let mut names = BTreeSet::new();
        for (n, selector) in selectors.iter().enumerate() {
            let found = selection.find(&format!("{side}[{n}]"), selector)?;
            names.extend(found.into_iter().map(|node| table.name(node).to_owned()));
        }
        if names.is_empty() {
            return Err("a side of a fault needs at least one node".to_owned());
        }
        sides.push(names.into_iter().collect());
    }
    Ok(sides)
}
