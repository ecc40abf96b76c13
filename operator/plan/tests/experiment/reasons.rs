//! Tests the reason codes of verdicts and of expectations.

use netsplit_plan::experiment::{HostPressure, Observed, Reason};

use crate::world::{Run, World, after, split_brain};

/// Asserts the codes of the three expectations and of the verdict's reasons.
fn ends(mut world: World, expected: &[Option<Reason>; 3], codes: &[Reason]) {
    let Run { verdict, .. } = split_brain(&mut world);
    let of_expectations: Vec<_> = verdict.expectations.iter().map(|result| result.reason.clone()).collect();
    assert_eq!(of_expectations, *expected, "{verdict:#?}");
    assert_eq!(verdict.reason_codes(), codes, "{verdict:#?}");
    assert_eq!(verdict.reasons().len(), codes.len(), "{verdict:#?}");
}

const NOT_JUDGED: [Option<Reason>; 3] = [const { Some(Reason::RunEnded) }; 3];

#[test]
fn a_passed_run_has_no_code() {
    ends(World::default(), &[None, None, None], &[]);
}

#[test]
fn a_missed_expectation_gives_its_code_to_the_verdict() {
    let stalls_not = World { ignores_cuts: true, ..World::default() };
    ends(stalls_not, &[Some(Reason::NotStalled), None, None], &[Reason::NotStalled]);
    let busy = HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() };
    let overloaded = World { in_flight: 5_800, host: Box::new(move |_| busy), ..World::default() };
    ends(overloaded, &[Some(Reason::HostOverloaded), None, None], &[Reason::HostOverloaded]);
    let forks = World { forks_at: Some(15), ..World::default() };
    let [stall, recover, _] = NOT_JUDGED;
    ends(forks, &[stall, recover, Some(Reason::Fork)], &[Reason::Fork]);
}

#[test]
fn what_makes_a_run_invalid_has_a_code() {
    let w = World::default;
    ends(World { applies: false, ..w() }, &NOT_JUDGED, &[Reason::FaultNotApplied]);
    ends(World { proves: Box::new(|_| false), ..w() }, &NOT_JUDGED, &[Reason::FaultNotProven]);
    ends(World { violated: after(12_000), ..w() }, &NOT_JUDGED, &[Reason::FaultViolated]);
    ends(World { dead: Box::new(|_| true), ..w() }, &NOT_JUDGED, &[Reason::NoProgressInBaseline]);
    ends(World { links_off: after(0), ..w() }, &NOT_JUDGED, &[Reason::LinkNotAsConfigured]);
    ends(World { full_at: Some(12_000), ..w() }, &NOT_JUDGED, &[Reason::StateNotWritten]);
}

#[test]
fn an_aborted_run_tells_by_what() {
    let stays_cut = World { abort_at: Some(12_000), heals: false, ..World::default() };
    ends(stays_cut, &NOT_JUDGED, &[Reason::Interrupted, Reason::FaultNotHealed]);
}

#[test]
fn a_fault_that_the_backend_does_not_hold_needs_no_heal() {
    let withdraw = |now: u64, observed: &mut Observed| {
        observed.faults.iter_mut().for_each(|fault| fault.is_withdrawn = now > 12_000);
    };
    let world = World { abort_at: Some(12_000), heals: false, edit: Box::new(withdraw), ..World::default() };
    ends(world, &NOT_JUDGED, &[Reason::Interrupted]);
}

#[test]
fn different_genesis_files_are_named_unless_the_run_passes() {
    let valid = netsplit_spec::ValidExperiment {
        genesis_difference: Some("they differ".to_owned()),
        ..crate::world::split_brain_experiment()
    };
    let codes =
        |forks_at| World { forks_at, ..World::default() }.run(&valid, &|_| false).verdict.reason_codes();
    assert_eq!(codes(None), []);
    assert_eq!(codes(Some(14)), [Reason::Fork, Reason::GenesisDiffers]);
}
