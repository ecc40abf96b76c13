//! Missed time limits on an overloaded host.

use netsplit_plan::experiment::{
    Answer, Checked, CpuWait, Downloaded, HostPressure, LoadObserved, LogLine, LogRead, Observed, Outcome,
    Phase, Reason, Round, ScriptEnd, SendErrors,
};
use netsplit_spec::{ValidExpectation, ValidExperiment};

use crate::world::{EPOCH, Run, STEP, World, experiment};

/// A kill that is healed at 7.2 s.
const KILL: &str = "{name: kill, at: 5s, for: 2s, kill: [full-0]}";
const RECOVER: &str = "recover: {within: 5s, after: kill}";
const SCRIPT: &str = "script: {run: ./check, within: 5s}";
const NEVER: u64 = u64::MAX;

/// The host is overloaded all the time, and each node waits for a processor for `waited_ms` in each step.
fn overloaded(waited_ms: u64, edit: impl Fn(u64, &mut Observed) + 'static) -> World {
    let edit = move |now, observed: &mut Observed| {
        for node in &mut observed.nodes {
            node.cpu_wait = CpuWait { measured_ms: STEP, waited_ms };
        }
        edit(now, observed);
    };
    let host = Box::new(|_| HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() });
    World { host, edit: Box::new(edit), thorough: false, ..World::default() }
}

fn run(mut world: World, faults: &str, expect: &str) -> Run {
    world.run(&experiment(&format!("faults: [{faults}]\n  expect: [{{{expect}}}]")), &|_| false)
}

/// full-0 gets no block after its restart.
fn hang(world: World) -> Run {
    run(World { lost_node: Some(4), ..world }, KILL, RECOVER)
}

#[track_caller]
fn is_excused(run: &Run, words: &str) {
    let verdict = &run.verdict;
    assert_eq!(
        (verdict.phase, &verdict.reason_codes()[0]),
        (Phase::Invalid, &Reason::HostOverloaded),
        "{verdict:#?}"
    );
    assert!(verdict.reasons()[0].contains(words), "{verdict:#?}");
}

#[test]
fn a_node_that_never_comes_back_fails_after_the_watch() {
    let Run { verdict, ended_at, .. } = hang(World { thorough: true, ..overloaded(50, |_, _| ()) });
    assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Failed, vec![Reason::NotRecovered]));
    assert!((43_000..44_000).contains(&ended_at), "{ended_at}");
}

#[test]
fn a_quiet_host_needs_no_watch() {
    assert!(hang(World::default()).ended_at < 14_000);
}

#[test]
fn a_node_that_could_not_work_is_not_blamed() {
    is_excused(&hang(overloaded(51, |_, _| ())), "full-0 was starved");
    is_excused(
        &hang(overloaded(0, |now, seen| seen.nodes[4].is_mute = now > 20_000)),
        "full-0 did not answer",
    );
    let unmeasured = overloaded(0, |_, seen| seen.nodes[4].cpu_wait = CpuWait::default());
    is_excused(&hang(unmeasured), "cannot measure");
}

#[test]
fn a_node_that_is_late_does_not_hide_one_that_hangs() {
    let world = World { dead: Box::new(|now| (7_000..12_500).contains(&now)), ..overloaded(0, |_, _| ()) };
    assert_eq!(hang(world).verdict.phase, Phase::Failed);
}

#[test]
fn the_watch_does_not_count_the_time_of_a_later_fault() {
    let faults = format!("{KILL}, {{at: 15s, for: 40s, pause: [validator-0, validator-1]}}");
    let world = World { dead: Box::new(|now| (7_000..56_000).contains(&now)), ..overloaded(0, |_, _| ()) };
    is_excused(&run(world, &faults, RECOVER), "finalized a new block only");
}

#[test]
fn a_run_that_ends_during_the_watch_keeps_the_excused_miss() {
    let Run { verdict, .. } = hang(World { abort_at: Some(20_000), ..overloaded(0, |_, _| ()) });
    assert_eq!((verdict.phase, verdict.expectations[0].outcome), (Phase::Aborted, Outcome::Invalid));
}

/// A function that edits the observations, given the time and whether the chain has recovered.
type Defect = fn(u64, bool, &mut Observed);

fn no_blocks(now: u64, is_back: bool, observed: &mut Observed) {
    if now > 6_000 && !is_back {
        observed.nodes.iter_mut().for_each(|node| node.new_blocks.clear());
    }
}

fn one_node_stops(_: u64, is_back: bool, observed: &mut Observed) {
    if !is_back {
        observed.audit.iter_mut().for_each(|audit| audit[5].final_height = 20);
    }
}

