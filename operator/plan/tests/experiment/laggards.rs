//! A node that falls behind after the last heal.

use netsplit_plan::experiment::{ConductObserved, HostPressure, Observed, Phase, Reason, State, Verdict};
use netsplit_spec::ValidExperiment;

use crate::world::{World, experiment};

const RECOVER: &str = "recover: {within: 5s}";

/// Runs an experiment in which full-0 gets no block above `highest`, a function of the time. The chain has
/// block 34 at 12 s, and the final audit begins at 20 s, at block 50.
fn verdict(world: World, expect: &str, highest: fn(u64) -> u64) -> Verdict {
    let edit = move |now, observed: &mut Observed| {
        for answer in observed.audit.iter_mut().flatten().filter(|answer| answer.name == "full-0") {
            answer.final_height = answer.final_height.min(highest(now));
        }
        observed.nodes[4].new_blocks.retain(|block| block.height <= highest(u64::MAX));
    };
    let fields =
        format!("settle: 10s\n  faults: [{{at: 5s, for: 5s, kill: [full-0]}}]\n  expect: [{{{expect}}}]");
    let valid = ValidExperiment { allow_exits: world.allows_exits, ..experiment(&fields) };
    World { edit: Box::new(edit), ..world }.run(&valid, &|_| false).verdict
}

#[test]
fn a_node_that_stops_after_it_has_recovered_is_named() {
    for (expect, phase, reason) in [
        (RECOVER, Phase::Failed, Reason::NotRecovered),
        ("progress: {within: 3s}", Phase::Failed, Reason::NoBlockFinalized),
        ("agreement: {}", Phase::Invalid, Reason::BlocksNotCompared),
    ] {
        let verdict = verdict(World::default(), expect, |_| 34);
        assert_eq!((verdict.phase, verdict.reason_codes()), (phase, vec![reason]));
        assert!(verdict.reasons()[0].contains("full-0 at 34 stopped following"), "{:?}", verdict.reasons());
    }
}

#[test]
fn a_chain_that_is_silent_at_the_end_has_recovered_only_if_it_goes_on() {
    let silent_until = |until_ms: u64, expect: &str| {
        let dead = Box::new(move |now| (13_000..until_ms).contains(&now));
        verdict(World { dead, ..World::default() }, expect, |_| u64::MAX)
    };
    let stopped = silent_until(u64::MAX, RECOVER);
    assert_eq!((stopped.phase, stopped.reason_codes()), (Phase::Failed, vec![Reason::NotRecovered]));
    assert!(stopped.reasons()[0].contains("the chain stopped again"), "{:?}", stopped.reasons());
    assert_eq!(silent_until(22_000, RECOVER).phase, Phase::Passed);
    assert_eq!(silent_until(25_000, RECOVER).phase, Phase::Failed, "the time before the audit counts too");
    assert_eq!(silent_until(u64::MAX, "agreement: {}").phase, Phase::Passed);
}

#[test]
fn a_chain_that_has_stopped_names_the_nodes_that_do_not_answer() {
    let edit = |now, observed: &mut Observed| {
        if let Some(answers) = &mut observed.audit {
            answers.retain(|answer| now < 13_000 || answer.name != "full-0");
        }
    };
    let fields =
        format!("settle: 10s\n  faults: [{{at: 5s, for: 5s, kill: [full-0]}}]\n  expect: [{{{RECOVER}}}]");
    let mut world = World { dead: Box::new(|now| now >= 13_000), edit: Box::new(edit), ..World::default() };
    let verdict = world.run(&experiment(&fields), &|_| false).verdict;
    assert!(
        verdict.reasons()[0].ends_with("; the cause may be that full-0 did not answer"),
        "{:?}",
        verdict.reasons()
    );
}

#[test]
fn a_chain_that_stops_shortly_before_the_end_has_not_recovered() {
    let world = World { dead: Box::new(|now| now >= 18_100), ..World::default() };
    assert_eq!(verdict(world, RECOVER, |_| u64::MAX).reason_codes(), [Reason::NotRecovered]);
}

#[test]
fn a_later_fault_excuses_a_stopped_chain_only_if_it_may_be_the_cause() {
    let phases = [13_000, 19_500].map(|from_ms| {
        let valid = experiment(
            "settle: 5s\n  faults: [{name: a, at: 5s, for: 5s, kill: [full-0]}, {at: 20s, for: 2s, pause: [full-1]}]\n  \
             expect: [{recover: {within: 5s, after: a}}]",
        );
        World { dead: Box::new(move |now| now >= from_ms), ..World::default() }.run(&valid, &|_| false).verdict.phase
    });
    assert_eq!(phases, [Phase::Failed, Phase::Passed]);
}

