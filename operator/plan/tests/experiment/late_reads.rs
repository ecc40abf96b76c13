//! Tests blocks that are timed on arrival while the host delays netsplit.

use std::{cell::RefCell, collections::VecDeque};

use netsplit_plan::experiment::{ExitCause, ExitObserved, FinalBlock, HostPressure, Observed, Phase, Reason};

use crate::{
    shutdowns::exit,
    world::{EPOCH, World, experiment},
};

/// A partition that is healed at 20 s.
const SPLIT: &str =
    "{at: 5s, for: 15s, partition: [[validator-0, validator-1, full-0], [validator-2, validator-3, full-1]]}";
const PASSED: (Phase, Vec<Reason>) = (Phase::Passed, Vec::new());

/// The chain does not report when its blocks became final.
fn untimed() -> World {
    let edit = |now: u64, observed: &mut Observed| {
        for block in observed.nodes.iter_mut().flat_map(|node| &mut node.new_blocks) {
            block.at_ms = EPOCH + now;
            block.is_timed_on_arrival = true;
        }
    };
    World { edit: Box::new(edit), recovers_after: Some(200), ..World::default() }
}

/// The step at this time measures a scheduling lag of 900 ms.
fn lagging(at_ms: u64, world: World) -> World {
    let host = move |now: u64| {
        let lag_ms = if now == at_ms { 900.0 } else { 1.0 };
        HostPressure { lag_p99_ms: lag_ms, lag_max_ms: lag_ms, ..HostPressure::default() }
    };
    World { host: Box::new(host), ..world }
}

fn verdict(mut world: World, faults: &str, expect: &str) -> (Phase, Vec<Reason>) {
    let valid = experiment(&format!("faults: [{faults}]\n  expect: [{{{expect}}}]"));
    let verdict = world.run(&valid, &|_| false).verdict;
    (verdict.phase, verdict.reason_codes())
}

fn overloaded() -> (Phase, Vec<Reason>) {
    (Phase::Invalid, vec![Reason::HostOverloaded])
}

fn answered_late() -> (Phase, Vec<Reason>) {
    (Phase::Invalid, vec![Reason::NodeAnsweredLate])
}

fn not_watched() -> (Phase, Vec<Reason>) {
    (Phase::Invalid, vec![Reason::NodeNotWatched])
}

#[test]
fn a_stall_is_not_proven_by_blocks_that_a_delayed_observer_has_read_after_the_heal() {
    let stall = |world: World| verdict(world, SPLIT, "stall: {within: 5s}");
    assert_eq!(stall(untimed()), PASSED);
    let asleep = Box::new(|now| (14_000..23_000).contains(&now));
    assert_eq!(stall(World { asleep, ..untimed() }).0, Phase::Invalid);
    assert_eq!(stall(lagging(20_400, untimed())), overloaded());
    assert_eq!(stall(lagging(15_000, untimed())), PASSED, "the lag is long over");
    let timed = World { recovers_after: Some(200), ..World::default() };
    assert_eq!(stall(lagging(20_400, timed)), PASSED);
    let poll = |now: u64, observed: &mut Observed| {
        for block in observed.nodes.iter_mut().flat_map(|node| &mut node.new_blocks) {
            block.at_ms = EPOCH + now;
            block.is_polled = true;
        }
    };
    assert_eq!(stall(lagging(20_400, World { edit: Box::new(poll), ..untimed() })), overloaded());
}

#[test]
fn progress_does_not_pass_by_less_than_the_lag_of_the_block_before_the_pause() {
    let progress = |lag_at_ms: u64, within: &str| {
        let world = World { dead: Box::new(|now| (10_100..12_400).contains(&now)), ..untimed() };
        let fault = "{at: 15s, for: 2s, kill: [full-0]}";
        verdict(lagging(lag_at_ms, world), fault, &format!("progress: {{within: {within}}}"))
    };
    assert_eq!(progress(9_800, "3s"), overloaded());
    assert_eq!(progress(9_800, "4s"), PASSED);
    assert_eq!(progress(7_000, "3s"), PASSED);
    assert_eq!(progress(9_800, "1500ms").0, Phase::Failed, "a lag hides no miss");
}

