//! Tests each rule of the checks `log`, `metric`, `query`, `script` and `durability`.

use netsplit_plan::experiment::{
    Answer, ChainRead, Checked, Found, HostPressure, LogLine, LogRead, Outcome, Phase, Reason, Recount,
    Round, Sample, ScriptEnd, TimelineKind, Wrong,
};
use netsplit_spec::SeriesValue;

use crate::world::{EPOCH, Run, World, experiment};

/// validator-3 is down from 5 s to 8 s, and the final audit begins at 10 s.
const CRASH: &str = "faults: [{name: crash, at: 5s, for: 3s, kill: [validator-3]}]";
const NODES: usize = 6;

/// Runs a check whose updates `news` returns for each time. The caller is replaced at `takeover_ms`.
fn run_in(
    mut world: World,
    check: &str,
    takeover_ms: u64,
    news: impl Fn(u64) -> Vec<Checked> + 'static,
) -> Run {
    world.edit = Box::new(move |now, observed| {
        observed.checks.insert(0, news(now));
    });
    world.run(&experiment(&format!("{CRASH}\n  expect: [{check}]")), &|tick| tick * 100 == takeover_ms)
}

fn run(check: &str, news: impl Fn(u64) -> Vec<Checked> + 'static) -> Run {
    run_in(World::default(), check, 0, news)
}

#[track_caller]
fn ends(run: &Run, phase: Phase, reason: Option<Reason>, words: &str) {
    let result = &run.verdict.expectations[0];
    assert_eq!((run.verdict.phase, result.reason.clone()), (phase, reason), "{:#?}", run.verdict);
    assert!(result.detail.contains(words), "{result:?}");
}

#[track_caller]
fn passes(run: &Run, words: &str) {
    ends(run, Phase::Passed, None, words);
}

#[track_caller]
fn fails(run: &Run, reason: Reason, words: &str) {
    ends(run, Phase::Failed, Some(reason), words);
}

#[track_caller]
fn is_invalid(run: &Run, reason: Reason, words: &str) {
    ends(run, Phase::Invalid, Some(reason), words);
}

/// Reports each node's log as read completely. validator-3 has matching lines at `own_ms`, and all other
/// nodes have one at `others_ms`.
fn logs(
    others_ms: Option<u64>,
    own_ms: &'static [u64],
    edit: fn(&mut LogRead),
) -> impl Fn(u64) -> Vec<Checked> {
    move |now| {
        let read = |node| {
            let times = if node == 3 { own_ms } else { others_ms.as_slice() };
            let lines = || {
                times
                    .iter()
                    .filter(|at| **at <= now)
                    .map(|at| LogLine { at_ms: EPOCH + at, text: "the line".to_owned() })
            };
            let mut read = LogRead {
                node,
                first: lines().next(),
                last: lines().next_back(),
                is_whole: true,
                ..LogRead::default()
            };
            if node == 3 {
                edit(&mut read);
            }
            Checked::Log(read)
        };
        (0..NODES).map(read).collect()
    }
}

fn lose(read: &mut LogRead) {
    read.lost = Some("rotated".to_owned());
}

#[test]
fn never_needs_every_log_whole() {
    let never = "log: {never: panic}";
    passes(&run(never, logs(None, &[], |_| ())), "no such line on 6 nodes");
    is_invalid(&run(never, logs(None, &[], lose)), Reason::LogNotWhole, "validator-3 may be lost: rotated");
    is_invalid(&run(never, logs(None, &[], |read| read.is_whole = false)), Reason::LogNotWhole, "its end");
    is_invalid(&run(never, |_| Vec::new()), Reason::LogNotWhole, "validator-0");
    is_invalid(
        &run_in(World::default(), never, 6_000, logs(None, &[], |_| ())),
        Reason::LogNotWhole,
        "took over",
    );
    passes(&run("log: {never: panic, of: [full]}", logs(None, &[1_000], lose)), "2 nodes");
}

#[test]
fn a_forbidden_line_fails_also_in_the_baseline_and_in_a_log_with_holes() {
    fails(
        &run("log: {never: panic}", logs(None, &[1_000], lose)),
        Reason::LineLogged,
        "validator-3 logged at 1.00s: the line",
    );
}

