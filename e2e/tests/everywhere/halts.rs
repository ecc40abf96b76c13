//! An upgrade at a halt that a script schedules, with further faults that follow from it.

use std::time::SystemTime;

use netsplit_e2e::document;
use serde_json::json;

use super::Place;

/// Runs the scenario with this interpreter, which on a cluster is in `image`.
pub fn nodes_are_upgraded_at_their_halt_whether_they_exit_or_not(place: &dyn Place, perl: &str, image: &str) {
    let lab = place.lab();
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
    let chain = json!({
        "image": image,
        "files": { "node.pl": { "text": include_str!("halting_node.pl") } },
        "command": format!("{perl} node.pl {{{{ node.name }}}} {now}"),
        "height": "get('/')",
        "block": { "get": "get('/')", "id": "'block-' ~ (height + 0 * it)" },
    });
    let testnet =
        json!({ "chain": { "name": "halts" }, "blockTime": "1s", "nodes": [{ "name": "v", "count": 2 }] });
    let both = document("Chain", "halts", &chain) + &document("Testnet", "halts", &testnet);
    lab.ok(&["up", "-f", &lab.write("halts.yaml", &both), "--detach"]);

    let height = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs() - now + 15;
    let halt = json!({ "height": height, "log": format!("needed at {height}"), "resumeLog": "^resumed" });
    // The node would read an empty plan as a halt at height 0, so the file has to appear whole.
    let write = format!("open(PLAN, q(>data/next)) or die; print PLAN {height}; close PLAN");
    let schedule = format!("{perl} -e '{write}; rename(q(data/next), q(data/plan)) or die'");
    let experiment = json!({
        "testnet": "halts",
        "settle": "0s",
        "faults": [
            { "name": "up", "halt": halt, "upgrade": ["v"], "to": { "args": ["new"] } },
            { "name": "cut", "log": { "seen": "^new", "within": "3m" }, "for": "3s", "partition": [["v-0"], ["v-1"]] },
            { "name": "last", "after": "up", "for": "3s", "cut": { "from": ["v-0"], "to": ["v-1"] } },
        ],
        "expect": [
            { "script": { "run": schedule, "at": "0s", "in": ["v"] } },
            { "log": { "seen": "^new", "within": "1m", "after": "up" } },
            { "recover": { "within": "1m", "after": "up" } },
        ],
    });
    let outcome = lab.passes(&lab.write("experiment.yaml", &document("Experiment", "halts", &experiment)));
    assert_eq!(outcome.faults.len(), 4, "{}", outcome.words());
    let report = lab.report("report.html");
    for event in ["v-0 has exited at its halt", "v-1 has stayed at its halt", "logged: new version"] {
        assert!(report.contains(event), "{event}");
    }
    lab.ok(&["down", "halts"]);
    place.nothing_left();
}
