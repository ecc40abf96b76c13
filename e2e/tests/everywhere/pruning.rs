//! A group whose parameter makes it prune its blocks.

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
        "note": "the small node keeps {{ nodes[1].parameters.keep }} blocks",
        "parameters": { "keep": { "type": "integer", "default": 0 } },
        "files": { "node.pl": { "text": include_str!("pruning_node.pl") } },
        "command": format!("{perl} node.pl {uptime} {{{{ parameters.keep }}}}"),
        "height": "get('/top')",
        "lowestHeight": "get('/lowest') if parameters.keep else 1",
        "block": { "id": "get('/block/' ~ height)" },
    });
    let small = json!({ "name": "small", "role": "full", "chain": { "parameters": { "keep": 10 } } });
    let testnet =
        json!({ "chain": { "name": "pruning" }, "blockTime": "200ms", "nodes": [{ "name": "v" }, small] });
    let documents = document("Chain", "pruning", &chain) + &document("Testnet", "pruning", &testnet);
    lab.ok(&["up", "-f", &lab.write("pruning.yaml", &documents), "--detach"]);

    let experiment = |name: &str, faults: Value, expect: Value| {
        let spec = json!({ "testnet": "pruning", "baseline": "1s", "settle": "1s", "faults": faults, "expect": expect });
        lab.experiment(&lab.write("experiment.yaml", &document("Experiment", name, &spec)))
    };
    let kill = json!([{ "at": "1s", "for": "3s", "kill": ["small"] }]);
    let (code, outcome) = experiment("returns", kill, json!([{ "agreement": {} }]));
    let words = outcome.words();
    assert!(code == exit::PASSED && words.contains("skipped or pruned: "), "{words}");
    assert_eq!(
        outcome.timeline.iter().filter(|event| event["text"] == "the small node keeps 10 blocks").count(),
        1
    );
    let status = lab.ok(&["status"]);
    assert!(status.contains("small-0 has skipped or pruned the blocks below "), "{status}");
    assert!(!status.contains("v-0 has skipped"), "{status}");

    let lose =
        json!({ "run": format!("{perl} -e 'open(FLAG, q(>data/lose)) or die'"), "at": "1s", "in": ["v"] });
    let (code, outcome) = experiment("loses", json!([]), json!([{ "script": lose }]));
    let words = outcome.words();
    assert!(code == exit::FAILED && words.contains("v-0 has lost 1 final block"), "{words}");
    lab.ok(&["down", "pruning"]);
    place.nothing_left();
}
