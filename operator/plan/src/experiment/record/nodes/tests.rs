//! Tests how the reports of nodes are recorded.

use super::*;

#[test]
fn the_nodes_of_a_side_are_grouped_by_their_chain() {
    let mut nodes = Nodes::new(&["a-0", "b-0", "c-0"].map(str::to_owned));
    assert_eq!(nodes.with_chains(&[0, 1, 2]), "a-0, b-0 and c-0");
    nodes.chains = ["one", "two", "one"].map(str::to_owned).into();
    assert_eq!(nodes.with_chains(&[0, 1, 2]), "a-0 and c-0 (one), b-0 (two)");
}
use crate::experiment::FinalBlock;

/// Heights are contiguous, so three blocks are missing between heights 1 and 5.
#[test]
fn heights_left_out_are_blocks_that_were_not_compared() {
    let mut nodes = Nodes::new(&["a-0".to_owned()]);
    let mut agreement = Agreement::default();
    let mut log = Log::new(1_000);
    let mut report = |heights: &[u64], lost_blocks: u64| {
        let block = |height: &u64| FinalBlock {
            height: *height,
            id: height.to_string(),
            at_ms: 900,
            ..FinalBlock::default()
        };
        let new_blocks = heights.iter().map(block).collect();
        let node =
            NodeObserved { name: "a-0".to_owned(), new_blocks, lost_blocks, ..NodeObserved::default() };
        let observed = Observed { nodes: vec![node], ..Observed::default() };
        let trackers =
            Trackers { agreement: &mut agreement, validity: None, history: &mut History::default() };
        let fresh = nodes.see(&mut log, &observed, &BeforeStep::default(), trackers).len();
        (fresh, agreement.uncompared())
    };
    assert_eq!(report(&[41, 42], 0), (2, 0), "the first height may be any");
    assert_eq!(report(&[42, 43], 0), (1, 0), "a block reported twice is new once");
    assert_eq!(report(&[47], 0), (1, 3));
    assert_eq!(report(&[50], 2), (1, 5), "a gap that the observer has counted is counted once");
    assert_eq!(report(&[], 1), (0, 6));
}

#[test]
fn a_light_node_that_left_blocks_out_has_reported_only_those_since() {
    let mut nodes = Nodes::new(&["a-0".to_owned()]);
    let block = |height| FinalBlock { height, ..FinalBlock::default() };
    let node = NodeObserved {
        name: "a-0".to_owned(),
        conduct: ConductObserved::Light,
        new_blocks: [3, 4, 7, 8].map(block).into(),
        ..NodeObserved::default()
    };
    let trackers =
        Trackers { agreement: &mut Agreement::default(), validity: None, history: &mut History::default() };
    let observed = Observed { nodes: vec![node], ..Observed::default() };
    nodes.see(&mut Log::new(0), &observed, &BeforeStep::default(), trackers);
    let node = &nodes.list[0];
    assert_eq!((1..10).filter(|height| node.has_reported(*height)).collect::<Vec<_>>(), [7, 8]);
    assert!(!node.relays());
}
