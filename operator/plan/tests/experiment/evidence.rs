//! What a run needs in order to pass, and what its verdict says when it does not.

use netsplit_plan::experiment::{
    Accepted, Audited, BlockField, BlockResults, Branches, ConductObserved, Fall, FinalBlock, HostPressure,
    Observed, Outcome, Phase, Reason, Replaced, Verdict,
};

use crate::world::{EPOCH, Run, STEP, World, experiment, experiment_with, split_brain};

const SPLIT: &str = "partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]";

fn verdict(mut world: World, fields: &str) -> Verdict {
    world.run(&experiment(fields), &|_| false).verdict
}

#[track_caller]
fn ends(verdict: &Verdict, phase: Phase, reason: &Reason, part: &str) {
    assert_eq!((verdict.phase, verdict.reason_codes().first()), (phase, Some(reason)), "{verdict:#?}");
    assert!(verdict.reasons()[0].contains(part), "{verdict:#?}");
}

#[test]
fn an_exit_fails_the_run_unless_it_is_allowed_or_that_of_an_attacker() {
    let exits = || World { up: Box::new(|node, now| node != 2 || now < 6_900), ..World::default() };
    let expect = "expect: [progress, agreement]";
    let said = "validator-2 exited during the run, at 6.90s: killed (9)";
    ends(&verdict(exits(), expect), Phase::Failed, &Reason::NodeExited, said);
    ends(
        &verdict(exits(), &format!("allowExits: true\n  {expect}")),
        Phase::Passed,
        &Reason::NodeExited,
        said,
    );
    let attacker = World { conduct: ConductObserved::Byzantine(1), ..exits() };
    assert_eq!(verdict(attacker, expect).phase, Phase::Passed);
    let full_disk = World { full_at: Some(8_000), ..exits() };
    ends(&verdict(full_disk, expect), Phase::Invalid, &Reason::StateNotWritten, "the disk is full");
}

#[test]
fn the_closing_audit_finds_what_no_stream_shows() {
    let rewritten = World { audited_id: Some("other"), ..World::default() };
    ends(&verdict(rewritten, "expect: [progress]"), Phase::Failed, &Reason::Fork, "finalized other");
    let lower = World { audited_height: Some(12), ..World::default() };
    ends(&verdict(lower, "expect: [progress]"), Phase::Failed, &Reason::FinalBlocksLost, "more than 12 now");
}

/// The audit finds that the first node has changed this field of an old block.
fn replacing(field: BlockField) -> World {
    let replace = move |_, observed: &mut Observed| {
        for answer in observed.audit.iter_mut().flatten().take(1) {
            answer.replaced =
                Some(Replaced { height: 0, field, was: "old".to_owned(), is: "new".to_owned() });
        }
    };
    World { edit: Box::new(replace), ..World::default() }
}

/// One transaction of block 3 has failed on each node. `edit` changes the first node's answer to the audit.
fn with_results(edit: fn(&mut Audited)) -> World {
    let add = move |_, observed: &mut Observed| {
        for answer in observed.audit.iter_mut().flatten() {
            answer.results = vec![BlockResults {
                height: 3,
                id: [3; 32],
                transactions: 5,
                failed: 1,
                failed_digest: [1; 32],
            }];
        }
        observed.audit.iter_mut().flatten().take(1).for_each(edit);
    };
    World { edit: Box::new(add), ..World::default() }
}

#[test]
fn other_results_for_the_same_block_fail_the_run() {
    let world = || with_results(|answer| answer.results[0].failed_digest = [0; 32]);
    let text = "block 3 have failed: 1 of 5 on validator-0; 1 of 5 on validator-1";
    ends(&verdict(world(), "expect: [agreement]"), Phase::Failed, &Reason::StatesDiffer, text);
    assert_eq!(verdict(world(), "expect: [validity]").expectations[0].outcome, Outcome::Failed);
}

