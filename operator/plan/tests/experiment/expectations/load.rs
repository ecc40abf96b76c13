//! Throughput and latency.

use super::*;

#[test]
fn throughput_blames_the_chain_only_for_what_it_was_offered() {
    let with = |sent_percent: u64, final_percent: u64| {
        let world = loaded(move |_, due, load| {
            load.not_sent = due - due * sent_percent / 100;
            load.committed = due * final_percent / 100;
        });
        said(world, "throughput: {atLeast: 20/s}")
    };
    assert_eq!(with(100, 100), "Passed met: 20.0/s: 144 transfers finalized in 7.20s");
    assert!(with(100, 95).starts_with("Failed ThroughputTooLow: 19.0/s"));
    assert!(with(50, 47).starts_with("Invalid LoadNotSent: netsplit could send only 10.0/s; 9."));
    assert!(with(50, 43).starts_with("Failed ThroughputTooLow"));
}

#[test]
fn throughput_does_not_fail_by_transfers_that_may_be_final_unseen() {
    let with = |(open_calls, unread_ms): (u64, u64)| {
        let world = loaded(move |_, due, load| {
            load.committed = due / 2;
            load.open_calls.record(4_000_000, open_calls);
            load.waiting.record(1_000_000, 500);
            load.unread_ms = unread_ms;
        });
        said(world, "throughput: {atLeast: 15/s}").split(':').next().unwrap_or_default().to_owned()
    };
    assert_eq!([(50, 0), (0, 5_000)].map(with), ["Invalid LoadNotSent"; 2]);
    assert_eq!([(10, 0), (0, 500), (0, 0)].map(with), ["Failed ThroughputTooLow"; 3]);
}

#[test]
fn latency_ends_without_a_failure_if_the_blocks_with_the_waiting_transfers_are_never_read() {
    let with = |is_unread: bool| {
        let world = loaded(move |now, _, load| {
            let age_ms = now.saturating_sub(7_000);
            load.waiting.record(age_ms * 1_000, 500);
            load.unread_ms = if is_unread { age_ms } else { 0 };
        });
        said(world, LATENCY)
    };
    assert!(with(true).starts_with("Invalid NodeNotWatched"), "{}", with(true));
    assert!(with(false).starts_with("Failed"), "{}", with(false));
}

#[test]
fn latency_passes_just_below_its_limit() {
    let taking = |ms| said(World { load_latency_ms: Some(ms), ..edited(|_, _| ()) }, LATENCY);
    assert!(taking(1_150).starts_with("Passed"));
    assert!(taking(1_201).starts_with("Failed LatencyTooHigh"));
}

#[test]
fn latency_says_what_it_could_not_measure() {
    let unsent = loaded(|_, due, load| (load.not_sent, load.committed) = (due, 0));
    assert_eq!(said(unsent, LATENCY), "Invalid LoadNotSent: netsplit could send no transfer");
    let mostly_failing = loaded(|_, due, load| load.failed = 2 * due);
    assert!(said(mostly_failing, LATENCY).starts_with("Invalid LoadNotSent"));
    let failing = loaded(|_, due, load| (load.failed, load.committed) = (due, 0));
    let none = "Failed NoTransferFinalized: no transfer was finalized; 144 more failed in their blocks";
    assert_eq!(said(failing, LATENCY), none);
    let ended = edited(|now, observed| observed.load = (now < 8_000).then(LoadObserved::default));
    assert!(said(ended, LATENCY).starts_with("Invalid LoadReplaced"));
    let anew = loaded(|now, due, load| (load.offered, load.committed) = (due % 160, u64::from(now > 9_000)));
    assert!(
        said(anew, LATENCY).starts_with("Invalid LoadReplaced"),
        "though the first had finalized nothing"
    );
    let backlog = loaded(|_, due, load| load.throttled = due / 2);
    assert!(
        said(backlog, LATENCY).ends_with("but 72 more were not sent, behind a backlog or during a stall")
    );
}

