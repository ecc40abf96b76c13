//! The state of every directed link: the testnet's `links`, changed by the active faults.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_spec::{Links, NodeIndex, Testnet};

use crate::faults::LinkFault;

/// The configured state of one directed link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkRow {
    pub from: NodeIndex,
    pub to: NodeIndex,
    pub links: Links,
}

/// The configured state of every directed link without faults. A link's state follows from the regions of its
/// ends.
#[derive(Clone, Debug)]
pub struct Base {
    /// The region of each node, as a row or column number of `table`.
    regions: Vec<usize>,
    /// The links from each region to each region, stored row by row.
    table: Vec<Links>,
    width: usize,
}

impl Base {
    /// Returns the base links of a testnet, which must be valid.
    pub fn of(testnet: &Testnet) -> Self {
        let Some(base) = &testnet.links else {
            return Self::uniform(netsplit_spec::node_names(testnet).len(), Links::default());
        };
        let nodes =
            testnet.nodes.iter().flat_map(|group| (0..group.count).map(|ordinal| group.region(ordinal)));
        let nodes: Vec<Option<&str>> = nodes.collect();
        let rows = base.rows();
        if rows.is_empty() {
            return Self::uniform(nodes.len(), base.links);
        }
        let distinct: BTreeSet<Option<&str>> = nodes.iter().copied().collect();
        let places: BTreeMap<Option<&str>, usize> = distinct.into_iter().zip(0..).collect();
        let width = places.len();
        let mut table = vec![base.links; width * width];
        for row in &rows {
            let place = |name: &str| places.get(&Some(name)).copied();
            if let (Some(from), Some(to)) = (place(&row.from), place(&row.to)) {
                table[from * width + to] = overlay(base.links, row.links);
            }
        }
        Self { regions: nodes.iter().map(|region| places[region]).collect(), table, width }
    }

    /// Returns a base in which all links have the same settings.
    pub fn uniform(nodes: usize, links: Links) -> Self {
        Self { regions: vec![0; nodes], table: vec![links], width: 1 }
    }

    /// Returns whether no link has any setting, such as latency, loss or a rate.
    pub fn is_empty(&self) -> bool {
        self.table.iter().all(Links::is_empty)
    }

    /// Returns the configured state, if it is the same for all links.
    pub fn all_alike(&self) -> Option<Links> {
        let first = *self.table.first()?;
        self.table.iter().all(|links| *links == first).then(|| cap_jitter(first))
    }

    /// Returns the state of the link between two nodes without faults.
    pub fn link(&self, from: NodeIndex, to: NodeIndex) -> Links {
        cap_jitter(self.given(from, to))
    }

    /// Returns the state of the link after faults have overridden the fields that are set in `given`.
    pub(crate) fn changed(&self, from: NodeIndex, to: NodeIndex, given: Links) -> Links {
        cap_jitter(overlay(self.given(from, to), given))
    }

    /// Returns the node's zone, a number below [`Self::zones`]. The nodes of one zone have the same links.
    pub fn zone(&self, node: NodeIndex) -> usize {
        self.regions[node]
    }

    pub fn zones(&self) -> usize {
        self.width
    }

    fn given(&self, from: NodeIndex, to: NodeIndex) -> Links {
        self.table[self.regions[from] * self.width + self.regions[to]]
    }
}

/// Returns every directed link that has any setting in the base, such as latency, loss or a rate.
pub fn base_links(base: &Base) -> Vec<LinkRow> {
    let nodes = base.regions.len();
    let ends = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    ends.filter(|(from, to)| from != to)
        .map(|(from, to)| LinkRow { from, to, links: base.link(from, to) })
        .filter(|row| !row.links.is_empty())
        .collect()
}

/// Returns the links that any fault changes, each with its complete state. The order of `faults` never
/// matters. If several faults set the same field of a link, the worst value counts, and if none does, the
/// base applies.
pub fn faulted_links(base: &Base, faults: &[LinkFault]) -> Vec<LinkRow> {
    let mut changed: BTreeMap<(NodeIndex, NodeIndex), Links> = BTreeMap::new();
    for fault in faults {
        for link_set in &fault.link_sets {
            for from in &link_set.from {
                for to in link_set.to.iter().filter(|to| *to != from) {
                    let links = changed.entry((*from, *to)).or_default();
                    *links = worst(*links, fault.links);
                }
            }
        }
    }
    changed
        .into_iter()
        .map(|((from, to), given)| LinkRow { from, to, links: base.changed(from, to, given) })
        .collect()
}

/// Returns the worse value of each field. The operation is commutative, associative and idempotent.
pub(crate) fn worst(a: Links, b: Links) -> Links {
    Links {
        latency: a.latency.max(b.latency),
        jitter: a.jitter.max(b.jitter),
        loss: a.loss.max(b.loss),
        // `None` is less than any rate, and means that none is configured.
        rate: a.rate.into_iter().chain(b.rate).min(),
        duplicate: a.duplicate.max(b.duplicate),
        reorder: a.reorder.max(b.reorder),
        corrupt: a.corrupt.max(b.corrupt),
    }
}

fn overlay(base: Links, given: Links) -> Links {
    Links {
        latency: given.latency.or(base.latency),
        jitter: given.jitter.or(base.jitter),
        loss: given.loss.or(base.loss),
        rate: given.rate.or(base.rate),
        duplicate: given.duplicate.or(base.duplicate),
        reorder: given.reorder.or(base.reorder),
        corrupt: given.corrupt.or(base.corrupt),
    }
}

/// Limits the jitter to the latency. This also applies where a fault makes a link faster.
fn cap_jitter(links: Links) -> Links {
    Links { jitter: links.jitter.map(|jitter| jitter.min(links.latency.unwrap_or_default())), ..links }
}