fn no_common_block(_: u64, is_back: bool, observed: &mut Observed) {
    observed.branches.agreed = if is_back { observed.nodes[0].final_height } else { 0 };
}

fn no_peer(_: u64, is_back: bool, observed: &mut Observed) {
    observed.nodes[5].has_honest_peer = is_back;
}

fn no_line(now: u64, is_back: bool, observed: &mut Observed) {
    let last = is_back.then(|| LogLine { at_ms: EPOCH + now, text: "ready".to_owned() });
    observed
        .checks
        .insert(0, vec![Checked::Log(LogRead { node: 5, last, is_whole: true, ..LogRead::default() })]);
}

fn no_truth(now: u64, is_back: bool, observed: &mut Observed) {
    let round = Round { at_ms: EPOCH + now, answers: vec![Answer::Truth(is_back); 6] };
    observed.checks.insert(0, vec![Checked::Round(round)]);
}

/// Reports a script whose deadline is at 14 s. If there is a `code`, the script exits with it at 25 s.
fn slow_script(now: u64, code: Option<i32>, waited_ms: u64, observed: &mut Observed) {
    let overdue = (now >= 14_000).then_some(Checked::ScriptOverdue(CpuWait { measured_ms: 100, waited_ms }));
    let end = code.filter(|_| now >= 25_000).map(|code| ScriptEnd::Exited { code, last_line: String::new() });
    observed.checks.insert(0, end.map(Checked::Script).into_iter().chain(overdue).collect());
}

fn no_end(now: u64, is_back: bool, observed: &mut Observed) {
    slow_script(now, is_back.then_some(0), 0, observed);
}

#[test]
fn an_overdue_script_fails_by_its_code_and_is_not_blamed_if_it_was_starved() {
    let with = |code, waited_ms| {
        run(overloaded(0, move |now, seen| slow_script(now, code, waited_ms, seen)), KILL, SCRIPT)
    };
    assert_eq!(with(Some(3), 90).verdict.reason_codes()[0], Reason::ScriptFailed);
    is_excused(&with(None, 90), "the script was starved");
}

fn late(goes_on: bool) -> Downloaded {
    Downloaded::Late { node: "full-0".to_owned(), detail: "half".to_owned(), goes_on }
}

