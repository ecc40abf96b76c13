//! From layers to edges. A stopped testnet must get the same graph from every later release, so the random
//! numbers and their order of use may not change.

use std::collections::BTreeSet;

use super::Layer;
use crate::check::NodeTable;
use crate::units::Share;
use crate::valid::NodeIndex;

/// Swaps of two edges' ends, for each edge of a regular graph.
const SWAPS: usize = 10;

/// Undirected, without loops.
#[derive(Debug)]
pub(crate) struct Graph(Vec<BTreeSet<NodeIndex>>);

impl Graph {
    /// With the place and the problem of each layer that is wrong.
    pub fn of(layers: &[Layer], table: &NodeTable) -> (Self, Vec<(usize, String)>) {
        let mut graph = Self::empty(table.nodes().len());
        let mut problems = Vec::new();
        for (place, layer) in layers.iter().enumerate() {
            if let Err(problem) = graph.add(layer, table, &mut Random::new(table.seed, place)) {
                problems.push((place, problem));
            }
        }
        (graph, problems)
    }

    fn add(&mut self, layer: &Layer, table: &NodeTable, random: &mut Random) -> Result<(), String> {
        match layer {
            Layer::Mesh { nodes } => {
                let nodes = select(table, nodes)?;
                self.join_all(&nodes, &nodes);
            }
            Layer::Ring { nodes } => {
                let nodes = select(table, nodes)?;
                self.lay(&Self::lattice(nodes.len(), [1]), &nodes);
            }
            Layer::Star { nodes } => {
                let nodes = select(table, nodes)?;
                self.join_all(&nodes[..nodes.len().min(1)], &nodes);
            }
            Layer::Regular { nodes, degree } => {
                let mut nodes = select(table, nodes)?;
                for last in 1..nodes.len() {
                    nodes.swap(last, random.below(last + 1));
                }
                self.lay(&Self::regular(nodes.len(), *degree as usize, random)?, &nodes);
            }
            Layer::SmallWorld { nodes, degree, rewire } => {
                let nodes = select(table, nodes)?;
                self.lay(&Self::small_world(nodes.len(), *degree as usize, *rewire, random)?, &nodes);
            }
            Layer::SuperPeers { nodes, hubs, uplinks } => {
                self.attach(&select(table, nodes)?, &select(table, hubs)?, *uplinks as usize)?;
            }
            Layer::Edges(edges) => {
                for [one, other] in edges.iter().collect::<BTreeSet<_>>() {
                    self.join_all(&table.find(one)?, &table.find(other)?);
                }
            }
        }
        Ok(())
    }

    fn empty(size: usize) -> Self {
        Self(vec![BTreeSet::new(); size])
    }

    /// Each node of a ring with those at these distances.
    fn lattice(size: usize, distances: impl IntoIterator<Item = usize>) -> Self {
        let mut graph = Self::empty(size);
        for distance in distances {
            (0..size).for_each(|node| graph.join(node, (node + distance) % size));
        }
        graph
    }

    /// A lattice whose edges swap their ends, which keeps every degree. Its ring stays, and keeps it connected.
    fn regular(size: usize, degree: usize, random: &mut Random) -> Result<Self, String> {
        check_degree(size, degree)?;
        if size * degree % 2 == 1 {
            return Err(format!(
                "{size} nodes cannot each have {degree} neighbours: one of the two numbers must be even"
            ));
        }
        let opposite = (degree % 2 == 1).then_some(size / 2);
        let mut graph = Self::lattice(size, (1..=degree / 2).chain(opposite));
        let mut chords = graph.chords();
        for _ in 0..SWAPS * chords.len() {
            let (one, other) = (random.below(chords.len()), random.below(chords.len()));
            let ((a, b), (c, d)) = (chords[one], chords[other]);
            if one != other && graph.is_free(a, c) && graph.is_free(b, d) {
                graph.part(a, b);
                graph.part(c, d);
                graph.join(a, c);
                graph.join(b, d);
                (chords[one], chords[other]) = ((a, c), (d, b));
            }
        }
        Ok(graph)
    }

    /// After Watts and Strogatz, but the ring stays, and keeps it connected.
    fn small_world(size: usize, degree: usize, rewire: Share, random: &mut Random) -> Result<Self, String> {
        check_degree(size, degree)?;
        if degree % 2 == 1 || degree < 4 {
            return Err(format!("the degree of a small world is even and at least 4, not {degree}"));
        }
        let mut graph = Self::lattice(size, 1..=degree / 2);
        for (node, near) in graph.chords() {
            let is_rewired =
                random.below(Share::ALL.as_millionths() as usize) < rewire.as_millionths() as usize;
            let start = random.below(size);
            let mut free = (start..size).chain(0..start).filter(|far| graph.is_free(node, *far));
            if is_rewired && let Some(far) = free.next() {
                graph.part(node, near);
                graph.join(node, far);
            }
        }
        Ok(graph)
    }