#[test]
fn latency_counts_transfers_that_never_become_final() {
    let stuck = |count| {
        loaded(move |now, _, load| load.waiting.record(now.saturating_sub(12_000).max(1) * 1_000, count))
    };
    let few = said(stuck(3), LATENCY);
    assert!(few.starts_with("Passed") && few.ends_with("3 still wait and count with their age"), "{few}");
    let both = loaded(|now, due, load| {
        load.waiting.record(now.saturating_sub(12_000).max(1) * 1_000, 10);
        load.throttled = due / 14;
    });
    assert!(said(both, LATENCY).starts_with("Invalid LoadNotSent"), "neither kind alone is a tenth");
    assert!(said(stuck(30), LATENCY).starts_with("Failed LatencyTooHigh"));
}

#[test]
fn a_lost_transfer_is_slower_than_any_limit_if_it_was_sent_during_the_run() {
    let valid = experiment(&format!("settle: 70s\n  expect: [{{{LATENCY}}}]"));
    let given_up_at = |at_ms| {
        let world =
            loaded(move |now, _, load| load.lost.record(60_000_000, if now < at_ms { 0 } else { 200 }));
        said_with(World { thorough: false, ..world }, &valid, 0)
    };
    let missed = given_up_at(70_000);
    assert!(missed.starts_with("Failed") && missed.ends_with("200 more were accepted and lost"), "{missed}");
    assert!(given_up_at(62_000).starts_with("Passed"), "they were sent in the baseline");
}

#[test]
fn latency_leaves_out_transfers_from_before_the_baselines_end() {
    let waiting = loaded(|now, _, load| load.waiting.record(now.saturating_sub(3_000).max(1) * 1_000, 100));
    let said_of_waiting = said(waiting, LATENCY);
    assert!(said_of_waiting.starts_with("Passed") && !said_of_waiting.contains("wait"), "{said_of_waiting}");
    let final_at_8s = |took_ms: u64| {
        loaded(move |now, _, load| load.latencies.record(took_ms * 1_000, if now < 8_000 { 0 } else { 100 }))
    };
    assert!(said(final_at_8s(5_000), LATENCY).starts_with("Passed"));
    assert!(said(final_at_8s(2_500), LATENCY).starts_with("Failed LatencyTooHigh"));
}

#[test]
fn latency_makes_the_baseline_wait_for_transfers_of_an_earlier_run() {
    // Other transfers wait behind the lost one until it is final at 9 s.
    let mut delayed = loaded(|now, _, load| {
        if now < 9_000 {
            load.waiting.record((now + 4_000) * 1_000, 1);
        } else {
            load.latencies.record(3_000_000, 100);
        }
    });
    let run = delayed.run(&expecting(LATENCY), &|_| false);
    assert_eq!(run.verdict.phase.as_str(), "Passed");
    let notes =
        run.state.timeline().iter().filter(|event| event.text.starts_with("waiting until the transfers"));
    assert_eq!(notes.count(), 1);
    assert_eq!(run.verdict.lasted_ms, run.ended_at - STEP, "the wait is part of the run");
    let lost_for_good = loaded(|now, _, load| load.waiting.record((now + 4_000) * 1_000, 1));
    assert!(said(lost_for_good, LATENCY).starts_with("Passed"), "the wait has an end");
}

/// Nothing can be sent from 6 s to 8 s.
#[test]
fn latency_does_not_pass_by_a_short_stall_in_which_nothing_could_be_sent() {
    let world = |dead_until_ms| World {
        dead: Box::new(move |now| (6_100..dead_until_ms).contains(&now)),
        ..loaded(|now, due, load| {
            load.not_sent = (now.clamp(6_000, 8_000) - 6_000) / 50;
            load.committed = due - load.not_sent;
        })
    };
    assert!(said(world(8_000), LATENCY).starts_with("Invalid LoadNotSent"));
    assert!(said(world(8_000), "latency: {p90: 3s}").starts_with("Passed"), "they would have been in time");
    assert!(said(world(0), "latency: {p90: 200ms}").starts_with("Passed"), "the chain went on");
    assert!(said(world(6_900), "latency: {p90: 200ms}").starts_with("Passed"), "and nearly so");
}

