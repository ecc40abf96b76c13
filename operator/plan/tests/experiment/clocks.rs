//! Tests faults that shift clocks.

use crate::world::{Run, World, after, experiment};
use netsplit_plan::experiment::{Action, Observed, Phase};
use netsplit_plan::{Base, ClockFault, Effect, Offset, preview};

const SKEW: &str = "faults: [{name: skew, at: 5s, for: 5s, clock: [validator-1, full], offset: -2s}]";
const EXPECT: &str =
    "expect: [{progress: {within: 3s}}, {recover: {within: 5s}}, {agreement: {}}, {validity: {}}]";

fn run(world: &mut World) -> Run {
    world.run(&experiment(&format!("{SKEW}\n  {EXPECT}")), &|_| false)
}

fn timeline(run: &Run) -> String {
    let texts: Vec<&str> = run.state.timeline().iter().map(|event| event.text.as_str()).collect();
    texts.join("\n")
}

#[test]
fn the_action_has_the_clocks_and_their_offset() {
    let valid = experiment("faults: [{at: 0, for: 5s, clock: [full, full-1], offset: 1m}]").into_manual();
    let state = netsplit_plan::experiment::start(&valid, 1_000);
    let (state, actions) = netsplit_plan::experiment::step(&state, 1_100, &Observed::default());
    let applied = actions.iter().find_map(|action| match action {
        Action::ApplyFault(fault) => Some(&fault.effect),
        _ => None,
    });
    let effect = Effect::Clock(ClockFault { nodes: vec![4, 5], offset: Offset::millis(60_000) });
    assert_eq!(applied, Some(&effect));
    // Another operator reads it from the state.
    assert_eq!(state.faults().next().map(|fault| &fault.plan.effect), Some(&effect));
}

#[test]
fn a_clock_that_is_off_until_its_heal_passes() {
    let run = run(&mut World::default());
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    let story = timeline(&run);
    let proven = ": clocks shifted, as the nodes and their times show";
    assert!(story.contains("skew proven") && story.contains(proven), "{story}");
    assert!(!story.contains("without a fault"), "{story}");
}

#[test]
fn a_clock_that_was_not_seen_off_or_right_again_is_invalid() {
    let unproven = World { proves: Box::new(|_| false), ..World::default() };
    let stays = World { confirms: false, ..World::default() };
    let strays = World { violated: after(7_000), ..World::default() };
    let parts = ["not proven for", "its clocks were not seen restored within", "was not as configured"];
    for (mut world, part) in [unproven, stays, strays].into_iter().zip(parts) {
        let run = run(&mut world);
        assert_eq!(run.verdict.phase, Phase::Invalid, "{:?}", run.verdict);
        assert!(run.verdict.reasons()[0].contains(part), "{part}: {:?}", run.verdict.reasons());
    }
}

#[test]
fn a_loss_of_the_offset_that_is_reported_only_with_the_heal_is_invalid() {
    let run = run(&mut World { violated: after(13_000), confirms_after: 4_000, ..World::default() });
    let story = timeline(&run);
    let (_, after_heal) = story.split_once("skew healed").unwrap();
    assert!(after_heal.contains("was not as configured"), "{story}");
    assert_eq!(run.verdict.phase, Phase::Invalid, "{:?}", run.verdict);
}

#[test]
fn a_node_with_a_wrong_clock_must_recover_like_the_others() {
    let run = run(&mut World { lost_node: Some(1), ..World::default() });
    assert_eq!(run.verdict.phase, Phase::Failed, "{:?}", run.verdict);
    assert!(run.verdict.reasons()[0].contains("validator-1"), "{:?}", run.verdict.reasons());
}

#[test]
fn offsets_of_one_clock_add_up() {
    let faults = "faults: [
        {name: one, at: 5s, for: 4s, clock: [validator-0, validator-1], offset: 2s},
        {name: two, at: 6s, for: 2s, clock: [validator-1, full-0], offset: -2s},
        {name: three, at: 7s, for: 5s, clock: [full-0], offset: -500ms}]";
    let valid = experiment(&format!("{faults}\n  expect: [{{agreement: {{}}}}]"));
    let stretches = preview(&valid, &Base::uniform(6, netsplit_spec::Links::default()));
    let clocks: Vec<(u64, Vec<(usize, i64)>)> = stretches
        .iter()
        .map(|stretch| {
            let one = |(node, offset): &(usize, Offset)| (*node, offset.as_millis());
            (stretch.from_ms, stretch.clocks.iter().map(one).collect())
        })
        .collect();
    let expected = [
        (0, vec![]),
        (5_000, vec![(0, 2_000), (1, 2_000)]),
        (6_000, vec![(0, 2_000), (4, -2_000)]),
        (7_000, vec![(0, 2_000), (4, -2_500)]),
        (8_000, vec![(0, 2_000), (1, 2_000), (4, -500)]),
        (9_000, vec![(4, -500)]),
        (12_000, vec![]),
    ];
    assert_eq!(clocks, expected);
}

#[test]
fn the_proof_of_a_clock_may_wait_for_a_suspended_node_but_has_to_come() {
    let valid = experiment("faults: [{at: 5s, for: 20s, clock: [full], offset: 2s}]\n  expect: [agreement]");
    let phase = |released_ms: u64| {
        let edit = move |now, observed: &mut Observed| {
            for fault in &mut observed.faults {
                fault.is_proof_pending = now < released_ms && fault.healed_at_ms.is_none();
                fault.proven &= now >= released_ms;
            }
        };
        World { edit: Box::new(edit), ..World::default() }.run(&valid, &|_| false).verdict.phase
    };
    assert_eq!([20_000, 40_000].map(phase), [Phase::Passed, Phase::Invalid]);
}