#[test]
fn a_forbidden_line_fails_a_run_that_ends_in_its_baseline() {
    let halting = |own_ms: &'static [u64]| {
        let world = World { dead: Box::new(|now| now > 1_000), ..World::default() };
        run_in(world, "log: {never: panic}", 0, logs(None, own_ms, |_| ())).verdict
    };
    let (logged, silent) = (halting(&[1_000]), halting(&[]));
    assert_eq!(
        (logged.phase, logged.reason_codes()),
        (Phase::Failed, vec![Reason::LineLogged, Reason::NoProgressInBaseline])
    );
    assert_eq!((silent.phase, silent.reason_codes()), (Phase::Invalid, vec![Reason::NoProgressInBaseline]));
}

#[test]
fn the_criteria_of_the_user_fail_on_a_busy_host_and_the_verdict_says_that_it_was_busy() {
    let host = HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() };
    let busy = || World { host: Box::new(move |_| host), ..World::default() };
    let never = "log: {never: panic}";
    let script = "script: {run: ./check}";
    let line = || logs(None, &[6_000], |_| ());
    let metric = "metric: {series: errors, atMost: 0}";
    for (run, reason) in [
        (run_in(busy(), never, 0, line()), Reason::LineLogged),
        (run_in(busy(), script, 0, exits(1, 12_000)), Reason::ScriptFailed),
        (run_in(busy(), metric, 0, samples(|_| Some(vec![1.0]))), Reason::MetricOutOfBounds),
    ] {
        fails(&run, reason.clone(), "");
        assert_eq!(run.verdict.reason_codes(), [reason, Reason::HostOverloaded]);
        assert!(run.verdict.reasons()[1].starts_with("the host was busy"), "{:?}", run.verdict.reasons());
    }
    assert_eq!(run(never, line()).verdict.reason_codes(), [Reason::LineLogged]);
    let late = |_| vec![Checked::Script(ScriptEnd::Late { last_line: String::new() })];
    is_invalid(&run_in(busy(), script, 0, late), Reason::HostOverloaded, "was killed");
    let manual_fault = World { other_fault_at: Some(5_500), ..World::default() };
    is_invalid(&run_in(manual_fault, never, 0, line()), Reason::OtherFault, "the line");
}

#[test]
fn seen_needs_a_line_of_each_node_in_time() {
    let seen = "log: {seen: ready, within: 12s}";
    passes(&run(seen, logs(Some(500), &[11_000], |_| ())), "validator-3 logged at 11.0s");
    fails(&run(seen, logs(Some(500), &[12_150], |_| ())), Reason::LineNotLogged, "validator-3 logged no");
    is_invalid(&run(seen, logs(Some(500), &[], lose)), Reason::LogNotWhole, "rotated");
    passes(&run(seen, logs(Some(500), &[600], lose)), "the line");
}

#[test]
fn after_an_upgrade_lines_of_other_versions_do_not_count() {
    let with_line_at = |within: &str, own_ms| {
        let news = logs(None, own_ms, |_| ());
        let mut world = World {
            edit: Box::new(move |now, observed| {
                observed.checks.insert(0, news(now));
            }),
            ..World::default()
        };
        let fields = format!(
            "faults: [{{name: up, at: 5s, for: 2s, upgrade: [validator-3], to: {{program: new}}}}, \
                      {{at: 12s, upgrade: [validator-3], to: {{}}}}]\n  \
             expect: [log: {{seen: a, within: {within}, after: up, of: [validator-3]}}]"
        );
        world.run(&experiment(&fields), &|_| false)
    };
    passes(&with_line_at("2s", &[7_400]), "the line");
    fails(&with_line_at("2s", &[5_400]), Reason::LineNotLogged, "logged no");
    is_invalid(&with_line_at("9s", &[14_000]), Reason::NodeHeldAgain, "another upgrade");
}

#[test]
fn after_a_fault_earlier_lines_do_not_count() {
    let seen = "log: {seen: ready, within: 1s, after: crash, of: [validator-3]}";
    passes(&run(seen, logs(None, &[500, 8_500], |_| ())), "at 8.50s");
    fails(&run(seen, logs(None, &[500, 9_500], |_| ())), Reason::LineNotLogged, "validator-3");
}

/// Reports a sample for each node. `values` maps the time to the values of validator-3, or to `None` for no
/// answer. All other nodes report 0.
fn samples(values: fn(u64) -> Option<Vec<f64>>) -> impl Fn(u64) -> Vec<Checked> {
    move |now| {
        let series = |value| SeriesValue { series: "errors".to_owned(), value };
        let sample = |node| {
            let values = if node == 3 { values(now) } else { Some(vec![0.0]) };
            let values = values.map(|all| all.into_iter().map(series).collect()).ok_or("refused".to_owned());
            Checked::Sample(Sample { node, at_ms: EPOCH + now, values })
        };
        (0..NODES).map(sample).collect()
    }
}

