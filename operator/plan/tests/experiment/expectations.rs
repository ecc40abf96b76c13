//! Tests each expectation at its limit, and beyond it.

mod load;
mod refusals;

use netsplit_plan::experiment::{
    BranchBlock, Branches, CommittedAt, ConductObserved, Downloaded, Guesses, HostPressure, LoadObserved,
    Observed, SendErrors, Speeds,
};
use netsplit_spec::{Share, ValidExpectation, ValidExperiment};

use crate::world::{EPOCH, STEP, World, experiment, experiment_with};

const CUT: &str = "faults: [{name: cut, at: 5s, for: 5s, cut: {from: [full-0], to: [full-1]}}]";

const LATENCY: &str = "latency: {p90: 1200ms}";

/// Returns a world whose chain keeps making progress during the cut, with edited observations.
fn edited(edit: impl Fn(u64, &mut Observed) + 'static) -> World {
    World { edit: Box::new(edit), ignores_cuts: true, ..World::default() }
}

fn expecting(expect: &str) -> ValidExperiment {
    experiment(&format!("{CUT}\n  expect: [{{{expect}}}]"))
}

/// Returns the outcome, the reason code and the detail of the first expectation. Another operator takes over
/// at `takeover_ms`, unless that is 0.
fn said_with(mut world: World, valid: &ValidExperiment, takeover_ms: u64) -> String {
    let verdict = world.run(valid, &|tick| tick * STEP == takeover_ms).verdict;
    let result = &verdict.expectations[0];
    let code = result.reason.as_ref().map_or("met".to_owned(), ToString::to_string);
    format!("{:?} {code}: {}", result.outcome, result.detail)
}

fn said(world: World, expect: &str) -> String {
    said_with(world, &expecting(expect), 0)
}

/// Node 4 has no honest peer in this time.
fn eclipsed(from_ms: u64, to_ms: u64) -> World {
    edited(move |now, observed| {
        for (index, node) in observed.nodes.iter_mut().enumerate() {
            node.has_honest_peer = index != 4 || !(from_ms..to_ms).contains(&now);
        }
    })
}

const HONEST_PEER: &str = "honestPeer: {of: [full], within: 2s}";

#[test]
fn honest_peer_allows_so_long_without_one() {
    let met = "Passed met: the longest time without an honest peer was 2.00s";
    assert_eq!(said(eclipsed(6_000, 8_100), HONEST_PEER), met);
    let missed = "Failed NoHonestPeer: full-0 had no honest outbound peer for 2.10s";
    assert_eq!(said(eclipsed(6_000, 8_200), HONEST_PEER), missed);
    assert_eq!(said(eclipsed(12_000, u64::MAX), HONEST_PEER), missed, "the run waits for the limit");
    let killed =
        experiment(&format!("faults: [{{at: 5s, for: 5s, kill: [full-0]}}]\n  expect: [{{{HONEST_PEER}}}]"));
    assert!(said_with(eclipsed(5_200, 10_000), &killed, 0).starts_with("Passed"), "a fault held it");
}

#[test]
fn honest_peer_is_not_judged_without_a_view_of_the_node() {
    let following = Box::new(|node, now| node != 4 || !(6_000..9_000).contains(&now));
    let unwatched = said(World { following: following.clone(), ..eclipsed(0, 0) }, HONEST_PEER);
    assert_eq!(unwatched, "Invalid NodeNotWatched: the block stream of full-0 was disconnected");
    let host = Box::new(|_| HostPressure { cpu_pressure: Some(1.0), ..HostPressure::default() });
    assert_eq!(
        said(World { following: following.clone(), host, ..eclipsed(0, 0) }, HONEST_PEER),
        "Invalid HostOverloaded: host overloaded: tasks waited for a CPU 100 % of the time (limit 80 %); \
         the block stream of full-0 was disconnected"
    );
    let outrun = said(World { following, outruns_stream: true, ..eclipsed(0, 0) }, HONEST_PEER);
    assert_eq!(outrun, "Invalid ObserverBehind: full-0 made blocks faster than netsplit could read them");
    let away = |to_ms| World { asleep: Box::new(move |now| (6_100..to_ms).contains(&now)), ..eclipsed(0, 0) };
    assert!(said_with(away(8_000), &expecting(HONEST_PEER), 6_000).starts_with("Passed"));
    let gap = "Invalid RunNotWatched: no operator watched the run for 2.10s from 6.00s on";
    assert_eq!(said_with(away(8_100), &expecting(HONEST_PEER), 6_000), gap);
    assert!(said(away(8_000), HONEST_PEER).starts_with("Passed"));
    assert!(
        said(away(8_100), HONEST_PEER).starts_with("Invalid NodeNotWatched"),
        "netsplit was only held up"
    );
    let late = World { asleep: Box::new(|now| (6_100..7_500).contains(&now)), ..eclipsed(5_500, 8_000) };
    let unjudged = "Invalid RunNotWatched: no honest peer was seen for 2.40s after a change of operator";
    assert_eq!(said_with(late, &expecting(HONEST_PEER), 6_000), unjudged);
}

