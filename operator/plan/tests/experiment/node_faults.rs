//! Tests faults on nodes, and nodes that exit without a fault.

use crate::world::{Run, STEP, World, after, experiment};
use netsplit_plan::experiment::{Action, Observed, Outcome, Phase, TimelineKind};
use netsplit_plan::{Effect, NodeFault, SuspensionFault};

const KILL: &str = "faults: [{name: crash, at: 5s, for: 5s, kill: [validator-1]}]";
const EXPECT: &str = "expect: [{progress: {within: 3s}}, {recover: {within: 5s}}, {agreement: {}}]";

fn run(world: &mut World, faults: &str, expect: &str) -> Run {
    world.run(&experiment(&format!("{faults}\n  {expect}")), &|_| false)
}

fn outcomes(run: &Run) -> Vec<Outcome> {
    run.verdict.expectations.iter().map(|result| result.outcome).collect()
}

fn timeline(run: &Run) -> String {
    let texts: Vec<&str> = run.state.timeline().iter().map(|event| event.text.as_str()).collect();
    texts.join("\n")
}

#[test]
fn the_chain_progresses_without_a_killed_validator_which_recovers() {
    let mut world = World::default();
    let run = run(&mut world, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    assert!(run.verdict.reasons().is_empty(), "{:?}", run.verdict.reasons());
    let (_, id, link_sets) = &world.applied[0];
    assert_eq!((id.as_str(), link_sets.len()), ("crash", 0));
    let story = timeline(&run);
    for line in ["validator-1 is down due to a fault", "crash proven", "validator-1 runs again"] {
        assert!(story.contains(line), "{line}: {story}");
    }
    assert!(!story.contains("without a fault"), "{story}");
}

#[test]
fn the_action_has_the_nodes_and_what_is_done_to_them() {
    let valid = experiment("faults: [{at: 0, for: 5s, pause: [full, full-1]}]").into_manual();
    let state = netsplit_plan::experiment::start(&valid, 1_000);
    let (_, actions) = netsplit_plan::experiment::step(&state, 1_100, &Observed::default());
    let applied = actions.iter().find_map(|action| match action {
        Action::ApplyFault(fault) => Some(&fault.effect),
        _ => None,
    });
    let effect = Effect::Process(SuspensionFault::new(NodeFault::Pause, vec![4, 5]));
    assert_eq!(applied, Some(&effect));
}

#[test]
fn an_exit_beside_a_killed_node_is_reported() {
    let up = |node, now| node != 5 || now < 7_000;
    let run = run(&mut World { up: Box::new(up), ..World::default() }, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Failed, "{:?}", run.verdict);
    let reasons = run.verdict.reasons().join("\n");
    assert!(reasons.contains("full-1 exited during the run"), "{reasons}");
    assert!(!reasons.contains("validator-1 exited"), "{reasons}");
}

#[test]
fn a_killed_node_that_makes_no_blocks_has_not_recovered() {
    let run = run(&mut World { lost_node: Some(1), ..World::default() }, KILL, EXPECT);
    assert_eq!(outcomes(&run), [Outcome::Passed, Outcome::Failed, Outcome::Invalid], "{:?}", run.verdict);
    assert!(run.verdict.reasons()[0].contains("validator-1"), "{:?}", run.verdict.reasons());
}

#[test]
fn a_node_that_does_not_run_after_the_heal_is_not_healed() {
    let up = |node, now| node != 1 || now < 9_000;
    let run = run(&mut World { up: Box::new(up), ..World::default() }, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Invalid, "{:?}", run.verdict);
    let reasons = run.verdict.reasons().join("\n");
    assert!(reasons.contains("its nodes were not seen running within"), "{reasons}");
}

/// The end of the fault is observed a little before the running process.
#[test]
fn a_node_that_is_seen_running_after_its_heal_did_not_exit() {
    let up = |node, now| node != 1 || !(5_300..10_600).contains(&now);
    let mut world = World { up: Box::new(up), confirms_after: 0, ..World::default() };
    let run = run(&mut world, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    assert!(!timeline(&run).contains("without a fault"), "{}", timeline(&run));
}

/// The nodes' supervisor has a timer of its own, which was a little earlier than the state machine.
#[test]
fn a_node_that_starts_slowly_after_its_fault_expired_did_not_exit() {
    let up = |node, now| node != 1 || !(5_300..10_900).contains(&now);
    let mut world = World { up: Box::new(up), opens_at: Some(10_150), confirms_after: 0, ..World::default() };
    let run = run(&mut world, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    assert!(!timeline(&run).contains("without a fault"), "{}", timeline(&run));
}

#[test]
fn half_the_validators_down_is_a_stall() {
    let faults = "faults: [{name: crash, at: 5s, for: 8s, kill: [validator-0, validator-1]}]";
    let expect = "expect: [{stall: {within: 2s}}, {recover: {within: 5s}}, {agreement: {}}]";
    let run = run(&mut World::default(), faults, expect);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
}

#[test]
fn a_stall_while_every_node_is_suspended_proves_nothing() {
    let faults = "faults: [{name: crash, at: 5s, for: 8s, kill: [validator, full]}]";
    let run = run(&mut World::default(), faults, "expect: [{stall: {within: 2s}}]");
    assert_eq!(run.verdict.phase, Phase::Invalid, "{:?}", run.verdict);
    assert!(run.verdict.reasons()[0].contains("suspended every node"), "{:?}", run.verdict.reasons());
}

/// The pause disconnects the node's block stream. The other nodes are judged.
#[test]
fn a_paused_node_does_not_make_progress_undecidable() {
    let faults = "faults: [{name: hang, at: 5s, for: 8s, pause: [validator-0, validator-1]}]";
    let run = run(&mut World::default(), faults, "expect: [{progress: {within: 3s}}]");
    assert_eq!(run.verdict.phase, Phase::Failed, "{:?}", run.verdict);
    assert!(run.verdict.reasons()[0].contains("no block finalized"), "{:?}", run.verdict.reasons());
}

#[test]
fn the_exit_of_a_paused_node_is_not_the_doing_of_its_fault() {
    let faults = "faults: [{name: hang, at: 5s, for: 8s, pause: [validator-0]}]";
    let up = |node, now| node != 0 || now < 8_000;
    let run = run(&mut World { up: Box::new(up), ..World::default() }, faults, EXPECT);
    let reasons = run.verdict.reasons().join("\n");
    assert!(reasons.contains("validator-0 exited during the run"), "{reasons}");
}

#[test]
fn an_unproven_kill_is_invalid() {
    let run = run(&mut World { proves: Box::new(|_| false), ..World::default() }, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Invalid, "{:?}", run.verdict);
}

#[test]
fn a_node_that_another_fault_suspends_is_judged_after_that_one() {
    let faults = "faults: [{name: away, at: 5s, for: 20s, kill: [full-1]}, {name: crash, at: 6s, for: 5s, kill: [validator-1]}]";
    let expect = "expect: [{recover: {within: 5s, after: crash}}, {recover: {within: 5s, after: away}}]";
    let stuck = run(&mut World { lost_node: Some(5), ..World::default() }, faults, expect);
    assert_eq!(outcomes(&stuck), [Outcome::Failed, Outcome::Failed], "{:?}", stuck.verdict);
    let run = run(&mut World::default(), faults, expect);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    let detail = &run.verdict.expectations[0].detail;
    assert!(detail.ends_with("or after the other faults that blocked it"), "{detail}");
}

#[test]
fn a_node_that_is_killed_again_before_it_recovered_keeps_only_the_rest_of_its_time() {
    let faults = "faults: [{name: one, at: 5s, for: 5s, kill: [validator-1]}, {name: two, at: 12s, for: 5s, kill: [validator-1]}]";
    let expect = "expect: [{recover: {within: 5s, after: one}}]";
    let no_quorum =
        faults.replace("12s, for: 5s, kill: [validator-1", "12s, for: 5s, kill: [validator-0, validator-1");
    // Each node has used 1.9 s before the second fault, which is over at 17.5 s.
    let chain_stops_until = |to_ms| {
        let dead = Box::new(move |now| (10_000..to_ms).contains(&now));
        run(&mut World { dead, ..World::default() }, &no_quorum, expect)
    };
    assert_eq!(outcomes(&chain_stops_until(20_000)), [Outcome::Passed]);
    let late = chain_stops_until(21_000);
    assert_eq!(outcomes(&late), [Outcome::Failed]);
    let stuck = run(&mut World { lost_node: Some(1), ..World::default() }, faults, expect);
    let said =
        "no new final block within 5.00s of the heal (not counting the time of other faults) on validator-1";
    assert_eq!(
        (outcomes(&stuck), stuck.verdict.expectations[0].detail.as_str()),
        (vec![Outcome::Failed], said)
    );
}

/// The test restarts the caller once at each step of the run.
#[test]
fn a_restart_at_any_step_changes_no_outcome() {
    let valid = experiment(&format!("{KILL}\n  {EXPECT}"));
    let last = World::default().run(&valid, &|_| false).ended_at / STEP;
    for crash in 1..=last {
        let mut world = World { thorough: false, ..World::default() };
        let run = world.run(&valid, &|tick| tick == crash);
        assert_eq!(run.verdict.phase, Phase::Passed, "crash at step {crash}: {:?}", run.verdict);
        assert!(!run.state.timeline().iter().any(|event| event.kind == TimelineKind::Fork));
    }
}

#[test]
fn a_violated_kill_is_invalid() {
    let run = run(&mut World { violated: after(7_000), ..World::default() }, KILL, EXPECT);
    assert_eq!(run.verdict.phase, Phase::Invalid, "{:?}", run.verdict);
}

/// This happens when a pod is evicted, and its replacement is slow to start.
#[test]
fn a_plain_fault_waits_for_a_node_that_is_away() {
    for fault in ["clock: [validator-1], offset: -2s", "cut: {from: [validator-0], to: [validator-1]}"] {
        let plain = experiment(&format!("faults: [{{at: 0, for: 30s, {fault}}}]")).into_manual();
        let is_away = |now| (5_000..15_000).contains(&now);
        for (away_node, phase) in [(1, Phase::Passed), (2, Phase::Invalid)] {
            let mut world = World {
                up: Box::new(move |node, now| node != away_node || !is_away(now)),
                proves: Box::new(move |now| !is_away(now)),
                ..World::default()
            };
            assert_eq!(world.run(&plain, &|_| false).verdict.phase, phase, "{fault}");
        }
    }
}

#[test]
fn a_node_behind_a_dead_sentry_has_to_recover_only_once_the_sentry_is_back() {
    let mesh = experiment(
        "faults: [{at: 5s, for: 20s, kill: [full-0]}, {name: short, at: 6s, for: 2s, kill: [validator-0]}]\n  \
         expect: [recover: {within: 5s, after: short}]",
    );
    let mut sentry = mesh.clone();
    sentry.neighbours =
        [&[1, 2, 3][..], &[0, 2, 3], &[0, 1, 3], &[0, 1, 2, 4], &[3, 5], &[4]].map(Vec::from).into();
    let phase = |valid, until_ms: u64| {
        let withheld = std::cell::RefCell::new(Vec::new());
        let edit = move |now, observed: &mut Observed| {
            let blocks = &mut observed.nodes[5].new_blocks;
            if (5_000..until_ms).contains(&now) {
                withheld.borrow_mut().append(blocks);
            } else {
                blocks.splice(..0, withheld.take());
                for block in blocks {
                    block.at_ms = crate::world::EPOCH + now;
                }
            }
        };
        World { edit: Box::new(edit), ..World::default() }.run(valid, &|_| false).verdict.phase
    };
    let phases = [phase(&sentry, 27_000), phase(&sentry, 33_000), phase(&mesh, 27_000)];
    assert_eq!(phases, [Phase::Passed, Phase::Failed, Phase::Failed]);
}