#[test]
fn a_shorter_list_of_transactions_hides_no_failure_and_is_none() {
    let shorter = with_results(|answer| answer.results[0].transactions = 4);
    assert_eq!(verdict(shorter, "expect: [agreement]").phase, Phase::Passed);
    let without_failed = with_results(|answer| {
        answer.results[0] =
            BlockResults { transactions: 4, failed: 0, failed_digest: [0; 32], ..answer.results[0] };
    });
    ends(&verdict(without_failed, "expect: [agreement]"), Phase::Failed, &Reason::StatesDiffer, "0 of 4");
}

#[test]
fn results_that_a_node_does_not_show_are_only_mentioned() {
    let world = with_results(|answer| {
        answer.results.clear();
        answer.unread_results = 1;
    });
    let verdict = verdict(world, "expect: [validity]");
    assert_eq!(verdict.phase, Phase::Passed);
    assert!(verdict.expectations[0].detail.ends_with("could not be read: 1 on validator-0"), "{verdict:?}");
}

#[test]
fn an_old_final_block_that_a_node_has_replaced_is_a_fork() {
    let verdict = verdict(replacing(BlockField::Id), "expect: [progress]");
    ends(&verdict, Phase::Failed, &Reason::Fork, "old was final, and then");
}

#[test]
fn a_final_block_that_keeps_its_id_and_changes_another_field_fails_the_run() {
    for (field, name, expect, reason) in [
        (BlockField::Parent, "parent", "agreement", Reason::Fork),
        (BlockField::Transactions, "transactions", "agreement", Reason::Fork),
        (BlockField::Count, "count", "agreement", Reason::Fork),
        (BlockField::State, "state", "validity", Reason::StatesDiffer),
    ] {
        let verdict = verdict(replacing(field), &format!("expect: [{expect}]"));
        let text =
            format!("validator-0 has changed its final block 0: `block.{name}` was old, and is now new");
        ends(&verdict, Phase::Failed, &reason, &text);
        assert_eq!(verdict.expectations[0].outcome, Outcome::Failed);
    }
    assert_eq!(verdict(replacing(BlockField::Parent), "expect: [progress]").phase, Phase::Failed);
}

#[test]
fn a_final_height_that_falls_fails_the_run_unless_the_node_has_restarted() {
    let falls = |restarts_at: u64| {
        let edit = move |now: u64, observed: &mut Observed| {
            let fall = Fall { from: 9, to: 8, shown_at_ms: EPOCH + 5_900, at_ms: EPOCH + 6_000 };
            observed.nodes[1].fall = (now >= 6_500).then_some(fall);
            observed.nodes[1].restarts += u32::from(now >= restarts_at);
        };
        let world = World { edit: Box::new(edit), ..World::default() };
        verdict(world, "allowExits: true\n  settle: 8s\n  expect: [agreement]")
    };
    ends(&falls(4_000), Phase::Failed, &Reason::FinalBlocksLost, "then fell to 8 without a restart");
    assert_eq!(falls(7_000).phase, Phase::Passed, "the backend reports the restart late");
}

#[test]
fn a_node_that_stands_still_in_the_baseline_on_another_chain_is_a_fork() {
    let stands = World { dead: Box::new(|now| now > 1_500), audited_id: Some("other"), ..World::default() };
    ends(&verdict(stands, "expect: [progress]"), Phase::Failed, &Reason::Fork, "no fault had begun");
}

#[test]
fn a_fault_that_has_lasted_too_long_leaves_the_run_invalid() {
    let away = World { asleep: Box::new(|now| (8_000..20_000).contains(&now)), ..World::default() };
    let fields = format!("faults: [{{at: 5s, for: 6s, {SPLIT}}}]\n  expect: [agreement]");
    ends(&verdict(away, &fields), Phase::Invalid, &Reason::FaultNotHealed, "lasted 14.9s, not 6.00s");
}

