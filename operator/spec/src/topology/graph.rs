//! Builds the graph of a topology from its layers. A stopped testnet must get the same graph from every later
//! release, so the random numbers and the order in which they are used must not change.

use std::collections::BTreeSet;

use fixedbitset::FixedBitSet;

use super::Layer;
use crate::check::NodeTable;
use crate::testnet::Role;
use crate::units::Share;
use crate::valid::NodeIndex;

/// The number of edge swaps that are tried for each edge when a regular graph is shuffled.
const SWAPS: usize = 10;

/// The costs of connecting a node and of making a random edge, in steps of the [allowance](crate::allowance).
const STEPS_OF_A_NODE: usize = 8;
const STEPS_OF_A_RANDOM_EDGE: usize = 100;

/// The result of checking whether the layers connect all nodes.
pub(crate) struct Reach {
    /// The nodes that have no path to the first node through relaying nodes, in ascending order.
    pub unreached: Vec<NodeIndex>,
    /// The index and the problem of each invalid layer.
    pub problems: Vec<(usize, String)>,
}

impl Reach {
    pub fn of(layers: &[Layer], table: &NodeTable, first: NodeIndex) -> Self {
        let relays = |node| table.role(node) != Role::Light;
        let reach = |detail| {
            let (graph, problems) = Graph::of(layers, table, detail);
            Self { unreached: graph.unreached(first, relays), problems }
        };
        let by_rings = reach(Detail::Rings);
        // A layer's ring connects the same nodes as the whole layer, unless light nodes break the ring.
        let is_decided = by_rings.unreached.is_empty()
            || !by_rings.problems.is_empty()
            || (0..table.nodes().len()).all(relays);
        if is_decided { by_rings } else { reach(Detail::Whole) }
    }
}

/// How much of a random layer is built.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// Only the ring is built, which is fast. The layer always contains this ring, whatever its random
    /// numbers are.
    Rings,
    Whole,
}

/// An undirected graph without loops. The neighbours of each node are a bit set, because a mesh of 1,000 nodes
/// has about a million entries.
#[derive(Debug)]
pub(super) struct Graph(Vec<FixedBitSet>);

impl Graph {
    /// Builds the graph, and also returns the index and the problem of each invalid layer.
    pub fn of(layers: &[Layer], table: &NodeTable, detail: Detail) -> (Self, Vec<(usize, String)>) {
        let mut graph = Self::empty(table.nodes().len());
        let mut problems = Vec::new();
        for (place, layer) in layers.iter().enumerate() {
            if let Err(problem) = graph.add(layer, table, detail, &mut Random::new(table.seed, place)) {
                problems.push((place, problem));
            }
        }
        (graph, problems)
    }

    fn add(
        &mut self,
        layer: &Layer,
        table: &NodeTable,
        detail: Detail,
        random: &mut Random,
    ) -> Result<(), String> {
        let select = |selectors: &[String]| {
            let nodes = select(table, selectors)?;
            table.allowance.spend(STEPS_OF_A_NODE * nodes.len()).map(|()| nodes)
        };
        let afford_random = |nodes: &[NodeIndex], degree: usize| {
            table.allowance.spend(STEPS_OF_A_RANDOM_EDGE * nodes.len() * degree / 2)
        };
        match layer {
            Layer::Mesh { nodes } => {
                let nodes = select(nodes)?;
                self.join_each(&nodes, &nodes);
            }
            Layer::Ring { nodes } => self.join_ring(&select(nodes)?),
            Layer::Star { nodes } => {
                let nodes = select(nodes)?;
                self.join_all(&nodes[..nodes.len().min(1)], &nodes);
            }
            Layer::Regular { nodes, degree } => {
                let mut nodes = select(nodes)?;
                let degree = *degree as usize;
                check_regular(nodes.len(), degree)?;
                for last in 1..nodes.len() {
                    nodes.swap(last, random.below(last + 1));
                }
                self.join_ring(&nodes);
                if detail == Detail::Whole {
                    afford_random(&nodes, degree)?;
                    self.add_mapped(&Self::regular(nodes.len(), degree, random), &nodes);
                }
            }
            Layer::SmallWorld { nodes, degree, rewire } => {
                let nodes = select(nodes)?;
                let degree = *degree as usize;
                check_small_world(nodes.len(), degree)?;
                self.join_ring(&nodes);
                if detail == Detail::Whole {
                    afford_random(&nodes, degree)?;
                    self.add_mapped(&Self::small_world(nodes.len(), degree, *rewire, random), &nodes);
                }
            }
            Layer::SuperPeers { nodes, hubs, uplinks } => {
                self.attach(table, &select(nodes)?, &select(hubs)?, *uplinks as usize)?;
            }
            Layer::Edges(edges) => {
                for [one, other] in edges.iter().collect::<BTreeSet<_>>() {
                    let ones = table.find(one)?;
                    let others = table.find(other)?;
                    table.allowance.spend(STEPS_OF_A_NODE * (ones.len() + others.len()))?;
                    self.join_all(&ones, &others);
                }
            }
        }
        Ok(())
    }