#[test]
fn a_block_that_may_be_from_before_the_heal_proves_a_recovery_only_if_another_follows() {
    let recover = |world: World| verdict(world, SPLIT, "recover: {within: 5s}");
    assert_eq!(recover(lagging(20_400, untimed())), PASSED);
    let stops_until = |until_ms: u64| {
        let world = World { dead: Box::new(move |now| (20_900..until_ms).contains(&now)), ..untimed() };
        recover(lagging(20_400, world))
    };
    assert_eq!(stops_until(25_700), overloaded());
    assert_eq!(
        stops_until(u64::MAX),
        (Phase::Failed, vec![Reason::NotRecovered]),
        "whether or not the block was new"
    );
}

/// All nodes are on one branch, which ends with their final blocks.
fn agreeing(world: World) -> World {
    let inner = world.edit;
    let edit = move |now: u64, observed: &mut Observed| {
        inner(now, observed);
        let heights = || observed.nodes.iter().map(|node| node.final_height);
        observed.branches.top = heights().max().unwrap_or(0);
        observed.branches.agreed = heights().min().unwrap_or(0);
    };
    World { edit: Box::new(edit), ..world }
}

#[test]
fn a_block_that_may_be_from_before_the_heal_proves_convergence_only_if_another_follows() {
    let converge = |world: World| verdict(agreeing(world), SPLIT, "converge: {within: 5s}");
    let stops =
        |until_ms: u64| World { dead: Box::new(move |now| (20_900..until_ms).contains(&now)), ..untimed() };
    assert_eq!(converge(lagging(20_400, untimed())), PASSED);
    assert_eq!(converge(stops(25_700)), PASSED);
    assert_eq!(converge(lagging(20_400, stops(25_700))), overloaded());
}

/// Polls find the blocks, and each block may already have been final for `poll_lag_ms`.
fn polled(poll_lag_ms: u64, world: World) -> World {
    let inner = world.edit;
    let edit = move |now: u64, observed: &mut Observed| {
        inner(now, observed);
        for block in observed.nodes.iter_mut().flat_map(|node| &mut node.new_blocks) {
            block.is_polled = true;
            block.poll_lag_ms = poll_lag_ms;
        }
    };
    World { edit: Box::new(edit), ..world }
}

#[test]
fn a_block_that_a_slow_poll_shows_after_the_heal_may_be_from_before_it() {
    let stall = |(poll_lag_ms, after_ms): (u64, u64)| {
        let world = World { recovers_after: Some(after_ms), ..untimed() };
        verdict(polled(poll_lag_ms, world), SPLIT, "stall: {within: 5s}")
    };
    assert_eq!([(60, 200), (900, 200)].map(stall), [PASSED, answered_late()]);
    assert_eq!([(900, 2_000), (3_000, 2_000)].map(stall), [PASSED, answered_late()]);
}

#[test]
fn a_slow_poll_is_blamed_on_the_host_only_if_that_was_overloaded_at_the_time() {
    let stall = |lag_at_ms| verdict(polled(900, lagging(lag_at_ms, untimed())), SPLIT, "stall: {within: 5s}");
    assert_eq!([15_000, 20_400].map(stall), [answered_late(), overloaded()]);
    let recover = |lag_at_ms| {
        let world = lagging(lag_at_ms, World { recovers_after: Some(6_200), ..untimed() });
        verdict(polled(2_500, world), SPLIT, "recover: {within: 5s}")
    };
    assert_eq!([15_000, 25_500].map(recover), [answered_late(), overloaded()]);
}

