//! The shaped links, and the kernel's sets that queue their packets.

use std::{collections::HashMap, time::Duration};

use super::{
    lateness::Lateness,
    link::Link,
    random::Stream,
    rules::{LINKS_AT_ONCE, QueueKind, Rules},
    shaper::{LinkReport, ShapeError},
    state::{LinkEntry, Share},
    table::{LinkChange, LinkTable, Pair},
};
use crate::{family::Family, model::LinkSet, netlink::NetlinkError};

#[derive(Debug)]
pub(super) struct Shaped {
    pair: Pair,
    number: u32,
    pub(super) link: Link,
    /// Whether the link is in each of the kernel's sets, in the order of [`QueueKind::ALL`].
    queued: [bool; 2],
    pub(super) lateness: Lateness,
}

impl Shaped {
    fn new(link: &LinkEntry, seed: u64) -> Self {
        let stream = Stream::new(seed, link.number);
        let queued = [false; 2];
        Self {
            pair: link.pair(),
            number: link.number,
            link: Link::new(link.state, stream),
            queued,
            lateness: Lateness::default(),
        }
    }

    /// Returns whether the link should be in each of the kernel's sets.
    fn desired_sets(&self) -> [bool; 2] {
        QueueKind::of(&self.link.state())
    }

    fn entry(&self) -> LinkEntry {
        let (from, to) = self.pair;
        LinkEntry { from, to, number: self.number, state: self.link.state() }
    }

    fn follow(&mut self, cuts: &[LinkSet]) {
        let (from, to) = self.pair;
        self.link.set_cut(cuts.iter().any(|link_set| link_set.covers(from, to)));
    }

    fn report(&self) -> LinkReport {
        LinkReport {
            from: self.pair.0,
            to: self.pair.1,
            number: self.number,
            state: self.link.state(),
            counters: self.link.counters(),
            // Packets of a link that is not shaped do not wait for the thread. Any recorded lateness then
            // belongs to a fault that has been healed.
            late_us: if self.desired_sets() == [false; 2] { 0 } else { self.lateness.late_us() },
        }
    }
}

/// Every link that was ever shaped. A link's index never changes, since queued packets refer to it.
#[derive(Debug)]
pub(super) struct ShapedLinks {
    links: Vec<Shaped>,
    places: HashMap<Pair, usize>,
    table: LinkTable,
    /// Whether the table is in force, which means that the last change was completed.
    is_in_force: bool,
    cuts: Vec<LinkSet>,
}

impl ShapedLinks {
    pub(super) fn new() -> Self {
        Self {
            links: Vec::new(),
            places: HashMap::new(),
            table: LinkTable::default(),
            is_in_force: true,
            cuts: Vec::new(),
        }
    }

    pub(super) fn table(&self) -> &LinkTable {
        &self.table
    }

    pub(super) fn place(&self, pair: Pair) -> Option<usize> {
        self.places.get(&pair).copied()
    }

    pub(super) fn at(&mut self, place: usize) -> &mut Shaped {
        &mut self.links[place]
    }

    pub(super) fn any_is_shaped(&self) -> bool {
        self.links.iter().any(|shaped| !shaped.link.state().is_clear())
    }

    pub(super) fn any_duplicates(&self) -> bool {
        self.links.iter().any(|shaped| shaped.link.state().duplicate != Share::NONE)
    }

    pub(super) fn reports(&self) -> Vec<LinkReport> {
        self.links.iter().map(Shaped::report).collect()
    }

    pub(super) fn set_cuts(&mut self, cuts: Vec<LinkSet>) {
        self.cuts = cuts;
        for shaped in &mut self.links {
            shaped.follow(&self.cuts);
        }
    }

    /// Returns the changes that bring the links to the state of this table. If the previous change was not
    /// completed, they include every link.
    fn changes_to(&self, table: &LinkTable) -> Vec<LinkChange> {
        if self.is_in_force {
            return table.changes_since(&self.table);
        }
        let wanted = table.effective().map(|link| LinkChange { before: None, after: Some(link) });
        let known = self.links.iter().map(|shaped| LinkChange { before: Some(shaped.entry()), after: None });
        known.chain(wanted).collect()
    }

