//! Nodes that prune, skip or lose older blocks.

use netsplit_plan::experiment::{MissingBlocks, Observed, Phase, Reason, Verdict};

use crate::world::{World, experiment};

fn verdict(edit: impl Fn(&mut Observed) + 'static) -> Verdict {
    let mut world = World { edit: Box::new(move |_, observed| edit(observed)), ..World::default() };
    world.run(&experiment("expect: [agreement]"), &|_| false).verdict
}

#[test]
fn a_missing_block_never_passes_and_fails_the_run_if_the_chain_says_that_it_is_not_pruned() {
    for (is_lost, phase, reason) in
        [(true, Phase::Failed, Reason::FinalBlocksLost), (false, Phase::Invalid, Reason::BlocksMissing)]
    {
        let verdict = verdict(move |observed| {
            if let Some(audit) = &mut observed.audit {
                audit[4].missing = Some(MissingBlocks { first: 3, count: 7, is_lost });
            }
        });
        assert_eq!((verdict.phase, verdict.reason_codes()), (phase, vec![reason]));
        assert!(verdict.problems[0].text.contains("7 final blocks"), "{verdict:?}");
        assert_eq!(verdict.problems[0].facts.nodes, ["full-0"]);
    }
}

#[test]
fn only_the_blocks_that_a_node_lacks_are_left_out_of_the_comparison() {
    let skipping = |joined_height| {
        verdict(move |observed| {
            observed.nodes[4].new_blocks.retain(|block| !(14..17).contains(&block.height));
            observed.nodes[4].joined_height = joined_height;
        })
    };
    let passed = skipping(17);
    assert_eq!(passed.phase, Phase::Passed);
    assert!(passed.expectations[0].detail.ends_with("skipped or pruned: 3 on full-0"), "{passed:?}");
    assert_eq!(skipping(16).reason_codes(), [Reason::BlocksNotCompared]);
}
