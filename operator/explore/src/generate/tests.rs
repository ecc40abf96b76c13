use netsplit_plan::experiment::{MeasuredPace, Recovery};
use netsplit_spec::{FaultKind, Milestone};

use super::*;
use crate::{
    Pairs,
    testing::{FOUR, bundled, documents, generator},
};

/// The assumed start, and 15 blocks of one second.
const LONG_WATCH: Duration = Duration::from_millis(15_500);
const SECOND: Duration = Duration::from_secs(1);
const TWO_VERSIONS: &str = "{name: old, count: 2, program: node-1}, {name: new, count: 2}";

fn faults(generator: &Generator) -> Vec<Fault> {
    generator.preview(None).take(60).flat_map(|drawn| drawn.case.experiment.faults).collect()
}

fn restart(answer_ms: u64, progress_ms: u64) -> Recovery {
    Recovery { answer_ms: Some(answer_ms), progress_ms: Some(progress_ms), blocks: None }
}

#[test]
fn all_suitable_kinds_are_drawn_and_only_their_runs_intercept_calls() {
    let own = generator("sidecars: [{name: app, command: app}]", TWO_VERSIONS, &[]).unwrap();
    let mut missing = BTreeSet::from(Kind::ALL);
    for drawn in own.preview(None).take(80) {
        let testnet = drawn.case.testnet(&own.testnet);
        netsplit_spec::validate(&drawn.case.experiment, &testnet).unwrap();
        assert_eq!(testnet.interpose.is_on(), drawn.kinds.iter().any(|kind| own.intercepts(*kind)));
        missing = &missing - &drawn.kinds;
    }
    assert_eq!(missing, [Kind::Join, Kind::TornWrites, Kind::KillPoints, Kind::PowerOffPoints].into());
}

#[test]
fn a_search_gives_a_node_that_signs_its_transactions_less_load() {
    for (chain, load) in [("litecoin", 2), ("etcd", 20)] {
        let testnet = bundled(&format!("name: {chain}"), &format!("nodes: [{FOUR}]"));
        let own = Generator::new(&testnet, Settings::default()).unwrap();
        let loads =
            [own.preview(None).next().unwrap().case.load, own.setting(0, &History::default(), None).load];
        assert_eq!(loads, [Some(load); 2]);
        assert_eq!(own.needs_probes(), load == 20, "{chain}");
    }
}

#[test]
fn a_fault_of_one_process_is_drawn_only_where_that_process_runs() {
    let chain = "sidecars: [{name: app, if: \"node.group == 'old'\", command: app}]";
    let own = generator(chain, TWO_VERSIONS, &[Kind::KillProcess]).unwrap();
    let faults = faults(&own);
    assert!(!faults.is_empty());
    for fault in faults {
        assert!(
            matches!(&fault.kind, FaultKind::KillOne { kill, .. } if kill[0].starts_with("old")),
            "{fault:?}"
        );
    }
}

#[test]
fn a_fault_that_the_chain_does_not_support_is_never_drawn() {
    let without = |faults: &str, groups, kinds: &[Kind]| {
        generator(&format!("unsupported: {{faults: {{{faults}}}}}"), groups, kinds)
    };
    for key in ["partition", "cut", "link", "kill", "pause", "restart", "disk", "powerOff"] {
        let own = without(&format!("{key}: why"), FOUR, &[]).unwrap();
        assert!(faults(&own).iter().all(|fault| fault.kind.key() != key), "{key}");
    }
    for kind in [Kind::Kill, Kind::PowerOff, Kind::FullDisk] {
        assert!(matches!(without("kill: why", FOUR, &[kind]), Err(Refusal::Unsupported { .. })));
    }
    let all = "kill: a, pause: b, restart: c, clock: d, disk: e";
    assert!(matches!(without(all, "{name: n}", &[]), Err(Refusal::NoKinds(_))));
}

#[test]
fn some_runs_keep_watching_after_the_recovery() {
    let own = generator("", FOUR, &[Kind::Halves, Kind::Kill]).unwrap();
    let all = own.preview(None).take(30).map(|drawn| drawn.case.experiment);
    let long: Vec<String> = all.filter(|one| one.settle > Some(SECOND * 5)).map(|one| one.name).collect();
    assert_eq!(long, ["run-1", "run-2", "run-11", "run-22"]);
}

