//! What the caller of the state machine reads from a state, and when it is asked to act.

use std::cell::RefCell;
use std::rc::Rc;

use netsplit_plan::experiment::{Observed, start, step};

use crate::world::{EPOCH, World, experiment, split_brain, split_brain_experiment};

#[test]
fn a_state_tells_how_far_its_run_has_come() {
    let first = start(&split_brain_experiment(), EPOCH);
    assert!(!first.has_blocks() && !first.phase().is_final());
    assert_eq!(first.phase().to_string(), "Pending");
    let state = split_brain(&mut World { lost_node: Some(4), ..World::default() }).state;
    assert!(state.has_blocks());
    assert_eq!((state.started_ms(), state.last_step_ms()), (EPOCH, EPOCH + 26_400));
    assert_eq!(["validator-0", "full-0", "unknown-0"].map(|node| state.final_height(node)), [31, 20, 0]);
    let proven_ms = state.faults().next().and_then(netsplit_plan::experiment::FaultState::proven_at_ms);
    assert_eq!(proven_ms, Some(EPOCH + 6_000));
}

#[test]
fn a_fault_can_be_aimed_until_it_is_requested() {
    let valid =
        |node: &str| experiment(&format!("faults: [{{at: 0s, for: 9s, kill: [{node}]}}]")).into_manual();
    let requested = |state| step(&state, EPOCH, &Observed::default()).0;
    let effect = |node| requested(start(&valid(node), EPOCH)).active_faults().next().unwrap().effect.clone();
    let mut state = start(&valid("full-0"), EPOCH);
    state.aim(0, effect("full-1"));
    let mut state = requested(state);
    state.aim(0, effect("validator-0"));
    assert_eq!(
        state.active_faults().map(|fault| fault.effect.clone()).collect::<Vec<_>>(),
        [effect("full-1")]
    );
}

/// Returns the times of the first and the last step with an audit.
fn audits(world: World, fields: &str) -> Option<(u64, u64)> {
    let times = Rc::new(RefCell::new(Vec::new()));
    let noted = Rc::clone(&times);
    let edit = Box::new(move |now, observed: &mut Observed| {
        noted.borrow_mut().extend(observed.audit.as_ref().map(|_| now));
    });
    World { edit, ..world }.run(&experiment(fields), &|_| false);
    let times = times.borrow();
    times.first().copied().zip(times.last().copied())
}

#[test]
fn nodes_are_audited_in_the_closing_and_in_an_overdue_baseline() {
    assert_eq!(audits(World::default(), "settle: 9s\n  expect: [agreement]"), Some((14_200, 14_200)));
    let dead = World { dead: Box::new(|_| true), ..World::default() };
    assert_eq!(audits(dead, "expect: [agreement]"), Some((10_300, 35_200)));
}

#[test]
fn an_action_without_effect_is_repeated_each_second() {
    let mut world = World { applies: false, ..World::default() };
    split_brain(&mut world);
    let times: Vec<u64> = world.applied.iter().map(|(at_ms, ..)| *at_ms).collect();
    assert_eq!(times, [5_100, 6_100, 7_100, 8_100, 9_100, 10_100]);
    let mut world = World { heals: false, abort_at: Some(7_000), ..World::default() };
    split_brain(&mut world);
    let times: Vec<u64> = world.healed.iter().map(|(at_ms, _)| *at_ms).collect();
    assert_eq!(times, [7_000, 8_000, 9_000, 10_000, 11_000, 12_000]);
    let mut world = World::default();
    world.run(&split_brain_experiment(), &|tick| tick == 100);
    assert_eq!(world.applied.len(), 2, "a new operator renews the fault's lease");
}
