//! Records the final blocks that the nodes report, and detects the first two that contradict each other.

use std::{collections::BTreeMap, fmt::Write as _};

/// The number of blocks that are read again after a reconnection. A node that was killed must report the same
/// ones.
const READ_AGAIN: u64 = 64;

/// What one node has reported.
#[derive(Clone, Debug, Default)]
pub struct Reported {
    /// The height of the node's highest final block.
    pub height: u64,
    /// The number of blocks that the node reported, including repeated ones.
    pub blocks: u64,
    /// The number of blocks that the node pruned before they could be read.
    pub skipped: u64,
}

/// The final blocks of one testnet over the whole run.
#[derive(Debug)]
pub struct Agreement {
    names: Vec<String>,
    reported: Vec<Reported>,
    /// For each height, the block's id and the node that reported it first.
    blocks: BTreeMap<u64, (Vec<u8>, usize)>,
    fork: Option<String>,
}

impl Agreement {
    pub fn new(names: Vec<String>) -> Self {
        let reported = vec![Reported::default(); names.len()];
        Self { names, reported, blocks: BTreeMap::new(), fork: None }
    }

    /// Returns the height from which to resume reading a node whose oldest stored block is `first`.
    pub fn resume(&mut self, node: usize, first: u64) -> u64 {
        let reported = &mut self.reported[node];
        let next = reported.height + 1;
        reported.skipped += first.saturating_sub(next);
        next.saturating_sub(READ_AGAIN).max(first).max(1)
    }

    /// Records a final block that a node reports.
    pub fn record(&mut self, node: usize, height: u64, id: &[u8]) {
        let reported = &mut self.reported[node];
        reported.blocks += 1;
        reported.height = reported.height.max(height);
        let (known, first) = self.blocks.entry(height).or_insert_with(|| (id.to_vec(), node));
        if known != id && self.fork.is_none() {
            let (one, other) = (&self.names[*first], &self.names[node]);
            self.fork = Some(format!(
                "at height {height} {one} finalized {} and {other} finalized {}",
                hex(known),
                hex(id)
            ));
        }
    }

    pub fn fork(&self) -> Option<&str> {
        self.fork.as_deref()
    }

    pub fn reported(&self, name: &str) -> Reported {
        let place = self.names.iter().position(|known| known == name);
        place.map_or_default(|place| self.reported[place].clone())
    }

    /// Returns the highest final height of any node.
    pub fn top(&self) -> u64 {
        self.reported.iter().map(|reported| reported.height).max().unwrap_or(0)
    }

    /// Returns the nodes among `names` that have no final block at `height` or above.
    pub fn below<'a>(&self, height: u64, names: &'a [String]) -> Vec<&'a str> {
        let low = names.iter().filter(|name| self.reported(name).height < height);
        low.map(String::as_str).collect()
    }

    /// Returns the total number of blocks that the nodes have reported.
    pub fn compared(&self) -> u64 {
        self.reported.iter().map(|reported| reported.blocks).sum()
    }

    pub fn skipped(&self) -> u64 {
        self.reported.iter().map(|reported| reported.skipped).sum()
    }
}

fn hex(id: &[u8]) -> String {
    id.iter().take(6).fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a String takes it all");
        text
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two() -> Agreement {
        Agreement::new(vec!["a".to_owned(), "b".to_owned()])
    }

    #[test]
    fn equal_blocks_agree_and_others_are_a_fork() {
        let mut agreement = two();
        for height in 1..=100 {
            agreement.record(0, height, &[1]);
        }
        agreement.record(1, 1, &[1]);
        assert_eq!((agreement.fork(), agreement.top(), agreement.compared()), (None, 100, 101));
        assert_eq!(agreement.below(2, &["a".to_owned(), "b".to_owned()]), ["b"]);
        agreement.record(1, 2, &[2]);
        assert_eq!(agreement.fork(), Some("at height 2 a finalized 01 and b finalized 02"));
    }

    #[test]
    fn a_node_that_reports_another_block_at_the_same_height_is_a_fork() {
        let mut agreement = two();
        (1..=100).for_each(|height| agreement.record(0, height, &[1]));
        assert_eq!(agreement.resume(0, 1), 37);
        agreement.record(0, 37, &[2]);
        assert!(agreement.fork().unwrap().contains("a finalized 01 and a finalized 02"));
    }

    #[test]
    fn what_was_dropped_before_it_was_read_is_counted() {
        let mut agreement = two();
        agreement.record(1, 1, &[1]);
        assert_eq!((agreement.resume(1, 10), agreement.skipped()), (10, 8));
        assert_eq!((agreement.resume(0, 0), agreement.skipped()), (1, 8));
    }
}
