//! Every way in which a run can end.

mod busy_host;

use crate::world::{EPOCH, STEP, When, World, after, experiment, split_brain};
use netsplit_plan::LinkSet;
use netsplit_plan::experiment::{
    ExitCode, HostPressure, Observed, OtherFault, Outcome, Phase, Reason, TimelineKind, limits,
};

type NewWorld = fn() -> World;

fn between(from: u64, to: u64) -> When {
    Box::new(move |now| (from..to).contains(&now))
}

/// Asserts the phase, the outcomes in the order of `ALL`, and that the reasons or the details contain `part`.
fn ends(name: &str, mut world: World, phase: Phase, outcomes: [Outcome; 3], part: &str) {
    let run = split_brain(&mut world);
    let verdict = &run.verdict;
    let said: Vec<&str> = verdict
        .reasons()
        .into_iter()
        .chain(verdict.expectations.iter().map(|result| result.detail.as_str()))
        .collect();
    assert_eq!(verdict.phase, phase, "{name}: {verdict:#?}");
    let code = match phase {
        Phase::Passed => 0,
        Phase::Failed => 1,
        _ => 3,
    };
    assert_eq!(verdict.exit_code() as u8, code, "{name}");
    let seen: Vec<Outcome> = verdict.expectations.iter().map(|result| result.outcome).collect();
    assert_eq!(seen, outcomes, "{name}: {verdict:#?}");
    assert!(said.iter().any(|line| line.contains(part)), "{name}: {part} not in {said:#?}");
    assert!(verdict.phase == Phase::Passed || !verdict.reasons().is_empty(), "{name}");
    // Every applied fault is healed, however the run ends.
    assert_eq!(world.is_cut(), !world.heals && !world.applied.is_empty(), "{name}");
    let unhealed = said.iter().any(|line| line.contains("was not confirmed"));
    assert_eq!(unhealed, !world.heals && !world.applied.is_empty(), "{name}: {said:#?}");
    assert_eq!(run.state.timeline().last().map(|event| event.kind), Some(TimelineKind::Verdict), "{name}");
    assert_eq!(run.phases.last(), Some(&phase), "{name}");
}

/// Both faults have the same name.
#[test]
fn the_fault_of_an_earlier_run_proves_nothing() {
    let mut world = World { reports_earlier_fault: true, ..World::default() };
    let run = split_brain(&mut world);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    assert_eq!(world.applied.len(), 1, "the fault was never made");
    let world = World { reports_earlier_fault: true, applies: false, ..World::default() };
    ends("not applied", world, Phase::Invalid, [N, N, N], "not applied");
}

use Outcome::{Failed as F, Invalid as I, NotJudged as N, Passed as P};

#[test]
fn a_good_run_passes_with_its_measurements() {
    let mut world = World::default();
    let run = split_brain(&mut world);
    let verdict = &run.verdict;
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:#?}");
    assert_eq!(
        run.phases,
        [Phase::Pending, Phase::Baseline, Phase::Running, Phase::Recovering, Phase::Passed]
    );
    assert_eq!(verdict.exit_code(), ExitCode::Passed);
    assert_eq!(verdict.reasons(), Vec::<String>::new());
    // Pending takes the first step. The fault follows right after 5 s of baseline, and lasts for exactly 15 s
    // from the time when it was applied.
    let sides = [vec![0, 1, 4], vec![2, 3, 5]];
    let link_sets =
        [(0, 1), (1, 0)].map(|(from, to)| LinkSet { from: sides[from].clone(), to: sides[to].clone() });
    assert_eq!(world.applied, [(5_100, "split".to_owned(), link_sets.to_vec())]);
    assert_eq!(world.healed, [(20_200, "split".to_owned())]);
    let measured: Vec<Option<u64>> = verdict.expectations.iter().map(|result| result.measured_ms).collect();
    // The heal was in place at 20,205; the first block after it came at 20,205 + 700, rounded up to a tick.
    assert_eq!(measured[1], Some(21_000 + 5 - 20_205), "{verdict:#?}");
    assert!(measured[0].is_some_and(|ms| ms <= world.in_flight), "{verdict:#?}");
    assert_eq!(measured[2], None);
    // The run settles for two seconds after the heal, and needs one more step for the audit.
    assert_eq!((run.ended_at, verdict.lasted_ms), (22_400, 22_300));
    let kinds: Vec<TimelineKind> = run.state.timeline().iter().map(|event| event.kind).collect();
    for kind in [
        TimelineKind::FaultApplied,
        TimelineKind::FaultProven,
        TimelineKind::FinalityStopped,
        TimelineKind::FaultHealed,
        TimelineKind::FinalityResumed,
        TimelineKind::Expectation,
    ] {
        assert!(kinds.contains(&kind), "{kind:?} not in {kinds:?}");
    }
}