#[test]
fn the_run_waits_for_a_node_that_advances_or_is_within_the_limit() {
    let slowly = |now: u64| 34 + now / 5_000;
    assert_eq!(verdict(World::default(), RECOVER, slowly).phase, Phase::Passed);
    let pauses = |now| if now < 40_000 { 34 } else { u64::MAX };
    assert_eq!(verdict(World::default(), "recover: {within: 30s}", pauses).phase, Phase::Passed);
    assert_eq!(verdict(World::default(), RECOVER, pauses).phase, Phase::Failed);
}

#[test]
fn each_limit_judges_a_stop_by_itself() {
    let missed = [22_000, 40_000, u64::MAX].map(|until_ms| {
        let world =
            World { dead: Box::new(move |now| (13_000..until_ms).contains(&now)), ..World::default() };
        let verdict = verdict(world, "recover: {within: 5s}}, {recover: {within: 30s}", |_| u64::MAX);
        [0, 1].map(|n| verdict.expectations[n].reason == Some(Reason::NotRecovered))
    });
    assert_eq!(missed, [[false, false], [true, false], [true, true]]);
}

#[test]
fn a_slow_audit_does_not_make_a_node_look_stopped() {
    let edit = |now, observed: &mut Observed| {
        if (22_000..45_000).contains(&now) {
            observed.audit = None;
        }
        // The answers of the slow audit are from its beginning.
        for answer in observed.audit.iter_mut().flatten().filter(|answer| answer.name == "full-0") {
            answer.final_height = if now <= 45_000 { 49 } else { answer.final_height };
        }
    };
    let fields =
        format!("settle: 10s\n  faults: [{{at: 5s, for: 5s, kill: [full-0]}}]\n  expect: [{{{RECOVER}}}]");
    let verdict =
        World { edit: Box::new(edit), ..World::default() }.run(&experiment(&fields), &|_| false).verdict;
    assert!(verdict.phase == Phase::Passed && verdict.lasted_ms >= 45_000, "{verdict:?}");
}

#[test]
fn a_node_is_not_blamed_if_the_host_or_an_attack_may_have_stopped_it() {
    let host = Box::new(|_| HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() });
    assert_eq!(
        verdict(World { host, ..World::default() }, RECOVER, |_| 34).reason_codes(),
        [Reason::HostOverloaded]
    );
    let without_honest_peers = World { conduct: ConductObserved::Byzantine(1), ..World::default() };
    assert_eq!(verdict(without_honest_peers, RECOVER, |_| 34).phase, Phase::Passed);
}

#[test]
fn an_excused_delay_does_not_hide_a_node_that_stops_later() {
    let is_busy = |now: u64| (9_000..16_000).contains(&now);
    for (expect, reason) in
        [(RECOVER, Reason::NotRecovered), ("progress: {within: 3s}", Reason::NoBlockFinalized)]
    {
        let host =
            move |now| HostPressure { cpu_pressure: is_busy(now).then_some(1.0), ..HostPressure::default() };
        let world = World { dead: Box::new(is_busy), host: Box::new(host), ..World::default() };
        let verdict = verdict(world, expect, |_| 32);
        assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Failed, vec![reason]));
        assert!(verdict.reasons()[0].contains("full-0 at 32 stopped following"), "{:?}", verdict.reasons());
    }
}

#[test]
fn an_allowed_exit_of_one_node_does_not_let_another_one_stop() {
    // full-1 exits after every node has recovered.
    let world = || World {
        up: Box::new(|node, now| node != 5 || now < 14_000),
        allows_exits: true,
        ..World::default()
    };
    assert_eq!(verdict(world(), RECOVER, |_| u64::MAX).phase, Phase::Passed);
    let verdict = verdict(world(), RECOVER, |_| 34);
    assert_eq!((verdict.phase, &verdict.reason_codes()[0]), (Phase::Invalid, &Reason::BlocksNotCompared));
    assert!(
        verdict.reasons()[0].ends_with("full-1 was down, which may be the cause"),
        "{:?}",
        verdict.reasons()
    );
}

#[test]
fn a_node_is_stuck_while_it_answers_with_one_height_and_no_fault_affects_it() {
    let edit = Box::new(|now: u64, observed: &mut Observed| {
        // The nodes catch up slowly, stand at two heights in turn, and stand while a fault affects them.
        observed.nodes[0].answered_height = now / 2_000;
        observed.nodes[4].answered_height = now / 15_000;
        observed.nodes[5].answered_height = 0;
    });
    let steer = Box::new(|now: u64, state: &mut State| {
        let stuck: Vec<usize> = state.stuck_nodes().map(|(node, _)| node).collect();
        match now {
            9_000 | 16_000 | 19_000 => assert_eq!(stuck, [0; 0], "{now}"),
            11_000 | 14_000 | 21_000 => assert_eq!(stuck, [4], "{now}"),
            _ => {}
        }
    });
    let valid = experiment(
        "faults: [{at: 5s, for: 20s, partition: [[full-1], [validator, full-0]]}]\n  expect: [{agreement: {}}]",
    );
    let run = World { edit, steer, ignores_cuts: true, ..World::default() }.run(&valid, &|_| false);
    assert!(run.ended_at > 21_000);
}
