//! Tests the generator and the search against modelled defects. A function decides which cases fail, so no
//! testnet is needed.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{collections::BTreeSet, time::Duration};

use netsplit_explore::{
    Case, Event, Failure, Family, Generator, Job, Kind, Limits, Purpose, Refusal, Search, Settings, Stage,
    Style, Symptom, Trial,
};
use netsplit_plan::{
    Hang,
    experiment::{ExitCode, Expected, Reason},
};
use netsplit_spec::{Document, FaultKind, Testnet};

const BFT: &str = "consensus: {bft: {blockTime: 100ms}}, \
                   nodes: [{name: v, role: validator, count: 4}, {name: f, role: full, count: 2}]";
const POW: &str =
    "consensus: {pow: {blockTime: 1s, finalDepth: 12}}, nodes: [{name: m, role: miner, count: 4}]";
const HOUR: Limits = Limits { time: Duration::from_hours(1), jobs: 1 };

fn documents(testnet: &str, experiment: &str) -> Vec<Document> {
    let head = "apiVersion: netsplit.dev/v1alpha1\nmetadata: {name: t}\nkind:";
    let text = format!(
        "{head} Testnet\nspec: {{{testnet}}}\n---\n{head} Experiment\nspec: {{testnet: t, {experiment}}}"
    );
    netsplit_spec::parse(&text, "t.yaml").unwrap()
}

fn testnet(spec: &str) -> Testnet {
    let Document::Testnet(testnet) = documents(spec, "expect: [{agreement: {}}]").remove(0) else { panic!() };
    testnet
}

fn given(experiment: &str) -> Search {
    let Document::Experiment(experiment) = documents(BFT, experiment).remove(1) else { panic!() };
    Search::shrinking(Case::of(experiment))
}

fn generator(spec: &str, seed: u64) -> Generator {
    Generator::new(&testnet(spec), Settings { seed, ..Settings::default() }).unwrap()
}

fn failure(reason: Reason) -> Failure {
    Failure {
        symptom: Symptom { reason, what: String::new() },
        detail: String::new(),
        is_slow_recovery: false,
        is_on_busy_host: false,
        expected: Expected::default(),
        facts: Box::default(),
    }
}

fn fails_if(has_failed: bool, reason: Reason) -> Trial {
    if has_failed { Trial::Failed(vec![failure(reason)]) } else { Trial::Passed }
}

fn kills(case: &Case, node: &str) -> bool {
    let kills_node =
        |kind: &FaultKind| matches!(kind, FaultKind::Kill { kill } if kill.iter().any(|one| one == node));
    case.experiment.faults.iter().any(|fault| kills_node(&fault.kind))
}

/// Runs one round. The search is serialized and restored after each early run, as if its command had
/// been interrupted.
fn run(mut search: Search, generator: Option<&Generator>, mut world: impl FnMut(&Job) -> Trial) -> Search {
    let testnet = testnet(BFT);
    while let Some(job) = search.next(generator, HOUR) {
        netsplit_spec::validate(&job.case.experiment, &job.case.testnet(&testnet)).unwrap();
        let trial = world(&job);
        let lasted = job.case.planned();
        search.pass(lasted);
        search.record(job, &trial, lasted, &testnet);
        if search.lasted < Duration::from_mins(5) {
            search =
                Search::from_stored(serde_json::from_str(&serde_json::to_string(&search).unwrap()).unwrap())
                    .unwrap();
        }
    }
    search
}

#[test]
fn each_experiment_is_valid_follows_from_its_seed_and_all_kinds_come() {
    let one = "consensus: {bft: {blockTime: 10s}}, nodes: [{name: v, role: validator}]";
    let two = "consensus: {bft: {blockTime: 10ms}}, nodes: [{name: v, role: validator, count: 2}]";
    for spec in [BFT, POW, one, two] {
        let own = generator(spec, 7);
        let testnet = testnet(spec);
        let mut kinds = BTreeSet::new();
        let mut equal = 0;
        let draws = |seed| {
            let fresh = generator(spec, seed);
            fresh.preview(Some(1_000)).take(60).collect::<Vec<_>>()
        };
        assert_eq!(draws(7), draws(7));
        for (drawn, of_other_seed) in draws(7).into_iter().zip(draws(8)) {
            netsplit_spec::validate(&drawn.case.experiment, &drawn.case.testnet(&testnet)).unwrap();
            assert_eq!(
                drawn.case.experiment.expect.len(),
                if spec == one { 3 } else { 5 },
                "{spec}: {drawn:?}"
            );
            assert_eq!(drawn.case.load == Some(1_000), drawn.style == Style::Storm);
            equal += u32::from(drawn == of_other_seed);
            kinds.extend(drawn.kinds);
        }
        assert!(
            equal < 5 && kinds.iter().eq(own.kinds().iter().filter(|kind| !kind.is_of_points())),
            "{spec}: {equal}, {kinds:?}"
        );
    }
    assert_eq!(
        generator(BFT, 0).kinds(),
        [&Kind::ALL[..14], &[Kind::PowerOff, Kind::KillPoints, Kind::PowerOffPoints]].concat()
    );
}