#[test]
fn zero_is_a_value_and_a_missing_series_is_none() {
    let metric = "metric: {series: errors, atMost: 0}";
    passes(&run(metric, samples(|_| Some(vec![0.0]))), "0 on 6 nodes");
    fails(
        &run(metric, samples(|_| Some(vec![0.0, 125.0]))),
        Reason::MetricOutOfBounds,
        "errors was 125 on validator-3",
    );
    fails(
        &run("metric: {series: errors, atLeast: 0.5}", samples(|_| None)),
        Reason::MetricOutOfBounds,
        "was 0",
    );
    is_invalid(
        &run(metric, samples(|_| Some(vec![]))),
        Reason::SeriesMissing,
        "validator-3 had no such series",
    );
    is_invalid(&run(metric, samples(|_| Some(vec![0.0, f64::NAN]))), Reason::SeriesMissing, "not a number");
    is_invalid(&run(metric, samples(|_| None)), Reason::NodeNotWatched, "refused");
}

#[test]
fn always_is_about_each_sample_and_excuses_only_a_suspended_node() {
    let always = "metric: {series: errors, atMost: 0, when: always}";
    let spike = |now| {
        let values = Ok(vec![SeriesValue { series: "errors".to_owned(), value: f64::from(now == 9_000) }]);
        let mut all = samples(|_| Some(vec![0.0]))(now);
        all[0] = Checked::Sample(Sample { node: 0, at_ms: EPOCH + now, values });
        all
    };
    fails(&run(always, spike), Reason::MetricOutOfBounds, "validator-0 at 9.00s");
    passes(&run("metric: {series: errors, atMost: 0}", spike), "0 on");
    let restarts = |now| match now {
        5_000..8_200 => None,
        8_200..9_000 => Some(vec![]),
        _ => Some(vec![0.0]),
    };
    passes(&run(always, samples(restarts)), "0 on");
    let is_silent = |now| (!(8_000..15_000).contains(&now)).then(|| vec![0.0]);
    is_invalid(&run(always, samples(is_silent)), Reason::NodeNotWatched, "validator-3 gave no metrics");
    let other = |now| vec![Checked::Sample(Sample { node: 0, at_ms: EPOCH + now, values: Ok(Vec::new()) })];
    let once = move |now| if now == 9_000 { other(now) } else { samples(|_| Some(vec![0.0]))(now) };
    is_invalid(&run(always, once), Reason::SeriesMissing, "validator-0");
}

/// validator-3 is seen running again at 8.6 s.
#[test]
fn always_gives_a_restarted_node_five_seconds_to_return_to_its_bounds() {
    let always = "metric: {series: errors, atMost: 0, when: always}";
    let returns = |now| Some(vec![f64::from((8_200..13_400).contains(&now))]);
    passes(&run(always, samples(returns)), "0 on 6 nodes");
    let stays_outside = |now| Some(vec![f64::from(now >= 8_200)]);
    fails(&run(always, samples(stays_outside)), Reason::MetricOutOfBounds, "validator-3 at 13.6s");
}

/// Reports a round of answers at each step. `own` maps the time to the answer of validator-3.
fn rounds(others: Answer, own: fn(u64) -> Answer) -> impl Fn(u64) -> Vec<Checked> {
    move |now| {
        let answers = (0..NODES).map(|node| if node == 3 { own(now) } else { others.clone() }).collect();
        vec![Checked::Round(Round { at_ms: EPOCH + now, answers })]
    }
}

fn value(text: &str) -> Answer {
    Answer::Value { shown: text.to_owned(), digest: text.to_owned() }
}

fn null() -> Answer {
    Answer::Empty("it gives null".to_owned())
}

#[test]
fn a_query_has_its_time_to_become_true() {
    let query = "query: {holds: \"get('/')\", within: 3s}";
    let truth = || Answer::Truth(true);
    passes(&run(query, rounds(truth(), |now| Answer::Truth(now > 12_500))), "true on 6 nodes");
    fails(
        &run(query, rounds(truth(), |now| Answer::Truth(now > 14_000))),
        Reason::QueryFalse,
        "false on validator-3",
    );
    fails(
        &run(query, rounds(truth(), |_| Answer::FalseAt(7))),
        Reason::QueryFalse,
        "on validator-3 for block 7",
    );
    is_invalid(&run(query, rounds(truth(), |_| value("1"))), Reason::AnswerUnusable, "not true or false");
    is_invalid(
        &run(query, rounds(truth(), |_| Answer::Unanswered("late".to_owned()))),
        Reason::NodeNotWatched,
        "late",
    );
}

