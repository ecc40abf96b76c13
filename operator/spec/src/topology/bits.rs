//! A set of nodes as bits: a mesh of 1,000 nodes has a million edges.

use crate::valid::NodeIndex;

const WORD: usize = u64::BITS as usize;

#[derive(Clone, Debug)]
pub(super) struct Bits(Vec<u64>);

impl Bits {
    /// For the nodes below `size`.
    pub fn empty(size: usize) -> Self {
        Self(vec![0; size.div_ceil(WORD)])
    }

    pub fn of(size: usize, nodes: &[NodeIndex]) -> Self {
        let mut bits = Self::empty(size);
        for node in nodes {
            bits.insert(*node);
        }
        bits
    }

    pub fn contains(&self, node: NodeIndex) -> bool {
        self.0[node / WORD] & 1 << (node % WORD) != 0
    }

    pub fn insert(&mut self, node: NodeIndex) {
        self.0[node / WORD] |= 1 << (node % WORD);
    }

    pub fn remove(&mut self, node: NodeIndex) {
        self.0[node / WORD] &= !(1 << (node % WORD));
    }

    pub fn insert_all(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word |= other;
        }
    }

    /// Those that `other` lacks, ascending.
    pub fn without(&self, other: &Self) -> Vec<NodeIndex> {
        nodes_of(self.0.iter().zip(&other.0).map(|(word, other)| word & !other))
    }

    /// Ascending.
    pub fn nodes(&self) -> Vec<NodeIndex> {
        nodes_of(self.0.iter().copied())
    }
}

fn nodes_of(words: impl Iterator<Item = u64>) -> Vec<NodeIndex> {
    let mut nodes = Vec::new();
    for (place, mut word) in words.enumerate() {
        while word != 0 {
            nodes.push(place * WORD + word.trailing_zeros() as usize);
            word &= word - 1;
        }
    }
    nodes
}