#[test]
fn a_fault_by_hand_neither_earns_a_stall_nor_fails_the_chain() {
    for expect in ["stall: {within: 2s}", "progress: {within: 2s}"] {
        let fields = format!("faults: [{{at: 5s, for: 6s, {SPLIT}}}]\n  expect: [{{{expect}}}]");
        let beside = verdict(World { other_fault_at: Some(6_000), ..World::default() }, &fields);
        ends(&beside, Phase::Invalid, &Reason::OtherFault, "(pause a)");
    }
}

#[test]
fn a_node_without_the_blocks_of_the_fault_leaves_the_run_invalid() {
    let fields = "faults: [{at: 5s, for: 5s, kill: [full-0]}]\n  expect: [agreement]";
    let stuck = verdict(World { lost_node: Some(4), ..World::default() }, fields);
    ends(&stuck, Phase::Invalid, &Reason::BlocksNotCompared, "full-0 at 20");
}

#[test]
fn a_mined_chain_is_judged_when_the_blocks_of_the_fault_are_final() {
    let fields = format!("faults: [{{at: 5s, for: 5s, {SPLIT}}}]\n  expect: [agreement]");
    let run = |top, forks_at| {
        let branches = Branches { top, ..Branches::default() };
        let mut world = World { branches, forks_at, ignores_cuts: true, ..World::default() };
        world.run(&experiment_with(("pow", "miner"), &fields), &|_| false).verdict
    };
    assert_eq!(run(45, None).phase, Phase::Passed);
    ends(&run(45, Some(44)), Phase::Failed, &Reason::Fork, "at height 44");
    ends(&run(200, None), Phase::Invalid, &Reason::BlocksNotCompared, "up to height 200");
}

/// The last fault is over at 10.6 s.
#[test]
fn a_mined_block_that_is_shown_late_is_waited_for_too() {
    let fields = format!("faults: [{{at: 5s, for: 5s, {SPLIT}}}]\n  expect: [agreement]");
    let run = |before: u64, shown_ms: u64| {
        let edit = Box::new(move |now, observed: &mut Observed| {
            observed.branches.top = if now < shown_ms { before } else { 45 }
        });
        let mut world = World { edit, forks_at: Some(44), ignores_cuts: true, ..World::default() };
        world.run(&experiment_with(("pow", "miner"), &fields), &|_| false).verdict.phase
    };
    assert_eq!([run(40, 11_600), run(40, 11_700)], [Phase::Failed, Phase::Passed]);
    assert_eq!(run(0, 12_000), Phase::Failed, "no branch was seen until then");
}

#[test]
fn an_overloaded_host_excuses_a_fork_of_miners_only() {
    let busy = HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() };
    let mut world = World { forks_at: Some(15), host: Box::new(move |_| busy), ..World::default() };
    let Run { verdict, .. } =
        world.run(&experiment_with(("pow", "miner"), "expect: [agreement]"), &|_| false);
    ends(&verdict, Phase::Invalid, &Reason::HostOverloaded, "fork: at height 15");
}

#[test]
fn an_overload_excuses_a_delay_of_at_most_twice_its_length() {
    let fields = format!("faults: [{{at: 5s, for: 5s, {SPLIT}}}]\n  expect: [{{recover: {{within: 30s}}}}]");
    let busy_for = |lasts_ms: u64| {
        let host = move |now| HostPressure {
            cpu_pressure: (12_000..12_000 + lasts_ms).contains(&now).then_some(1.0),
            ..HostPressure::default()
        };
        verdict(World { recovers_after: Some(36_000), host: Box::new(host), ..World::default() }, &fields)
    };
    ends(&busy_for(2_500), Phase::Failed, &Reason::NotRecovered, "no new final block");
    ends(&busy_for(3_500), Phase::Invalid, &Reason::HostOverloaded, "only 36.");
}