#[test]
fn a_mined_chain_is_split_for_a_third_of_its_depth_at_most() {
    let own = generator(POW, 1);
    for drawn in own.preview(None).take(300) {
        if drawn.case.families().contains(&Family::Cut) {
            let faults = drawn.case.planned().saturating_sub(drawn.case.experiment.settle());
            assert!(faults <= drawn.case.experiment.baseline() + Duration::from_secs(4), "{drawn:?}");
        }
    }
    let refusal = |spec: &str, settings| Generator::new(&testnet(spec), settings).unwrap_err();
    let long = Settings { shortest: Some(Duration::from_secs(5)), ..Settings::default() };
    assert!(matches!(refusal(POW, long), Refusal::BeyondDepth { .. }));
    let halves = Settings { kinds: vec![Kind::Halves], ..Settings::default() };
    assert!(matches!(refusal(&POW.replace("1s", "100ms"), halves), Refusal::Kind { .. }));
}

#[test]
fn two_defects_are_listed_once_each_with_the_faults_that_they_need() {
    for seed in 0..3 {
        let mut on_findings = Duration::ZERO;
        let search = run(Search::default(), Some(&generator(BFT, seed)), |job| {
            on_findings +=
                if matches!(job.purpose, Purpose::Finding(_)) { job.case.planned() } else { Duration::ZERO };
            let families = job.case.families();
            let needs_two = families.contains(&Family::Cut) && families.contains(&Family::Pause);
            fails_if(needs_two || kills(&job.case, "v-2"), Reason::Fork)
        });
        let mut found: Vec<&Case> = search.found().map(|finding| &finding.case).collect();
        found.sort_by_key(|case| case.experiment.faults.len());
        let [one, two] = found[..] else { panic!("{found:#?}") };
        assert_eq!(one.lines(), ["kill v-2 at 1s for 1s"]);
        assert_eq!(two.families(), [Family::Cut, Family::Pause].into());
        assert_eq!(two.lines().len(), 2, "{two:?}");
        assert!(search.found().all(|finding| finding.stage == Stage::Done && finding.rate.failed == 5));
        assert_eq!(search.found().map(|finding| finding.seen).sum::<u32>(), search.counts.failed);
        assert!(search.lasted <= HOUR.time && on_findings <= HOUR.time / 2);
        assert_eq!(search.exit_code(), ExitCode::Failed);
    }
}

#[test]
fn findings_get_half_of_the_time_at_most() {
    let mut on_findings = Duration::ZERO;
    let mut first_case = None;
    let mut count = 0;
    run(Search::default(), Some(&generator(BFT, 1)), |job| {
        if let Purpose::Finding(number) = job.purpose {
            on_findings += job.case.planned();
            return fails_if(first_case == Some(job.case.clone()), Reason::Other(number.to_string()));
        }
        count += 1;
        first_case = Some(job.case.clone());
        fails_if(true, Reason::Other(count.to_string()))
    });
    assert!(on_findings > HOUR.time * 2 / 5 && on_findings <= HOUR.time / 2, "{on_findings:?}");
}

#[test]
fn a_fork_counts_once_seen_and_a_slow_recovery_only_if_it_comes_again() {
    let once = |first: Failure, then: Trial| {
        let mut first = Some(Trial::Failed(vec![first]));
        run(Search::default(), Some(&generator(BFT, 1)), |job| match job.purpose {
            Purpose::Finding(_) => then.clone(),
            _ => first.take().unwrap_or(Trial::Passed),
        })
    };
    let fork = once(failure(Reason::Fork), Trial::Passed);
    assert_eq!(fork.exit_code(), ExitCode::Failed);
    assert_eq!(fork.findings[0].rate.to_string(), "failed in 1 of 5 runs");
    let slow = || Failure { is_slow_recovery: true, ..failure(Reason::NotRecovered) };
    assert_eq!(once(slow(), Trial::Passed).exit_code(), ExitCode::Passed);
    assert_eq!(once(slow(), Trial::Invalid(Reason::HostOverloaded)).exit_code(), ExitCode::Failed);
    let then_a_fork = once(slow(), fails_if(true, Reason::Fork));
    assert!(then_a_fork.found().any(|finding| finding.failure.symptom.reason == Reason::Fork));
    let then_both = once(slow(), Trial::Failed(vec![failure(Reason::Fork), slow()]));
    assert!(then_both.found().any(|finding| finding.failure.symptom.reason == Reason::Fork));
}

