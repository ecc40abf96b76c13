//! Short names for sets of nodes: groups, regions and ranges.

use std::collections::BTreeMap;

use netsplit_spec::{NodeIndex, Testnet};

/// The maximum number of parts in the name of a set. The remaining nodes are only counted.
const PARTS: usize = 12;

pub struct Names<'a> {
    nodes: &'a [String],
    /// The group of each node.
    groups: Vec<Group<'a>>,
    /// The region of each node, as an index into `regions`.
    region_of: Vec<Option<usize>>,
    /// The regions, in the order of their first nodes.
    pub regions: Vec<Region<'a>>,
}

#[derive(Clone, Copy)]
struct Group<'a> {
    name: &'a str,
    first: NodeIndex,
    last: NodeIndex,
}

pub struct Region<'a> {
    name: &'a str,
    /// The region's nodes in ascending order. There is at least one.
    pub nodes: Vec<NodeIndex>,
}

impl Region<'_> {
    pub fn selector(&self) -> String {
        format!("region:{}", self.name)
    }
}

/// One part of a set's name, with the number of nodes that it covers.
struct Part {
    text: String,
    nodes: usize,
}

impl<'a> Names<'a> {
    /// Indexes the testnet's groups and regions. `nodes` contains the names of its nodes.
    pub fn of(testnet: &'a Testnet, nodes: &'a [String]) -> Self {
        let mut names = Self { nodes, groups: Vec::new(), region_of: Vec::new(), regions: Vec::new() };
        let mut places: BTreeMap<&str, usize> = BTreeMap::new();
        for group in &testnet.nodes {
            let first = names.groups.len();
            for ordinal in 0..group.count {
                let place = group.region(ordinal).map(|name| {
                    let place = *places.entry(name).or_insert(names.regions.len());
                    if place == names.regions.len() {
                        names.regions.push(Region { name, nodes: Vec::new() });
                    }
                    names.regions[place].nodes.push(names.groups.len());
                    place
                });
                names.region_of.push(place);
                names.groups.push(Group { name: &group.name, first, last: first + group.count as usize - 1 });
            }
        }
        names
    }

    /// Returns a name for a set of nodes, such as `validator, full-0..full-9, late-3`, or `region:eu` if that
    /// has fewer parts. `nodes` must be in ascending order.
    pub fn set(&self, nodes: &[NodeIndex]) -> String {
        let ranges = self.by_ranges(nodes);
        if nodes.len() == self.nodes.len() && ranges.len() > 1 {
            return "all nodes".to_owned();
        }
        let regions = if ranges.len() > 1 { self.by_regions(nodes) } else { None };
        let parts = regions.filter(|regions| regions.len() < ranges.len()).unwrap_or(ranges);
        let listed = &parts[..parts.len().min(PARTS)];
        let text = listed.iter().map(|part| part.text.as_str()).collect::<Vec<_>>().join(", ");
        match nodes.len() - listed.iter().map(|part| part.nodes).sum::<usize>() {
            0 => text,
            more => format!("{text} and {more} more"),
        }
    }

    /// Returns a description of a partition's sides. If many sides consist of a single node, those sides are
    /// named together.
    pub fn sides(&self, sides: &[Vec<NodeIndex>]) -> String {
        let mut single: Vec<NodeIndex> =
            sides.iter().filter(|side| side.len() == 1).flatten().copied().collect();
        single.sort_unstable();
        let are_many = single.len() > 3;
        let apart: Vec<&Vec<NodeIndex>> = sides.iter().filter(|side| side.len() > 1 || !are_many).collect();
        let mut parts: Vec<String> = apart.iter().take(PARTS).map(|side| self.set(side)).collect();
        if apart.len() > PARTS {
            parts.push(format!("{} more sides", apart.len() - PARTS));
        }
        if are_many {
            parts.push(format!("each of {} alone", self.set(&single)));
        }
        parts.join(" | ")
    }

    /// Names the nodes by groups and ranges. Stops early once there are more parts than will be listed.
    fn by_ranges(&self, nodes: &[NodeIndex]) -> Vec<Part> {
        let mut parts = Vec::new();
        for range in nodes.chunk_by(|a, b| a + 1 == *b && self.groups[*a].last != *a).take(PARTS + 1) {
            let first = range[0];
            let last = range[range.len() - 1];
            let group = self.groups[first];
            if range.len() > 1 && first == group.first && last == group.last {
                parts.push(Part { text: group.name.to_owned(), nodes: range.len() });
            } else if range.len() > 2 {
                let text = format!("{}..{}", self.nodes[first], self.nodes[last]);
                parts.push(Part { text, nodes: range.len() });
            } else {
                parts.extend(range.iter().map(|node| Part { text: self.nodes[*node].clone(), nodes: 1 }));
            }
        }
        parts
    }

    /// Names the nodes by regions. Returns `None` unless the set consists of whole regions.
    fn by_regions(&self, nodes: &[NodeIndex]) -> Option<Vec<Part>> {
        let mut is_among = vec![false; self.regions.len()];
        for node in nodes {
            is_among[self.region_of[*node]?] = true;
        }
        let regions = || self.regions.iter().zip(&is_among).filter(|(_, is)| **is).map(|(region, _)| region);
        let part = |region: &Region<'_>| Part { text: region.selector(), nodes: region.nodes.len() };
        let are_whole = regions().map(|region| region.nodes.len()).sum::<usize>() == nodes.len();
        are_whole.then(|| regions().take(PARTS + 1).map(part).collect())
    }
}
