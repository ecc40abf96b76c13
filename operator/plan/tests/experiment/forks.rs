//! The forks of a mined chain.

use netsplit_plan::experiment::{Branches, HostPressure, Phase};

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

#[test]
fn a_busy_host_excuses_only_as_many_losses_as_blocks_were_mined_meanwhile() {
    let fields = "baseline: 5s\n  settle: 15s\n  expect: [{forks: {deepest: 2, stale: 10%}}]";
    let experiment = experiment_with(("pow", "miner"), fields);
    // The overload covers a tenth of the run, in which 10 blocks are mined.
    let host =
        |now| HostPressure { steal: (6_000..8_000).contains(&now).then_some(0.5), ..HostPressure::default() };
    for (stale, deepest, phase) in
        [(17, 2, Phase::Invalid), (23, 2, Phase::Failed), (15, 9, Phase::Invalid), (15, 15, Phase::Failed)]
    {
        let branches = Branches { mined: 100, stale, deepest, ..Branches::default() };
        let mut world = World { branches, host: Box::new(host), ..World::default() };
        let verdict = world.run(&experiment, &|_| false).verdict;
        assert_eq!(verdict.phase, phase, "{branches:?}: {verdict:#?}");
    }
}
