//! The table of all shaped links, and the changes between two tables.
//!
//! A hundred nodes have 9,900 links, of which a fault changes only a few, so only the changes are sent and
//! applied. Successive tables share their base, and a pointer comparison shows that it has not changed.

use std::{cmp::Ordering, iter::Peekable, net::IpAddr, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use super::state::LinkEntry;

pub type Pair = (IpAddr, IpAddr);

/// The whole desired state of the shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkTable {
    seed: u64,
    /// The base state of the links. Like `faulted`, it is sorted by pair of addresses and has each pair once.
    base: Arc<[LinkEntry]>,
    faulted: Vec<LinkEntry>,
    lease: Duration,
}

/// A link whose state differs between two tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkChange {
    pub before: Option<LinkEntry>,
    /// The link's new state, or `None` if the link is no longer shaped.
    pub after: Option<LinkEntry>,
}

impl LinkTable {
    /// Creates a table. `base` is in force for as long as the agent runs. An entry of `faulted` replaces the
    /// `base` entry of the same link, until `lease` has passed since the table was set or renewed. If a list
    /// has two entries for one link, the later one counts.
    pub fn new(seed: u64, base: Vec<LinkEntry>, faulted: Vec<LinkEntry>, lease: Duration) -> Self {
        Self::over(seed, in_order(base).into(), faulted, lease)
    }

    /// Works like [`new`](Self::new), but reuses the base of an earlier table.
    pub fn over(seed: u64, base: Arc<[LinkEntry]>, faulted: Vec<LinkEntry>, lease: Duration) -> Self {
        Self { seed, base, faulted: in_order(faulted), lease }
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    pub fn base(&self) -> &Arc<[LinkEntry]> {
        &self.base
    }

    pub fn faulted(&self) -> &[LinkEntry] {
        &self.faulted
    }

    pub fn lease(&self) -> Duration {
        self.lease
    }

    #[must_use]
    pub fn with_lease(self, lease: Duration) -> Self {
        Self { lease, ..self }
    }

    /// Returns this table with every link in its base state.
    #[must_use]
    pub fn without_faults(&self) -> Self {
        Self { faulted: Vec::new(), ..self.clone() }
    }

    pub fn is_empty(&self) -> bool {
        self.base.is_empty() && self.faulted.is_empty()
    }

    /// Returns the state in force for every link, sorted by pair. A faulted entry replaces the whole base
    /// entry.
    pub fn effective(&self) -> impl Iterator<Item = LinkEntry> {
        let links = joined(self.base.iter().copied(), self.faulted.iter().copied());
        links.filter_map(|(base, faulted)| faulted.or(base))
    }

    fn find(&self, pair: Pair) -> Option<LinkEntry> {
        let among =
            |links: &[LinkEntry]| links.binary_search_by_key(&pair, LinkEntry::pair).ok().map(|at| links[at]);
        among(&self.faulted).or_else(|| among(&self.base))
    }

    /// Returns the links whose state differs from `before`, sorted by pair. If the seed differs, it returns
    /// all links.
    pub fn changes_since(&self, before: &Self) -> Vec<LinkChange> {
        let same_seed = self.seed == before.seed;
        let change = |before: Option<LinkEntry>, after: Option<LinkEntry>| {
            (before != after || !same_seed).then_some(LinkChange { before, after })
        };
        if same_seed && Arc::ptr_eq(&self.base, &before.base) {
            let touched = joined(before.faulted.iter().copied(), self.faulted.iter().copied());
            let pairs = touched.filter_map(|(before, after)| before.or(after)).map(|link| link.pair());
            return pairs.filter_map(|pair| change(before.find(pair), self.find(pair))).collect();
        }
        joined(before.effective(), self.effective())
            .filter_map(|(before, after)| change(before, after))
            .collect()
    }
}

/// A new desired state, without the base if that has not changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkUpdate {
    seed: u64,
    /// The sorted base, or `None` if the base is unchanged.
    base: Option<Arc<[LinkEntry]>>,
    faulted: Vec<LinkEntry>,
    lease: Duration,
}

