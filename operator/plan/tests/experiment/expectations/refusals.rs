//! Transfers that nodes do not accept.

use super::*;

/// The node refuses every second transfer between these times.
fn refusing(node: &'static str, from_ms: u64, to_ms: u64) -> World {
    loaded(move |now, due, load| {
        let refused = (now.clamp(from_ms, to_ms) - from_ms) / 100;
        load.committed = due - refused;
        load.send_errors.insert(node.to_owned(), SendErrors { refused, ..SendErrors::default() });
        load.most_frequent_error = Some("mempool is full".to_owned());
    })
}

#[test]
fn a_refused_transfer_is_slower_than_any_limit_and_was_offered() {
    let missed = said(refusing("validator-0", 6_000, 10_000), LATENCY);
    assert!(missed.starts_with("Failed LatencyTooHigh: p90 was infinite"), "{missed}");
    assert!(missed.ends_with("40 more were refused; most frequent error: mempool is full"), "{missed}");
    assert!(said(refusing("validator-0", 6_000, 10_000), "latency: {p50: 1s}").starts_with("Passed"));
    assert!(said(refusing("validator-0", 0, 5_000), LATENCY).starts_with("Passed"), "in the baseline");
    let slow = said(refusing("validator-0", 0, 60_000), "throughput: {atLeast: 15/s}");
    assert!(slow.starts_with("Failed ThroughputTooLow") && slow.contains("refused"), "{slow}");
}

#[test]
fn a_node_may_refuse_transfers_during_its_fault_and_for_five_seconds_after_it() {
    for fault in ["kill: [full-0]", "cut: {from: [full-0], to: [validator, full-1]}"] {
        let fields =
            format!("settle: 12s\n  faults: [{{at: 5s, for: 5s, {fault}}}]\n  expect: [{{{LATENCY}}}]");
        let of = |node, to_ms| said_with(refusing(node, 6_000, to_ms), &experiment(&fields), 0);
        assert!(of("full-0", 15_000).starts_with("Passed"), "{fault}");
        assert!(of("full-0", 21_000).starts_with("Failed"), "{fault}");
        assert!(of("full-1", 15_000).starts_with("Failed"), "{fault}");
    }
}

#[test]
fn transfers_that_a_killed_node_had_accepted_are_excused_unless_they_were_late_already() {
    let valid = experiment("faults: [{at: 6s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p99: 1s}}]");
    let of = |since_ms: u64, waited_ms: u64, count| {
        let World { edit: add_load, .. } = loaded(|_, _, _| ());
        let world = edited(move |now, observed| {
            add_load(now, observed);
            if now >= since_ms {
                observed.stranded.record(waited_ms * 1_000, count);
            }
        });
        said_with(world, &valid, 0)
    };
    let excused = of(6_200, 50, 10);
    assert!(excused.starts_with("Passed") && excused.contains("10 more were accepted by nodes"), "{excused}");
    assert!(of(6_200, 800, 10).starts_with("Invalid LoadNotSent"), "{}", of(6_200, 800, 10));
    assert!(of(6_200, 50, 1_000).starts_with("Invalid LoadNotSent"), "{}", of(6_200, 50, 1_000));
    assert!(of(0, 800, 10).starts_with("Passed"), "those of an earlier run");
}

#[test]
fn a_short_settle_does_not_hide_refusals_that_outlast_the_fault() {
    let valid = experiment("faults: [{at: 5s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p99: 1s}}]");
    let until = |to_ms| said_with(refusing("full-0", 6_000, to_ms), &valid, 0);
    assert!(until(60_000).starts_with("Failed LatencyTooHigh"), "{}", until(60_000));
    assert!(until(10_000).starts_with("Passed"), "{}", until(10_000));
}

#[test]
fn refusals_that_do_not_end_count_from_the_end_of_the_fault() {
    // The 20 refusals after the exemption alone would be few enough.
    let valid = experiment("faults: [{at: 25s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p90: 1s}}]");
    let until = |to_ms| said_with(refusing("full-0", 26_000, to_ms), &valid, 0);
    assert!(until(60_000).starts_with("Failed LatencyTooHigh"), "{}", until(60_000));
    assert!(until(30_000).starts_with("Passed"), "{}", until(30_000));
}

#[test]
fn a_slow_start_neither_uses_up_the_exemption_nor_hides_refusals() {
    let valid = experiment("faults: [{at: 5s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p99: 1s}}]");
    let until = |to_ms| {
        // The node answers 6 s after the fault.
        let following = Box::new(|node, now| node != 4 || !(5_000..12_000).contains(&now));
        said_with(World { following, ..refusing("full-0", 12_000, to_ms) }, &valid, 0)
    };
    assert!(until(60_000).starts_with("Failed LatencyTooHigh"), "{}", until(60_000));
    assert!(until(14_000).starts_with("Passed"), "{}", until(14_000));
}