#[test]
fn a_chain_that_misbehaves_fails() {
    let w = World::default;
    ends(
        "never stalls",
        World { ignores_cuts: true, ..w() },
        Phase::Failed,
        [F, P, P],
        "still finalized height",
    );
    ends("stalls too late", World { in_flight: 6_000, ..w() }, Phase::Failed, [F, P, P], " 5.");
    ends(
        "never recovers",
        World { recovers_after: None, ..w() },
        Phase::Failed,
        [P, F, P],
        "no new final block within 5.00s of the heal on validator-0",
    );
    ends(
        "recovers late",
        World { recovers_after: Some(5_500), ..w() },
        Phase::Failed,
        [P, F, P],
        "finalized a new block only 5.",
    );
    ends(
        "one node lost",
        World { lost_node: Some(4), ..w() },
        Phase::Failed,
        [P, F, P],
        "of the heal on full-0",
    );
    ends(
        "a fork",
        World { forks_at: Some(15), ..w() },
        Phase::Failed,
        [N, N, F],
        "at height 15 validator-0 finalized a0015, and full-1 finalized b0015; so far validator-0, validator-1, validator-2, validator-3 and full-0 against full-1; their last common block is 14; no fault had begun",
    );
    ends(
        "a fork after the heal",
        World { forks_at: Some(22), ..w() },
        Phase::Failed,
        [P, P, F],
        "fork: at height 22",
    );
}

#[test]
fn a_run_that_proves_nothing_is_invalid() {
    let w = World::default;
    ends(
        "dead before",
        World { dead: Box::new(|_| true), ..w() },
        Phase::Invalid,
        [N; 3],
        "was not making progress in the baseline",
    );
    ends(
        "dies in the baseline",
        World { dead: after(2_000), ..w() },
        Phase::Invalid,
        [N; 3],
        "s old (limit 2.00s)",
    );
    let paused_before = Box::new(|_, observed: &mut Observed| {
        let description = "pause full-0".to_owned();
        observed.other_faults =
            vec![OtherFault { description, applied_at_ms: EPOCH - 1, ..OtherFault::default() }];
    });
    ends(
        "held by an earlier fault",
        World { dead: Box::new(|_| true), edit: paused_before, ..w() },
        Phase::Invalid,
        [N; 3],
        "a fault from before this run is in force: pause full-0",
    );
    ends(
        "one node is dead before",
        World { up: Box::new(|node, _| node != 3), ..w() },
        Phase::Invalid,
        [N; 3],
        "validator-3 did not run within 60.0s",
    );
    ends(
        "never applied",
        World { applies: false, ..w() },
        Phase::Invalid,
        [N; 3],
        "was not applied within 5.00s",
    );
    ends(
        "never proven",
        World { proves: Box::new(|_| false), ..w() },
        Phase::Invalid,
        [N; 3],
        "applied, but not proven for 5.00s",
    );
    ends(
        "proof lapses",
        World { proves: Box::new(|now| now < 9_000), ..w() },
        Phase::Invalid,
        [N; 3],
        "not proven for 5.00s",
    );
    ends(
        "a probe crosses",
        World { violated: after(12_000), ..w() },
        Phase::Invalid,
        [N; 3],
        "12 probes crossed from full-0 to full-1",
    );
    ends(
        "never healed",
        World { heals: false, ..w() },
        Phase::Invalid,
        [P, N, N],
        "was not healed within 5.00s",
    );
    ends(
        "never open",
        World { confirms: false, ..w() },
        Phase::Invalid,
        [P, N, N],
        "its links were not seen open",
    );
    // Nodes exit because they cannot write: the chain is not to blame.
    let out_of_disk = World { full_at: Some(12_000), up: Box::new(|_, now| now < 12_000), ..w() };
    ends("a full disk", out_of_disk, Phase::Invalid, [N; 3], "the disk is full");
    ends(
        "blocks lost",
        World { loses_blocks: 3, ..w() },
        Phase::Invalid,
        [P, P, I],
        "18 blocks could not be compared",
    );
}

