//! Groups whose parameters make them prune their blocks or join from a snapshot, under background calls.

use std::fs;

use netsplit_e2e::{document, exit};
use serde_json::{Value, json};

use super::Place;

/// Runs the scenario with this interpreter, which on a cluster is in `image`.
pub fn pruned_blocks_are_left_out_and_a_lost_one_fails_the_run(place: &dyn Place, perl: &str, image: &str) {
    let lab = place.lab();
    let uptime = fs::read_to_string("/proc/uptime").expect("Linux has this file");
    let uptime = uptime.split(' ').next().unwrap_or_default();
    let chain = json!({
        "image": image,
        "note": "the small node keeps {{ nodes[2].parameters.keep }} blocks",
        "parameters": { "keep": { "type": "integer", "default": 0 }, "snapshot": { "type": "boolean", "default": false } },
        "files": { "node.pl": { "text": include_str!("pruning_node.pl") }, "first.json": "[1]" },
        "join": {
            "if": "parameters.snapshot",
            "skipsBlocks": true,
            "values": { "top": "get('/top')" },
            // The node skips nothing, which makes the run Invalid, if it is offered the peer that is cut off.
            "patches": [{ "file": "first.json", "set": { "0": "{{ 1 if 'v-0' in peers | map(attribute='name') else values.top }}" } }],
        },
        "background": {
            "polls": { "call": "get('/top')", "every": "1h" },
            "misses": { "call": "get('/block/0')", "every": "200ms" },
            "unasked": { "call": "get('/top')", "every": "1ms" },
        },
        "command": format!("{perl} node.pl {uptime} {{{{ parameters.keep }}}}"),
        "height": "get('/top')",
        "lowestHeight": "get('/lowest') if parameters.keep or parameters.snapshot else 1",
        "block": { "id": "get('/block/' ~ height)" },
    });
    let small = json!({ "name": "small", "role": "full", "chain": { "parameters": { "keep": 10 } } });
    let late = json!({ "name": "late", "role": "full", "chain": { "parameters": { "snapshot": true } } });
    let testnet = json!({
        "chain": { "name": "pruning" },
        "blockTime": "200ms",
        "nodes": [{ "name": "v", "count": 2 }, small, late],
        "background": [{ "name": "polls", "every": "100ms" }, { "name": "misses" }],
    });
    let documents = document("Chain", "pruning", &chain) + &document("Testnet", "pruning", &testnet);
    lab.ok(&["up", "-f", &lab.write("pruning.yaml", &documents), "--detach"]);

    let experiment = |name: &str, faults: Value, expect: Value| {
        let spec = json!({ "testnet": "pruning", "baseline": "1s", "settle": "1s", "faults": faults, "expect": expect });
        lab.experiment(&lab.write("experiment.yaml", &document("Experiment", name, &spec)))
    };
    let faults = json!([
        { "at": "1s", "for": "3s", "kill": ["small"] },
        { "at": "1s", "for": "3s", "join": ["late"] },
        { "at": "1s", "for": "4s", "partition": [["v-0"], ["v-1", "small", "late"]] },
    ]);
    let (code, outcome) = experiment("returns", faults, json!([{ "agreement": {} }]));
    let words = outcome.words();
    assert!(code == exit::PASSED && words.contains("skipped or pruned: "), "{words}");
    for start in ["the small node keeps 10 blocks", "late-0 has joined without blocks 1 to "] {
        let is_note = |event: &&Value| event["text"].as_str().is_some_and(|text| text.starts_with(start));
        assert_eq!(outcome.timeline.iter().filter(is_note).count(), 1, "{start}");
    }
    let calls = &outcome.background;
    assert!(calls["polls"]["calls"].as_u64() > Some(10) && calls["unasked"].is_null(), "{calls}");
    assert!(
        calls["misses"]["errors"].as_u64() > Some(0) && calls["misses"]["errors"] == calls["misses"]["calls"],
        "{calls}"
    );
    let status = lab.ok(&["status"]);
    for node in ["small-0", "late-0"] {
        assert!(status.contains(&format!("{node} has skipped or pruned the blocks below ")), "{status}");
    }
    assert!(!status.contains("v-0 has skipped"), "{status}");

    let lose =
        json!({ "run": format!("{perl} -e 'open(FLAG, q(>data/lose)) or die'"), "at": "1s", "in": ["v-0"] });
    let (code, outcome) = experiment("loses", json!([]), json!([{ "script": lose }]));
    let words = outcome.words();
    assert!(code == exit::FAILED && words.contains("v-0 has lost 1 final block"), "{words}");
    lab.ok(&["down", "pruning"]);
    place.nothing_left();
}
