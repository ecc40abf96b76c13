use netsplit_plan::experiment::{ExitCode, ExpectationResult, Outcome, Phase, Problem};
use netsplit_spec::{Document, Expectation};

use super::*;
use crate::{
    Limits, Search, Settings,
    testing::{FOUR, documents, generator, measured, result},
};

const QUICK: Recovery = Recovery { answer_ms: Some(100), progress_ms: Some(900), blocks: Some(3) };

fn intercepts(fault: &Fault) -> bool {
    ["clock", "disk", "powerOff"].contains(&fault.kind.key())
}

fn verdict(phase: Phase) -> Verdict {
    Verdict { phase, expectations: Vec::new(), problems: Vec::new(), lasted_ms: 0 }
}

/// Runs a search in which each run takes a minute, and each fault is followed by this recovery.
fn search(
    groups: &str,
    kinds: &[Kind],
    minutes: u64,
    recovery: Recovery,
    judge: impl Fn(&Case) -> Verdict,
) -> Search {
    search_with(&generator("", groups, kinds).unwrap(), minutes, recovery, judge)
}

fn search_with(
    generator: &Generator,
    minutes: u64,
    recovery: Recovery,
    judge: impl Fn(&Case) -> Verdict,
) -> Search {
    let lasted = Duration::from_mins(1);
    let mut search = Search::default();
    while let Some(job) = search.next(Some(generator), Limits { time: Duration::from_mins(minutes), jobs: 1 })
    {
        let verdict = judge(&job.case);
        let faults = job.case.experiment.faults.iter().enumerate();
        let faults = faults
            .map(|(n, fault)| MeasuredFault {
                id: fault.id(n),
                applied_at_ms: Some(0),
                is_proven: !intercepts(fault),
                recovery,
                ..MeasuredFault::default()
            })
            .collect();
        // A new node has its first block as soon as it answers.
        let first_start = recovery.answer_ms.map(Duration::from_millis);
        let run = Measured { first_start, ..measured(&verdict, lasted, faults) };
        let mut trial = search.weigh_hangs(Trial::of(&verdict), &[]);
        search.pass(lasted);
        search.record_measured(generator, job, &mut trial, &run, generator.testnet());
        search = Search::from_stored(serde_json::to_value(&search).unwrap()).unwrap();
    }
    search
}

/// Returns an Invalid verdict with these reasons if the case intercepts calls, and otherwise a pass.
fn unless_intercepting(case: &Case, reasons: &[Reason]) -> Verdict {
    if case.experiment.faults.iter().all(|fault| !intercepts(fault)) {
        return verdict(Phase::Passed);
    }
    Verdict {
        problems: reasons.iter().map(|reason| Problem::new(reason.clone(), "")).collect(),
        ..verdict(Phase::Invalid)
    }
}

#[test]
fn an_unprovable_default_kind_is_named_and_dropped_and_the_search_passes() {
    let ended = |kinds: &[Kind], minutes| {
        search("{name: n}", kinds, minutes, QUICK, |case| {
            unless_intercepting(case, &[Reason::FaultNotProven])
        })
    };
    for minutes in [1, 5] {
        assert_eq!(ended(&[], minutes).exit_code(), ExitCode::Passed);
    }
    let long = ended(&[], 40);
    assert_eq!(
        (long.exit_code(), long.history.unproven.len(), long.counts.invalid()),
        (ExitCode::Passed, 5, 10)
    );
    assert!(long.history.unproven.keys().all(|kind| long.pairs.runs(*kind, *kind) == 0));
    assert_eq!(ended(&[Kind::Clock], 5).exit_code(), ExitCode::Invalid);
}

#[test]
fn a_named_kind_that_was_never_proven_keeps_the_search_from_passing() {
    let kinds = [Kind::Halves, Kind::Kill, Kind::Pause, Kind::Clock];
    let ended = search(FOUR, &kinds, 20, QUICK, |case| unless_intercepting(case, &[Reason::FaultNotProven]));
    assert!(
        ended.counts.passed > ended.counts.invalid() && ended.undecided().is_empty(),
        "{:?}",
        ended.counts
    );
    assert_eq!(ended.exit_code(), ExitCode::Invalid);
}