#[test]
fn an_overloaded_host_excuses_a_late_block_but_not_a_chain_that_goes_on() {
    let busy = HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() };
    let fields = "faults: [{at: 5s, for: 8s, partition: [[validator-0, validator-1], [validator-2, validator-3, full]]}]\n  \
                  expect: [{stall: {within: 100ms}}]";
    let slow = World { in_flight: 900, host: Box::new(move |_| busy), ..World::default() };
    ends(&verdict(slow, fields), Phase::Invalid, &Reason::HostOverloaded, "still finalized");
    let unharmed = World { ignores_cuts: true, host: Box::new(move |_| busy), ..World::default() };
    ends(&verdict(unharmed, fields), Phase::Failed, &Reason::NotStalled, "still finalized");
}

#[test]
fn a_stall_ends_with_its_faults_time_though_the_heal_is_seen_later() {
    let fields = format!("faults: [{{at: 5s, for: 5s, {SPLIT}}}]\n  expect: [{{stall: {{within: 2s}}}}]");
    // The fault is applied at 5,105 ms, and its heal is requested at the first step after 10,105 ms.
    let block_at = |at_ms: u64, asleep_ms: u64| {
        let report = move |now, observed: &mut Observed| {
            if now == 10_100 + asleep_ms + STEP {
                let node = &mut observed.nodes[1];
                node.final_height += 1;
                node.new_blocks.push(FinalBlock {
                    height: node.final_height,
                    id: format!("a{:04}", node.final_height),
                    at_ms: EPOCH + at_ms,
                    ..FinalBlock::default()
                });
            }
        };
        let asleep = Box::new(move |now| (10_100..10_100 + asleep_ms).contains(&now));
        let mut world = World { edit: Box::new(report), asleep, ..World::default() };
        world.run(&experiment(&fields), &|_| false).verdict.expectations.remove(0).outcome
    };
    assert_eq!(block_at(10_104, 0), Outcome::Failed);
    assert_eq!(block_at(10_106, 0), Outcome::Passed);
    // A judge that is late still waits for reports.
    assert_ne!(block_at(10_104, 1_100), Outcome::Passed);
}

#[test]
fn a_fault_on_a_node_that_is_dead_for_its_whole_time_is_not_proven() {
    let both = |second: &str| {
        let faults = format!("[{{at: 5s, for: 8s, kill: [full-0]}}, {{name: second, at: 7s, {second}}}]");
        verdict(World::default(), &format!("faults: {faults}\n  expect: [agreement]"))
    };
    for kind in ["kill: [full]", "pause: [full-0]", "join: [full-0]", "clock: [full-0], offset: 2s"] {
        let verdict = both(&format!("for: 3s, {kind}"));
        ends(&verdict, Phase::Invalid, &Reason::FaultNotProven, "`second` had no effect on full-0");
    }
    assert_eq!(both("for: 9s, kill: [full-0]").phase, Phase::Passed, "it keeps the node down for longer");
}

#[test]
fn a_restart_of_a_node_that_has_not_run_since_its_kill_is_not_proven() {
    let with = |others: &str| {
        let faults = format!("[{others}, {{name: second, at: 9s, for: 3s, restart: [full-0]}}]");
        verdict(World::default(), &format!("faults: {faults}\n  expect: [agreement]"))
    };
    for others in [
        "{at: 5s, for: 4s, kill: [full-0]}",
        "{at: 5s, for: 5s, kill: [full-0]}",
        "{at: 9s, for: 1s, kill: [full-0]}",
        "{at: 5s, for: 9s, pause: [full-0]}, {at: 7s, for: 1s, kill: [full-0]}",
    ] {
        let text = "`second` had no effect on full-0, which was not running";
        ends(&with(others), Phase::Invalid, &Reason::FaultNotProven, text);
    }
    for others in ["{at: 5s, for: 3s, kill: [full-0]}", "{at: 5s, for: 5s, restart: [full-0]}"] {
        assert_eq!(with(others).phase, Phase::Passed, "{others}");
    }
}

