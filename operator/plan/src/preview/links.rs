//! The links during one stretch of time, listed either one by one, or between groups of nodes that the faults
//! treat alike.

use std::collections::BTreeMap;
use std::sync::Arc;

use netsplit_spec::{FaultKind, Links, NodeIndex, ValidFault};

use crate::links::{Base, worst};

/// The maximum number of kinds of nodes for which groups are computed, because the work is done for every
/// pair of kinds.
const MAX_KINDS: usize = 32;
/// The marks of a node at the two ends of [`Ends::Between`].
const FROM: usize = 1;
const TO: usize = 2;

/// What a directed link does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkDoes {
    Cut,
    Shape(Links),
}

impl LinkDoes {
    /// Returns the combined effect of two faults on the same link.
    fn with(self, other: Self) -> Self {
        match (self, other) {
            (Self::Shape(one), Self::Shape(other)) => Self::Shape(worst(one, other)),
            _ => Self::Cut,
        }
    }
}

/// The links that a fault acts on. All lists of nodes are in ascending order.
#[derive(Debug)]
pub enum Ends {
    /// All links between two of the sides.
    Sides(Vec<Vec<NodeIndex>>),
    Between {
        from: Vec<NodeIndex>,
        to: Vec<NodeIndex>,
        one_way: bool,
    },
}

/// What one fault does to links, without regard to the others.
#[derive(Debug)]
pub struct LinkRule {
    /// The fault's id.
    pub fault: String,
    pub ends: Ends,
    /// The fault's effect. If it shapes links, only the fields that the fault specifies are set.
    pub does: LinkDoes,
    /// A mark for each node: the number of its side starting at 1, or the bits [`FROM`] and [`TO`]. The mark
    /// is 0 if the fault does not affect the node.
    marks: Vec<usize>,
}

impl LinkRule {
    /// Returns the rule of a fault, or `None` if the fault acts on nodes.
    pub(super) fn of(fault: &ValidFault, nodes: usize) -> Option<Self> {
        let between = |from: &[NodeIndex], to: &[NodeIndex], one_way| Ends::Between {
            from: from.to_vec(),
            to: to.to_vec(),
            one_way,
        };
        let (ends, does) = match &fault.kind {
            FaultKind::Partition { partition, .. } => (Ends::Sides(partition.clone()), LinkDoes::Cut),
            FaultKind::Cut { cut } => (between(&cut.from, &cut.to, cut.one_way), LinkDoes::Cut),
            FaultKind::Link { link } => {
                (between(&link.from, &link.to, link.one_way), LinkDoes::Shape(link.links))
            }
            _ => return None,
        };
        let mut marks = vec![0; nodes];
        let mut mark = |nodes: &[NodeIndex], mark: usize| nodes.iter().for_each(|node| marks[*node] |= mark);
        match &ends {
            Ends::Sides(sides) => sides.iter().zip(1..).for_each(|(side, number)| mark(side, number)),
            Ends::Between { from, to, .. } => {
                mark(from, FROM);
                mark(to, TO);
            }
        }
        Some(Self { fault: fault.id.clone(), ends, does, marks })
    }

    fn covers(&self, from: NodeIndex, to: NodeIndex) -> bool {
        let leads = |a: NodeIndex, b: NodeIndex| self.marks[a] & FROM != 0 && self.marks[b] & TO != 0;
        match self.ends {
            Ends::Sides(_) => {
                self.marks[from] != 0 && self.marks[to] != 0 && self.marks[from] != self.marks[to]
            }
            Ends::Between { one_way, .. } => leads(from, to) || (!one_way && leads(to, from)),
        }
    }

