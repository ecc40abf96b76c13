//! Runs with several problems.

use netsplit_plan::experiment::{Phase, Reason};

use crate::world::{World, experiment};

#[test]
fn an_exit_outweighs_the_abort_that_it_has_caused() {
    let mut world = World {
        up: Box::new(|node, now| node != 0 || now < 9_000),
        dead: Box::new(|now| now >= 7_000),
        ..World::default()
    };
    let fields = "settle: 20s\n  abort: {silent: 2s}\n  expect: [agreement]";
    let verdict = world.run(&experiment(fields), &|_| false).verdict;
    assert_eq!(
        (verdict.phase, verdict.reason_codes()),
        (Phase::Failed, vec![Reason::NodeExited, Reason::NoBlockFinalized])
    );
}