#[test]
fn a_slow_recovery_counts_when_a_second_experiment_shows_it() {
    let slow = Trial::Failed(vec![Failure { is_slow_recovery: true, ..failure(Reason::NotRecovered) }]);
    let search = run(Search::default(), Some(&generator(BFT, 1)), |job| {
        let is_slow = ["run-1", "run-9"].contains(&job.case.experiment.name.as_str());
        if is_slow && !matches!(job.purpose, Purpose::Finding(_)) { slow.clone() } else { Trial::Passed }
    });
    assert_eq!(search.found().map(|finding| finding.seen).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_search_passes_only_if_it_is_over_and_half_of_its_runs_were_judged() {
    let own = generator(BFT, 1);
    let invalid = |every: u32, of: u32| {
        let mut count = 0;
        move |_: &Job| {
            count += 1;
            if count % of < every { Trial::Invalid(Reason::FaultNotProven) } else { Trial::Passed }
        }
    };
    assert_eq!(run(Search::default(), Some(&own), invalid(2, 3)).exit_code(), ExitCode::Invalid);
    let mut search = run(Search::default(), Some(&own), invalid(1, 3));
    assert_eq!(search.exit_code(), ExitCode::Passed);
    search.go_on();
    assert_eq!(search.exit_code(), ExitCode::Invalid, "an earlier round says nothing about this one");
    assert_eq!(run(search, Some(&own), invalid(1, 1)).exit_code(), ExitCode::Invalid);
}

#[test]
fn storms_get_the_highest_load_that_passed_and_a_load_too_high_is_no_finding() {
    let mut last_storm = None;
    let search = run(Search::default(), Some(&generator(BFT, 1)), |job| {
        if matches!(job.purpose, Purpose::Explore { style: Style::Storm, .. }) {
            last_storm = job.case.load;
        }
        fails_if(job.purpose == Purpose::Probe && job.case.load > Some(1_500), Reason::ThroughputTooLow)
    });
    assert_eq!((last_storm, search.exit_code()), (Some(1_000), ExitCode::Passed));
}

#[test]
fn a_busy_moment_does_not_set_the_load_and_storms_that_prove_nothing_lower_it() {
    let mut busy_moment = Some(Trial::Invalid(Reason::HostOverloaded));
    let search = run(Search::default(), Some(&generator(BFT, 1)), |job| match job.purpose {
        Purpose::Probe => busy_moment.take().unwrap_or(Trial::Passed),
        _ if job.case.load > Some(3_000) => Trial::Invalid(Reason::ObserverBehind),
        _ => Trial::Passed,
    });
    assert_eq!((search.borne_load(), search.counts.invalid()), (Some(2_000), 1));
}

#[test]
fn a_lower_load_does_not_clear_a_node_that_hangs_under_a_high_one() {
    let search = run(Search::default(), Some(&generator(BFT, 1)), |job| {
        let hangs = job.purpose != Purpose::Probe && job.case.load > Some(3_000);
        if hangs { Trial::Invalid(Reason::NodeNotWatched) } else { Trial::Passed }
    });
    assert_eq!(search.exit_code(), ExitCode::Invalid);
}

#[test]
fn a_second_try_without_a_verdict_clears_nothing() {
    let mut invalid = [Reason::NodeNotWatched, Reason::FaultNotProven].into_iter().map(Trial::Invalid);
    let search =
        run(Search::default(), Some(&generator(BFT, 1)), |_| invalid.next().unwrap_or(Trial::Passed));
    assert_eq!(search.undecided(), [("NodeNotWatched".to_owned(), 1)].into());
}

#[test]
fn an_overload_takes_a_testnet_away_and_its_experiment_runs_once_more_alone() {
    let own =
        Generator::new(&testnet(BFT), Settings { storm_load: Some(100), ..Settings::default() }).unwrap();
    let limits = Limits { jobs: 3, ..HOUR };
    let mut search = Search::default();
    let mut jobs: Vec<Job> = std::iter::from_fn(|| search.next(Some(&own), limits)).collect();
    assert_eq!(jobs.len(), 3);
    let end = |search: &mut Search, job, trial| search.record(job, &trial, Duration::ZERO, &testnet(BFT));
    let excused = jobs.remove(0);
    assert_eq!(end(&mut search, excused.clone(), Trial::Invalid(Reason::HostOverloaded)), [Event::Jobs(2)]);
    for job in jobs {
        assert!(search.next(Some(&own), limits).is_none());
        end(&mut search, job, Trial::Passed);
    }
    let mut job = search.next(Some(&own), limits).unwrap();
    assert_eq!(job.case, excused.case);
    assert!(search.next(Some(&own), limits).is_none());
    for _ in 0..7 {
        assert_eq!(end(&mut search, job, Trial::Passed), []);
        job = search.next(Some(&own), limits).unwrap();
    }
    assert_eq!(end(&mut search, job, Trial::Passed), [Event::Jobs(3)]);
}

#[test]
fn a_miss_that_is_excused_twice_or_a_node_that_hangs_twice_keeps_a_search_from_passing() {
    for (reason, misses, code) in [
        (Reason::HostOverloaded, 1, ExitCode::Passed),
        (Reason::HostOverloaded, 2, ExitCode::Invalid),
        (Reason::NodeNotWatched, 1, ExitCode::Passed),
        (Reason::NodeNotWatched, 2, ExitCode::Invalid),
        (Reason::TestnetNotStarted, 1, ExitCode::Invalid),
        (Reason::FaultNotProven, 2, ExitCode::Passed),
    ] {
        let own = generator(BFT, 1);
        let mut search = Search::default();
        let mut invalid = std::iter::repeat_n(Trial::Invalid(reason), misses);
        while let Some(job) = search.next(Some(&own), HOUR) {
            search.pass(Duration::from_mins(2));
            search.record(job, &invalid.next().unwrap_or(Trial::Passed), Duration::ZERO, &testnet(BFT));
        }
        assert_eq!(search.exit_code(), code);
    }
}

#[test]
fn a_search_ends_early_only_if_ten_testnets_in_a_row_do_not_start() {
    for (good_run_every, wanted) in [(usize::MAX, 10..=10), (10, 11..=u32::MAX)] {
        let mut runs = 0..;
        let search = run(Search::default(), Some(&generator(BFT, 1)), |job| {
            let starts = job.purpose == Purpose::Probe || runs.next().unwrap() % good_run_every == 0;
            if starts { Trial::Passed } else { Trial::Invalid(Reason::TestnetNotStarted) }
        });
        assert!(wanted.contains(&search.counts.invalid()), "{:?}", search.counts);
        assert_eq!(search.exit_code(), ExitCode::Invalid);
    }
}

#[test]
fn a_known_failure_counts_as_seen_beside_a_new_one() {
    let entry = |reason: &str| serde_json::from_value(serde_json::json!({ "reason": reason })).unwrap();
    let mut search = Search::default();
    search.accept(vec![entry("QueryFalse"), entry("Fork")]);
    let job = search.next(Some(&generator(BFT, 1)), HOUR).unwrap();
    let trial = Trial::Failed(vec![failure(Reason::QueryFalse), failure(Reason::LineLogged)]);
    search.record(job, &trial, Duration::ZERO, &testnet(BFT));
    assert_eq!(search.findings[0].failure.symptom.reason, Reason::LineLogged);
    assert!(search.known_entries().map(|(_, has_matched)| has_matched).eq([true, false]));
}

#[test]
fn a_run_that_the_time_leaves_without_its_further_tries_does_not_pass() {
    let own = generator(BFT, 1);
    let ended = |mut search: Search, generator, trials: &[Trial]| {
        for trial in trials {
            let job = search.next(generator, HOUR).unwrap();
            search.record(job, trial, Duration::ZERO, &testnet(BFT));
        }
        search.pass(HOUR.time);
        assert!(search.next(generator, HOUR).is_none());
        assert_eq!(search.exit_code(), ExitCode::Invalid);
        search
    };
    ended(given(WRITTEN), None, &[Trial::Passed]);
    // The second run is a probe.
    let trials = [Trial::Passed, Trial::Passed, Trial::Invalid(Reason::NodeNotWatched)];
    let stored = serde_json::to_string(&ended(Search::default(), Some(&own), &trials)).unwrap();
    let mut search: Search = serde_json::from_str(&stored).unwrap();
    search.go_on();
    assert_eq!(search.next(Some(&own), HOUR).unwrap().case.experiment.name, "run-2");
}

const WRITTEN: &str = "faults: [{at: 5s, for: 9s, partition: [[v-0, v-1], [v-2]], rest: 1}, \
                       {at: 20s, for: 2s, every: 4s, repeat: 6, kill: [v/random:3]}, \
                       {at: 50s, for: 3s, pause: [f]}], \
                       expect: [{recover: {within: 5s, after: fault-1}}, {recover: {within: 5s, after: fault-2}}]";

#[test]
fn a_written_experiment_keeps_its_random_picks_and_its_names_while_it_shrinks() {
    let mut victim = None;
    let search = run(given(WRITTEN), None, |job| {
        let valid = netsplit_spec::validate(&job.case.experiment, &testnet(BFT)).unwrap();
        let killed = valid
            .faults
            .iter()
            .filter_map(|fault| fault.kind.of_nodes().filter(|_| fault.id.starts_with("fault-1")));
        let killed: Vec<usize> = killed.flat_map(|(_, nodes)| nodes.to_vec()).collect();
        fails_if(killed.contains(victim.get_or_insert_with(|| killed[2])), Reason::NotRecovered)
    });
    let case = &search.findings[0].case;
    assert_eq!(case.lines(), [format!("kill v-{} at 1s for 1s", victim.unwrap())]);
    assert_eq!(case.experiment.expect.len(), 1);
}

#[test]
fn a_defect_that_needs_two_nodes_and_a_close_second_fault_is_shrunk_to_those() {
    let written = "faults: [{at: 1s, for: 8s, kill: [v-0, v-1, v-2, v-3]}, {at: 10s, for: 1s, pause: [v-0]}], expect: [agreement]";
    let search = run(given(written), None, |job| {
        let [kill, pause] = &job.case.experiment.faults[..] else { return Trial::Passed };
        let is_close = pause.at == kill.at + kill.lasts + Duration::from_secs(1);
        fails_if(is_close && kills(&job.case, "v-0") && kills(&job.case, "v-3"), Reason::Fork)
    });
    assert_eq!(search.findings[0].case.lines(), ["kill v-0,v-3 at 1s for 1s", "pause v-0 at 3s for 1s"]);
}

#[test]
fn a_case_is_traded_only_for_one_that_was_seen_to_fail_in_the_same_way() {
    for other in [Trial::Passed, Trial::Invalid(Reason::HostOverloaded), fails_if(true, Reason::NodeExited)] {
        let mut first = None;
        let search = run(given(WRITTEN), None, |job| {
            let is_first = *first.get_or_insert_with(|| job.case.clone()) == job.case;
            if is_first { fails_if(true, Reason::Fork) } else { other.clone() }
        });
        assert_eq!(Some(&search.findings[0].case), first.as_ref());
        assert!(search.findings[0].stage == Stage::Done && search.further_runs > 10);
        let has_exit = search.found().any(|finding| finding.failure.symptom.reason == Reason::NodeExited);
        assert_eq!(has_exit, matches!(other, Trial::Failed(_)), "a crash on the way is a finding of its own");
    }
}

#[test]
fn a_failure_of_every_third_run_is_shrunk_too_but_not_a_missed_stall() {
    let mut count = 0;
    let search = run(given(WRITTEN), None, |job| {
        count += 1;
        fails_if(job.case.families().contains(&Family::Pause) && count % 3 == 1, Reason::Fork)
    });
    assert_eq!(search.findings[0].case.lines(), ["pause f-0 at 1s for 1s"]);
    let stalls = run(given(WRITTEN), None, |_| fails_if(true, Reason::NotStalled));
    assert_eq!((stalls.findings[0].original.as_ref(), stalls.further_runs), (None, 4));
    assert_eq!(run(given(WRITTEN), None, |_| Trial::Passed).counts.passed, 5);
    let mut hang = Some(Trial::Invalid(Reason::NodeNotWatched));
    assert_eq!(
        run(given(WRITTEN), None, |_| hang.take().unwrap_or(Trial::Passed)).exit_code(),
        ExitCode::Invalid
    );
}

#[test]
fn a_check_that_fails_on_a_busy_host_is_reported_only_if_it_fails_alone_too() {
    let busy = Trial::Failed(vec![Failure { is_on_busy_host: true, ..failure(Reason::LineLogged) }]);
    let testnet = testnet(BFT);
    let generator = generator(BFT, 0);
    let limits = Limits { jobs: 3, ..HOUR };
    for (second_try, findings) in [(Trial::Passed, 0), (busy.clone(), 1)] {
        let mut search = Search::default();
        let mut jobs = [(); 2].map(|()| search.next(Some(&generator), limits).unwrap());
        jobs.sort_by_key(|job| job.purpose == Purpose::Probe);
        let [first, other] = jobs;
        let events = search.record(first.clone(), &busy, Duration::ZERO, &testnet);
        assert!(events.contains(&Event::Unconfirmed), "{events:?}");
        assert_eq!((search.found().count(), search.undecided().len()), (0, 1));
        assert!(search.next(Some(&generator), limits).is_none(), "it waits for the other run");
        search.record(other, &Trial::Passed, Duration::ZERO, &testnet);
        let again = search.next(Some(&generator), limits).unwrap();
        assert_eq!(again.case, first.case);
        assert!(search.next(Some(&generator), limits).is_none(), "it runs alone");
        search.record(again, &second_try, Duration::ZERO, &testnet);
        assert_eq!((search.found().count(), search.undecided().len()), (findings, 0));
    }
}

#[test]
fn a_storm_is_shrunk_to_the_faults_and_the_node_that_it_needs() {
    let hit =
        |n| format!("{{after: fault-{n}, awaits: progress, wait: 300ms, for: 1s, kill: [v-0, v-1, v-2]}}");
    let later: Vec<String> = (0..15).map(hit).collect();
    let written = format!(
        "faults: [{{at: 1s, for: 1s, kill: [v-0, v-1, v-2]}}, {}], expect: [{{recover: {{within: 5s}}}}]",
        later.join(", ")
    );
    let search = run(given(&written), None, |job| {
        let faults = &job.case.experiment.faults;
        let has_last =
            faults.last().is_some_and(|last| last.name.as_ref().is_none_or(|name| name == "fault-15"));
        fails_if(faults.len() >= 2 && has_last && kills(&job.case, "v-2"), Reason::Fork)
    });
    let case = &search.findings[0].case;
    assert_eq!(
        case.lines(),
        ["kill v-2 at 1s for 1s", "kill v-2 300ms after the first new block since the previous fault for 1s"]
    );
    assert_eq!(case.planned(), Duration::from_millis(5_300));
    assert!(search.further_runs <= 20, "{}", search.further_runs);
}

#[test]
fn a_missed_recovery_is_one_finding_whatever_its_limit() {
    let search = run(Search::default(), Some(&generator(BFT, 1)), |job| {
        let name = &job.case.experiment.name;
        let mut missed = failure(Reason::NotRecovered);
        missed.symptom.what.clone_from(name);
        let is_missed =
            ["run-1", "run-9"].contains(&name.as_str()) && !matches!(job.purpose, Purpose::Finding(_));
        if is_missed { Trial::Failed(vec![missed]) } else { Trial::Passed }
    });
    assert_eq!(search.found().map(|finding| finding.seen).collect::<Vec<_>>(), [2]);
}

#[test]
fn a_kind_that_always_fails_is_rarely_drawn_again() {
    let search = run(Search::default(), Some(&generator(BFT, 1)), |job| {
        fails_if(job.case.families().contains(&Family::Pause), Reason::Fork)
    });
    assert!((2..search.counts.runs() / 10).contains(&search.counts.failed), "{:?}", search.counts);
}

#[test]
fn the_first_run_and_those_after_an_undecided_hang_leave_the_nodes_time_to_hang() {
    let settings = Settings { storm_load: Some(100), ..Settings::default() };
    let generator = Generator::new(&testnet(BFT), settings).unwrap();
    let hang = [Hang { node: "v-2".to_owned(), silent: true, starved: Some(false), detail: String::new() }];
    let mut search = Search::default();
    let baselines = [false, true, false, true, false].map(|hangs| {
        let job = search.next(Some(&generator), HOUR).unwrap();
        let baseline = job.case.experiment.baseline();
        let trial = if hangs {
            search.weigh_hangs(Trial::Invalid(Reason::NoProgressInBaseline), &hang)
        } else {
            search.weigh_hangs(Trial::Passed, &[])
        };
        search.record(job, &trial, baseline, &testnet(BFT));
        baseline.as_secs()
    });
    assert_eq!(baselines, [5, 1, 5, 5, 1]);
}
