//! Serializes lists of nodes compactly, by writing a range of consecutive nodes as its first and last index.
//! This matters because the state of a run has to fit into one Kubernetes object, and in a partition of 200
//! single nodes each one is cut off from all others.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// A limit on what a malformed state can allocate. It is far more nodes than a testnet can have.
const LONGEST: usize = 10_000;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Span {
    One(usize),
    /// The first and the last node of a range, both inclusive.
    Several(usize, usize),
}

impl Span {
    fn ends(self) -> (usize, usize) {
        match self {
            Self::One(node) => (node, node),
            Self::Several(first, last) => (first, last),
        }
    }
}

pub fn serialize<S: Serializer>(nodes: &[usize], serializer: S) -> Result<S::Ok, S::Error> {
    let mut spans: Vec<Span> = Vec::new();
    for node in nodes.iter().copied() {
        match spans.last_mut() {
            Some(span) if span.ends().1.checked_add(1) == Some(node) => {
                *span = Span::Several(span.ends().0, node);
            }
            _ => spans.push(Span::One(node)),
        }
    }
    spans.serialize(serializer)
}

/// Reads a list of nodes and ranges. A plain list of nodes is therefore valid, too.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<usize>, D::Error> {
    let mut nodes = Vec::new();
    for span in Vec::<Span>::deserialize(deserializer)? {
        let (first, last) = span.ends();
        if last.saturating_sub(first) >= LONGEST || nodes.len() >= LONGEST {
            return Err(D::Error::custom(format!("more than {LONGEST} nodes")));
        }
        nodes.extend(first..=last);
    }
    Ok(nodes)
}