    /// Returns the destinations of the rule's links from this node. The result may contain duplicates, and
    /// the node itself.
    fn targets(&self, node: NodeIndex) -> Vec<&[NodeIndex]> {
        let mark = self.marks[node];
        match &self.ends {
            _ if mark == 0 => Vec::new(),
            Ends::Sides(sides) => sides
                .iter()
                .zip(1..)
                .filter(|(_, number)| *number != mark)
                .map(|(side, _)| &side[..])
                .collect(),
            Ends::Between { from, to, one_way } => {
                let there = (mark & FROM != 0).then_some(&to[..]);
                there.into_iter().chain((mark & TO != 0 && !one_way).then_some(&from[..])).collect()
            }
        }
    }

    fn most_links(&self) -> usize {
        match &self.ends {
            Ends::Sides(sides) => {
                let all: usize = sides.iter().map(Vec::len).sum();
                sides.iter().map(|side| side.len() * (all - side.len())).sum()
            }
            Ends::Between { from, to, one_way } => from.len() * to.len() * if *one_way { 1 } else { 2 },
        }
    }
}

/// All links from one set of nodes to another, which behave in the same way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkGroup {
    /// The source nodes, in ascending order.
    pub from: Vec<NodeIndex>,
    pub to: Vec<NodeIndex>,
    /// Whether the reverse links behave in the same way. They are then in no other group.
    pub both_ways: bool,
    pub does: LinkDoes,
    /// The number of directed links in the group.
    pub links: usize,
}

/// The testnet's links under the faults of one stretch.
#[derive(Clone, Debug)]
pub struct LinksInForce {
    base: Arc<Base>,
    is_base_empty: bool,
    nodes: usize,
    rules: Vec<Arc<LinkRule>>,
}

/// The links between kinds of nodes, which are identified by their indices.
#[derive(PartialEq)]
struct Block {
    from: Vec<usize>,
    to: Vec<usize>,
    does: LinkDoes,
}

impl LinksInForce {
    pub(super) fn without_faults(base: Base, nodes: usize) -> Self {
        Self { is_base_empty: base.is_empty(), base: Arc::new(base), nodes, rules: Vec::new() }
    }

    pub(super) fn add(&mut self, rule: Arc<LinkRule>) {
        self.rules.push(rule);
    }

    /// Returns the rules in the order of the spec.
    pub fn rules(&self) -> impl Iterator<Item = &LinkRule> {
        self.rules.iter().map(|rule| &**rule)
    }

    /// Returns an upper bound for the number of links that [`Self::leaving`] examines for all nodes together.
    pub fn most_links(&self) -> usize {
        let shaped = if self.is_base_empty { 0 } else { self.nodes * (self.nodes - 1) };
        shaped.max(self.rules().map(LinkRule::most_links).sum())
    }

    /// Returns the cut or shaped links from this node, in the order of their destinations.
    pub fn leaving(&self, from: NodeIndex) -> Vec<(NodeIndex, LinkDoes)> {
        let mut faulted: BTreeMap<NodeIndex, LinkDoes> = BTreeMap::new();
        for rule in self.rules() {
            for to in rule.targets(from).into_iter().flatten().filter(|to| **to != from) {
                faulted.entry(*to).and_modify(|does| *does = does.with(rule.does)).or_insert(rule.does);
            }
        }
        if self.is_base_empty {
            return faulted.into_iter().map(|(to, does)| (to, self.over_base(from, to, does))).collect();
        }
        let does = |to: NodeIndex| match faulted.get(&to) {
            Some(does) => self.over_base(from, to, *does),
            None => LinkDoes::Shape(self.base.link(from, to)),
        };
        let all = (0..self.nodes).filter(|to| *to != from).map(|to| (to, does(to)));
        all.filter(|(_, does)| *does != LinkDoes::Shape(Links::default())).collect()
    }

    fn over_base(&self, from: NodeIndex, to: NodeIndex, does: LinkDoes) -> LinkDoes {
        match does {
            LinkDoes::Cut => LinkDoes::Cut,
            LinkDoes::Shape(given) => LinkDoes::Shape(self.base.changed(from, to, given)),
        }
    }

