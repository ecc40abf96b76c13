//! The forks of a mined chain.

use netsplit_plan::experiment::{Branches, Phase};

use crate::world::{World, experiment_with};

#[test]
fn forks_pass_only_within_their_limits_and_with_every_block_seen() {
    let experiment = experiment_with(("pow", "miner"), "expect: [{forks: {deepest: 2, stale: 10%}}]");
    for (stale, deepest, unseen, phase) in [
        (10, 2, 0, Phase::Passed),
        (11, 2, 0, Phase::Failed),
        (10, 3, 0, Phase::Failed),
        (10, 3, 1, Phase::Failed),
        (10, 2, 1, Phase::Invalid),
    ] {
        let branches = Branches { mined: 100, stale, deepest, unseen, ..Branches::default() };
        let verdict = World { branches, ..World::default() }.run(&experiment, &|_| false).verdict;
        assert_eq!(verdict.phase, phase, "{branches:?}: {verdict:#?}");
    }
}