/// The caller has a timer of its own for a fault's end, which may be a little earlier.
#[test]
fn a_fault_that_ends_a_little_early_is_judged_by_its_observed_end() {
    let early = |opens_at| World { opens_at: Some(opens_at), recovers_after: Some(10), ..World::default() };
    // Links open at 20,000 and the next block is final right after, before the state machine's own time.
    let run = split_brain(&mut early(20_000));
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    assert!(run.verdict.expectations[1].measured_ms.is_some_and(|ms| ms < 200), "{:#?}", run.verdict);
    // Here the heal is observed a step late. The block came before that step, but after the links had opened.
    let mut late = World { asleep: Box::new(|now| now == 20_000), ..early(19_950) };
    assert_eq!(split_brain(&mut late).verdict.phase, Phase::Passed);
    ends("ended early", early(12_000), Phase::Invalid, [N; 3], "ended early, after 6.8");
}

/// The fault's links were open between the two applications.
#[test]
fn a_fault_that_was_applied_twice_proves_nothing() {
    let twice = World { applied_again_at: Some(12_000), ..World::default() };
    ends("applied twice", twice, Phase::Invalid, [N; 3], "it was applied again after 6.");
}

#[test]
fn an_exit_that_is_allowed_makes_a_stall_undecidable() {
    let w = || World { allows_exits: true, ..World::default() };
    let exits = |node: usize, from: u64, to: u64| -> Box<dyn Fn(usize, u64) -> bool> {
        Box::new(move |index, now| index != node || !(from..to).contains(&now))
    };
    let exited = "exited during the run";
    ends(
        "in the fault",
        World { up: exits(1, 12_000, 15_000), ..w() },
        Phase::Invalid,
        [I, P, P],
        "validator-1 exited, which may have stopped the chain",
    );
    ends("and stays away", World { up: exits(1, 12_000, u64::MAX), ..w() }, Phase::Failed, [I, F, P], exited);
}

#[test]
fn a_node_that_may_exit_still_has_to_recover() {
    let mut world = World {
        up: Box::new(|index, now| index != 1 || now < 20_300),
        allows_exits: true,
        ..World::default()
    };
    let run = split_brain(&mut world);
    assert_eq!(run.verdict.phase, Phase::Failed, "{:#?}", run.verdict);
    assert!(run.verdict.expectations[1].detail.contains("validator-1 (not running)"), "{:#?}", run.verdict);
}

#[test]
fn the_silence_of_a_node_without_a_block_stream_proves_nothing() {
    let away = |node: usize, from: u64, to: u64| -> Box<dyn Fn(usize, u64) -> bool> {
        Box::new(move |index, now| index != node || !(from..to).contains(&now))
    };
    let w = World::default;
    // The stream reconnects and delivers the blocks that it missed.
    ends(
        "for a while",
        World { following: away(2, 12_000, 19_000), ..w() },
        Phase::Passed,
        [P; 3],
        "compared",
    );
    ends(
        "over the heal",
        World { following: away(2, 12_000, 23_000), ..w() },
        Phase::Passed,
        [P; 3],
        "compared",
    );
    ends(
        "for good",
        World { following: away(2, 12_000, u64::MAX), ..w() },
        Phase::Invalid,
        [I, I, I],
        "the block stream of validator-2 was disconnected",
    );
    ends(
        "never there",
        World {
            following: away(2, 0, u64::MAX),
            edit: Box::new(|_, seen| seen.nodes[2].final_height = 0),
            ..w()
        },
        Phase::Invalid,
        [N; 3],
        "validator-2 never answered within 60.0s",
    );
    // A block that was finalized during the stall counts, however late it is reported.
    let mut late = World { ignores_cuts: true, following: away(0, 6_000, 23_000), ..w() };
    late.up = Box::new(|_, _| true);
    ends("reported late", late, Phase::Failed, [F, P, P], "still finalized height");
}

#[test]
fn the_baseline_waits_for_a_slow_chain_and_faults_move_with_it() {
    let mut world = World { dead: between(0, 20_000), ..World::default() };
    let run = split_brain(&mut world);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    // The second block shows that a silence of 20 s is not the chain's usual pause.
    assert_eq!(world.applied[0].0, 20_500);
    assert_eq!(run.state.zero_ms(), Some(EPOCH + 15_500));
}

#[test]
fn an_aborted_run_heals_first() {
    for at in [50, 3_000, 5_100, 5_200, 12_000, 20_250] {
        let mut world = World { abort_at: Some(at), ..World::default() };
        let run = split_brain(&mut world);
        assert_eq!(run.verdict.phase, Phase::Aborted, "at {at}");
        assert_eq!(run.verdict.exit_code(), ExitCode::Invalid);
        assert_eq!(run.verdict.reasons(), ["interrupted by the user"], "at {at}");
        assert!(!world.is_cut(), "at {at}");
        assert!(run.ended_at <= at + 3 * STEP, "at {at}: ended at {}", run.ended_at);
    }
    let mut world = World { abort_at: Some(12_000), heals: false, ..World::default() };
    let run = split_brain(&mut world);
    assert_eq!(
        run.verdict.reasons()[1],
        "the heal of `split` was not confirmed: the fault ends with its lease"
    );
    assert!(world.healed.len() >= 4, "the heal is requested again: {:?}", world.healed);
    assert!(run.ended_at <= 12_000 + limits::PROOF_MS + 2 * STEP);
}

