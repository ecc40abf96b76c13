//! Shutdowns that take longer than the default grace period, or are cut short.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::fs;

use netsplit_e2e::{Edit as _, Lab, PATIENCE, exit};
use nix::sys::signal::Signal;
use serde_json::json;

use crate::{
    chains::planted,
    endings::GRACE,
    everywhere::{Place as _, crash_points::Crashing, node_faults},
    here::Here,
};

/// Writes an experiment that restarts one node of a chain whose grace period is a minute. The start script
/// runs `on_term` when it gets SIGTERM.
fn slow_restart(lab: &Lab, on_term: &str) -> String {
    let file = planted(lab, "none");
    lab.write("start.sh", &format!("#!/bin/sh\ntrap '{on_term}' TERM\npython3 node.py \"$@\" &\nwait\n"));
    let text = fs::read_to_string(lab.work().join(&file))
        .unwrap()
        .edited("  height: get", "  gracePeriod: 1m\n  height: get")
        .edited("partition: [[n-0, n-1], [n-2]]", "restart: [n-2]");
    lab.write(&file, &text)
}

/// With the default of 5 s, the script would be killed before it panics, and the run would pass.
#[test]
fn a_chain_gives_its_nodes_a_longer_grace_period() {
    let lab = Lab::new();
    let file = slow_restart(&lab, "sleep 8; echo panic: flush failed >&2; exit 2");
    let (code, outcome) = lab.experiment(&file);
    assert!(code == exit::FAILED && outcome.words().contains("panic: flush failed"), "{}", outcome.words());
    lab.assert_nothing_left();
}

#[test]
fn ctrl_c_ends_a_run_within_ten_seconds_despite_a_long_grace_period() {
    let lab = Lab::new();
    let mut run = lab.start(&["run", &slow_restart(&lab, "sleep 300")]);
    // The timeline shows the exit of the script's child while the script is still shutting down.
    run.wait_for("in the shutdown", PATIENCE);
    run.signal(Signal::SIGINT);
    let ended = run.wait(GRACE);
    assert!(ended.code == Some(exit::INVALID) && ended.stdout.contains("ABORTED"), "{ended:#?}");
    lab.assert_nothing_left();
}

#[test]
fn a_storm_hits_a_start_and_a_shutdown_and_waits_for_progress() {
    node_faults::a_storm_hits_a_start_and_a_shutdown_and_waits_for_progress(&Here::new());
}

/// Otherwise `start` would take the node's old blocks for new ones, and return before the chain has made any.
#[test]
fn a_testnet_resumes_at_its_height_even_if_its_node_starts_slowly() {
    let place = Here::new();
    let (lab, perl) = (place.lab(), "sh slow.sh");
    let slow = json!({ "text": "[ -e data/blocks ] && sleep 8; exec perl \"$@\"" });
    let testnet = Crashing { place: &place, perl, image: "unused" }
        .testnet("none")
        .edited(r#""node.pl":"#, &format!(r#""slow.sh":{slow},"node.pl":"#));
    lab.ok(&["up", "--detach", &lab.write("points.yaml", &testnet)]);
    lab.ok(&["stop", "points"]);
    let printed = lab.ok(&["start", "points"]);
    assert!(printed.contains("points is up: resumed at height"), "{printed}");
}