#[test]
fn each_named_kind_gets_one_try_even_if_the_time_is_over() {
    let kinds = [Kind::Halves, Kind::Pause];
    let ended = |first: Phase, later: Phase| {
        let ended = search(FOUR, &kinds, 1, QUICK, |case| {
            verdict(if case.experiment.name == "run-1" { first } else { later })
        });
        (ended.counts.runs(), ended.missing_kinds().count(), ended.exit_code())
    };
    assert_eq!(ended(Phase::Passed, Phase::Passed), (2, 0, ExitCode::Passed));
    assert_eq!(ended(Phase::Passed, Phase::Invalid), (2, 1, ExitCode::Invalid));
    assert_eq!(ended(Phase::Failed, Phase::Passed), (1, 1, ExitCode::Failed));
}

#[test]
fn a_node_that_goes_silent_once_keeps_the_search_from_passing_unless_it_was_only_late() {
    const SHORTER: &str = "recover within 10s of the heal of `a`";
    for (missed, reason, code) in [
        ("agreement", Reason::NodeNotWatched, ExitCode::Invalid),
        ("agreement", Reason::HostOverloaded, ExitCode::Invalid),
        (SHORTER, Reason::NodeNotWatched, ExitCode::Passed),
    ] {
        let first = std::cell::Cell::new(Some(Verdict {
            expectations: vec![
                result(missed, Outcome::Invalid),
                result(&SHORTER.replace("10s", "30s"), Outcome::Passed),
            ],
            problems: vec![Problem {
                expectation: Some(0),
                ..Problem::new(reason, "the block stream of n-2 was disconnected").silent()
            }],
            ..verdict(Phase::Invalid)
        }));
        let ended =
            search(FOUR, &[Kind::Kill], 4, QUICK, |_| first.take().unwrap_or_else(|| verdict(Phase::Passed)));
        assert_eq!((ended.counts.passed, ended.exit_code()), (3, code), "{missed}");
    }
}

#[test]
fn a_storm_that_proves_only_the_longer_limit_gets_less_load_down_to_the_testnets_own() {
    const SHORTER: &str = "recover within 10s of the heal of `a`";
    let text = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: t}\n\
                spec: {blockTime: 1s, nodes: [{name: n, count: 4}], load: {transfersPerSecond: 30}}";
    let [Document::Testnet(testnet)] = &netsplit_spec::parse(text, "t.yaml").unwrap()[..] else { panic!() };
    let generator =
        Generator::new(testnet, Settings { kinds: vec![Kind::Kill], ..Settings::default() }).unwrap();
    let late = Verdict {
        expectations: vec![
            result(SHORTER, Outcome::Invalid),
            result(&SHORTER.replace("10s", "30s"), Outcome::Passed),
        ],
        problems: vec![Problem { expectation: Some(0), ..Problem::new(Reason::NodeNotWatched, "") }],
        ..verdict(Phase::Invalid)
    };
    let late_above = |most: u32| {
        let ended = search_with(&generator, 40, QUICK, |case| {
            let is_late = case.load > Some(most) && !case.experiment.faults.is_empty();
            if is_late { late.clone() } else { verdict(Phase::Passed) }
        });
        (ended.borne_load(), ended.exit_code())
    };
    assert!(matches!(late_above(90), (Some(46..=90), ExitCode::Passed)), "{:?}", late_above(90));
    assert_eq!(late_above(10), (Some(30), ExitCode::Invalid));
}

/// Returns the verdict for a node that has hung throughout both limits for recovery.
fn hung() -> Verdict {
    let missed = |limit: &str| ExpectationResult {
        reason: Some(Reason::NodeHung),
        ..result(&format!("recover within {limit} of the heal of `a`"), Outcome::Failed)
    };
    Verdict { expectations: vec![missed("1m"), missed("20s")], lasted_ms: 55_000, ..verdict(Phase::Failed) }
}