#[test]
fn a_chain_that_another_fault_stops_proves_no_stall_and_misses_no_recovery() {
    let faults = "faults: [{at: 2s, for: 20s, kill: [validator-0, validator-1]}, \
                  {name: cut, at: 5s, for: 5s, cut: {from: [full-0], to: [full-1]}}]";
    for word in ["stall", "recover", "converge"] {
        let fields = format!("{faults}\n  expect: [{{{word}: {{within: 2s, after: cut}}}}]");
        let edit = Box::new(|_, observed: &mut Observed| {
            observed.branches.agreed = observed.nodes.iter().map(|node| node.final_height).min().unwrap_or(0);
        });
        let sound = verdict(World { edit, ..World::default() }, &fields);
        ends(&sound, Phase::Invalid, &Reason::AllNodesHeld, "no quorum");
    }
}

#[test]
fn a_fault_that_stops_the_chain_hides_no_node_that_never_comes_back() {
    let fields = "faults: [{at: 2s, for: 20s, kill: [validator-0, validator-1]}, \
                  {name: cut, at: 5s, for: 5s, cut: {from: [full-0], to: [full-1]}}]\n  \
                  expect: [{recover: {within: 2s, after: cut}}]";
    let world = World { lost_node: Some(4), ..World::default() };
    ends(&verdict(world, fields), Phase::Failed, &Reason::NotRecovered, "full-0");
}

#[test]
fn a_missed_progress_names_the_whole_pause_and_its_cause() {
    let faults = "faults: [{name: crash, at: 5s, for: 7s, kill: [validator-0]}, \
                  {name: hang, at: 5s, for: 7s, pause: [validator-1]}]";
    let verdict = verdict(World::default(), &format!("{faults}\n  expect: [{{progress: {{within: 3s}}}}]"));
    let said = "no block finalized for 7.30s from 5.00s on; `crash` and `hang` suspended 2 of 4 validators, and a block needs 3";
    ends(&verdict, Phase::Failed, &Reason::NoBlockFinalized, said);
}

#[test]
fn time_without_an_operator_is_a_gap_and_no_overload() {
    let away = |now: u64| (21_000..27_000).contains(&now);
    let mut world = World { asleep: Box::new(away), recovers_after: Some(5_500), ..World::default() };
    let valid = crate::world::split_brain_experiment();
    let run = world.run(&valid, &|tick| tick * STEP == 20_900);
    ends(
        &run.verdict,
        Phase::Invalid,
        &Reason::RunNotWatched,
        "no operator watched the run for 6.10s from 20.9s on",
    );
    assert!(!run.state.timeline().iter().any(|event| event.text.contains("overloaded")));
}

#[test]
fn a_stall_names_the_takeover_that_made_the_chain_look_stopped() {
    let fields = format!("faults: [{{at: 15s, for: 6s, {SPLIT}}}]\n  expect: [{{stall: {{within: 1s}}}}]");
    let mut world = World {
        asleep: Box::new(|now| (6_000..15_700).contains(&now)),
        following: Box::new(|_, now| !(6_000..16_200).contains(&now)),
        in_flight: 0,
        ..World::default()
    };
    let verdict = world.run(&experiment(&fields), &|tick| tick * STEP == 5_900).verdict;
    ends(&verdict, Phase::Invalid, &Reason::RunNotWatched, "no operator watched");
}

#[test]
fn forks_that_one_operator_has_counted_count_under_the_next() {
    let valid = experiment_with(("pow", "miner"), "expect: [{forks: {deepest: 2}}]");
    let run = |deepest| {
        let branches = Branches { mined: 10, deepest, ..Branches::default() };
        let mut world = World { branches, forgets_branches_at: Some(6_100), ..World::default() };
        world.run(&valid, &|tick| tick * STEP == 6_000).verdict
    };
    ends(&run(3), Phase::Failed, &Reason::ForkTooDeep, "at most 3 in a row");
    ends(&run(2), Phase::Invalid, &Reason::RunNotWatched, "no operator watched");
}

#[test]
fn the_timeline_is_in_order_of_time() {
    let run = split_brain(&mut World::default());
    assert!(run.state.timeline().is_sorted_by_key(|event| event.at_ms), "{:#?}", run.state.timeline());
}