#[test]
fn shrinking_first_shortens_the_settle_time_unless_an_expectation_may_need_it() {
    let own = generator("", FOUR, &[]).unwrap();
    let mut case = own.preview(None).next().unwrap().case;
    let settles = |case: &Case| -> Vec<Duration> {
        crate::smaller::Pass::FIRST
            .candidates(case, &own.testnet)
            .map(|one| one.experiment.settle())
            .collect()
    };
    assert_eq!(settles(&case), [SECOND]);
    case.experiment.expect.push(Expectation::Throughput { at_least: 1 });
    assert!(settles(&case).is_empty());
}

#[test]
fn a_drawn_experiment_of_a_single_node_has_time_for_its_starts() {
    let own = generator("", "{name: n}", &[Kind::Kill]).unwrap();
    let usual = Expectation::Recover { within: own.recover(&Pace::default()), after: None };
    let drawn = own.preview(None).find(|drawn| drawn.case.experiment.faults.len() > 1).unwrap();
    assert!(!drawn.case.experiment.expect.contains(&usual));
}

#[test]
fn a_majority_gets_time_for_the_starts_that_a_fault_may_cut_short() {
    let own = generator("", FOUR, &[Kind::Kill]).unwrap();
    let timing = || own.timing(&Pace::default());
    let extension = |nodes: &str, awaits: &str| {
        let faults = format!(
            "{{name: a, at: 5s, for: 1s, kill: [{nodes}]}}, {{after: a, awaits: {awaits}, for: 1s, kill: [{nodes}]}}"
        );
        let (_, experiment) = documents("", FOUR, &faults);
        let mut extended = timing();
        own.allow_for_unseen_blocks(&mut extended, &experiment.faults, Duration::ZERO);
        extended.recover.saturating_sub(timing().recover)
    };
    assert_eq!(extension("n-0, n-1, n-2", "answer"), timing().start);
    assert_eq!(extension("n-0, n-1, n-2", "progress"), Duration::ZERO);
    assert_eq!(extension("n-0, n-1", "answer"), Duration::ZERO);
}

#[test]
fn a_plain_split_comes_first_and_then_what_is_untried() {
    let mut own = generator("", FOUR, &[]).unwrap();
    for seed in 0..4 {
        own.settings.seed = seed;
        let runs: Vec<BTreeSet<Kind>> = own.preview(None).take(80).map(|drawn| drawn.kinds).collect();
        assert_eq!(runs[0], [Kind::Halves].into());
        let drawn = Vec::from_iter(own.kinds().iter().filter(|kind| !kind.is_of_points()));
        assert_eq!(Vec::from_iter(runs[..12].iter().flatten().collect::<BTreeSet<_>>()), drawn, "{runs:?}");
        let mut pairs = Pairs::default();
        for kinds in &runs {
            pairs.count(kinds, 1);
        }
        let untried = |one: &Kind| {
            drawn.iter().filter(|other| **other < one && pairs.runs(*one, ***other) == 0).count()
        };
        let untried: usize = drawn.iter().copied().map(untried).sum();
        assert!(untried <= 25, "{untried} of 105 pairs");
    }
}

#[test]
fn an_untried_kind_runs_alone_if_it_does_not_fit_beside_another() {
    let mut own = generator("finality: {depth: 6}", FOUR, &[Kind::SlowDisk, Kind::Clock]).unwrap();
    for seed in 0..20 {
        own.settings.seed = seed;
        let kinds: BTreeSet<Kind> = own.preview(None).take(2).flat_map(|drawn| drawn.kinds).collect();
        assert_eq!(kinds.len(), 2, "seed {seed}");
    }
}

#[test]
fn most_kills_of_a_storm_await_progress_and_some_hit_the_other_moments() {
    let mut hits = faults(&generator("", FOUR, &[Kind::Kill, Kind::Restart]).unwrap());
    hits.retain(|fault| fault.after.is_some());
    let count = |awaits| hits.iter().filter(|hit| hit.awaits == awaits && hit.kill_after.is_none()).count();
    assert!(count(Some(Milestone::Progress)) > hits.len() * 2 / 3);
    assert!(count(None) > 0 && count(Some(Milestone::Answer)) > 0);
    assert!(hits.iter().any(|hit| hit.kill_after.is_some()));
}