#[test]
fn a_hang_counts_only_if_the_limit_has_covered_the_first_start() {
    for (start_ms, code) in [(30_000, ExitCode::Failed), (50_000, ExitCode::Passed)] {
        let recovery = Recovery { answer_ms: Some(start_ms), ..QUICK };
        let ended = search(FOUR, &[Kind::Kill], 1, recovery, |case| {
            let is_too_short = case.recovery_limits().any(|limit| limit < Duration::from_millis(start_ms));
            if is_too_short { hung() } else { verdict(Phase::Passed) }
        });
        assert_eq!(ended.exit_code(), code, "{start_ms}");
    }
}

#[test]
fn an_unproven_follow_up_may_hide_a_failure() {
    let case = Case::of(documents("", FOUR, "{at: 5s, for: 2s, kill: [n-0]}").1);
    let untested =
        wasted_follow_up(&Job::new(case, Purpose::FOLLOW_UP), &Trial::Invalid(Reason::FaultNotProven));
    assert_eq!(untested.unwrap().standing, Standing::Doubtful);
}

#[test]
fn the_follow_ups_and_silences_of_an_earlier_release_are_kept() {
    let case = Case::of(documents("", FOUR, "{at: 5s, for: 2s, kill: [n-0]}").1);
    let mut stored = serde_json::to_value(Search::default()).unwrap();
    stored["history"]["follow_ups"] = serde_json::json!([Job::new(case.clone(), Purpose::FOLLOW_UP)]);
    stored["silences"] = serde_json::json!({"experiments": 2, "is_confirmed": false});
    let read = Search::from_stored(stored).unwrap();
    let mut again = Search::from_stored(serde_json::to_value(read).unwrap()).unwrap();
    assert_eq!(again.undecided(), [("NodeHung".to_owned(), 2)].into());
    assert_eq!(again.next(None, Limits { time: Duration::ZERO, jobs: 1 }).unwrap().case, case);
}

#[test]
fn a_node_that_hangs_is_a_finding_that_is_shrunk() {
    let ended = search(FOUR, &[Kind::Kill], 60, QUICK, |case| {
        if case.experiment.name != "run-1" || case.experiment.faults.is_empty() {
            return verdict(Phase::Passed);
        }
        hung()
    });
    let [finding] = &ended.findings[..] else { panic!("{ended:?}") };
    assert_eq!(finding.failure.title(), "NodeHung (after a fault)");
    assert_eq!((finding.case.experiment.faults.len(), finding.rate.failed), (1, 5));
    assert_eq!((ended.exit_code(), ended.undecided().len()), (ExitCode::Failed, 0));
}

#[test]
fn an_unproven_fault_hides_no_failure() {
    for reasons in [&[Reason::NodeDisturbed][..], &[Reason::DiskNotTracked, Reason::NodeExited]] {
        let ended = search(FOUR, &[], 15, QUICK, |case| unless_intercepting(case, reasons));
        assert!(ended.undecided().contains_key(&reasons[0].to_string()), "{:?}", ended.undecided());
    }
    // The pause makes a node hang, which then does not read its clock.
    let ended = search(FOUR, &[Kind::Pause, Kind::Clock], 1, QUICK, |case| {
        let seen = unless_intercepting(case, &[Reason::FaultNotProven]);
        if seen.phase == Phase::Passed { verdict(Phase::Failed) } else { seen }
    });
    assert_eq!((ended.counts.invalid(), ended.exit_code()), (1, ExitCode::Failed));
}

#[test]
fn a_fault_that_worked_runs_again_without_a_later_unproven_one_and_its_kill() {
    let with_kill = |at: u32| {
        format!("{{at: {at}s, for: 1s, disk: [n-0], full: true}}, {{at: {}s, for: 1s, kill: [n-0]}}", at + 5)
    };
    let (_, experiment) = documents("", FOUR, &[5, 15].map(with_kill).join(", "));
    let faults = [true, true, false].into_iter().enumerate();
    let faults = faults
        .map(|(n, is_proven)| MeasuredFault {
            id: experiment.faults[n].id(n),
            applied_at_ms: Some(0),
            is_proven,
            recovery: QUICK,
            ..MeasuredFault::default()
        })
        .collect();
    let purpose = Purpose::Explore { style: Style::Mix, kinds: [Kind::FullDisk].into() };
    let job = Job::new(Case::of(experiment), purpose);
    let verdict = unless_intercepting(&job.case, &[Reason::FaultNotProven, Reason::ExitExcused]);
    let run = measured(&verdict, Duration::ZERO, faults);
    let (mut history, mut backlog) = (History::default(), Backlog::default());
    let generator = generator("", FOUR, &[]).unwrap();
    let untested =
        history.learn(&generator, &job, &Trial::of(&verdict), &run, &Pairs::default(), &mut backlog);
    assert_eq!(untested.unwrap().standing, Standing::Unsuitable);
    let [Some(next), None] = [(); 2].map(|()| backlog.begin(Duration::MAX)) else { panic!("{backlog:?}") };
    assert_eq!(
        (&next.case.experiment.faults[..], &next.purpose),
        (&job.case.experiment.faults[..2], &job.purpose)
    );
}