    fn empty(size: usize) -> Self {
        Self(vec![FixedBitSet::with_capacity(size); size])
    }

    /// Returns a set that contains `nodes` and has room for every node of the graph.
    fn set_of(&self, nodes: &[NodeIndex]) -> FixedBitSet {
        let mut set = FixedBitSet::with_capacity(self.0.len());
        set.extend(nodes.iter().copied());
        set
    }

    /// Builds a ring lattice, which connects each node to the nodes at these distances.
    fn lattice(size: usize, distances: impl IntoIterator<Item = usize>) -> Self {
        let mut graph = Self::empty(size);
        for distance in distances {
            (0..size).for_each(|node| graph.join(node, (node + distance) % size));
        }
        graph
    }

    /// Builds a random regular graph by swapping the ends of a lattice's edges, which preserves every degree.
    /// The edges of the ring are never swapped, so the graph stays connected.
    fn regular(size: usize, degree: usize, random: &mut Random) -> Self {
        let opposite = (degree % 2 == 1).then_some(size / 2);
        let mut graph = Self::lattice(size, (1..=degree / 2).chain(opposite));
        let mut chords = graph.chords();
        for _ in 0..SWAPS * chords.len() {
            let (one, other) = (random.below(chords.len()), random.below(chords.len()));
            let ((a, b), (c, d)) = (chords[one], chords[other]);
            if one != other && graph.is_free(a, c) && graph.is_free(b, d) {
                graph.disconnect(a, b);
                graph.disconnect(c, d);
                graph.join(a, c);
                graph.join(b, d);
                (chords[one], chords[other]) = ((a, c), (d, b));
            }
        }
        graph
    }

    /// Builds a Watts-Strogatz graph, except that the edges of the ring are never rewired, so it stays
    /// connected.
    fn small_world(size: usize, degree: usize, rewire: Share, random: &mut Random) -> Self {
        let mut graph = Self::lattice(size, 1..=degree / 2);
        for (node, near) in graph.chords() {
            let is_rewired =
                random.below(Share::ALL.as_millionths() as usize) < rewire.as_millionths() as usize;
            let start = random.below(size);
            let mut free = (start..size).chain(0..start).filter(|far| graph.is_free(node, *far));
            if is_rewired && let Some(far) = free.next() {
                graph.disconnect(node, near);
                graph.join(node, far);
            }
        }
        graph
    }

    /// Connects the hubs as a mesh, and assigns the other nodes to them round-robin, so that each hub gets
    /// about the same number.
    fn attach(
        &mut self,
        table: &NodeTable,
        nodes: &[NodeIndex],
        hubs: &[NodeIndex],
        uplinks: usize,
    ) -> Result<(), String> {
        if !(1..=hubs.len()).contains(&uplinks) {
            return Err(format!("`uplinks` is {uplinks}: write 1 to {}, the number of hubs", hubs.len()));
        }
        table.allowance.spend(nodes.len() * uplinks)?;
        self.join_each(hubs, hubs);
        let are_hubs = self.set_of(hubs);
        for (place, leaf) in nodes.iter().filter(|node| !are_hubs.contains(**node)).enumerate() {
            (place..place + uplinks).for_each(|turn| self.join(*leaf, hubs[turn % hubs.len()]));
        }
        Ok(())
    }

    /// Adds a graph whose node `n` is `nodes[n]`.
    fn add_mapped(&mut self, other: &Self, nodes: &[NodeIndex]) {
        other.edges().for_each(|(a, b)| self.join(nodes[a], nodes[b]));
    }