#[test]
fn honest_peer_does_not_pass_by_less_than_the_lag_with_which_the_loss_was_noticed() {
    let lagging = |at_ms: u64| {
        let host = move |now| HostPressure {
            lag_max_ms: if now == at_ms { 900.0 } else { 1.0 },
            ..HostPressure::default()
        };
        said(World { host: Box::new(host), ..eclipsed(6_000, 7_500) }, HONEST_PEER)
    };
    assert!(lagging(6_000).starts_with("Invalid HostOverloaded"), "{}", lagging(6_000));
    assert!(lagging(7_000).starts_with("Passed"), "{}", lagging(7_000));
}

#[test]
fn a_takeover_hides_neither_end_of_a_time_without_an_honest_peer() {
    for (from_ms, to_ms) in [(6_200, 8_400), (5_200, 7_400)] {
        let world =
            World { asleep: Box::new(|now| (6_100..7_500).contains(&now)), ..eclipsed(from_ms, to_ms) };
        let result = said_with(world, &expecting(HONEST_PEER), 6_000);
        assert!(result.starts_with("Invalid RunNotWatched"), "{result}");
    }
}

#[test]
fn a_broken_stream_proves_no_time_without_an_honest_peer() {
    let after_break = |to_ms| {
        let following = Box::new(|node, now| node != 4 || !(6_000..7_500).contains(&now));
        said(World { following, ..eclipsed(7_500, to_ms) }, HONEST_PEER)
    };
    assert!(after_break(8_500).starts_with("Invalid NodeNotWatched"));
    assert_eq!(after_break(u64::MAX), "Failed NoHonestPeer: full-0 had no honest outbound peer for 2.10s");
}

#[test]
fn anonymity_counts_the_guesses_of_the_run_and_needs_fifty() {
    let guessed_at_most: Share = serde_json::from_str("\"30%\"").unwrap();
    let expect = vec![ValidExpectation::Anonymity { guessed_at_most }];
    let valid = ValidExperiment { expect, ..expecting("agreement: {}") };
    let of = |all: u64, right: u64| {
        let world = edited(move |now, observed| {
            let times = u64::from(now > 7_000);
            observed.guesses = Guesses { all: 900 + times * all, right: 800 + times * right };
        });
        said_with(world, &valid, 0)
    };
    assert_eq!(of(50, 15), "Passed met: 30.0%: the spies were right about 15 of 50 transfers");
    assert_eq!(of(50, 16), "Failed OriginsGuessed: 32.0%: the spies were right about 16 of 50 transfers");
    assert!(of(49, 0).starts_with("Invalid TooFewGuesses: the spies saw 49 transfers"));
}