#[test]
fn an_overdue_download_fails_unless_it_ends_in_the_watch_or_its_nodes_are_starved() {
    let wanted = serde_json::from_str(r#"{"size": "1MB", "within": "5s"}"#).unwrap();
    let valid = ValidExperiment {
        expect: vec![ValidExpectation::Download(wanted)],
        ..experiment("expect: [agreement]")
    };
    let with = |waited_ms, news: fn(u64) -> Downloaded| {
        overloaded(waited_ms, move |now, seen| seen.downloaded = (now >= 10_000).then(|| news(now)))
            .run(&valid, &|_| false)
    };
    let stuck = with(0, |_| late(true)).verdict;
    assert_eq!((stuck.phase, stuck.reason_codes()), (Phase::Failed, vec![Reason::NotDownloaded]));
    is_excused(&with(STEP, |_| late(true)), "was starved");
    let late = with(0, |now| match now {
        ..20_000 => late(true),
        _ => late(false),
    });
    is_excused(&late, "half");
}

/// Ten transfers are sent at 6 s.
fn no_transfer(now: u64, is_back: bool, observed: &mut Observed) {
    let mut load = LoadObserved::default();
    if now > 6_000 {
        load.offered = 10;
        let (spread, until) = if is_back { (&mut load.latencies, 25_000) } else { (&mut load.waiting, now) };
        spread.record((until - 6_000) * 1_000, 10);
    }
    observed.load = Some(load);
}

#[test]
fn each_time_limit_is_invalid_if_the_chain_comes_back_and_failed_if_not() {
    let limits: [(&str, Defect, Reason); 9] = [
        (RECOVER, no_blocks, Reason::NotRecovered),
        (RECOVER, one_node_stops, Reason::NotRecovered),
        ("progress: {within: 2s}", no_blocks, Reason::NoBlockFinalized),
        ("converge: {within: 2s}", no_common_block, Reason::NotConverged),
        ("honestPeer: {of: [full-1], within: 2s}", no_peer, Reason::NoHonestPeer),
        ("log: {seen: ready, within: 8s, of: [full-1]}", no_line, Reason::LineNotLogged),
        ("query: {holds: a, within: 2s}", no_truth, Reason::QueryFalse),
        (SCRIPT, no_end, Reason::ScriptTimedOut),
        ("latency: {p50: 1s}", no_transfer, Reason::NoTransferFinalized),
    ];
    for (expect, defect, reason) in limits {
        let until = |back_ms: u64| {
            run(overloaded(0, move |now, seen| defect(now, now >= back_ms, seen)), KILL, expect)
        };
        is_excused(&until(25_000), "host overloaded");
        let verdict = until(NEVER).verdict;
        assert_eq!((verdict.phase, &verdict.reason_codes()[0]), (Phase::Failed, &reason), "{verdict:#?}");
        assert!(verdict.reasons()[0].contains("was still not met after"), "{verdict:#?}");
    }
}

#[test]
fn an_overload_in_the_closing_excuses_the_transfers_that_it_delays() {
    // Ten transfers are sent just before the final audit, and take 5 s.
    let world = overloaded(0, |now, observed| {
        let mut load = LoadObserved::default();
        if now > 9_000 {
            load.offered = 10;
            let spread = if now < 14_000 { &mut load.waiting } else { &mut load.latencies };
            spread.record((now.min(14_000) - 9_000) * 1_000, 10);
        }
        observed.load = Some(load);
    });
    let host = Box::new(|now: u64| HostPressure {
        cpu_pressure: (now > 10_000).then_some(1.0),
        ..HostPressure::default()
    });
    is_excused(&run(World { host, ..world }, KILL, "latency: {p50: 3s}"), "p50 was");
}

/// A node refuses half of a load of 20 transfers a second.
fn refuse_half(now: u64, observed: &mut Observed) {
    let half = now / 100;
    let mut load = LoadObserved { offered: 2 * half, committed: half, ..LoadObserved::default() };
    load.latencies.record(100_000, half);
    load.send_errors.insert("validator-0".to_owned(), SendErrors { refused: half, ..SendErrors::default() });
    observed.load = Some(load);
}

#[test]
fn refusals_fail_latency_unless_a_node_is_starved() {
    let with = |waited_ms| run(overloaded(waited_ms, refuse_half), KILL, "latency: {p90: 1s}");
    assert_eq!(with(0).verdict.reason_codes(), [Reason::LatencyTooHigh]);
    is_excused(&with(90), "was starved");
}

#[test]
fn throughput_is_excused_only_if_the_missing_transfers_come_late() {
    let expect = "throughput: {atLeast: 15/s}";
    assert_eq!(
        run(overloaded(0, refuse_half), KILL, expect).verdict.reason_codes(),
        [Reason::ThroughputTooLow]
    );
    // A hundred transfers are sent at 6 s, and become final at 20 s.
    let late = overloaded(0, |now, observed| {
        let mut load = LoadObserved { offered: if now > 6_000 { 100 } else { 0 }, ..LoadObserved::default() };
        if now >= 20_000 {
            load.committed = 100;
            load.latencies.record(14_000_000, 100);
        }
        observed.load = Some(load);
    });
    is_excused(&run(late, KILL, expect), "0 transfers finalized");
}

#[test]
fn an_excused_time_without_a_peer_does_not_hide_a_later_eclipse() {
    let world = overloaded(0, |now, seen| {
        seen.nodes[5].has_honest_peer = now < 5_500 || (8_000..8_500).contains(&now);
    });
    let verdict = run(world, KILL, "honestPeer: {of: [full-1], within: 2s}").verdict;
    assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Failed, vec![Reason::NoHonestPeer]));
}

#[test]
fn an_overload_does_not_excuse_transfers_that_fail_in_their_blocks() {
    let world = overloaded(0, |now, observed| {
        observed.load = Some(LoadObserved { offered: now / 50, failed: now / 50, ..LoadObserved::default() });
    });
    let verdict = run(world, KILL, "latency: {p50: 1s}").verdict;
    assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Failed, vec![Reason::NoTransferFinalized]));
}

#[test]
fn a_node_that_cannot_be_followed_at_the_start_is_not_said_to_have_never_answered() {
    for (outruns_stream, reason, words) in [
        (true, Reason::ObserverBehind, "full-0 made blocks faster than netsplit could read them"),
        (false, Reason::NodeNotReady, "full-0 has answered, but"),
    ] {
        let world = overloaded(0, move |_, seen| {
            seen.nodes[4].following = false;
            seen.nodes[4].outruns_stream = outruns_stream;
        });
        let verdict = run(world, KILL, RECOVER).verdict;
        assert!(verdict.reason_codes() == [reason] && verdict.reasons()[0].starts_with(words), "{verdict:?}");
    }
}
