//! An expectation without `after`, and a fault that repeats.

use netsplit_plan::experiment::{ExpectationResult, HostPressure, Outcome};

use crate::world::{World, experiment};

/// The turns are healed at 7.2 s and at 17.2 s.
const CRASH: &str = "{name: crash, at: 5s, for: 2s, every: 10s, repeat: 2, kill: [validator-1]}";

fn result(mut world: World, fault: &str, expect: &str) -> ExpectationResult {
    let valid = experiment(&format!("faults: [{fault}]\n  expect: [{{{expect}}}]"));
    world.run(&valid, &|_| false).verdict.expectations.remove(0)
}

fn slow_after_the_first_turn() -> World {
    World { dead: Box::new(|now| (7_000..11_000).contains(&now)), ..World::default() }
}

#[test]
fn a_miss_in_an_earlier_turn_counts() {
    let missed = result(slow_after_the_first_turn(), CRASH, "recover: {within: 2s}");
    assert_eq!(missed.outcome, Outcome::Failed);
    assert!(missed.detail.starts_with("in `crash/1`: no new final block"), "{missed:?}");
    let host = Box::new(|_| HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() });
    let excused = result(World { host, ..slow_after_the_first_turn() }, CRASH, "recover: {within: 2s}");
    assert_eq!(excused.outcome, Outcome::Invalid);
    let met = result(slow_after_the_first_turn(), CRASH, "recover: {within: 5s}");
    assert!(met.detail.ends_with("also met in 1 earlier turn") && met.measured_ms > Some(3_000), "{met:?}");
}

#[test]
fn after_still_selects_one_turn() {
    let named = result(slow_after_the_first_turn(), CRASH, "recover: {within: 2s, after: crash/2}");
    assert_eq!(named.outcome, Outcome::Passed);
}

#[test]
fn a_turn_whose_limit_reaches_into_the_next_one_is_listed_as_not_judged() {
    let storm = "{name: storm, at: 5s, for: 2s, every: 3s, repeat: 3, kill: [validator-1]}";
    let world = World { dead: Box::new(|now| (6_000..13_000).contains(&now)), ..World::default() };
    let met = result(world, storm, "recover: {within: 2s}");
    assert_eq!(met.outcome, Outcome::Passed);
    assert!(met.detail.ends_with("too little time: `storm/1` and `storm/2`"), "{met:?}");
}

#[test]
fn each_turn_has_to_stall_the_chain() {
    let cut = "{name: cut, at: 5s, for: 5s, every: 10s, repeat: 2, partition: [[validator-0, validator-1], \
               [validator-2, validator-3, full]]}";
    assert_eq!(result(World::default(), cut, "stall: {within: 1s}").outcome, Outcome::Passed);
    let dead = Box::new(|now| (15_000..20_500).contains(&now));
    let missed = result(World { ignores_cuts: true, dead, ..World::default() }, cut, "stall: {within: 1s}");
    assert!(missed.outcome == Outcome::Failed && missed.detail.starts_with("in `cut/1`"), "{missed:?}");
}