#[test]
fn the_times_follow_the_pace_unless_the_user_sets_them() {
    let mut own = generator("", FOUR, &[]).unwrap();
    let mut pace = Pace::default();
    let times = |timing: Timing| [timing.shortest, timing.longest, timing.recover].map(|time| time.as_secs());
    assert_eq!(times(own.timing(&pace)), [2, 6, 20]);
    pace.add_blocks(MeasuredPace { block_interval_ms: 2_000, finality_ms: 40_000 });
    assert_eq!(times(own.timing(&pace)), [4, 20, 120]);
    own.settings = Settings {
        shortest: Some(SECOND),
        longest: Some(SECOND * 2),
        recover: Some(SECOND * 5),
        ..Settings::default()
    };
    assert_eq!(times(own.timing(&pace)), [1, 2, 5]);
}

#[test]
fn a_slow_start_raises_the_limit_but_a_slow_recovery_does_not() {
    let own = generator("", FOUR, &[]).unwrap();
    let limit = |first_start: u32, restarts: &[Recovery]| {
        let mut pace = Pace::default();
        pace.add_setup(SECOND * 100, SECOND * first_start);
        for recovery in restarts {
            pace.add_restart(None, *recovery);
        }
        own.recover(&pace).as_secs()
    };
    let slow = restart(15_000, 19_000);
    assert_eq!(limit(30, &[slow]), 45);
    assert_eq!(limit(2, &[restart(500, 19_000)]), 20, "it answers at once");
    assert_eq!(limit(18, &[restart(500, 19_000)]), 36, "its first block takes as long in a new testnet");
    assert_eq!(limit(2, &[slow]), 20, "a fresh node starts quickly");
    assert_eq!(limit(30, &[slow, restart(500, 900), slow]), 20, "it can restart quickly");
}

#[test]
fn a_declared_chain_gets_small_offsets_and_keeps_a_node_that_has_its_recent_blocks() {
    let own =
        generator("losesRecentBlocks: true", "{name: n, count: 2}", &[Kind::Kill, Kind::Clock]).unwrap();
    for drawn in own.preview(None).take(60) {
        let mut killed = BTreeSet::new();
        for fault in drawn.case.experiment.faults {
            match fault.kind {
                FaultKind::Kill { kill } => killed.extend(kill),
                FaultKind::Clock { offset, .. } => assert!(offset.abs() <= SECOND * 4),
                other => panic!("{other:?}"),
            }
        }
        assert!(killed.len() < 2, "{killed:?}");
    }
}

#[test]
fn only_the_upgrades_that_the_file_describes_are_drawn() {
    let upgrades = |groups: &str, written: &str| -> Vec<String> {
        let (testnet, experiment) = documents("", groups, written);
        let upgrades = UpgradePath::all(&testnet, &[experiment]);
        let own = Generator::new(
            &testnet,
            Settings { kinds: vec![Kind::Upgrade], upgrades, ..Settings::default() },
        );
        let text = |fault: Fault| match fault.kind {
            FaultKind::Upgrade { upgrade, to, .. } => format!("{} to {to}", upgrade.join(",")),
            other => panic!("{other:?}"),
        };
        own.iter().flat_map(faults).map(text).collect::<BTreeSet<_>>().into_iter().collect()
    };
    assert_eq!(upgrades(TWO_VERSIONS, ""), ["old-0 to node", "old-0,old-1 to node", "old-1 to node"]);
    assert!(upgrades(&TWO_VERSIONS.replace("old", "other"), "").is_empty());
    let images = "{name: old, image: a}, {name: new, image: b}";
    assert_eq!(upgrades(images, ""), ["old-0 to b"]);
    assert!(upgrades(&images.replace("image: b", "image: b, overlay: {/node: node}"), "").is_empty());
    let written = |start: &str| {
        upgrades("{name: n, count: 2}", &format!("{{{start}, upgrade: [n], to: {{program: b}}}}"))
    };
    assert_eq!(written("at: 1s"), ["n-0,n-1 to b"]);
    assert_eq!(written("at: 1s, inTurn: 1s").len(), 3);
    assert!(written("halt: {height: 9, log: halt}").is_empty());
}

#[test]
fn a_node_is_restarted_after_a_disk_failure_even_in_a_shrunk_case() {
    let own = generator("", FOUR, &[Kind::DiskErrors]).unwrap();
    let case = own.preview(None).next().unwrap().case;
    assert_eq!(case.experiment.faults[1].kind.key(), "kill");
    let kills =
        |case: &Case| case.experiment.faults.iter().filter(|fault| fault.kind.key() == "kill").count();
    let smaller: Vec<usize> =
        crate::smaller::Pass::OneFault.candidates(&case, &own.testnet).map(|one| kills(&one)).collect();
    assert_eq!(smaller, vec![kills(&case); kills(&case)]);
}