#[test]
fn progress_allows_no_long_pause() {
    let expect = "expect: [{progress: {within: 3s}}, agreement]";
    let fault = "faults: [{at: 5s, for: 5s, cut: {from: [validator-0], to: [full-0]}}]";
    let run = |mut world: World| {
        world.ignores_cuts = true;
        world.run(&experiment(&format!("{fault}\n  {expect}")), &|_| false).verdict
    };
    let passed = run(World::default());
    assert_eq!(passed.phase, Phase::Passed, "{passed:#?}");
    assert!(passed.expectations[0].measured_ms.is_some_and(|ms| (500..600).contains(&ms)), "{passed:#?}");
    let short = run(World { dead: between(6_000, 8_300), ..World::default() });
    assert_eq!(short.phase, Phase::Passed, "{short:#?}");
    assert!(short.expectations[0].measured_ms.is_some_and(|ms| (2_400..3_000).contains(&ms)), "{short:#?}");
    let pause = run(World { dead: between(6_000, 9_600), ..World::default() });
    assert_eq!(pause.phase, Phase::Failed, "{pause:#?}");
    let for_good = run(World { dead: after(7_000), ..World::default() });
    assert_eq!(for_good.phase, Phase::Failed, "{for_good:#?}");
    assert!(
        for_good.expectations[0].detail.starts_with("no block finalized for 5.90s from 6.50s on"),
        "{for_good:#?}"
    );
    let no_faults = World::default().run(&experiment("expect: [progress, agreement]"), &|_| false).verdict;
    assert_eq!(no_faults.phase, Phase::Passed, "{no_faults:#?}");
    assert_eq!(no_faults.lasted_ms, 7_400, "baseline, `settle`, and one more block");
}

#[test]
fn a_plain_fault_waits_for_nothing_and_ends_with_its_heal() {
    let plain = experiment("faults: [{at: 0s, for: 2s, partition: [[validator], [full]]}]").into_manual();
    let mut world = World { dead: Box::new(|_| true), up: Box::new(|node, _| node != 0), ..World::default() };
    let run = world.run(&plain, &|_| false);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    assert_eq!(world.applied[0].0, STEP);
    assert_eq!(world.healed[0].0, 2_200);
    let run = World { applies: false, ..World::default() }.run(&plain, &|_| false);
    assert_eq!(run.verdict.phase, Phase::Invalid, "{:#?}", run.verdict);
}

#[test]
fn a_crash_a_fork_or_lost_blocks_fail_a_run_without_expectations_but_no_manual_fault() {
    let valid = experiment("faults: [{at: 5s, for: 5s, partition: [[validator], [full]]}]");
    let worlds: [(NewWorld, &[Reason]); 4] = [
        (World::default, &[]),
        (
            || World { up: Box::new(|node, now| node != 4 || now < 7_000), ..World::default() },
            &[Reason::NodeExited],
        ),
        (|| World { forks_at: Some(23), ..World::default() }, &[Reason::Fork]),
        (|| World { audited_height: Some(3), ..World::default() }, &[Reason::FinalBlocksLost]),
    ];
    for (world, codes) in worlds {
        let verdict = world().run(&valid, &|_| false).verdict;
        let phase = if codes.is_empty() { Phase::Passed } else { Phase::Failed };
        assert_eq!((verdict.phase, &verdict.reason_codes()[..]), (phase, codes), "{verdict:#?}");
        assert_eq!(world().run(&valid.clone().into_manual(), &|_| false).verdict.phase, Phase::Passed);
    }
}

#[test]
fn several_faults_each_have_their_time() {
    let two = "faults: [
    {name: one, at: 5s, for: 10s, partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]},
    {name: two, at: 8s, for: 12s, cut: {from: [full-0], to: [full-1], oneWay: true}}]";
    let mut world = World::default();
    let expect = "expect: [{stall: {within: 5s, after: one}}, {recover: {within: 5s}}, agreement]";
    let run = world.run(&experiment(&format!("{two}\n  {expect}")), &|_| false);
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    let order: Vec<(u64, &str)> = world.applied.iter().map(|(at, id, _)| (*at, id.as_str())).collect();
    assert_eq!(order, [(5_100, "one"), (8_100, "two")]);
    let order: Vec<(u64, &str)> = world.healed.iter().map(|(at, id)| (*at, id.as_str())).collect();
    assert_eq!(order, [(15_200, "one"), (20_200, "two")]);
    assert_eq!(run.state.active_faults().count(), 0);
}