    /// Returns the links that the faults change, each in exactly one group. Returns `None` if the faults
    /// distinguish too many kinds of nodes.
    pub fn groups(&self) -> Option<Vec<LinkGroup>> {
        let kinds = self.kinds()?;
        let mut blocks: Vec<Block> = Vec::new();
        for own in (0..kinds.len()).flat_map(|from| self.blocks_from(&kinds, from)) {
            match blocks.iter_mut().find(|block| block.to == own.to && block.does == own.does) {
                Some(block) => block.from.extend(own.from),
                None => blocks.push(own),
            }
        }
        let nodes = |numbers: &[usize]| {
            let mut nodes: Vec<NodeIndex> = numbers.iter().flat_map(|kind| &kinds[*kind]).copied().collect();
            nodes.sort_unstable();
            nodes
        };
        let mut groups = Vec::new();
        for (place, block) in blocks.iter().enumerate() {
            let is_back =
                |other: &Block| other.from == block.to && other.to == block.from && other.does == block.does;
            let back = blocks.iter().position(is_back);
            if back.is_some_and(|back| back < place) {
                continue;
            }
            let at_both_ends = block.from.iter().filter(|kind| block.to.contains(kind));
            let loops: usize = at_both_ends.map(|kind| kinds[*kind].len()).sum();
            let from = nodes(&block.from);
            let to = nodes(&block.to);
            let ways = if back.is_some_and(|back| back > place) { 2 } else { 1 };
            let links = ways * (from.len() * to.len() - loops);
            groups.push(LinkGroup { from, to, both_ways: back.is_some(), does: block.does, links });
        }
        Some(groups)
    }

    /// Returns one block for each distinct behaviour among the changed links from this kind of node.
    fn blocks_from(&self, kinds: &[Vec<NodeIndex>], from: usize) -> Vec<Block> {
        let mut blocks: Vec<Block> = Vec::new();
        // A single node has no link to itself.
        for to in (0..kinds.len()).filter(|to| *to != from || kinds[from].len() > 1) {
            let Some(does) = self.change(kinds[from][0], kinds[to][0]) else { continue };
            match blocks.iter_mut().find(|block| block.does == does) {
                Some(block) => block.to.push(to),
                None => blocks.push(Block { from: vec![from], to: vec![to], does }),
            }
        }
        blocks
    }

    /// Returns what the link does, unless it would do the same without faults.
    fn change(&self, from: NodeIndex, to: NodeIndex) -> Option<LinkDoes> {
        let given =
            self.rules().filter(|rule| rule.covers(from, to)).map(|rule| rule.does).reduce(LinkDoes::with);
        let does = self.over_base(from, to, given?);
        (does != LinkDoes::Shape(self.base.link(from, to))).then_some(does)
    }

    /// Groups the nodes into kinds. No fault distinguishes between the nodes of one kind, and neither does
    /// their region if a fault shapes their links.
    fn kinds(&self) -> Option<Vec<Vec<NodeIndex>>> {
        let mut kinds = vec![(0..self.nodes).collect()];
        let are_alike = self.rules.is_empty() || self.base.all_alike().is_some();
        for rule in self.rules() {
            kinds = divided(kinds, |node| rule.marks[node])?;
            if rule.does != LinkDoes::Cut && !are_alike {
                kinds = divided(kinds, |node| if rule.marks[node] == 0 { 0 } else { self.base.zone(node) })?;
            }
        }
        kinds.sort();
        Some(kinds)
    }
}

/// Divides each kind by the marks of its nodes. Returns `None` if that results in too many kinds.
fn divided(kinds: Vec<Vec<NodeIndex>>, mark: impl Fn(NodeIndex) -> usize) -> Option<Vec<Vec<NodeIndex>>> {
    let mut finer = Vec::new();
    for kind in kinds {
        let mut by_mark: BTreeMap<usize, Vec<NodeIndex>> = BTreeMap::new();
        for node in kind {
            by_mark.entry(mark(node)).or_default().push(node);
        }
        finer.extend(by_mark.into_values());
    }
    (finer.len() <= MAX_KINDS).then_some(finer)
}