#[test]
fn what_happened_without_an_operator_has_its_own_time_in_the_timeline() {
    let away = |now: u64| (10_000..25_000).contains(&now);
    let mut world = World { asleep: Box::new(away), opens_at: Some(21_100), ..World::default() };
    let run = world.run(&crate::world::split_brain_experiment(), &|tick| tick * STEP == 9_900);
    let time = |part: &str| {
        let event = run.state.timeline().iter().find(|event| event.text.contains(part));
        event.map(|event| event.at_ms - EPOCH)
    };
    let times = ["no operator watched", "split healed", "finality resumed"].map(time);
    assert_eq!(times, [Some(9_900), Some(21_100), Some(21_800)], "{:#?}", run.state.timeline());
}

#[test]
fn a_chain_that_stops_for_good_misses_progress_however_soon_the_run_would_end() {
    let dies = World { dead: Box::new(|now| now > 6_000), ..World::default() };
    let verdict = verdict(dies, "expect: [{progress: {within: 30s}}]");
    ends(&verdict, Phase::Failed, &Reason::NoBlockFinalized, "for 31.1s from 6.00s on");
}

#[test]
fn a_fault_that_takes_the_stake_of_a_quorum_leaves_another_no_stall_to_prove() {
    let fields = "faults: [{at: 2s, for: 20s, kill: [validator-0]}, {name: cut, at: 5s, for: 5s, cut: {from: [full-0], to: [full-1]}}]\n  \
                  expect: [{stall: {within: 2s, after: cut}}]";
    let mut valid = experiment(fields);
    valid.finality.quorum = None;
    let with = |first: u64| {
        let edit = Box::new(move |_, observed: &mut Observed| {
            for (node, power) in observed.nodes.iter_mut().zip([first, 1, 1, 1]) {
                node.power = power;
                observed.validators.push(node.name.clone());
            }
        });
        World { edit, ..World::default() }.run(&valid, &|_| false).verdict
    };
    assert_eq!(with(1).phase, Phase::Passed);
    ends(&with(9), Phase::Invalid, &Reason::AllNodesHeld, "no quorum");
}

/// The node's fault is seen to be over at 10.6 s.
#[test]
fn a_node_that_exits_right_after_its_fault_has_exited_by_itself() {
    let exits = World { up: Box::new(|node, now| node != 4 || now < 10_700), ..World::default() };
    let verdict = verdict(exits, "faults: [{at: 5s, for: 5s, kill: [full-0]}]\n  expect: [agreement]");
    ends(&verdict, Phase::Failed, &Reason::NodeExited, "during the run, at 10.7s");
}

/// The run would end at 7.2 s.
#[test]
fn a_run_whose_load_gets_nothing_accepted_does_not_pass() {
    let with = |count: fn(u64) -> u64| {
        let edit = move |now, observed: &mut Observed| {
            let most_frequent_error = Some("unknown filter".to_owned());
            observed.accepted =
                Some(Accepted { count: count(now), most_frequent_error, ..Accepted::default() });
        };
        verdict(World { edit: Box::new(edit), ..World::default() }, "expect: [agreement]")
    };
    ends(&with(|_| 0), Phase::Invalid, &Reason::LoadNotSent, "most frequent error: unknown filter");
    ends(&with(|_| 50), Phase::Invalid, &Reason::LoadNotSent, "during the run");
    assert_eq!(with(|now| now / 1_000).phase, Phase::Passed);
    assert_eq!(with(|now| now / 12_000).phase, Phase::Passed, "the run waits for a load that starts late");
}

#[test]
fn a_node_that_is_slow_to_answer_and_never_gets_a_block_misses_its_recovery() {
    let following = Box::new(|node, now| node != 4 || !(7_000..11_000).contains(&now));
    let world = World { following, lost_node: Some(4), ..World::default() };
    let fields = "faults: [{at: 5s, for: 2s, kill: [full-0]}]\n  expect: [{recover: {within: 5s}}]";
    ends(&verdict(world, fields), Phase::Failed, &Reason::NotRecovered, "on full-0");
}
