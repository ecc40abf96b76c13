//! Restarts and upgrades of one process of a node, and what netsplit shows about each process.

use std::time::SystemTime;

use netsplit_e2e::{document, exit, until};
use serde_json::{Value, json};

use super::Place;

/// Runs the scenario with this interpreter. `images` are the old and the new image that have it, or the same
/// name twice if no image is used. On a cluster, `testnet` has the fields for the node's volume.
pub fn a_sidecar_is_upgraded_and_restarted_alone(
    place: &dyn Place,
    perl: &str,
    images: [&str; 2],
    mut testnet: Value,
) {
    let lab = place.lab();
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let command = |port: u16| format!("{perl} process.pl {port} {now}");
    let version = "get('/version', port='app')";
    let chain = json!({
        "image": images[0],
        "user": 1234,
        "ports": { "named": { "app": { "port": 7000 } } },
        "files": { "process.pl": { "text": include_str!("two_processes.pl") } },
        "sidecars": [{ "name": "app", "image": images[0], "command": command(7000), "port": 7000, "version": version }],
        "command": command(26601),
        "version": "get('/version')",
        "height": "get('/')",
        "block": { "get": "get('/')", "id": "'block-' ~ (height + 0 * it)" },
    });
    testnet["chain"] = json!({ "name": "two" });
    testnet["blockTime"] = json!("1s");
    testnet["nodes"] = json!([{ "name": "v" }]);
    let both = document("Chain", "two", &chain) + &document("Testnet", "two", &testnet);
    lab.ok(&["up", "-f", &lab.write("two.yaml", &both), "--detach"]);
    let experiment = |fault: Value, line: &str| {
        let expect = json!([{ "log": { "seen": line, "within": "1m", "after": "it" } }]);
        let spec = json!({ "testnet": "two", "settle": "0s", "faults": [fault], "expect": expect });
        lab.write("experiment.yaml", &document("Experiment", "two", &spec))
    };

    let to = json!({ "program": perl, "image": images[1], "args": ["faulty"] });
    let upgrade = json!({ "name": "it", "at": "0s", "upgrade": ["v"], "process": "app", "to": to });
    let outcome = lab.json(&["run", &experiment(upgrade, "^7000 runs faulty$")]);
    let evidence = outcome["faults"][0]["evidence"].to_string();
    assert_eq!(evidence.contains(&format!("faulty in {}", images[1])), images[0] != images[1], "{evidence}");
    let app = &outcome["nodes"][0]["processes"][0];
    assert!(app["name"] == "app" && app["peakMemoryBytes"].as_u64() > Some(0), "{outcome:#}");
    assert_eq!(lab.ok(&["logs", "v-0", "--process", "node"]).matches("26601 runs old\n").count(), 1);
    assert_eq!(lab.ok(&["logs", "v-0", "--process", "app", "-n", "2"]), "7000 stops\n7000 runs faulty\n");
    assert!(lab.ok(&["logs"]).contains("v-0/app | 7000 stops\n"));
    until("the status has the version of each process", place.limit(), || {
        let status = lab.ok(&["status", "two"]);
        status.contains("7000-faulty") && status.contains("26601-old")
    });

    let restart = json!({ "name": "it", "at": "0s", "for": "1s", "restart": ["v"], "process": "app" });
    let restart = experiment(restart, "runs");
    let refused = lab.run(&["run", &restart]);
    assert!(refused.stderr.contains("an earlier run has upgraded v-0"), "{refused:#?}");
    std::fs::remove_file(lab.work().join("two.yaml")).expect("the testnet's file exists");
    let (code, outcome) = lab.experiment(&restart);
    assert!(code == exit::FAILED && outcome.words().contains("panic: closed twice"), "{}", outcome.words());
    lab.ok(&["down", "two"]);
    place.nothing_left();
}
