//! Faults and expectations that a run gets after its start.

use netsplit_plan::experiment::{NotExtended, Outcome, Phase, Reason, State};
use netsplit_spec::ValidExperiment;

use crate::world::{Run, World, experiment};

const FIRST: &str = "{name: first, at: 5s, for: 2s, kill: [full-0]}";
const OWN: &str = "{agreement: {}}, {recover: {within: 5s, after: first}}";
const ADDED: &str = "{stall: {within: 2s, after: split}}, {recover: {within: 3s, after: split}}";

fn of(faults: &str, expect: &str) -> ValidExperiment {
    experiment(&format!("settle: 10s\n  faults: [{faults}]\n  expect: [{expect}]"))
}

fn with_split(at: &str, expect: &str) -> ValidExperiment {
    let split = format!(
        "{{name: split, at: {at}, for: 8s, partition: [[validator-0, validator-1, full], [validator-2, validator-3]]}}"
    );
    of(&format!("{FIRST}, {split}"), &format!("{OWN}, {expect}"))
}

/// Runs the experiment with the first fault, and calls `steer` at this time.
fn steered(mut world: World, at_ms: u64, steer: impl Fn(&mut State) + 'static) -> (Run, World) {
    world.steer = Box::new(move |now, state| {
        if now == at_ms {
            steer(state);
        }
    });
    (world.run(&of(FIRST, OWN), &|_| false), world)
}

#[test]
fn an_added_fault_is_judged_as_if_the_file_had_it() {
    type Case = (fn() -> World, Option<Reason>);
    let worlds: [Case; 4] = [
        (World::default, None),
        (|| World { ignores_cuts: true, ..World::default() }, Some(Reason::NotStalled)),
        (|| World { recovers_after: Some(4_000), ..World::default() }, Some(Reason::NotRecovered)),
        (|| World { proves: Box::new(|now| now < 10_000), ..World::default() }, Some(Reason::FaultNotProven)),
    ];
    for (world, reason) in worlds {
        let planned = world().run(&with_split("12s", ADDED), &|_| false);
        assert_eq!(planned.verdict.reason_codes().first(), reason.as_ref());
        // The run is in its baseline, in its first fault, and settling.
        for at_ms in [1_000, 6_000, 11_000] {
            let (run, _) = steered(world(), at_ms, |state| state.extend(&with_split("12s", ADDED)).unwrap());
            assert_eq!((run.verdict, run.ended_at), (planned.verdict.clone(), planned.ended_at), "{at_ms}");
        }
    }
}

#[test]
fn a_fault_whose_time_has_passed_begins_at_once_and_lasts_as_planned() {
    let (run, world) =
        steered(World::default(), 14_000, |state| state.extend(&with_split("5s", ADDED)).unwrap());
    assert_eq!((world.applied[1].0, world.healed[1].0), (14_000, 22_100));
    assert!(run.verdict.expectations.iter().map(|it| it.outcome).eq([Outcome::Passed; 4]));
    assert_eq!(
        run.phases[2..],
        [Phase::Running, Phase::Recovering, Phase::Running, Phase::Recovering, Phase::Passed]
    );
}

#[test]
fn a_refused_addition_changes_nothing() {
    let missed = |text: &str| NotExtended::MissedSteps(text.to_owned());
    let other = of("{name: other, at: 5s, for: 2s, kill: [full-1]}", "{agreement: {}}");
    for (extended, expected) in [
        (with_split("12s", "{validity: {}}"), missed("validity")),
        (
            with_split("12s", "{recover: {within: 1s, after: first}}"),
            missed("recover within 1s of the heal of `first`"),
        ),
        (other, NotExtended::FaultsDiffer("first".to_owned())),
    ] {
        let (mut run, world) = steered(World::default(), 9_000, move |state| {
            assert_eq!(state.extend(&extended), Err(expected.clone()));
        });
        assert_eq!(
            (run.verdict.phase, run.verdict.expectations.len(), world.applied.len()),
            (Phase::Passed, 2, 1)
        );
        assert_eq!(run.state.extend(&with_split("12s", ADDED)), Err(NotExtended::TooLate));
    }
}