#[test]
fn a_storm_counts_only_if_its_nodes_had_blocks_between_its_faults() {
    for (recovery, is_tested) in [
        (QUICK, true),
        (Recovery { progress_ms: None, ..QUICK }, false),
        (Recovery { blocks: Some(0), ..QUICK }, false),
    ] {
        let ended = search(FOUR, &[Kind::Kill], 4, recovery, |_| verdict(Phase::Passed));
        let storm = &ended.history.storms[0];
        assert_eq!(
            (storm.tested, storm.blocks_between_faults.first()),
            (is_tested, recovery.blocks.as_ref())
        );
        assert_eq!(ended.pairs.runs(Kind::Kill, Kind::Kill), 3 + u32::from(is_tested));
    }
}

#[test]
fn a_storm_that_fails_before_any_block_is_a_finding_but_not_tested() {
    let ended = search(FOUR, &[Kind::Kill], 4, Recovery { blocks: Some(0), ..QUICK }, |case| {
        verdict(if case.waits() > 0 { Phase::Failed } else { Phase::Passed })
    });
    assert_eq!((ended.history.storms[0].tested, ended.exit_code()), (false, ExitCode::Failed));
}

#[test]
fn a_limit_from_before_the_first_restart_does_not_fail_a_node_that_starts_slowly() {
    const TOOK_MS: u64 = 25_000;
    let result_of = |expectation: &Expectation| {
        let Expectation::Recover { within, .. } = expectation else { return None };
        let is_missed = *within < Duration::from_millis(TOOK_MS);
        let outcome = if is_missed { Outcome::Failed } else { Outcome::Passed };
        Some(ExpectationResult {
            reason: is_missed.then_some(Reason::NotRecovered),
            measured_ms: Some(TOOK_MS),
            ..result(&format!("recover within {within:?} of the heal of `a`"), outcome)
        })
    };
    let judge = |case: &Case| {
        let expectations: Vec<ExpectationResult> =
            case.experiment.expect.iter().filter_map(result_of).collect();
        let phase =
            if expectations.iter().any(|one| one.reason.is_some()) { Phase::Failed } else { Phase::Passed };
        Verdict { expectations, ..verdict(phase) }
    };
    for (answer_ms, code) in [(22_000, ExitCode::Passed), (8_000, ExitCode::Failed), (100, ExitCode::Failed)]
    {
        let recovery = Recovery { answer_ms: Some(answer_ms), progress_ms: Some(TOOK_MS), ..QUICK };
        assert_eq!(search(FOUR, &[Kind::Kill], 1, recovery, judge).exit_code(), code, "{answer_ms}");
        // A node that does not answer until it has started makes the miss Invalid.
        let unwatched = search(FOUR, &[Kind::Kill], 1, recovery, |case| {
            let mut seen = judge(case);
            for (index, missed) in
                seen.expectations.iter_mut().enumerate().filter(|(_, one)| one.outcome == Outcome::Failed)
            {
                missed.outcome = Outcome::Invalid;
                seen.phase = Phase::Invalid;
                seen.problems.push(Problem {
                    expectation: Some(index),
                    ..Problem::new(Reason::NodeNotWatched, missed.text.as_str())
                });
            }
            seen
        });
        assert_eq!(unwatched.exit_code(), if code == ExitCode::Passed { code } else { ExitCode::Invalid });
    }
}
