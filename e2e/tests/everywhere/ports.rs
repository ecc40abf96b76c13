//! A node whose sidecar serves an API and metrics on a named port.

use std::time::SystemTime;

use netsplit_e2e::document;
use serde_json::json;

use super::Place;

/// Returns the Chain and the Testnet `ports`.
pub fn testnet(perl: &str, image: &str) -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let beacon = json!({ "port": 9596, "rpcPath": "/rpc", "metricsPath": "/stats", "process": "side" });
    let chain = json!({
        "image": image,
        "auth": "user:password",
        // The named port must stay reachable during a cut, although it is also a peer port.
        "ports": { "peer": ["9596"], "named": { "beacon": beacon } },
        "files": { "node.pl": { "text": include_str!("ports_node.pl") } },
        "sidecars": [{ "name": "side", "command": format!("{perl} node.pl {{{{ ports.beacon }}}} {now}") }],
        "command": format!("{perl} node.pl {{{{ ports.api }}}} {now}"),
        "height": "get('/', port='beacon')",
        "block": { "get": "get('/')", "id": "'block-' ~ (height + 0 * it)" },
    });
    let testnet =
        json!({ "chain": { "name": "ports" }, "blockTime": "1s", "nodes": [{ "name": "v", "count": 2 }] });
    document("Chain", "ports", &chain) + &document("Testnet", "ports", &testnet)
}

/// Runs the scenario with this interpreter, which on a cluster is in `image`. The testnet `ports` keeps running.
pub fn calls_checks_and_scripts_know_a_named_port(place: &dyn Place, perl: &str, image: &str) {
    let lab = place.lab();
    lab.ok(&["up", "-f", &lab.write("ports.yaml", &testnet(perl, image)), "--detach"]);

    let holds = |expression: &str| json!({ "query": { "holds": expression, "within": "1m" } });
    let script = format!("{perl} -e 'exit !$ENV{{NETSPLIT_PORT_BEACON_V_1}}'");
    let experiment = json!({
        "testnet": "ports",
        "settle": "0s",
        "faults": [{ "at": "1s", "for": "2s", "partition": [["v-0"], ["v-1"]] }],
        "expect": [
            holds("rpcAt('beacon', 'a') is startingwith('9596 POST /rpc ')"),
            holds("'Basic' in get('/a').result and 'Basic' not in get('/a', port='beacon').result"),
            holds("'host: localhost:9596 ' in get('/a', port='beacon').result | lower"),
            holds("metric('port', port='beacon') == 9596"),
            { "metric": { "series": "port", "port": "beacon", "atLeast": 9596, "atMost": 9596 } },
            { "script": { "run": script, "image": image } },
        ],
    });
    lab.passes(&lab.write("experiment.yaml", &document("Experiment", "ports", &experiment)));
}
