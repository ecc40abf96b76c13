//! Counts calls by their kind and by the pattern of their path.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use crate::points::{DiskCall, Phase, Point, Tally, pattern};

/// The number of distinct calls that are told apart.
const MAX_NAMES: usize = 2048;
const MAX_SIMILAR: usize = 6;
/// The size of a survey's entries. They have to fit into the evidence.
const MAX_LISTED_BYTES: usize = 48 << 10;
/// The most that an entry has besides its process and path.
const ENTRY_BYTES: usize = 48;

/// The number of calls for each index of [`Names`].
#[derive(Default)]
pub struct Counts {
    by_name: Vec<u64>,
    /// The indices in the order of their first calls.
    order: Vec<usize>,
    unnamed: u64,
}

impl Counts {
    pub fn add(&mut self, name: Option<usize>) {
        let Some(name) = name else { return self.unnamed += 1 };
        self.by_name.resize(self.by_name.len().max(name + 1), 0);
        self.order.extend((self.by_name[name] == 0).then_some(name));
        self.by_name[name] += 1;
    }
}

#[derive(Default)]
pub struct Names {
    indices: HashMap<DiskCall, usize>,
    /// Each distinct call, and the path that it first had.
    all: Vec<(DiskCall, String)>,
}

impl Names {
    /// Returns the index of the call without its numbers. A rename goes by its new name, because the old one is often
    /// random.
    pub fn find(&mut self, call: &DiskCall) -> Option<usize> {
        let path = call.to.as_ref().unwrap_or(&call.path);
        let name = DiskCall {
            process: call.process.clone(),
            kind: call.kind,
            path: pattern::generalize(path),
            to: None,
        };
        if self.all.len() < MAX_NAMES && !self.indices.contains_key(&name) {
            self.indices.insert(name.clone(), self.all.len());
            self.all.push((name.clone(), path.clone()));
        }
        self.indices.get(&name).copied()
    }

    fn counted<'a>(&'a self, counts: &'a Counts) -> impl Iterator<Item = (Tally, &'a String)> {
        counts.order.iter().map(|name| {
            let (call, path) = &self.all[*name];
            (Tally { call: call.clone(), count: counts.by_name[*name] }, path)
        })
    }

    /// Returns the calls that the point may have been meant for: those with its path, and then those of its kind
    /// whose paths have most words in common with its pattern.
    pub fn similar(&self, counts: &Counts, point: &Point) -> Vec<Tally> {
        let words =
            || point.pattern.split(|one: char| !one.is_alphanumeric()).filter(|word| !word.is_empty());
        let mut all: Vec<_> = self.counted(counts).collect();
        all.sort_by_cached_key(|(Tally { call, count }, path)| {
            let common = words().filter(|word| path.contains(word)).count();
            Reverse((pattern::matches(&point.pattern, path), call.kind == point.call, common, *count))
        });
        all.into_iter().take(MAX_SIMILAR).map(|(tally, _)| tally).collect()
    }

    /// Returns the calls of each phase as far as they fit, and the number of the other calls.
    pub fn list(&self, phases: &BTreeMap<Phase, Counts>) -> (Vec<(Phase, Tally)>, u64) {
        let mut listed = Vec::new();
        let (mut bytes, mut unlisted) = (0, 0);
        for (phase, counts) in phases {
            unlisted += counts.unnamed;
            for (tally, _) in self.counted(counts) {
                let DiskCall { process, path, .. } = &tally.call;
                bytes += ENTRY_BYTES + process.len() + path.len();
                if bytes <= MAX_LISTED_BYTES {
                    listed.push((*phase, tally));
                } else {
                    unlisted += tally.count;
                }
            }
        }
        (listed, unlisted)
    }
}