#[test]
fn a_pause_counts_as_lag_only_for_a_node_that_was_slow_before() {
    let pause = "{at: 5s, for: 15s, pause: [validator-0, validator-1, validator-2, validator-3]}";
    let stall = |usual_lag_ms: u64| {
        let inner = untimed().edit;
        let edit = move |now: u64, observed: &mut Observed| {
            inner(now, observed);
            for block in observed.nodes.iter_mut().take(4).flat_map(|node| &mut node.new_blocks) {
                block.poll_lag_ms = if (20_000..21_000).contains(&now) { 15_000 } else { usual_lag_ms };
            }
        };
        verdict(World { edit: Box::new(edit), ..untimed() }, pause, "stall: {within: 5s}")
    };
    assert_eq!([60, 900].map(stall), [PASSED, answered_late()]);
}

#[test]
fn a_limit_that_is_missed_by_less_than_the_lag_of_the_polls_is_no_failure() {
    for expect in ["recover: {within: 5s}", "converge: {within: 5s}", "progress: {within: 20s}"] {
        let phase = |(poll_lag_ms, after_ms): (u64, u64)| {
            let world = agreeing(World { recovers_after: Some(after_ms), ..untimed() });
            verdict(polled(poll_lag_ms, world), SPLIT, expect).0
        };
        let cases = [(60, 6_200), (2_500, 6_200), (2_500, 9_500)];
        assert_eq!(cases.map(phase), [Phase::Failed, Phase::Invalid, Phase::Failed], "{expect}");
    }
}

#[test]
fn the_first_block_that_a_node_shows_after_a_pause_proves_no_recovery() {
    let pause = "{at: 5s, for: 15s, pause: [validator-0, validator-1]}";
    for expect in ["recover: {within: 5s}", "converge: {within: 5s}"] {
        let after = |dead_from_ms: u64| {
            let inner = untimed().edit;
            let edit = move |now: u64, observed: &mut Observed| {
                inner(now, observed);
                let is_first = (20_000..20_900).contains(&now);
                for block in observed.nodes.iter_mut().take(2).flat_map(|node| &mut node.new_blocks) {
                    block.poll_lag_ms = if is_first { 16_000 } else { 60 };
                }
            };
            let dead = Box::new(move |now| (dead_from_ms..25_700).contains(&now));
            verdict(agreeing(World { edit: Box::new(edit), dead, ..untimed() }), pause, expect)
        };
        assert_eq!([25_700, 20_900].map(after), [PASSED, not_watched()], "{expect}");
    }
}

/// The chain recovers after 7 s. If no poll has been answered since shortly before the limit, the new block
/// may have been in time.
#[test]
fn a_miss_waits_for_the_polls_that_were_open_at_the_limit() {
    for expect in ["recover: {within: 5s}", "converge: {within: 5s}"] {
        let phase = |is_blocked: bool| {
            let inner = untimed().edit;
            let edit = move |now: u64, observed: &mut Observed| {
                inner(now, observed);
                let is_late = is_blocked && (24_000..28_000).contains(&now);
                for node in &mut observed.nodes {
                    node.read_until_ms = Some(EPOCH + if is_late { 24_000 } else { now });
                    for block in &mut node.new_blocks {
                        block.poll_lag_ms = if is_late { now - 24_000 } else { 60 };
                    }
                }
            };
            let world = World { edit: Box::new(edit), recovers_after: Some(7_000), ..World::default() };
            verdict(agreeing(world), SPLIT, expect).0
        };
        assert_eq!([false, true].map(phase), [Phase::Failed, Phase::Invalid], "{expect}");
    }
}

/// `full-0` is paused until 20 s, and shows the blocks since then only at 22.5 s, one in each step.
fn answering_late(world: World) -> World {
    let inner = world.edit;
    let unread = RefCell::new(VecDeque::new());
    let edit = move |now: u64, observed: &mut Observed| {
        inner(now, observed);
        let mut unread = unread.borrow_mut();
        let node = &mut observed.nodes[4];
        if (20_000..24_000).contains(&now) {
            unread.extend(node.new_blocks.drain(..));
            let count = if now < 22_500 { 0 } else { unread.len().div_ceil(2) };
            for block in unread.drain(..count) {
                node.new_blocks.push(FinalBlock { at_ms: EPOCH + now, poll_lag_ms: now - 5_000, ..block });
            }
        }
    };
    World { edit: Box::new(edit), ..world }
}

