//! Nodes that shut down, and the exits of their processes.

use netsplit_plan::experiment::Phase;

use crate::world::{World, experiment};

/// When each repeat of a restart was first requested.
fn starts(applies_after: u64) -> Vec<u64> {
    let mut world = World { applies_after, ..World::default() };
    let fields =
        "faults: [{at: 5s, for: 2s, every: 4s, repeat: 3, restart: [full-0]}]\n  expect: [agreement]";
    let verdict = world.run(&experiment(fields), &|_| false).verdict;
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:#?}");
    world.applied.dedup_by(|next, first| next.1 == first.1);
    world.applied.iter().map(|(at_ms, ..)| at_ms - world.applied[0].0).collect()
}

#[test]
fn a_slow_shutdown_postpones_later_repeats_and_a_quick_one_does_not() {
    assert_eq!(starts(200), [0, 4_000, 8_000]);
    assert_eq!(starts(3_000), [0, 7_000, 14_000]);
}