impl LinkUpdate {
    /// Creates the update for a table. The base is included only if the agent does not have it yet.
    pub fn of(table: LinkTable, knows_base: bool) -> Self {
        let LinkTable { seed, base, faulted, lease } = table;
        Self { seed, base: (!knows_base).then_some(base), faulted, lease }
    }

    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Applies the update to the table in force.
    pub fn onto(self, before: &LinkTable) -> LinkTable {
        let Self { seed, base, faulted, lease } = self;
        LinkTable { seed, base: base.unwrap_or_else(|| Arc::clone(&before.base)), faulted, lease }
    }
}

fn in_order(mut links: Vec<LinkEntry>) -> Vec<LinkEntry> {
    // The sort is stable and `dedup` keeps the first of equal neighbours: after `reverse`, that is the later
    // one.
    links.reverse();
    links.sort_by_key(LinkEntry::pair);
    links.dedup_by_key(|link| link.pair());
    links
}

/// Merges two sorted lists. For each pair of addresses, it yields the entry of each list that has one.
fn joined(
    left: impl Iterator<Item = LinkEntry>,
    right: impl Iterator<Item = LinkEntry>,
) -> impl Iterator<Item = (Option<LinkEntry>, Option<LinkEntry>)> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || {
        let (one, other) = (pair_of(&mut left), pair_of(&mut right));
        match (one, other) {
            (None, None) => None,
            (Some(_), None) => Some((left.next(), None)),
            (None, Some(_)) => Some((None, right.next())),
            (Some(one), Some(other)) => Some(match one.cmp(&other) {
                Ordering::Less => (left.next(), None),
                Ordering::Greater => (None, right.next()),
                Ordering::Equal => (left.next(), right.next()),
            }),
        }
    })
}

fn pair_of(links: &mut Peekable<impl Iterator<Item = LinkEntry>>) -> Option<Pair> {
    links.peek().map(LinkEntry::pair)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::shape::LinkState;

    fn links() -> impl Strategy<Value = Vec<LinkEntry>> {
        let link = (0..4u8, 0..4u8, 0..3u32, 0..3u64).prop_map(|(from, to, number, ms)| LinkEntry {
            from: IpAddr::from([10, 0, 0, from]),
            to: IpAddr::from([10, 0, 0, to]),
            number,
            state: LinkState { latency: Duration::from_millis(ms), ..LinkState::default() },
        });
        prop::collection::vec(link, 0..12)
    }

    /// Returns the expected state of each link, computed in the simplest way.
    fn plainly(base: &[LinkEntry], faulted: &[LinkEntry]) -> BTreeMap<Pair, LinkEntry> {
        base.iter().chain(faulted).map(|link| (link.pair(), *link)).collect()
    }

    proptest! {
        #[test]
        fn a_table_and_its_changes_make_the_next_one(
            base in links(), other in links(), one in links(), two in links(), seeds in (0..2u64, 0..2u64), same in any::<bool>()
        ) {
            let first = LinkTable::new(seeds.0, base.clone(), one.clone(), Duration::ZERO);
            let (second, base_of_second) = if same {
                (LinkTable::over(seeds.1, Arc::clone(first.base()), two.clone(), Duration::ZERO), base.clone())
            } else {
                (LinkTable::new(seeds.1, other.clone(), two.clone(), Duration::ZERO), other)
            };
            let (was, is) = (plainly(&base, &one), plainly(&base_of_second, &two));
            let effective: Vec<LinkEntry> = second.effective().collect();
            prop_assert_eq!(&effective, &is.values().copied().collect::<Vec<_>>());
            let mut made = was.clone();
            for change in second.changes_since(&first) {
                let pair = change.before.or(change.after).map(|link| link.pair()).unwrap();
                prop_assert_eq!(change.before, was.get(&pair).copied());
                prop_assert!(change.before != change.after || seeds.0 != seeds.1, "no change: {:?}", change);
                match change.after {
                    Some(link) => made.insert(pair, link),
                    None => made.remove(&pair),
                };
            }
            prop_assert_eq!(made, is);
        }

        #[test]
        fn an_update_gives_the_same_table(base in links(), one in links(), two in links()) {
            let first = LinkTable::new(1, base, one, Duration::ZERO);
            let second = LinkTable::over(2, Arc::clone(first.base()), two, Duration::from_secs(1));
            for knows in [false, true] {
                prop_assert_eq!(LinkUpdate::of(second.clone(), knows).onto(&first), second.clone());
            }
            prop_assert_eq!(second.without_faults().changes_since(&LinkTable::new(2, first.base().to_vec(), Vec::new(), Duration::ZERO)), []);
        }
    }
}