#[test]
fn a_node_has_time_to_crash_between_a_disk_failure_and_its_restart() {
    let own = generator("", FOUR, &[Kind::FullDisk]).unwrap();
    for (drawn, seconds) in own.preview(None).zip([10, 5, 5]) {
        let limit = own.recover(&Pace::default()) + SECOND * seconds;
        let is_short =
            |one: &Expectation| matches!(one, Expectation::Recover { within, .. } if *within < limit);
        assert!(!drawn.case.experiment.expect.iter().any(is_short), "{drawn:?}");
        for disk in drawn.case.experiment.faults.iter().step_by(2) {
            assert_eq!(drawn.case.kill_after(disk).unwrap().at, disk.at + disk.lasts + SECOND * seconds);
        }
    }
}

#[test]
fn a_restart_does_not_cure_the_first_pause_of_a_search() {
    let mut own = generator("", "{name: n}", &[Kind::Pause, Kind::Restart]).unwrap();
    let ends_with_restart =
        |drawn: &Drawn| drawn.case.experiment.faults.last().unwrap().kind.key() == "restart";
    for seed in 0..10 {
        own.settings.seed = seed;
        let mut pauses = own.preview(None).take(40).filter(|drawn| drawn.kinds.contains(&Kind::Pause));
        assert!(!ends_with_restart(&pauses.next().unwrap()), "seed {seed}");
        assert!(pauses.any(|later| ends_with_restart(&later)), "seed {seed}");
    }
}

#[test]
fn a_search_repeats_the_run_that_was_interrupted() {
    let own = generator("", FOUR, &[Kind::Pause]).unwrap();
    let limits = crate::Limits { time: Duration::from_hours(1), jobs: 1 };
    let mut search = crate::Search::default();
    for _ in 0..2 {
        let experiment = search.next(Some(&own), limits).unwrap().case.experiment;
        assert_eq!((experiment.baseline(), experiment.settle()), (LONG_BASELINE, LONG_WATCH));
        assert_eq!(experiment.name, "run-1");
        search = crate::Search::from_stored(serde_json::to_value(&search).unwrap()).unwrap();
    }
}

#[test]
fn a_storm_keeps_watching_if_it_is_the_first_test_of_its_kind() {
    let own = generator("", FOUR, &[Kind::Kill]).unwrap();
    for (untested, settle) in [(vec![Kind::Kill], LONG_WATCH), (Vec::new(), SETTLE)] {
        let drawn = own.draw(5, &History::default(), &Known { untested, ..Known::default() });
        assert_eq!((drawn.style, drawn.case.experiment.settle()), (Style::Storm, settle));
    }
}

#[test]
fn a_storm_awaits_the_recovery_from_its_first_kill_and_from_each_early_one() {
    let own = generator("", FOUR, &[Kind::Kill]).unwrap();
    let storms: Vec<Drawn> = own.preview(None).take(60).filter(|drawn| drawn.style == Style::Storm).collect();
    assert!(storms.len() > 10);
    for pair in storms.iter().flat_map(|storm| storm.case.experiment.faults.windows(2)) {
        assert!(pair.iter().any(|hit| hit.awaits == Some(Milestone::Progress)), "{pair:?}");
    }
}

#[test]
fn the_slowest_process_of_a_node_sets_the_pace() {
    let mut pace = Pace::default();
    pace.add_setup(SECOND * 20, SECOND * 16);
    for (process, progress_ms) in [("node", 15_000), ("exporter", 300), ("exporter", 400)] {
        pace.add_restart(Some(process), restart(100, progress_ms));
    }
    assert_eq!(generator("", FOUR, &[]).unwrap().recover(&pace), SECOND * 30);
    assert_eq!((pace.start(), pace.comeback()), (None, Some(SECOND * 15)));
}

#[test]
fn a_long_limit_does_not_hide_a_short_slowdown() {
    let timing = generator("", FOUR, &[]).unwrap().timing(&Pace::default());
    assert_eq!(Timing { recover: SECOND * 300, ..timing }.shortest_slowdown(), SECOND * 10);
}