#[test]
fn the_verdict_is_given_again_by_every_later_step() {
    let mut world = World::default();
    let run = split_brain(&mut world);
    let observed = Observed::default();
    let (state, actions) = netsplit_plan::experiment::step(&run.state, EPOCH + 99_000, &observed);
    assert_eq!(state, run.state);
    assert_eq!(actions, [netsplit_plan::experiment::Action::Finish(run.verdict)]);
}

#[test]
fn the_nodes_of_a_random_selector_are_noted_once() {
    let experiment = experiment(
        "faults: [{name: lot, at: 5s, for: 15s, cut: {from: [full-0, 'full/random:1'], to: [validator]}}]",
    );
    let mut state = netsplit_plan::experiment::start(&experiment, EPOCH);
    for step in 0..3 {
        let now = EPOCH + step * STEP;
        (state, _) = netsplit_plan::experiment::step(&state, now, &Observed::default());
    }
    let notes = state.timeline().iter().filter(|event| event.kind == TimelineKind::Note);
    let notes: Vec<&str> = notes.map(|event| event.text.as_str()).collect();
    assert_eq!(notes, ["`full/random:1` of lot selects full-1"]);
}

#[test]
fn a_chain_that_is_silent_for_longer_than_abort_allows_is_healed_and_aborted() {
    let split = "faults: [{name: split, at: 5s, for: 60s, partition: [[validator-0, validator-1, full-0], \
                 [validator-2, validator-3, full-1]]}]\n  expect: [{agreement: {}}]";
    let mut world = World::default();
    let run = world.run(&experiment(&format!("{split}\n  abort: {{silent: 8s}}")), &|_| false);
    assert_eq!(run.verdict.phase, Phase::Aborted, "{:?}", run.verdict);
    assert!(
        run.verdict.reasons()[0].starts_with("aborted: no block finalized for 9.1"),
        "{:?}",
        run.verdict.reasons()
    );
    assert_eq!(run.verdict.reason_codes(), [Reason::NoBlockFinalized]);
    assert!(!world.is_cut(), "the fault is healed");
}

#[test]
fn expectations_of_the_load_are_judged_from_the_end_of_the_baseline() {
    let crash = "faults: [{name: crash, at: 5s, for: 5s, kill: [full-0]}]";
    let run = |load_latency_ms, limits: &str| {
        let mut world = World { load_latency_ms, ..World::default() };
        let run = world.run(&experiment(&format!("{crash}\n  expect: [{limits}]")), &|_| false);
        (run.verdict.phase, run.verdict.expectations[0].detail.clone())
    };
    // Ten transfers a block, two blocks a second.
    let (phase, detail) = run(Some(300), "throughput: {atLeast: 15/s}");
    assert_eq!(phase, Phase::Passed, "{detail}");
    let (phase, detail) = run(Some(300), "throughput: {atLeast: 25/s}");
    assert_eq!(phase, Phase::Failed, "{detail}");
    let (phase, detail) = run(Some(300), "latency: {p50: 310ms, p99: 310ms}");
    assert_eq!(phase, Phase::Passed, "{detail}");
    assert!(detail.starts_with("p50 was 30") && detail.ends_with(" transfers"), "{detail}");
    let (phase, detail) = run(Some(300), "latency: {p50: 310ms, p99: 290ms}");
    assert_eq!(phase, Phase::Failed, "{detail}");
    let (phase, detail) = run(None, "latency: {p99: 1s}");
    assert_eq!((phase, detail.as_str()), (Phase::Invalid, "no load ran"));
}

#[test]
fn a_fault_that_did_not_work_names_a_recent_fault_from_outside() {
    let reason = |at_ms: u64| {
        let edit = move |now, observed: &mut Observed| {
            let applied_at_ms = EPOCH + at_ms;
            let healed_at_ms = Some(applied_at_ms + 100);
            let restart = OtherFault {
                description: "restart a-0".to_owned(),
                applied_at_ms,
                healed_at_ms,
                ..OtherFault::default()
            };
            observed.other_faults.extend((now > at_ms + 100).then_some(restart));
        };
        let mut world = World { violated: after(12_000), edit: Box::new(edit), ..World::default() };
        split_brain(&mut world).verdict.problems.remove(0).text
    };
    assert!(reason(11_000).ends_with("a fault from outside this run was in force (restart a-0)"));
    assert!(!reason(6_000).contains("outside"));
}