/// The node may have relayed the block to the other nodes before its API answered.
#[test]
fn a_block_in_a_first_answer_proves_no_recovery_even_if_other_nodes_have_shown_it_before() {
    let recover = |dead_from_ms: u64| {
        let world = World { dead: Box::new(move |now| (dead_from_ms..26_500).contains(&now)), ..untimed() };
        verdict(answering_late(world), "{at: 5s, for: 15s, pause: [full-0]}", "recover: {within: 5s}")
    };
    assert_eq!([26_500, 21_200].map(recover), [PASSED, not_watched()]);
}

#[test]
fn a_slow_start_after_a_suspension_casts_no_doubt_on_a_stall() {
    let pause = "{at: 5s, for: 15s, pause: [validator-0, validator-1, full-0]}";
    assert_eq!(verdict(answering_late(untimed()), pause, "stall: {within: 5s}"), PASSED);
}

const KILL: &str = "{at: 5s, for: 15s, kill: [validator-0, validator-1]}";

/// Polls are quick, but no node answers from `closed_ms` until the heal at 20 s.
fn closing_api(closed_ms: u64, world: World) -> World {
    let inner = world.edit;
    let edit = move |now: u64, observed: &mut Observed| {
        inner(now, observed);
        for node in &mut observed.nodes {
            let is_closed = !node.up || (closed_ms..20_000).contains(&now);
            node.read_until_ms = Some(if is_closed { 0 } else { EPOCH + now });
        }
    };
    World { edit: Box::new(edit), ..world }
}

#[test]
fn a_restarted_node_proves_no_recovery_by_blocks_that_it_may_have_stored_after_its_last_answer() {
    for expect in ["recover: {within: 5s}", "converge: {within: 5s}"] {
        let after = |(closed_ms, dead_from_ms): (u64, u64)| {
            let shows_none =
                move |now| (closed_ms..5_000).contains(&now) || (dead_from_ms..26_500).contains(&now);
            let world = World { dead: Box::new(shows_none), ..untimed() };
            verdict(agreeing(closing_api(closed_ms, polled(60, world))), KILL, expect)
        };
        assert_eq!([(5_000, 23_000), (5_000, 20_600)].map(after), [PASSED, not_watched()], "{expect}");
        assert_eq!([(2_000, 26_500), (2_000, 23_000)].map(after), [PASSED, not_watched()], "{expect}");
    }
}

#[test]
fn a_chain_that_stops_for_good_after_blocks_that_may_be_replayed_has_not_recovered() {
    let world = World { dead: Box::new(|now| now >= 20_600), ..untimed() };
    let verdict = verdict(closing_api(5_000, polled(60, world)), KILL, "recover: {within: 5s}");
    assert_eq!(verdict, (Phase::Failed, vec![Reason::NotRecovered]));
}

#[test]
fn a_block_that_may_be_replayed_does_not_split_a_pause_that_exceeds_the_limit() {
    let progress = |dead_until_ms: u64| {
        let world = World { dead: Box::new(move |now| (20_600..dead_until_ms).contains(&now)), ..untimed() };
        verdict(closing_api(5_000, polled(60, world)), KILL, "progress: {within: 18s}")
    };
    assert_eq!([21_500, 24_500].map(progress), [PASSED, not_watched()]);
}

#[test]
fn a_pause_is_no_failure_if_the_chain_may_have_gone_on_unseen_in_a_part_of_it() {
    let progress = |closed_ms: u64| {
        verdict(closing_api(closed_ms, polled(60, untimed())), KILL, "progress: {within: 14s}")
    };
    assert_eq!(
        [5_000, 2_000].map(progress),
        [(Phase::Failed, vec![Reason::NoBlockFinalized]), not_watched()]
    );
}

