//! Faults that wait for the nodes to return from the previous one, and the measurements of that return.

use netsplit_plan::experiment::{Observed, Outcome, Phase, Reason, Recovery};

use crate::upgrades::{ends, run};
use crate::world::{EPOCH, Run, World, after};

const STORM: &str =
    "faults: [{name: s, at: 2s, for: 1s, every: 2s, repeat: 3, awaits: progress, kill: [full-0]}]";
/// The second kill hits the start of the node, and the third waits for its progress.
const MIXED: &str = "faults: [{name: a, at: 2s, for: 1s, kill: [full-0]}, \
                     {name: b, after: a, for: 1s, kill: [full-0]}, \
                     {name: c, after: b, awaits: progress, for: 1s, kill: [full-0]}]";

fn expecting(faults: &str, expect: &str) -> String {
    format!("{faults}\n  expect: [{expect}]")
}

fn quick() -> World {
    World { thorough: false, ..World::default() }
}

/// Returns a world without blocks from just before the first heal until this time.
fn stalled_until(end: u64) -> World {
    World { dead: Box::new(move |now| (3_000..end).contains(&now)), ..quick() }
}

#[track_caller]
fn passed(run: Run) -> Run {
    assert_eq!(run.verdict.phase, Phase::Passed, "{:#?}", run.verdict);
    run
}

#[test]
fn a_stall_after_the_recovery_does_not_change_the_measured_pace() {
    let mut world = World { dead: Box::new(|now| (6_000..20_000).contains(&now)), ..quick() };
    let faults = "settle: 20s\n  faults: [{at: 2s, for: 1s, kill: [full-0]}]";
    let Run { state, .. } = passed(run(&mut world, &expecting(faults, "recover: {within: 20s}")));
    let pace = state.measured_pace().expect("the baseline had blocks");
    assert!((450..650).contains(&pace.block_interval_ms), "{pace:?}");
}

#[test]
fn a_repeat_waits_for_a_new_block_and_then_for_its_pause() {
    let mut world = World { thorough: true, ..stalled_until(9_000) };
    let Run { state, verdict, .. } = passed(run(&mut world, &expecting(STORM, "recover: {within: 20s}")));
    assert_eq!(world.applied[1].0, 10_000);
    let progress_ms = Some(9_000 - world.healed[0].0 - 5);
    assert_eq!(state.recovery("s/1"), Some(Recovery { answer_ms: Some(95), progress_ms, blocks: Some(3) }));
    assert!(verdict.expectations[0].detail.ends_with("also met in 2 earlier turns"), "{verdict:#?}");
    let pace = state.measured_pace().expect("the baseline had blocks");
    assert!((450..650).contains(&pace.block_interval_ms), "the stall does not count: {pace:?}");
}

#[test]
fn a_fault_that_awaits_an_answer_does_not_wait_for_a_block() {
    let following = Box::new(|node, now| node != 4 || !(3_000..6_000).contains(&now));
    let mut world = World { following, ..stalled_until(9_000) };
    let Run { state, .. } =
        passed(run(&mut world, &expecting(&STORM.replace("progress", "answer"), "agreement")));
    assert_eq!(world.applied[1].0, 7_000);
    assert_eq!(state.recovery("s/1").map(|first| (first.progress_ms, first.blocks)), Some((None, Some(0))));
}

/// Returns when the second kill begins on a polled chain that shows only one block from the first kill until
/// `resumes_at`. From then until `unread_until`, the polls are behind.
fn second_kill_with_polls(resumes_at: u64, unread_until: u64, expect: &str) -> u64 {
    let polled = move |now: u64, observed: &mut Observed| {
        for node in &mut observed.nodes {
            let read_ms = EPOCH + if node.up { now } else { 2_000 };
            node.read_until_ms = Some(if (resumes_at..unread_until).contains(&now) { 0 } else { read_ms });
            node.new_blocks.iter_mut().for_each(|block| block.is_polled = true);
        }
    };
    let dead = Box::new(move |now| now > 2_000 && now != 6_000 && now < resumes_at);
    let mut world = World { edit: Box::new(polled), dead, ..quick() };
    let verdict = run(&mut world, &expecting(STORM, expect)).verdict;
    world.applied.get(1).unwrap_or_else(|| panic!("{verdict:#?}")).0
}

#[test]
fn a_block_that_may_be_replayed_is_no_progress() {
    assert!(second_kill_with_polls(12_000, 0, "agreement") >= 13_000);
}

#[test]
fn progress_waits_a_moment_for_the_poll_that_ends_a_replay() {
    let delay =
        second_kill_with_polls(12_000, 20_000, "agreement") - second_kill_with_polls(12_000, 0, "agreement");
    assert!((1_500..=2_000).contains(&delay), "{delay}");
}

#[test]
fn a_storm_goes_on_after_a_long_recovery_that_has_met_its_limit() {
    assert!(second_kill_with_polls(45_000, 53_000, "recover: {within: 1m}") > 45_000);
}