#[test]
fn download_is_judged_when_it_has_ended() {
    let wanted = serde_json::from_str(r#"{"size": "1MB", "within": "30s", "honestKeep": "90%"}"#).unwrap();
    let valid =
        ValidExperiment { expect: vec![ValidExpectation::Download(wanted)], ..expecting("agreement: {}") };
    let ends = |how: Downloaded| {
        edited(move |now, observed| observed.downloaded = (now == 20_000).then(|| how.clone()))
    };
    let whole = |honest| Downloaded::Whole {
        speeds: Speeds { honest, leechers: 450_000, took_ms: 1_500 },
        alone: Some(2_000_000),
    };
    let of = |how| said_with(ends(how), &valid, 0);
    let met = "Passed met: all honest nodes had it after 1.5s, at 1.8 MB/s: 90.0% of their speed without leechers; \
               leechers got 25.0% of it";
    assert_eq!(of(whole(1_800_000)), met);
    assert!(of(whole(1_700_000)).starts_with("Failed LeechersNotChoked"));
    let late =
        Downloaded::Late { node: "full-0".to_owned(), detail: "full-0 has half".to_owned(), goes_on: false };
    assert_eq!(of(late), "Failed NotDownloaded: full-0 has half");
    assert_eq!(of(Downloaded::NotBegun("no answer".to_owned())), "Invalid FileNotAdded: no answer");
    let unwatched =
        World { following: Box::new(|node, now| node != 4 || now < 15_000), ..ends(whole(1_800_000)) };
    assert!(said_with(unwatched, &valid, 0).starts_with("Invalid NodeNotWatched"));
}

/// All nodes agree on block 30 from the start, and on block 31 from `at_ms` on. The heal is at 10,205 ms.
fn converges_at(at_ms: u64) -> World {
    edited(move |now, observed| {
        observed.branches.agreed = if now < at_ms { 30 } else { 31 };
        observed.branches.top = if now < 10_300 { 30 } else { 33 };
    })
}

const CONVERGE: &str = "converge: {within: 1995ms}";

#[test]
fn converge_needs_a_new_block_that_all_have_in_time() {
    let met = "Passed met: the nodes agree on block 31, at depth 2, 2.00s after the heal";
    assert_eq!(said(converges_at(12_200), CONVERGE), met);
    let late = "Failed NotConverged: the nodes agree on block 31, at depth 2, 2.10s after the heal";
    assert_eq!(said(converges_at(12_300), CONVERGE), late);
    assert!(said(converges_at(u64::MAX), CONVERGE).ends_with("2.10s after the heal, and on none above 30"));
}

#[test]
fn converge_does_not_blame_a_node_whose_stream_returns_just_after_the_limit() {
    let following = Box::new(|node, now| node != 4 || !(9_000..12_300).contains(&now));
    let result = said(World { following, ..converges_at(11_000) }, CONVERGE);
    assert!(result.starts_with("Invalid NodeNotWatched"), "{result}");
}

#[test]
fn converge_takes_no_block_from_before_the_heal_for_a_new_one() {
    let valid = experiment_with(("pow", "miner"), &format!("{CUT}\n  expect: [{{{CONVERGE}}}]"));
    // The chain stops with block 29 final. Its last mined block is first polled after the heal.
    let head = 29 + u64::from(valid.finality.depth);
    let stale = edited(move |now, observed| {
        let shown = head - u64::from(now < 10_500);
        observed.branches.top = shown;
        observed.branches.agreed = shown;
    });
    let result = said_with(World { dead: Box::new(|now| now >= 10_000), ..stale }, &valid, 0);
    assert!(result.starts_with("Failed NotConverged"), "{result}");
}

#[test]
fn converge_takes_no_head_for_a_new_one_that_the_first_poll_after_the_heal_shows() {
    // The heads are polled every 500 ms, and the cut is healed at 10.2 s.
    let making = |made_ms: &'static [u64]| {
        let world = edited(move |now, observed| {
            let asked_ms = now - now % 500;
            let height = 1_000 + made_ms.iter().filter(|at_ms| **at_ms <= asked_ms).count() as u64;
            for node in &mut observed.nodes {
                node.branch = vec![BranchBlock { height, id: [9; 32] }];
                node.branch_asked_at_ms = Some(EPOCH + asked_ms);
            }
            observed.branches.top = height;
            observed.branches.agreed = height;
        });
        said(world, CONVERGE)
    };
    assert!(making(&[10_100]).starts_with("Invalid NodeNotWatched: the first poll after the heal"));
    assert!(making(&[10_100, 11_200]).starts_with("Passed"));
    assert!(making(&[10_600]).starts_with("Passed"));
}

