//! Tests disk faults. A slow disk does not excuse its node, but a full disk does.

use crate::world::{EPOCH, World, experiment};
use netsplit_plan::experiment::{Observed, OtherFault, Phase};
use netsplit_plan::{Base, NodeFault, preview};

const EXPECT: &str = "expect: [{progress: {within: 3s}}, {recover: {within: 5s}}, {agreement: {}}]";

#[test]
fn a_slow_disk_is_proven_and_healed_and_its_node_is_expected_to_go_on() {
    let valid = experiment(&format!(
        "faults: [{{name: slow, at: 5s, for: 5s, disk: [validator-1], delay: 200ms}}]\n  {EXPECT}"
    ));
    let run = World::default().run(&valid, &|_| false);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    let run = World { lost_node: Some(1), ..World::default() }.run(&valid, &|_| false);
    assert_eq!(run.verdict.phase, Phase::Failed, "{:?}", run.verdict);
    let run = World { confirms: false, ..World::default() }.run(&valid, &|_| false);
    assert!(
        run.verdict.reasons()[0].contains("its disks were not seen restored within"),
        "{:?}",
        run.verdict
    );
}

#[test]
fn the_exit_of_a_node_whose_disk_is_full_does_not_count_against_it() {
    let valid = experiment(&format!(
        "faults: [{{name: full, at: 5s, for: 5s, disk: [validator-1], full: true}}]\n  {EXPECT}"
    ));
    let run = World::default().run(&valid, &|_| false);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:?}", run.verdict);
    let told = |part: &str| run.state.timeline().iter().any(|event| event.text.contains(part));
    assert!(told("validator-1 is down due to a fault") && told("validator-1 runs again"));
    assert!(!told("though no fault asked"));
}

#[test]
fn a_preview_shows_slow_disks_and_full_ones_as_down() {
    let faults = "faults: [
        {at: 5s, for: 4s, disk: [validator-0], delay: 200ms}, {at: 5s, for: 4s, disk: [validator-0], delay: 1s},
        {at: 5s, for: 4s, disk: [validator-1], full: true}]";
    let valid = experiment(&format!("{faults}\n  expect: [{{agreement: {{}}}}]"));
    let stretches = preview(&valid, &Base::uniform(6, netsplit_spec::Links::default()));
    let stretch = stretches.iter().find(|stretch| stretch.from_ms == 5_000).unwrap();
    assert_eq!(stretch.nodes, [(1, NodeFault::FullDisk)]);
    let others: Vec<_> =
        stretch.others.iter().map(|other| (other.nodes.to_vec(), other.does.as_str())).collect();
    assert_eq!(others, [(vec![0], "disk delay 200ms"), (vec![0], "disk delay 1s")]);
}

#[test]
fn a_clock_has_more_time_for_its_proof_only_on_a_node_with_a_slow_disk() {
    let phase = |(slow, at): (&str, &str)| {
        let valid = experiment(&format!(
            "faults: [{{at: 5s, for: 20s, clock: [validator-1], offset: 2s}}, \
             {{at: {at}, for: 20s, disk: [{slow}], delay: 6s}}]\n  expect: [agreement]"
        ));
        World { proves: Box::new(|now| now > 15_000), ..World::default() }
            .run(&valid, &|_| false)
            .verdict
            .phase
    };
    let disks = [("validator-1", "5s"), ("validator-2", "5s"), ("validator-1", "40s")];
    assert_eq!(disks.map(phase), [Phase::Passed, Phase::Invalid, Phase::Invalid]);
}

#[test]
fn a_stall_names_the_slow_disk_that_keeps_a_node_from_answering() {
    let reason = |slow: &str| {
        let valid = experiment(&format!(
            "faults: [{{name: slight, at: 5s, for: 15s, disk: [validator-1], delay: 10ms}}, \
             {{name: slow, at: 5s, for: 15s, disk: [{slow}], delay: 6s}}, {{name: split, at: 5s, for: 15s, partition: \
             [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}}]\n  \
             expect: [{{stall: {{within: 5s, after: split}}}}]"
        ));
        let edit = |now, observed: &mut Observed| {
            observed.nodes[1].is_mute = (6_000..19_000).contains(&now);
        };
        World { edit: Box::new(edit), ..World::default() }
            .run(&valid, &|_| false)
            .verdict
            .reasons()
            .join("; ")
    };
    assert!(reason("validator-1").contains("slowed down its disk"), "{}", reason("validator-1"));
    assert!(reason("validator-2").contains("validator-1 did not answer, which may"));
}

#[test]
fn a_silence_that_a_slow_disk_or_a_slow_link_can_explain_proves_no_stall() {
    let verdict = |other: &str| {
        let valid = experiment(&format!(
            "faults: [{{name: slow, at: 5s, {other}}}, {{name: split, at: 5s, for: 10s, partition: \
             [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}}]\n  \
             expect: [{{stall: {{within: 5s, after: split}}}}]"
        ));
        World::default().run(&valid, &|_| false).verdict
    };
    let link = |shape: &str| format!("for: 10s, link: {{from: [validator-0], to: [validator-1], {shape}}}");
    let disk = |lasts: &str, delay: &str| format!("for: {lasts}, disk: [validator-1], delay: {delay}");
    for other in [
        disk("10s", "600ms"),
        disk("6s", "600ms"),
        link("latency: 1s"),
        link("loss: 50%"),
        link("rate: 500kbit"),
    ] {
        let reasons = verdict(&other).reasons().join("; ");
        assert!(reasons.contains("because `slow` slowed down the chain"), "{other}: {reasons}");
    }
    for other in [
        disk("10s", "50ms"),
        disk("3s", "600ms"),
        link("latency: 100ms"),
        link("loss: 1%"),
        link("rate: 100mbit"),
    ] {
        assert_eq!(verdict(&other).phase, Phase::Passed, "{other}");
    }
}

#[test]
fn a_node_may_be_halted_from_its_disk_failure_until_its_own_next_restart() {
    for (killed, is_awaited) in [("validator-1", true), ("validator-2", false)] {
        let mut valid = experiment(&format!(
            "faults: [{{at: 5s, for: 2s, disk: [validator-1], full: true}}, \
             {{at: 12s, for: 1s, every: 5s, repeat: 2, kill: [{killed}]}}]\n  expect: [agreement]"
        ));
        valid.faults[0].is_interposed = true;
        let run = World::default().run(&valid, &|_| false);
        let awaits = |at_ms: u64| run.state.excuses_answer(1, EPOCH + at_ms);
        assert_eq!([4_000, 11_000, 15_000].map(awaits), [false, is_awaited, false], "{:?}", run.verdict);
    }
}

#[test]
fn a_manual_fault_excuses_the_answers_of_only_the_nodes_that_it_impairs() {
    for applied_at_ms in [EPOCH - 1, EPOCH + 1] {
        let edit = move |now, observed: &mut Observed| {
            let healed_at_ms = (now >= 4_000).then_some(EPOCH + 4_000);
            let description = "pause the sidecar".to_owned();
            observed.other_faults =
                vec![OtherFault { description, applied_at_ms, healed_at_ms, impaired: vec![1] }];
        };
        let run = World { edit: Box::new(edit), ..World::default() }
            .run(&experiment("settle: 8s\n  expect: [agreement]"), &|_| false);
        let is_excused = |(node, at_ms): (usize, u64)| run.state.excuses_answer(node, EPOCH + at_ms);
        assert_eq!([(1, 3_000), (2, 3_000), (1, 7_000)].map(is_excused), [true, false, false]);
    }
}