#[test]
fn latency_does_not_pass_by_what_a_node_that_hung_kept_from_being_sent() {
    let world = || loaded(|_, due, load| load.due_in_hangs.record(2_000_000, due / 4));
    let said_of_hang = said(world(), LATENCY);
    assert!(said_of_hang.starts_with("Invalid LoadNotSent"), "{said_of_hang}");
    assert!(said_of_hang.contains("fell due while their node hung for more than"), "{said_of_hang}");
    assert!(said(world(), "latency: {p90: 3s}").starts_with("Passed"), "they would have been in time");
    assert!(said(world(), "latency: {p50: 1s}").starts_with("Passed"), "they are too few");
    let just_above = said(world(), "latency: {p90: 2090ms}");
    assert!(just_above.starts_with("Invalid LoadNotSent"), "finality takes time, too: {just_above}");
}

#[test]
fn latency_waits_for_the_calls_that_are_open_when_the_closing_begins() {
    // Fifty calls are open from 10 s until 17 s. The final audit begins at about 12.2 s.
    let ending = |end: fn(&mut LoadObserved, u64)| {
        let world = loaded(move |now, _, load| match now {
            ..=10_000 => {}
            10_001..17_000 => load.open_calls.record((now - 10_000) * 1_000, 50),
            _ => end(load, (now - 10_000) * 1_000),
        });
        said(world, LATENCY)
    };
    let failed = ending(|load, _| load.slow_failures.record(7_000_000, 50));
    assert!(failed.starts_with("Invalid LoadNotSent") && failed.ends_with("no id for 50 more"), "{failed}");
    assert!(ending(|load, age_us| load.waiting.record(age_us, 50)).starts_with("Failed LatencyTooHigh"));
    assert!(ending(|load, _| load.final_before_answer.record(100_000, 50)).starts_with("Passed"));
    let slow = ending(|load, _| load.final_before_answer.record(3_000_000, 50));
    assert!(slow.starts_with("Invalid LoadNotSent") && slow.contains("50 more were too slow"), "{slow}");
}

#[test]
fn latency_does_not_blame_a_chain_whose_transfers_are_all_unknown() {
    let world = loaded(|now, _, load| {
        load.committed = 0;
        if now >= 17_000 {
            load.slow_failures.record(7_000_000, 50);
        } else if now > 10_000 {
            load.open_calls.record((now - 10_000) * 1_000, 50);
        }
    });
    let result = said(world, LATENCY);
    assert!(result.starts_with("Invalid LoadNotSent: no transfer could be measured"), "{result}");
}

/// Blocks become final 6 s after they are made. They contain all transfers that are sent until
/// `included_until_ms`.
fn trailing(included_until_ms: u64) -> World {
    edited(move |now, observed| {
        let committed = now.saturating_sub(6_000).min(included_until_ms) / 50;
        observed.committed_by_height =
            vec![CommittedAt { height: observed.nodes[0].final_height, committed }];
        observed.load = Some(LoadObserved { offered: now / 50, committed, ..LoadObserved::default() });
        observed.nodes.iter_mut().for_each(|node| node.unfinal_blocks = 12);
    })
}

#[test]
fn throughput_counts_the_blocks_that_were_made_after_the_baseline_if_finality_trails_the_head() {
    let judged = |world: World, baseline: &str| {
        let fields =
            format!("baseline: {baseline}\n  settle: 4s\n  expect: [{{throughput: {{atLeast: 17/s}}}}]");
        said_with(world, &experiment(&fields), 0).split(':').next().unwrap_or_default().to_owned()
    };
    assert_eq!(judged(trailing(u64::MAX), "3s"), "Passed met");
    assert_eq!(judged(trailing(8_000), "8s"), "Failed ThroughputTooLow");
    let halts = World { dead: Box::new(|now| now > 13_000), ..trailing(8_000) };
    assert_eq!(judged(halts, "8s"), "Failed ThroughputTooLow");
}