#[test]
fn nothing_is_never_equal() {
    let equal = "query: {equal: \"get('/')\"}";
    passes(&run(equal, rounds(value("0"), |_| value("0"))), "0 on 6 nodes");
    fails(&run(equal, rounds(value("0"), |_| value("1"))), Reason::AnswersDiffer, "validator-3 gives 1");
    is_invalid(&run(equal, rounds(null(), |_| null())), Reason::AnswerUnusable, "null");
    let with_null = run(equal, rounds(value("0"), |_| null()));
    fails(&with_null, Reason::AnswersDiffer, "validator-0 gives 0, and validator-3 gives an empty value");
    passes(&run(equal, rounds(value("0"), |now| if now < 12_000 { null() } else { value("0") })), "0 on");
    let error = |_| Answer::Unusable("an error".to_owned());
    is_invalid(&run(equal, rounds(value("0"), error)), Reason::AnswerUnusable, "an error");
}

fn exits(code: i32, at_ms: u64) -> impl Fn(u64) -> Vec<Checked> {
    move |now| {
        Vec::from_iter(
            (now >= at_ms).then(|| Checked::Script(ScriptEnd::Exited { code, last_line: "said".to_owned() })),
        )
    }
}

#[test]
fn only_a_script_that_ran_decides() {
    let script = "script: {run: ./check}";
    passes(&run(script, exits(0, 30_000)), "code 0: said");
    fails(&run(script, exits(3, 12_000)), Reason::ScriptFailed, "code 3: said");
    let late = |_| vec![Checked::Script(ScriptEnd::Late { last_line: String::new() })];
    fails(&run(script, late), Reason::ScriptTimedOut, "after 60.0s");
    let not_run = |_| vec![Checked::Script(ScriptEnd::NotRun("no image".to_owned()))];
    is_invalid(&run(script, not_run), Reason::ScriptNotRun, "no image");
    is_invalid(
        &run_in(World::default(), script, 11_000, exits(0, 12_000)),
        Reason::RunNotWatched,
        "took over",
    );
    passes(&run_in(World::default(), script, 6_000, exits(0, 12_000)), "code 0");
}

#[test]
fn a_script_with_a_time_runs_then_or_not_at_all() {
    let script = "script: {run: ./check, at: 6s}";
    let ran = run(script, exits(0, 0));
    let decided = ran.state.timeline().iter().find(|event| event.kind == TimelineKind::Expectation).unwrap();
    assert_eq!(decided.at_ms - EPOCH, 6_200);
    let world = World { asleep: Box::new(|now| (5_900..7_500).contains(&now)), ..World::default() };
    is_invalid(&run_in(world, script, 0, exits(0, 0)), Reason::HostOverloaded, "at its time");
}

#[test]
fn a_check_that_the_engine_never_works_on_is_invalid() {
    for check in [
        "log: {never: a}",
        "query: {holds: a}",
        "script: {run: a}",
        "metric: {series: a, atMost: 0}",
        "durability",
    ] {
        let run = World::default().run(&experiment(&format!("expect: [{check}]")), &|_| false);
        is_invalid(&run, Reason::RunBrokeOff, "stopped running");
    }
}

#[test]
fn logs_are_read_to_their_end_only_after_the_last_script() {
    let edit = Box::new(|now, observed: &mut netsplit_plan::experiment::Observed| {
        observed.checks.insert(0, logs(None, &[19_000], |_| ())(now));
        observed.checks.insert(1, exits(0, 20_000)(now));
    });
    let run = World { edit, ..World::default() }
        .run(&experiment("expect: [log: {never: a}, script: {run: a}]"), &|_| false);
    fails(&run, Reason::LineLogged, "at 19.0s");
    assert_eq!(run.verdict.expectations[1].outcome, Outcome::Passed);
}