#[test]
fn refusals_that_are_reported_just_after_a_late_first_block_are_excused() {
    let valid = experiment("faults: [{at: 5s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p90: 20s}}]");
    let until = |to_ms| {
        said_with(
            World {
                dead: Box::new(|now| (5_000..14_000).contains(&now)),
                ..refusing("full-0", 6_000, to_ms)
            },
            &valid,
            0,
        )
    };
    assert!(until(14_300).starts_with("Passed"), "{}", until(14_300));
    assert!(until(60_000).starts_with("Failed LatencyTooHigh"), "{}", until(60_000));
}

#[test]
fn a_port_that_opens_late_does_not_hide_the_refusals_that_follow() {
    let valid = experiment("faults: [{at: 5s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p99: 1s}}]");
    let world = loaded(|now, _, load| {
        let count = |from_ms: u64, to_ms: u64| (now.clamp(from_ms, to_ms) - from_ms) / 100;
        let errors = SendErrors {
            unusable: count(5_000, 10_000),
            refused: count(10_000, 60_000),
            ..SendErrors::default()
        };
        load.send_errors.insert("full-0".to_owned(), errors);
    });
    assert!(said_with(world, &valid, 0).starts_with("Failed LatencyTooHigh"));
}

#[test]
fn latency_does_not_pass_if_too_many_calls_gave_no_id() {
    let world = loaded(|_, due, load| {
        load.send_errors
            .insert("full-0".to_owned(), SendErrors { unusable: due / 2, ..SendErrors::default() });
    });
    assert!(said(world, LATENCY).starts_with("Invalid LoadNotSent"));
}

const ALL_NODES: [&str; 6] = ["validator-0", "validator-1", "validator-2", "validator-3", "full-0", "full-1"];

/// Between these times, each of the nodes answers `per_second` transfers with an error that blames the load.
fn blaming(nodes: &'static [&str], per_second: u64, from_ms: u64, to_ms: u64) -> World {
    loaded(move |now, _, load| {
        let blamed_on_load = (now.clamp(from_ms, to_ms) - from_ms) * per_second / 1_000;
        for node in nodes {
            load.send_errors
                .insert((*node).to_owned(), SendErrors { blamed_on_load, ..SendErrors::default() });
        }
        load.most_frequent_error = Some("nonce too high".to_owned());
    })
}

#[test]
fn the_load_is_not_blamed_for_refusals_that_are_new_or_come_from_one_node() {
    for world in [blaming(&["full-0"], 6, 0, 60_000), blaming(&ALL_NODES, 1, 6_000, 60_000)] {
        let ruling = said(world, LATENCY);
        assert!(ruling.starts_with("Invalid LoadNotSent") && ruling.contains("lost its state"), "{ruling}");
    }
}

#[test]
fn the_usual_refusals_of_the_load_do_not_hide_a_node_that_refuses_everything() {
    let with = |blamed_in_a_row| {
        let world = loaded(move |now, _, load| {
            let errors = SendErrors { blamed_on_load: now / 500, blamed_in_a_row, ..SendErrors::default() };
            load.send_errors = ALL_NODES.map(|node| (node.to_owned(), errors)).into();
        });
        said(world, LATENCY)
    };
    assert!(with(2).starts_with("Passed") && with(10).starts_with("Invalid"), "{}", with(10));
}

#[test]
fn a_restarted_node_that_keeps_blaming_the_load_does_not_pass() {
    // The run must go on after `settle`, and the refusals after the exemption alone would be few enough.
    let valid = experiment("faults: [{at: 25s, for: 1s, kill: [full-0]}]\n  expect: [{latency: {p90: 1s}}]");
    let until = |to_ms| said_with(blaming(&["full-0"], 10, 26_000, to_ms), &valid, 0);
    assert!(until(60_000).starts_with("Invalid LoadNotSent"), "{}", until(60_000));
    assert!(until(30_000).starts_with("Passed"), "{}", until(30_000));
}

#[test]
fn refusals_that_blame_the_load_are_shown_and_excuse_less_than_half_of_it() {
    let [some, most] = [2, 7].map(|per_second| said(blaming(&ALL_NODES, per_second, 0, 60_000), LATENCY));
    assert!(
        some.starts_with("Passed") && some.ends_with("funds; most frequent error: nonce too high"),
        "{some}"
    );
    assert!(most.starts_with("Invalid LoadNotSent"), "{most}");
}

#[test]
fn a_backlog_from_the_baseline_does_not_make_up_for_refused_transfers() {
    let with = |refused_percent: u64| {
        let world = loaded(move |now, due, load| {
            let refused = due * refused_percent / 100;
            load.committed = if now < 6_000 { 0 } else { 2 * due };
            load.send_errors.insert("full-0".to_owned(), SendErrors { refused, ..SendErrors::default() });
        });
        said(world, "throughput: {atLeast: 15/s}")
    };
    assert!(with(50).starts_with("Failed ThroughputTooLow: 10.0/s: the chain kept only 72"), "{}", with(50));
    assert!(with(20).starts_with("Passed"), "{}", with(20));
}
