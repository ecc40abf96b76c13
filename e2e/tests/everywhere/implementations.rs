//! Two Chains in one testnet, which differ in their ports, files and calls.

use std::time::SystemTime;

use netsplit_e2e::{Edit as _, document, exit};
use serde_json::{Value, json};

use super::Place;

/// Runs the scenario with this interpreter, which on a cluster is in `image`.
pub fn implementations_are_compared_and_a_failure_names_them(place: &dyn Place, perl: &str, image: &str) {
    let lab = place.lab();
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let chain = |name: &str, port: u16, state: &str| {
        // The path /flag tells whether the file `data/flag` exists.
        let program = include_str!("halting_node.pl").edited("26601", &port.to_string()).edited(
            "<$client>;\n    my $body = ",
            "my $body = <$client> =~ m(/flag) ? 0 + -e 'data/flag' : ",
        );
        let spec = json!({
            "image": image,
            "ports": { "peer": [port + 1], "api": port },
            "files": { name: { "text": program } },
            "command": format!("{perl} {name} {{{{ node.name }}}} {now}"),
            "height": "get('/')",
            "block": { "get": "get('/flag')", "id": "'block-' ~ (height + 0 * it)", "state": state },
        });
        document("Chain", name, &spec)
    };
    let nodes = json!([{ "name": "b", "chain": { "name": "two" } }, { "name": "a" }]);
    let documents = [
        chain("one", 7000, "'ab' ~ it ~ height"),
        chain("two", 8000, "'0xAB' ~ it ~ height"),
        document(
            "Testnet",
            "mixed",
            &json!({ "chain": { "name": "one" }, "blockTime": "1s", "nodes": nodes }),
        ),
    ];
    lab.ok(&["up", "-f", &lab.write("mixed.yaml", &documents.concat()), "--detach"]);

    let experiment = |name: &str, settle: &str, faults: Value, other: Value| {
        let expect = [json!({ "validity": {} }), other];
        let spec = json!({ "testnet": "mixed", "baseline": "1s", "settle": settle, "faults": faults, "expect": expect });
        lab.write("experiment.yaml", &document("Experiment", name, &spec))
    };
    let split = json!([{ "at": "1s", "for": "2s", "partition": [["a"], ["b"]] }]);
    lab.passes(&experiment("same", "0s", split, json!({ "agreement": {} })));

    let diverge =
        json!({ "run": format!("{perl} -e 'open(FLAG, q(>data/flag)) or die'"), "at": "1s", "in": ["b"] });
    let (code, outcome) = lab.experiment(&experiment("other", "1m", json!([]), json!({ "script": diverge })));
    let words = outcome.words();
    assert_eq!(code, exit::FAILED, "{words}");
    assert!(words.contains("a-0 (one) is ab0") && words.contains("b-0 (two) is ab1"), "{words}");
    lab.ok(&["down", "mixed"]);
    place.nothing_left();
}