#[test]
fn a_slow_check_does_not_make_the_run_wait_again_for_a_limit_that_it_has_missed() {
    let edit = Box::new(|now, observed: &mut netsplit_plan::experiment::Observed| {
        observed.checks.insert(1, exits(0, 70_000)(now));
        observed.nodes[3].new_blocks.retain(|block| block.height <= 20);
        for answer in observed.audit.iter_mut().flatten().filter(|answer| answer.name == "validator-3") {
            answer.final_height = answer.final_height.min(20);
        }
    });
    let fields = format!("{CRASH}\n  expect: [recover: {{within: 40s}}, script: {{run: a}}]");
    let run = World { edit, ..World::default() }.run(&experiment(&fields), &|_| false);
    fails(&run, Reason::NotRecovered, "validator-3");
    assert!(run.verdict.lasted_ms <= 70_000, "{}", run.verdict.lasted_ms);
}

fn recount(reported: u64, has_overflowed: bool, found: &[Found]) -> impl Fn(u64) -> Vec<Checked> + use<> {
    let chains: Vec<_> =
        found.iter().cloned().enumerate().map(|(node, found)| ChainRead { node, found }).collect();
    move |_| vec![Checked::Recount(Recount { reported, excused: 0, has_overflowed, chains: chains.clone() })]
}

#[test]
fn durability_needs_transactions_and_their_blocks() {
    use Found::{EachOnce, Missing, Pruned, Repeated, Unread};
    let of = |reported, has_overflowed, found: &[Found]| {
        run("durability", recount(reported, has_overflowed, found))
    };
    let wrong = || Wrong { count: 2, id: "c0ffee".to_owned(), height: Some(12) };
    let unread = || Unread("late".to_owned());
    passes(&of(9, false, &[EachOnce, Pruned]), "9 transactions, each once on 1 node; 1 more had pruned");
    fails(
        &of(9, true, &[unread(), Missing(wrong())]),
        Reason::TransactionLost,
        "validator-1 is missing 2 of 9",
    );
    fails(&of(9, false, &[Repeated(wrong())]), Reason::TransactionRepeated, "c0ffee, was final in block 12");
    let after_loss = |_| {
        let chains = vec![ChainRead { node: 0, found: EachOnce }];
        vec![Checked::Recount(Recount { reported: 9, excused: 4, has_overflowed: false, chains })]
    };
    passes(&run("durability", after_loss), "on 1 node, not counting 4 in the blocks that all nodes lost");
    let acknowledged = Missing(Wrong { height: None, ..wrong() });
    fails(&of(9, false, &[acknowledged]), Reason::TransactionLost, "c0ffee, was acknowledged by `send`");
    is_invalid(&of(9, false, &[EachOnce, unread()]), Reason::BlocksNotRead, "validator-1");
    is_invalid(&of(9, false, &[Pruned]), Reason::BlocksNotRead, "no node keeps");
    is_invalid(&of(0, false, &[]), Reason::NoTransferFinalized, "no transaction");
    is_invalid(&of(9, true, &[EachOnce]), Reason::TooManyTransactions, "more than");
    is_invalid(
        &run_in(World::default(), "durability", 6_000, recount(9, false, &[EachOnce])),
        Reason::RunNotWatched,
        "took over",
    );
}

#[test]
fn durability_waits_for_an_audit_that_becomes_incomplete_during_its_recount() {
    let incomplete = |until_ms: u64| {
        let edit = Box::new(move |now, observed: &mut netsplit_plan::experiment::Observed| {
            let news = if now < 14_000 { Vec::new() } else { recount(9, false, &[Found::EachOnce])(now) };
            observed.checks.insert(0, news);
            if (13_500..until_ms).contains(&now) {
                observed.audit = Some(Vec::new());
            }
        });
        let experiment = experiment(&format!("{CRASH}\n  expect: [durability]"));
        World { edit, ..World::default() }.run(&experiment, &|_| false)
    };
    passes(&incomplete(14_500), "9 transactions");
    assert_eq!(incomplete(u64::MAX).verdict.expectations[0].outcome, Outcome::Invalid);
}

#[test]
fn a_metric_does_not_pass_over_a_time_in_which_netsplit_was_delayed() {
    let delayed = |until_ms: u64| {
        let mut world = World {
            asleep: Box::new(move |now| (6_000..until_ms).contains(&now)),
            edit: Box::new(|now, observed| {
                observed.checks.insert(0, samples(|_| Some(vec![0.0]))(now));
            }),
            ..World::default()
        };
        world.run(
            &experiment("settle: 15s\n  expect: [metric: {series: errors, atMost: 0, when: always}]"),
            &|_| false,
        )
    };
    passes(&delayed(9_000), "0 on 6 nodes");
    is_invalid(&delayed(13_000), Reason::NodeNotWatched, "was not sampled for 7.10s");
}