#[test]
fn a_stall_is_not_proven_on_a_node_that_ran_without_answering_until_another_fault_ended_it() {
    let stall = |(closed_ms, lasts): (u64, &str)| {
        let inner = polled(60, untimed()).edit;
        let edit = move |now: u64, observed: &mut Observed| {
            inner(now, observed);
            for (index, node) in observed.nodes.iter_mut().enumerate() {
                let is_closed = !node.up || (index == 4 && (closed_ms..12_500).contains(&now));
                node.read_until_ms = Some(if is_closed { 0 } else { EPOCH + now });
            }
        };
        let faults = format!(
            "{}, {{at: 12s, for: {lasts}, kill: [full-0]}}",
            SPLIT.replace("{at", "{name: split, at")
        );
        verdict(World { edit: Box::new(edit), ..untimed() }, &faults, "stall: {within: 5s, after: split}")
    };
    assert_eq!([(12_000, "9s"), (10_000, "2s"), (10_000, "9s")].map(stall), [PASSED, PASSED, not_watched()]);
}

#[test]
fn blocks_from_before_the_run_are_no_progress_in_the_baseline() {
    let verdict = |dead_from_ms: u64, read_at_ms: u64| {
        let edit = move |now: u64, observed: &mut Observed| {
            for node in &mut observed.nodes {
                node.read_until_ms = Some(if now < read_at_ms { 0 } else { EPOCH + now });
            }
        };
        let mut world = World {
            dead: Box::new(move |now| now >= dead_from_ms),
            edit: Box::new(edit),
            ..World::default()
        };
        let verdict =
            world.run(&experiment("baseline: 1s\n  settle: 1s\n  expect: [agreement]"), &|_| false).verdict;
        (verdict.phase, verdict.reason_codes())
    };
    assert_eq!(verdict(1_800, 2_000), (Phase::Invalid, vec![Reason::NoProgressInBaseline]));
    assert_eq!(verdict(u64::MAX, 2_000), PASSED);
    assert_eq!(verdict(u64::MAX, u64::MAX), PASSED, "a node that stays behind does not hold up the run");
}

#[test]
fn the_baseline_does_not_end_with_a_node_that_has_just_stopped() {
    let edit = |now: u64, observed: &mut Observed| observed.nodes[2].new_blocks.retain(|_| now < 1_000);
    let mut world = World { edit: Box::new(edit), ..World::default() };
    let verdict = world.run(&experiment("baseline: 2s\n  expect: [agreement]"), &|_| false).verdict;
    assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Invalid, vec![Reason::NoProgressInBaseline]));
}

#[test]
fn a_stall_is_not_proven_by_the_silence_of_an_api_whose_sidecar_may_be_catching_up() {
    let stall = |(process, closed_until_ms): (&'static str, u64)| {
        let inner = polled(60, untimed()).edit;
        let edit = move |now: u64, observed: &mut Observed| {
            inner(now, observed);
            for (index, node) in observed.nodes.iter_mut().enumerate() {
                let is_closed = !node.up || (index == 4 && (8_500..closed_until_ms).contains(&now));
                node.read_until_ms = Some(if is_closed { 0 } else { EPOCH + now });
            }
            let ended = || ExitObserved { id: 1, exit: exit(process, ExitCause::Shutdown, false) };
            observed.nodes[4].exits.extend((now >= 8_500).then(ended));
        };
        let faults =
            format!("{}, {{at: 8s, for: 1s, kill: [full-0]}}", SPLIT.replace("{at", "{name: split, at"));
        verdict(World { edit: Box::new(edit), ..untimed() }, &faults, "stall: {within: 5s, after: split}")
    };
    assert_eq!(
        [("node", 15_000), ("api", 10_000), ("api", 15_000)].map(stall),
        [PASSED, PASSED, not_watched()]
    );
}