    fn join_ring(&mut self, nodes: &[NodeIndex]) {
        for (node, next) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
            self.join(*node, *next);
        }
    }

    fn join_all(&mut self, ones: &[NodeIndex], others: &[NodeIndex]) {
        self.join_each(ones, others);
        self.join_each(others, ones);
    }

    /// Adds the edges from each of `ones` to each of `others`, in that direction only.
    fn join_each(&mut self, ones: &[NodeIndex], others: &[NodeIndex]) {
        let others = self.set_of(others);
        for one in ones {
            self.0[*one].union_with(&others);
            self.0[*one].remove(*one);
        }
    }

    fn join(&mut self, a: NodeIndex, b: NodeIndex) {
        if a != b {
            self.0[a].insert(b);
            self.0[b].insert(a);
        }
    }

    fn disconnect(&mut self, a: NodeIndex, b: NodeIndex) {
        self.0[a].remove(b);
        self.0[b].remove(a);
    }

    fn is_free(&self, a: NodeIndex, b: NodeIndex) -> bool {
        a != b && !self.0[a].contains(b)
    }

    fn edges(&self) -> impl Iterator<Item = (NodeIndex, NodeIndex)> {
        let pairs = self.0.iter().enumerate().flat_map(|(a, others)| others.ones().map(move |b| (a, b)));
        pairs.filter(|(a, b)| a < b)
    }

    /// Returns the edges that are not part of the ring.
    fn chords(&self) -> Vec<(NodeIndex, NodeIndex)> {
        self.edges().filter(|(a, b)| (2..self.0.len() - 1).contains(&(b - a))).collect()
    }

    fn unreached(&self, first: NodeIndex, relays: impl Fn(NodeIndex) -> bool) -> Vec<NodeIndex> {
        let mut reached = self.set_of(&[first]);
        let mut next = vec![first];
        while let Some(node) = next.pop() {
            // `difference_with` works on whole words, whereas `difference` would test every neighbour.
            let mut found = self.0[node].clone();
            found.difference_with(&reached);
            for other in found.ones() {
                reached.insert(other);
                next.extend(relays(other).then_some(other));
            }
        }
        (0..self.0.len()).filter(|node| !reached.contains(*node)).collect()
    }

    pub fn into_lists(self) -> Vec<Vec<NodeIndex>> {
        self.0.iter().map(|neighbours| neighbours.ones().collect()).collect()
    }
}

fn check_regular(size: usize, degree: usize) -> Result<(), String> {
    check_degree(size, degree)?;
    if size * degree % 2 == 1 {
        return Err(format!(
            "{size} nodes cannot each have {degree} neighbours: one of the two numbers must be even"
        ));
    }
    Ok(())
}

fn check_small_world(size: usize, degree: usize) -> Result<(), String> {
    check_degree(size, degree)?;
    if degree % 2 == 1 || degree < 4 {
        return Err(format!("the degree of a small world is even and at least 4, not {degree}"));
    }
    Ok(())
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

/// Returns the selected nodes without duplicates, in the order of the selectors. If there are no selectors,
/// it returns all nodes.
pub(crate) fn select(table: &NodeTable, selectors: &[String]) -> Result<Vec<NodeIndex>, String> {
    if selectors.is_empty() {
        return Ok((0..table.nodes().len()).collect());
    }
    let mut nodes = Vec::new();
    let mut is_named = vec![false; table.nodes().len()];
    let mut resolved = BTreeSet::new();
    for selector in selectors.iter().filter(|selector| resolved.insert(*selector)) {
        let found = table.find(selector)?.into_iter();
        nodes.extend(found.filter(|node| !std::mem::replace(&mut is_named[*node], true)));
    }
    Ok(nodes)
}

/// A seeded random number generator. It is buffered, because each read computes a whole block of the stream.
struct Random {
    stream: blake3::OutputReader,
    numbers: [[u8; 8]; Self::BUFFERED],
    used: usize,
}

impl Random {
    const BUFFERED: usize = 64;

    fn new(seed: u64, layer: usize) -> Self {
        let mut hasher = blake3::Hasher::new_derive_key("netsplit topology v1");
        let stream = hasher.update(&seed.to_le_bytes()).update(&(layer as u64).to_le_bytes()).finalize_xof();
        Self { stream, numbers: [[0; 8]; Self::BUFFERED], used: Self::BUFFERED }
    }

    fn below(&mut self, limit: usize) -> usize {
        if self.used == Self::BUFFERED {
            self.stream.fill(self.numbers.as_flattened_mut());
            self.used = 0;
        }
        self.used += 1;
        (u64::from_le_bytes(self.numbers[self.used - 1]) % limit as u64) as usize
    }
}
