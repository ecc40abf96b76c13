//! A node that is meant to join from a snapshot.

use netsplit_plan::experiment::{Observed, Phase, Reason, Verdict};

use crate::world::{World, experiment};

/// Erases full-0 from 2 s to 4 s. Before that, it has all blocks, and afterwards it reports `lowest_height`.
fn verdict(world: World, lowest_height: Option<u64>) -> (Verdict, Vec<String>) {
    let edit = Box::new(move |now, observed: &mut Observed| {
        observed.nodes[4].must_skip_blocks = true;
        observed.nodes[4].lowest_height = if now < 4_000 { Some(1) } else { lowest_height };
    });
    let fields =
        "faults: [{name: late, at: 2s, for: 2s, join: [full-0]}]\n  expect: [{recover: {within: 3s}}]";
    let run = World { edit, ..world }.run(&experiment(fields), &|_| false);
    (run.verdict, run.state.timeline().iter().map(|event| event.text.clone()).collect())
}

#[test]
fn a_join_is_proven_only_if_the_node_has_skipped_blocks() {
    let (passed, timeline) = verdict(World::default(), Some(11));
    assert_eq!(passed.phase, Phase::Passed, "{passed:?}");
    assert_eq!(timeline.iter().filter(|text| text.starts_with("full-0 has joined without")).count(), 1);
    for (lowest_height, said) in [(Some(1), "from block 1 on"), (None, "has not reported its oldest block")] {
        let (verdict, _) = verdict(World::default(), lowest_height);
        assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Invalid, vec![Reason::FaultNotProven]));
        assert!(verdict.reasons()[0].contains(said), "{verdict:?}");
    }
}

#[test]
fn a_node_that_never_catches_up_fails_the_run() {
    let (verdict, _) = verdict(World { lost_node: Some(4), ..World::default() }, None);
    assert_eq!(verdict.phase, Phase::Failed, "{verdict:?}");
}