#[test]
fn converge_needs_two_honest_nodes() {
    let World { edit: converge, .. } = converges_at(11_000);
    let alone = edited(move |now, observed| {
        converge(now, observed);
        for node in &mut observed.nodes[1..] {
            node.conduct = ConductObserved::Byzantine(1);
        }
    });
    let result = said(alone, CONVERGE);
    assert!(result.starts_with("Invalid BlocksNotCompared: the testnet has one honest node"), "{result}");
}

#[test]
fn converge_needs_every_honest_node() {
    let is_there = |node, now| node != 4 || now < 8_000;
    let unwatched = World { following: Box::new(is_there), ..converges_at(11_000) };
    assert!(said(unwatched, CONVERGE).starts_with("Invalid NodeNotWatched"));
    let valid = ValidExperiment { allow_exits: true, ..expecting(CONVERGE) };
    let exited = World { up: Box::new(is_there), ..converges_at(11_000) };
    assert_eq!(said_with(exited, &valid, 0), "Failed NotConverged: full-0 does not run");
}

/// The cut is healed at 10.2 s. `agrees_ms` gives the time from which a node is on the common branch.
fn branching(agrees_ms: fn(usize) -> u64) -> World {
    edited(move |now, observed| {
        for (index, node) in observed.nodes.iter_mut().enumerate() {
            let id = if now >= agrees_ms(index) { [9; 32] } else { [index as u8; 32] };
            node.branch = vec![BranchBlock { height: 1_001, id }];
        }
        observed.branches.top = if now < 10_300 { 1_000 } else { 1_001 };
        observed.branches.agreed = if (0..6).all(|node| now >= agrees_ms(node)) { 1_001 } else { 990 };
    })
}

#[test]
fn converge_pauses_the_limit_of_a_suspended_node_only() {
    let beside_kill = |lasts: &str, agrees_ms| {
        let faults = CUT.replace("}}]", &format!("}}}}, {{at: 6s, for: {lasts}, kill: [validator-3]}}]"));
        let valid = experiment(&format!("{faults}\n  expect: [{{converge: {{within: 2s, after: cut}}}}]"));
        said_with(branching(agrees_ms), &valid, 0)
    };
    let later = "Passed met: the nodes agree on block 1001, at depth 0, 1.00s after the other faults";
    assert_eq!(beside_kill("9s", |node| if node == 3 { 16_500 } else { 11_000 }), later);
    let others_late = "Failed NotConverged: validator-0, validator-1, validator-2, full-0 and full-1 had no block \
                       above 1000 in common 2.10s after the heal";
    assert_eq!(beside_kill("9s", |_| 16_500), others_late);
    assert!(beside_kill("9s", |node| if node == 3 { 18_000 } else { 11_000 }).starts_with("Failed"));
    let back_early = beside_kill("5s", |node| if node == 3 { 13_000 } else { 12_000 });
    assert!(back_early.starts_with("Passed"), "the others do not wait for it: {back_early}");
}

#[test]
fn a_fault_does_not_reset_the_limit_of_honest_peer() {
    let paused =
        experiment(&format!("faults: [{{at: 7s, for: 3s, pause: [full-0]}}]\n  expect: [{{{HONEST_PEER}}}]"));
    // The node has no peer for 1.5 s before the fault, which is over at 10.5 s.
    assert!(said_with(eclipsed(5_600, 10_900), &paused, 0).starts_with("Passed"));
    let missed = "Failed NoHonestPeer: full-0 had no honest outbound peer for 2.10s";
    assert_eq!(said_with(eclipsed(5_600, 12_000), &paused, 0), missed);
}

#[test]
fn agreement_needs_two_honest_nodes() {
    let alone = edited(|_, observed| {
        for node in &mut observed.nodes[1..] {
            node.conduct = ConductObserved::Byzantine(1);
        }
    });
    let lacks = "Invalid BlocksNotCompared: no two honest nodes reported a block of one height";
    assert_eq!(said(alone, "agreement: {}"), lacks);
}