#[test]
fn a_storm_follows_the_head_of_a_chain_with_epochs() {
    let Run { state, .. } = passed(crate::pace::run(16_000, &expecting(STORM, "recover: {within: 40s}")));
    let first = state.recovery("s/1").expect("it was healed");
    assert!(first.progress_ms.is_some_and(|ms| ms <= 1_000), "{first:?}");
    let pace = state.measured_pace().expect("the baseline had blocks");
    assert!(
        (450..550).contains(&pace.block_interval_ms) && (6_000..12_000).contains(&pace.finality_ms),
        "{pace:?}"
    );
}

#[test]
fn a_node_that_never_makes_progress_fails_every_recover() {
    for (faults, after) in [(STORM, ""), (STORM, "after: s"), (STORM, "after: s/3"), (MIXED, "")] {
        let expect = format!("recover: {{within: 3s, {after}}}, recover: {{within: 9s, {after}}}");
        let ended = run(&mut World { lost_node: Some(4), ..quick() }, &expecting(faults, &expect));
        ends(&ended, Phase::Failed, &Reason::FaultNotApplied, "full-0 has had no new block");
        assert_eq!(
            ended.verdict.reason_codes()[..2],
            [Reason::NotRecovered, Reason::NotRecovered],
            "{after}"
        );
        assert!(ended.ended_at < 20_000, "{}", ended.ended_at);
    }
}

#[test]
fn a_slow_recovery_misses_only_the_limits_that_apply_to_it() {
    let both = expecting(STORM, "recover: {within: 3s}, recover: {within: 1m}");
    let results = run(&mut stalled_until(45_000), &both).verdict.expectations;
    assert_eq!([results[0].outcome, results[1].outcome], [Outcome::Failed, Outcome::Passed]);
    let own = expecting(MIXED, "recover: {within: 20s, after: b}, recover: {within: 3s, after: c}");
    passed(run(&mut stalled_until(15_000), &own));
}

#[test]
fn a_storm_that_cannot_go_on_ends_with_its_cause() {
    let unjudged = run(&mut World { dead: after(3_000), ..quick() }, &expecting(STORM, "agreement"));
    ends(&unjudged, Phase::Invalid, &Reason::FaultNotApplied, "since the heal of `s/1`");
    let fields = expecting(STORM, "recover: {within: 20s}");
    let mut exiting = World { up: Box::new(|node, now| node != 4 || now < 6_000), ..stalled_until(9_000) };
    ends(&run(&mut exiting, &fields), Phase::Failed, &Reason::NodeExited, "full-0");
    let mut unwatched = World { following: Box::new(|node, now| node != 4 || now < 3_000), ..quick() };
    ends(&run(&mut unwatched, &fields), Phase::Invalid, &Reason::NodeNotWatched, "full-0");
}

#[test]
fn a_restart_may_follow_a_kill_at_once() {
    let faults = "faults: [{name: a, at: 2s, for: 1s, kill: [full-0]}, \
                  {after: a, for: 1s, restart: [full-0], killAfter: 20ms}]";
    let mut world = World { confirms_after: 0, ..quick() };
    let Run { state, .. } = passed(run(&mut world, &expecting(faults, "agreement")));
    let restart = state.faults().last().map(|fault| fault.plan.effect.to_string());
    assert_eq!(restart.as_deref(), Some("restart 4 with SIGKILL after 20ms"));
}

#[test]
fn a_short_backlog_after_a_slow_start_is_not_blamed_on_the_observer() {
    for (backlog_from, reason) in [(4_000, Reason::ObserverBehind), (8_500, Reason::NodeNotWatched)] {
        let edit = Box::new(move |now: u64, observed: &mut Observed| {
            for node in &mut observed.nodes {
                node.outruns_stream = (backlog_from..9_000).contains(&now);
            }
        });
        let following = Box::new(|_, now| !(3_000..9_000).contains(&now));
        let fields = expecting("faults: [{at: 2s, for: 1s, kill: [full-0]}]", "recover: {within: 4s}");
        let ended = run(&mut World { following, edit, ..stalled_until(9_000) }, &fields);
        ends(&ended, Phase::Invalid, &reason, "full-0");
    }
}

#[test]
fn a_node_that_returns_much_later_casts_no_doubt_on_an_earlier_recovery() {
    let edit = Box::new(|now: u64, observed: &mut Observed| {
        for (index, node) in observed.nodes.iter_mut().enumerate() {
            node.read_until_ms = Some(EPOCH + if node.up { now } else { 5_000 });
            for block in &mut node.new_blocks {
                block.is_polled = true;
                if index == 5 && (30_000..31_000).contains(&now) {
                    block.at_ms = EPOCH + now;
                    block.poll_lag_ms = now - 5_000;
                }
            }
        }
    });
    let faults = "faults: [{name: a, at: 5s, for: 1s, kill: [full-0]}, {at: 5s, for: 25s, kill: [full-1]}]";
    passed(run(
        &mut World { edit, ..World::default() },
        &expecting(faults, "recover: {within: 5s, after: a}"),
    ));
}