    /// Leaves take the hubs in turn, so that each hub has about as many.
    fn attach(&mut self, nodes: &[NodeIndex], hubs: &[NodeIndex], uplinks: usize) -> Result<(), String> {
        if !(1..=hubs.len()).contains(&uplinks) {
            return Err(format!("`uplinks` is {uplinks}: write 1 to {}, the number of hubs", hubs.len()));
        }
        self.join_all(hubs, hubs);
        for (place, leaf) in nodes.iter().filter(|node| !hubs.contains(node)).enumerate() {
            (place..place + uplinks).for_each(|turn| self.join(*leaf, hubs[turn % hubs.len()]));
        }
        Ok(())
    }

    /// Adds a graph whose node `n` is `nodes[n]`.
    fn lay(&mut self, other: &Self, nodes: &[NodeIndex]) {
        other.edges().for_each(|(a, b)| self.join(nodes[a], nodes[b]));
    }

    fn join_all(&mut self, ones: &[NodeIndex], others: &[NodeIndex]) {
        for a in ones {
            for b in others {
                self.join(*a, *b);
            }
        }
    }

    fn join(&mut self, a: NodeIndex, b: NodeIndex) {
        if a != b && self.0[a].insert(b) {
            self.0[b].insert(a);
        }
    }

    fn part(&mut self, a: NodeIndex, b: NodeIndex) {
        self.0[a].remove(&b);
        self.0[b].remove(&a);
    }

    fn is_free(&self, a: NodeIndex, b: NodeIndex) -> bool {
        a != b && !self.0[a].contains(&b)
    }

    fn edges(&self) -> impl Iterator<Item = (NodeIndex, NodeIndex)> {
        self.0.iter().enumerate().flat_map(|(a, others)| others.range(a..).map(move |b| (a, *b)))
    }

    /// The edges beside the ring.
    fn chords(&self) -> Vec<(NodeIndex, NodeIndex)> {
        self.edges().filter(|(a, b)| (2..self.0.len() - 1).contains(&(b - a))).collect()
    }

    /// The nodes without a path to `first` through nodes that relay.
    pub fn unreached(&self, first: NodeIndex, relays: impl Fn(NodeIndex) -> bool) -> BTreeSet<NodeIndex> {
        let mut unreached: BTreeSet<NodeIndex> = (0..self.0.len()).filter(|node| *node != first).collect();
        let mut next = vec![first];
        while let Some(node) = next.pop() {
            next.extend(self.0[node].iter().filter(|other| unreached.remove(other) && relays(**other)));
        }
        unreached
    }

    pub fn into_lists(self) -> Vec<Vec<NodeIndex>> {
        self.0.into_iter().map(Vec::from_iter).collect()
    }
}

fn check_degree(size: usize, degree: usize) -> Result<(), String> {
    const MAX_DEGREE: usize = 64;
    match degree {
        2..=MAX_DEGREE if degree < size => Ok(()),
        2..=MAX_DEGREE => {
            Err(format!("a degree of {degree} needs more than {degree} nodes, but there are {size}"))
        }
        _ => Err(format!("`degree` is {degree}: write 2 to {MAX_DEGREE}")),
    }
}

/// Each node once, in the order of the selectors; all nodes without any.
pub(crate) fn select(table: &NodeTable, selectors: &[String]) -> Result<Vec<NodeIndex>, String> {
    if selectors.is_empty() {
        return Ok((0..table.nodes().len()).collect());
    }
    let (mut nodes, mut seen) = (Vec::new(), BTreeSet::new());
    for selector in selectors {
        nodes.extend(table.find(selector)?.into_iter().filter(|node| seen.insert(*node)));
    }
    Ok(nodes)
}

struct Random(blake3::OutputReader);

impl Random {
    fn new(seed: u64, layer: usize) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("netsplit topology v1");
        Self(hasher.update(&seed.to_le_bytes()).update(&(layer as u64).to_le_bytes()).finalize_xof())
    }

    fn below(&mut self, limit: usize) -> usize {
        let mut bytes = [0; 8];
        self.0.fill(&mut bytes);
        (u64::from_le_bytes(bytes) % limit as u64) as usize
    }
}