#[test]
fn a_miss_has_its_measured_time() {
    let mut world = World { dead: Box::new(|now| (6_100..9_000).contains(&now)), ..edited(|_, _| ()) };
    let verdict = world.run(&expecting("progress: {within: 2s}"), &|_| false).verdict;
    assert_eq!(verdict.expectations[0].measured_ms, Some(3_000), "{verdict:#?}");
}

#[test]
fn a_block_that_forks_is_no_recovery() {
    let forks = World { forks_at: Some(21), ..World::default() };
    assert!(said(forks, "recover: {within: 2s}").starts_with("NotJudged"));
}

/// Returns a world with a load of 20 transfers a second. `count` edits the load's figures, given the time and
/// the number of transfers that are due.
fn loaded(count: impl Fn(u64, u64, &mut LoadObserved) + 'static) -> World {
    edited(move |now, observed| {
        let due = now / 50;
        let mut load = LoadObserved { offered: due, committed: due, ..LoadObserved::default() };
        count(now, due, &mut load);
        load.latencies.record(100_000, load.committed);
        observed.load = Some(load);
    })
}

#[test]
fn each_expectation_is_named_with_its_limits() {
    let all = [
        ("progress: {within: 2s}", "progress every 2s"),
        ("stall: {within: 2s}", "stall within 2s of `cut`"),
        ("recover: {within: 2s}", "recover within 2s of the heal of `cut`"),
        ("converge: {within: 2s}", "converge within 2s of the heal of `cut`"),
        ("forks: {deepest: 2, stale: 10%}", "forks at most 2 blocks deep and 10% of all blocks"),
        ("latency: {p50: 20s, p99: 30s}", "latency p50 20s, p99 30s"),
        ("throughput: {atLeast: 20/s}", "throughput of at least 20/s"),
        (HONEST_PEER, "an honest peer within 2s"),
    ];
    let fields = format!("{CUT}\n  expect: [{{{}}}]", all.map(|(field, _)| field).join("}, {"));
    let mut valid = experiment_with(("pow", "miner"), &fields);
    let wanted = serde_json::from_str(r#"{"size": "1MB", "within": "30s", "honestKeep": "90%"}"#).unwrap();
    valid.expect.extend([
        ValidExpectation::Anonymity { guessed_at_most: Share::ALL },
        ValidExpectation::Download(wanted),
    ]);
    let verdict = World { abort_at: Some(0), ..World::default() }.run(&valid, &|_| false).verdict;
    let texts: Vec<&str> = verdict.expectations.iter().map(|result| result.text.as_str()).collect();
    assert_eq!(texts[..all.len()], all.map(|(_, text)| text));
    let others = ["at most 100% of origins guessed", "download 1MB within 30s, honest nodes keep 90%"];
    assert_eq!(texts[all.len()..], others);
}

#[test]
fn forks_add_up_over_operators() {
    let valid = experiment_with(("pow", "miner"), "expect: [{forks: {stale: 50%}}]");
    let of = |branches| said_with(World { branches, ..World::default() }, &valid, 6_000);
    let many = Branches { mined: 10, stale: 6, deepest: 2, ..Branches::default() };
    assert_eq!(of(many), "Failed TooManyStaleBlocks: 12 of 20 blocks have lost, at most 2 in a row");
    let unseen = Branches { mined: 10, unseen: 3, ..Branches::default() };
    assert!(of(unseen).starts_with("Invalid BlocksNotCompared: 6 of 20 blocks were final before"));
    assert!(of(Branches::default()).contains("no block was mined"));
}

#[test]
fn converge_waits_its_time_for_other_faults_to_leave_a_quorum() {
    let beside = |lasts: &str| {
        let faults =
            CUT.replace("}}]", &format!("}}}}, {{at: 6s, for: {lasts}, kill: [validator-2, validator-3]}}]"));
        let valid =
            experiment(&format!("{faults}\n  expect: [{{converge: {{within: 1995ms, after: cut}}}}]"));
        said_with(converges_at(13_000), &valid, 0)
    };
    assert!(beside("5600ms").starts_with("Passed"));
    assert!(beside("5800ms").starts_with("Invalid AllNodesHeld"));
}