    /// Applies a table, unless it is invalid. The links are updated before the kernel's sets, because a
    /// packet can only be handled once its link exists.
    pub(super) fn apply(
        &mut self,
        table: LinkTable,
        family: Family,
        rules: &mut Rules,
    ) -> Result<(), ShapeError> {
        let changes = self.changes_to(&table);
        changes.iter().filter_map(|change| change.after).try_for_each(|link| check(&link, family))?;
        let same_seed = self.table.seed() == table.seed();
        self.is_in_force = false;
        let others = changes.iter().filter(|change| change.before.is_none()).count();
        self.places.reserve(others);
        self.links.reserve(others);
        let mut changed: Vec<usize> =
            changes.iter().filter_map(|change| self.change(change, table.seed(), same_seed)).collect();
        changed.sort_unstable();
        changed.dedup();
        for place in &changed {
            self.links[*place].follow(&self.cuts);
        }
        self.update_sets(&changed, rules)
            .map_err(|source| ShapeError::Rules { what: "set which links are queued", source })?;
        self.table = table;
        self.is_in_force = true;
        Ok(())
    }

    /// Applies a change, and returns the index of the link.
    fn change(&mut self, change: &LinkChange, seed: u64, same_seed: bool) -> Option<usize> {
        let LinkChange { before, after } = change;
        let pair = after.or(*before)?.pair();
        match (self.place(pair), after) {
            // Packets that the previous link of this pair has queued leave as if they belonged to this one.
            (Some(place), Some(link)) if self.links[place].number != link.number || !same_seed => {
                let queued = self.links[place].queued;
                self.links[place] = Shaped { queued, ..Shaped::new(link, seed) };
                Some(place)
            }
            (Some(place), _) => {
                let shaped = &mut self.links[place];
                shaped.link.set_state(after.map_or_default(|link| link.state));
                shaped.lateness = Lateness::default();
                Some(place)
            }
            (None, Some(link)) => {
                let place = self.links.len();
                self.places.insert(pair, place);
                self.links.push(Shaped::new(link, seed));
                Some(place)
            }
            (None, None) => None,
        }
    }

    /// Updates the kernel's sets for these links. Additions come before removals, so a link that is shaped
    /// both before and after the change is never unshaped in between.
    fn update_sets(&mut self, places: &[usize], rules: &mut Rules) -> Result<(), NetlinkError> {
        for is_added in [true, false] {
            for queue_kind in QueueKind::ALL {
                let is_meant = |place: &usize| {
                    let shaped = &self.links[*place];
                    shaped.queued[queue_kind as usize] != is_added
                        && shaped.desired_sets()[queue_kind as usize] == is_added
                };
                let places: Vec<usize> = places.iter().copied().filter(is_meant).collect();
                for part in places.chunks(LINKS_AT_ONCE) {
                    let pairs: Vec<Pair> = part.iter().map(|place| self.links[*place].pair).collect();
                    rules.change(queue_kind, is_added, &pairs)?;
                    for place in part {
                        self.links[*place].queued[queue_kind as usize] = is_added;
                    }
                }
            }
        }
        Ok(())
    }
}

fn check(entry: &LinkEntry, family: Family) -> Result<(), ShapeError> {
    const LONGEST: Duration = Duration::from_mins(1);
    let wrong = |problem| Err(ShapeError::Link { from: entry.from, to: entry.to, problem });
    if entry.from == entry.to {
        return wrong("has the same address at both ends");
    }
    if family.find_foreign([&entry.from, &entry.to]).is_some() {
        return wrong("has an address that is not in the testnet's address family");
    }
    if entry.state.latency > LONGEST || entry.state.jitter > LONGEST {
        return wrong("has a latency or jitter above a minute");
    }
    if entry.state.rate == Some(0) {
        return wrong("has a rate of 0: use a cut instead");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::shape::LinkState;

    #[test]
    fn invalid_links_are_refused() {
        let entry = |state| LinkEntry {
            from: IpAddr::from([10, 0, 0, 1]),
            to: IpAddr::from([10, 0, 0, 2]),
            number: 1,
            state,
        };
        let own = entry(LinkState::default());
        check(&own, Family::V4).unwrap();
        check(&own, Family::V6).unwrap_err();
        check(&LinkEntry { to: own.from, ..own }, Family::V4).unwrap_err();
        let slow = LinkState { latency: Duration::from_secs(61), ..LinkState::default() };
        for state in [LinkState { rate: Some(0), ..LinkState::default() }, slow] {
            check(&entry(state), Family::V4).unwrap_err();
        }
    }

    #[test]
    fn a_healed_link_has_no_lateness() {
        let (from, to) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let slow = LinkState { latency: Duration::from_millis(73), ..LinkState::default() };
        let mut shaped = Shaped::new(&LinkEntry { from, to, number: 1, state: slow }, 1);
        (0..100).for_each(|_| shaped.lateness.record(41_000_000));
        assert_eq!(shaped.report().late_us, 41_000);
        shaped.link.set_state(LinkState::default());
        assert_eq!(shaped.report().late_us, 0);
    }
}
