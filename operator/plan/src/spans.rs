//! Serializes lists of nodes compactly, by writing a range of consecutive nodes as its first and last index.
//! This matters because the state of a run has to fit into one Kubernetes object, and in a partition of 200
//! single nodes each one is cut off from all others.

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Error as _},
};

/// A limit on what a malformed state can allocate. It is far more nodes than a testnet can have.
const LONGEST: usize = 10_000;

/// The index of a node. A fault whose nodes are given by name is never stored.
pub trait Index: Copy + From<usize> + Into<usize> + Serialize + DeserializeOwned {}

impl Index for usize {}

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

pub fn serialize<S: Serializer, N: Index>(nodes: &[N], serializer: S) -> Result<S::Ok, S::Error> {
    let mut spans: Vec<Span> = Vec::new();
    for node in nodes.iter().copied().map(N::into) {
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
pub fn deserialize<'de, D: Deserializer<'de>, N: Index>(deserializer: D) -> Result<Vec<N>, D::Error> {
    let mut nodes = Vec::new();
    for span in Vec::<Span>::deserialize(deserializer)? {
        let (first, last) = span.ends();
        if last.saturating_sub(first) >= LONGEST || nodes.len() >= LONGEST {
            return Err(D::Error::custom(format!("more than {LONGEST} nodes")));
        }
        nodes.extend((first..=last).map(N::from));
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use crate::LinkSet;

    #[test]
    fn all_nodes_but_one_are_few_bytes_and_a_plain_list_is_read() {
        let link_set: LinkSet =
            LinkSet { from: vec![500], to: (0..1_000).filter(|node| *node != 500).collect() };
        let json = serde_json::to_string(&link_set).unwrap();
        assert_eq!(json, r#"{"from":[500],"to":[[0,499],[501,999]]}"#);
        assert_eq!(serde_json::from_str::<LinkSet>(&json).unwrap(), link_set);
        let plain = serde_json::from_str::<LinkSet>(r#"{"from":[7,3],"to":[0,1,2]}"#).unwrap();
        assert_eq!(plain, LinkSet { from: vec![7, 3], to: vec![0, 1, 2] });
        serde_json::from_str::<LinkSet>(r#"{"from":[[0,9999999999]],"to":[]}"#).unwrap_err();
    }
}
