//! A Chain without `command`, whose groups run different entries of `sidecars`.

use std::time::SystemTime;

use netsplit_e2e::{Lab, PATIENCE, document, until};
use serde_json::{Value, json};

use crate::{everywhere::Place as _, here::Here};

#[test]
fn each_group_runs_its_active_entries_and_the_last_one_is_its_own_process() {
    let place = Here::new();
    let lab = place.lab();
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let entry = |name: &str, port: u16, version: &str| json!({ "name": name, "port": port, "command": format!("perl process.pl {port} {now} {version}") });
    let execution = |client: &str| {
        let mut entry = entry("execution", 26601, client);
        entry["if"] = format!("parameters.client == '{client}'").into();
        entry["version"] = "get('/version')".into();
        entry
    };
    let mut beacon = entry("beacon", 7000, "usual");
    beacon["init"] = json!(["echo beacon is initialized"]);
    beacon["version"] = "get('/version', port='beacon')".into();
    let mut signer = entry("signer", 7001, "usual");
    signer["if"] = "node.role == 'validator'".into();
    let chain = json!({
        "parameters": { "client": { "type": "string", "default": "first", "values": ["first", "second"] } },
        "ports": { "named": { "beacon": { "port": 7000 }, "stats": { "port": 7002, "process": "execution" } } },
        "files": { "process.pl": { "text": include_str!("../everywhere/two_processes.pl") } },
        "sidecars": [execution("first"), execution("second"), beacon, signer],
        "height": "get('/')",
        "block": { "get": "get('/')", "id": "'block-' ~ (height + 0 * it)" },
    });
    let mut replacement = entry("execution", 26601, "third");
    replacement["version"] = "'own-' ~ get('/version')".into();
    replacement["metricsPath"] = "/own".into();
    let nodes = json!([
        { "name": "a", "sidecars": [replacement] },
        { "name": "b", "role": "full", "chain": { "parameters": { "client": "second" } } },
    ]);
    let testnet = json!({ "chain": { "name": "clients" }, "blockTime": "1s", "nodes": nodes });
    let both = document("Chain", "clients", &chain) + &document("Testnet", "clients", &testnet);
    lab.ok(&["up", "-f", &lab.write("clients.yaml", &both), "--detach"]);

    until("the status has the version of each active entry", PATIENCE, || {
        let status = lab.ok(&["status", "clients"]);
        ["own-26601-third", "26601-second", "7000-usual"].iter().all(|version| status.contains(version))
    });
    let status = lab.json(&["status", "clients"]);
    let names = |node: usize| -> Vec<&Value> {
        status["nodes"][node]["processes"].as_array().unwrap().iter().map(|it| &it["name"]).collect()
    };
    assert_eq!(names(0), ["execution", "beacon", "node"]);
    assert_eq!(names(1), ["execution", "node"]);
    let targets = std::fs::read_to_string(lab.state().join("clients/targets.json")).unwrap();
    assert!(targets.contains("/own") && targets.contains("a-0") && !targets.contains("b-0"), "{targets}");

    let restart = json!({ "name": "it", "at": "0s", "for": "1s", "restart": ["b"], "process": "beacon" });
    let expect =
        json!([{ "log": { "seen": "^7000 runs usual$", "of": ["b"], "within": "1m", "after": "it" } }]);
    let experiment = json!({ "testnet": "clients", "settle": "0s", "faults": [restart], "expect": expect });
    lab.passes(&lab.write("experiment.yaml", &document("Experiment", "clients", &experiment)));
    let log = lab.ok(&["logs", "b-0", "--process", "beacon"]);
    let count = |line| log.matches(line).count();
    assert_eq!(["beacon is initialized", "7000 runs usual", "26601"].map(count), [1, 2, 0], "{log}");
    lab.ok(&["down", "clients"]);
}

#[test]
fn a_failed_start_names_the_sidecar_and_gives_the_hint_that_its_log_matches() {
    let lab = Lab::new();
    let says = "sh -c 'echo cannot read the genesis; exec {{ parameters.then }}'";
    let chain = json!({
        "parameters": { "then": { "type": "string", "default": "false" } },
        "hints": { "read the genesis": "choose the other preset", "disk is full": "make room" },
        "sidecars": [{ "name": "beacon", "command": says }, { "name": "signer", "command": "sleep 600" }],
        "height": "get('/')",
        "block": { "get": "get('/' ~ height)", "id": "it" },
    });
    let testnet = json!({ "chain": { "name": "c" }, "blockTime": "1s", "nodes": [{ "name": "a" }] });
    let file = lab.write("c.yaml", &(document("Chain", "c", &chain) + &document("Testnet", "t", &testnet)));
    for (options, cause) in [
        (&[][..], "process `beacon` exited (1)"),
        (&["--set", "spec.chain.parameters.then=sleep 600", "--timeout", "4s"], "no block was final"),
    ] {
        let said = lab.run(&[&["up", "-f", &file, "--detach"], options].concat()).stderr;
        assert!(said.contains(cause) && said.contains("hint for a-0: choose the other preset"), "{said}");
        assert!(!said.contains("make room"), "{said}");
    }
}
