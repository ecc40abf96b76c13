//! Tests the live page in a real browser, and `netsplit top`, on a running testnet of four validators.

use netsplit_e2e::observe_script;
use serde_json::Value;

use super::Place;

/// Returns the output of `netsplit page --json`.
pub fn addresses(place: &impl Place) -> Value {
    serde_json::from_str(&place.lab().ok(&["page", "--json"])).expect("it prints JSON")
}

pub fn clicks_make_faults_that_the_command_line_heals(place: &impl Place, testnet: &str, url: &str) {
    let lab = place.lab();
    observe_script("page.py", &[url, addresses(place)["token"].as_str().expect("the token is readable")]);
    assert_eq!(place.find_process(testnet, "validator-2"), None, "the page has killed it");
    let top = lab.ok(&["top", "--sort", "state"]);
    let rows: Vec<Vec<&str>> = top.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[2][..3], ["validator-1", "validator", "paused"], "{top}");
    assert_eq!(rows[3][..3], ["validator-2", "validator", "down"], "{top}");
    assert!(top.contains("MiB") && top.contains("latency 200ms: validator-0 ↔ validator-3"), "{top}");

    assert!(lab.ok(&["heal", "validator-1"]).ends_with("pause validator-1\n"));
    assert!(lab.ok(&["kill", "validator-1"]).contains("proven: validator-1: no process"));
    let height = lab.status(testnet).top();
    assert_eq!(lab.ok(&["heal"]).lines().count(), 3);
    lab.above(testnet, height, place.limit());
}
