//! Tests a miss that is followed by a problem which ends the run early.

use netsplit_plan::experiment::{Observed, Outcome, Phase, Problem, Reason, Verdict};

use crate::world::{World, after, experiment};

const SPLIT: &str = "faults: [{name: split, at: 5s, for: 25s, \
                     partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}]";

fn verdict(mut world: World, fields: &str) -> Verdict {
    world.run(&experiment(fields), &|_| false).verdict
}

/// The chain ignores the split, and so misses `stall` at 7.5 s.
fn after_a_missed_stall(world: World) -> Verdict {
    verdict(World { ignores_cuts: true, ..world }, &format!("{SPLIT}\n  expect: [{{stall: {{within: 2s}}}}]"))
}

fn load_script_fails_at(at_ms: u64) -> World {
    let edit = move |now, observed: &mut Observed| {
        observed.spoiled = (now >= at_ms).then(|| Problem::new(Reason::NoLoad, "the script has failed"));
    };
    World { edit: Box::new(edit), ..World::default() }
}

#[test]
fn a_miss_stays_failed_when_something_goes_wrong_later() {
    let w = World::default;
    for (world, later) in [
        (load_script_fails_at(8_000), Reason::NoLoad),
        (World { full_at: Some(15_000), ..w() }, Reason::StateNotWritten),
        (World { violated: after(15_000), ..w() }, Reason::FaultViolated),
        (World { links_off: after(15_000), ..w() }, Reason::LinkNotAsConfigured),
        (World { opens_at: Some(15_000), ..w() }, Reason::FaultEndedEarly),
        (World { confirms: false, ..w() }, Reason::HealNotProven),
    ] {
        let verdict = after_a_missed_stall(world);
        assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Failed, vec![Reason::NotStalled, later]));
    }
    assert_eq!(after_a_missed_stall(World { abort_at: Some(15_000), ..w() }).phase, Phase::Aborted);
}

#[test]
fn a_miss_becomes_invalid_if_the_run_may_have_been_unsound_at_its_time() {
    let w = World::default;
    for world in [
        World { full_at: Some(8_000), ..w() },
        World { violated: after(8_000), ..w() },
        World { links_off: after(8_000), ..w() },
        World { proves: Box::new(|now| now < 7_000), ..w() },
        World { proves: Box::new(|_| false), ..w() },
        World { proves: Box::new(|_| false), ..load_script_fails_at(8_000) },
    ] {
        let verdict = after_a_missed_stall(world);
        assert_eq!((verdict.phase, verdict.expectations[0].outcome), (Phase::Invalid, Outcome::Invalid));
        assert!(verdict.expectations[0].detail.contains("still finalized"), "{verdict:#?}");
    }
}

#[test]
fn a_pause_that_was_too_long_fails_a_run_that_ends_early() {
    let expect = "settle: 30s\n  expect: [{progress: {within: 2s}}]";
    let pauses = |world| World { dead: Box::new(|now| (6_100..10_000).contains(&now)), ..world };
    assert_eq!(verdict(pauses(load_script_fails_at(12_000)), expect).phase, Phase::Failed);
    assert_eq!(verdict(pauses(load_script_fails_at(7_000)), expect).phase, Phase::Invalid);
    let full_disk = World { full_at: Some(12_000), ..World::default() };
    assert_eq!(verdict(pauses(full_disk), expect).phase, Phase::Invalid);
    let stops = World { dead: after(6_100), ..World::default() };
    assert_eq!(verdict(stops, &format!("abort: {{silent: 8s}}\n  {expect}")).phase, Phase::Failed);
}

#[test]
fn an_exit_fails_the_run_though_it_takes_the_load_script_with_it() {
    let world = World { up: Box::new(|node, now| node != 2 || now < 6_000), ..load_script_fails_at(6_200) };
    let verdict = verdict(world, "expect: [agreement]");
    assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Failed, vec![Reason::NodeExited]));
}
