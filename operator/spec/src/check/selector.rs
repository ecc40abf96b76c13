//! Resolves the selectors of a fault to nodes: names through [`NodeTable`], and random picks.

use std::collections::BTreeSet;

use super::{NodeTable, Standing};
use crate::testnet::Testnet;
use crate::units::clip;
use crate::valid::NodeIndex;

/// Resolves the selectors of one fault, one after the other.
pub(crate) struct NodeSelector<'a> {
    pub table: &'a NodeTable,
    /// The experiment's name: the same selector picks other nodes in another experiment.
    scope: String,
    /// Nodes that random selectors skip.
    reserved: BTreeSet<NodeIndex>,
    standing: Option<&'a Standing>,
    /// A selector has used the standing.
    pub is_live: bool,
    /// Each random selector, with the nodes that it picked.
    pub picks: Vec<(String, Vec<NodeIndex>)>,
}

impl<'a> NodeSelector<'a> {
    pub fn new(table: &'a NodeTable, scope: &str) -> Self {
        Self {
            table,
            scope: scope.to_owned(),
            reserved: BTreeSet::new(),
            standing: None,
            is_live: false,
            picks: Vec::new(),
        }
    }

    pub fn with(self, standing: &'a Standing) -> Self {
        Self { standing: Some(standing), ..self }
    }

    /// Excludes nodes that `selectors` name one by one from random picks.
    pub fn reserve_single(&mut self, selectors: &[String]) {
        self.reserved.extend(selectors.iter().filter_map(|selector| self.table.node(selector)));
    }

    /// Excludes all nodes of `selectors` from random picks, except those that are picked at random
    /// themselves.
    pub fn reserve_all(&mut self, selectors: &[String]) {
        let found = selectors.iter().filter_map(|selector| self.table.find(selector).ok());
        self.reserved.extend(found.flatten());
    }

    /// The nodes of the selector at `path`, ascending and at least one. Random selectors pick no node twice.
    pub fn find(&mut self, path: &str, selector: &str) -> Result<Vec<NodeIndex>, String> {
        if Standing::is_needed_by(selector) {
            self.is_live = true;
            return self
                .standing
                .map_or_else(|| self.table.find(selector), |standing| standing.find(selector));
        }
        let Some((of, count)) = random(selector)? else { return self.table.find(selector) };
        let all = match of {
            Some(of) => self.table.find(of)?,
            None => (0..self.table.nodes().len()).collect(),
        };
        let mut left: Vec<NodeIndex> = all.into_iter().filter(|node| !self.reserved.contains(node)).collect();
        if count > left.len() {
            return Err(format!(
                "`{selector}` needs {count} nodes, but only {} can be picked: nodes that the fault names or has picked \
                 are left out",
                left.len()
            ));
        }
        left.sort_by_cached_key(|node| self.rank(path, self.table.name(*node)));
        left.truncate(count);
        left.sort_unstable();
        self.reserved.extend(&left);
        self.picks.push((selector.to_owned(), left.clone()));
        Ok(left)
    }

    /// The nodes with the lowest ranks are picked. A node's rank does not depend on the other nodes.
    fn rank(&self, path: &str, node: &str) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key("netsplit random selector v1");
        hasher.update(&self.table.seed.to_le_bytes());
        for part in [self.scope.as_str(), path, node] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part.as_bytes());
        }
        *hasher.finalize().as_bytes()
    }
}

/// Parses `random:2` (of all nodes) and `OTHER/random:2` (of that selector's nodes); `None` for other
/// selectors.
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

/// The nodes of each list of selectors, sorted and without duplicates, for a fault that a user starts from
/// the command line. The testnet must be valid. The same lists always give the same nodes, random picks
/// included. The error is a sentence.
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
