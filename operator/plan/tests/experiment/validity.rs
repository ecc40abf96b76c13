//! The states that nodes report, and how they end a run.

use netsplit_plan::experiment::{
    Accepted, ConductObserved, Observed, Outcome, Phase, Reason, TimelineKind, WrongSuccess,
};

use crate::world::{Run, World, experiment};

fn run(world: &mut World) -> Run {
    let fields = "faults: [{name: split, at: 2s, for: 5s, \
                  partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}]\n  \
                  expect: [{agreement: {}}, {validity: {}}]";
    world.run(&experiment(fields), &|_| false)
}

fn outcomes(run: &Run) -> Vec<Outcome> {
    run.verdict.expectations.iter().map(|result| result.outcome).collect()
}

#[test]
fn equal_states_pass() {
    let run = run(&mut World::default());
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    let validity = &run.verdict.expectations[1];
    assert_eq!(validity.text, "validity");
    assert!(validity.detail.contains(" states compared, to height "), "{}", validity.detail);
}

/// Different states end the run at once, as a fork does. The blocks themselves are the same.
#[test]
fn one_node_with_another_state_fails_at_once_with_names_and_height() {
    let root =
        |node: usize, height| Some(format!("{}{height}", if node == 2 && height >= 13 { "x" } else { "r" }));
    let mut world = World { state_root: Box::new(root), ..World::default() };
    let run = run(&mut world);
    assert_eq!(run.verdict.phase, Phase::Failed, "{:#?}", run.verdict);
    assert_eq!(outcomes(&run), [Outcome::NotJudged, Outcome::Failed], "{:#?}", run.verdict);
    let said = "after height 13 the state of validator-0 is r13, and that of validator-2 is x13";
    assert_eq!(run.verdict.expectations[1].detail, said);
    assert_eq!(run.verdict.reasons(), [format!("different states: {said}")]);
    assert!(run.state.timeline().iter().any(|event| event.kind == TimelineKind::Fork));
    // Block 13 is the third block of the run, and each takes half a second.
    assert!(run.ended_at < 3_000, "{}", run.ended_at);
}

#[test]
fn a_state_that_is_not_reported_never_passes() {
    let silent = World { state_root: Box::new(|_, _| None), ..World::default() };
    let one = |node, height| (node != 4 || height != 14).then(|| format!("r{height}"));
    let one = World { state_root: Box::new(one), ..World::default() };
    for (mut world, part) in [(silent, "0 states compared"), (one, "1 blocks without a state")] {
        let run = run(&mut world);
        assert_eq!(run.verdict.phase, Phase::Invalid, "{:#?}", run.verdict);
        assert_eq!(outcomes(&run), [Outcome::Passed, Outcome::Invalid], "{:#?}", run.verdict);
        assert!(run.verdict.expectations[1].detail.contains(part), "{:#?}", run.verdict);
    }
}

#[test]
fn different_states_fail_a_run_only_with_validity() {
    let root = |node: usize, _| Some(node.to_string());
    let mut world = World { state_root: Box::new(root), ..World::default() };
    let run = crate::world::split_brain(&mut world);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
}

/// Different blocks lead to different states.
#[test]
fn a_fork_is_reported_before_its_different_states() {
    let root =
        |node: usize, height| Some(format!("{}{height}", if node == 5 && height >= 15 { "x" } else { "r" }));
    let mut world = World { forks_at: Some(15), state_root: Box::new(root), ..World::default() };
    let run = run(&mut world);
    assert_eq!(run.verdict.phase, Phase::Failed);
    assert_eq!(outcomes(&run), [Outcome::Failed, Outcome::Failed], "{:#?}", run.verdict);
    assert!(run.verdict.reasons()[0].starts_with("fork: at height 15"), "{:#?}", run.verdict);
}

#[test]
fn the_state_of_a_light_or_byzantine_node_does_not_count_and_an_attack_must_be_seen() {
    for (conduct, phase) in [
        (ConductObserved::Light, Phase::Passed),
        (ConductObserved::Byzantine(1), Phase::Passed),
        (ConductObserved::Byzantine(0), Phase::Invalid),
    ] {
        let root = |node: usize, height| Some(format!("{}{height}", node == 2));
        let run = run(&mut World { conduct, state_root: Box::new(root), ..World::default() });
        assert_eq!(run.verdict.phase, phase, "{:#?}", run.verdict);
    }
}

#[test]
fn a_transaction_that_was_meant_to_fail_and_succeeds_fails_the_run() {
    let edit = Box::new(|now, observed: &mut Observed| {
        // A load that is restarted begins with new counts.
        let wrong_success = (now == 3_000).then(|| WrongSuccess { id: "ab".to_owned(), height: 15 });
        observed.accepted =
            Some(Accepted { count: now, has_success: true, wrong_success, ..Accepted::default() });
    });
    let verdict =
        World { edit, ..World::default() }.run(&experiment("expect: [agreement]"), &|_| false).verdict;
    assert_eq!(
        (verdict.phase, verdict.reason_codes()),
        (Phase::Failed, vec![Reason::InvalidTransactionSucceeded])
    );
}
