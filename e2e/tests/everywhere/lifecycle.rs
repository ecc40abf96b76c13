//! The genesis time of a declared chain, and the calls that connect its nodes.

use std::time::SystemTime;

use netsplit_e2e::{document, until};
use serde_json::{Value, json};

use super::Place;

/// Runs the scenarios with this interpreter, which on a cluster is in `image`.
pub struct Lifecycle<'a> {
    pub place: &'a dyn Place,
    pub perl: &'a str,
    pub image: &'a str,
}

fn testnet() -> Value {
    json!({ "chain": { "name": "life" }, "blockTime": "1s", "nodes": [{ "name": "a" }, { "name": "b" }] })
}

fn experiment(faults: &Value, expect: &Value) -> String {
    document(
        "Experiment",
        "life",
        &json!({ "testnet": "life", "baseline": "1s", "settle": "0s", "faults": faults, "expect": expect }),
    )
}

impl Lifecycle<'_> {
    fn chain(&self, genesis_time: &str) -> Value {
        json!({
            "image": self.image,
            "files": { "node.pl": { "text": include_str!("lifecycle_node.pl") } },
            "command": format!("{} node.pl {{{{ node.name }}}} {genesis_time}", self.perl),
            "height": "get('/')",
            "block": { "get": "get('/')", "id": "'block-' ~ (height + 0 * it)", "transactions": "[]" },
        })
    }

    fn up(&self, chain: &Value, testnet: &Value) {
        let lab = self.place.lab();
        let both = document("Chain", "life", chain) + &document("Testnet", "life", testnet);
        lab.ok(&["up", "-f", &lab.write("life.yaml", &both), "--detach"]);
    }

    fn log(&self, node: &str) -> String {
        self.place.lab().ok(&["logs", "-t", "life", node])
    }

    fn until_logged(&self, node: &str, text: &str, times: usize) {
        let what = format!("{node} has logged {text:?} {times} times");
        until(&what, self.place.limit(), || self.log(node).matches(text).count() >= times);
    }

    fn down(&self) {
        self.place.lab().ok(&["down", "life"]);
        self.place.nothing_left();
    }

    /// `rebuild` must make netsplit build the testnet again, and start `a-0` again.
    pub fn the_genesis_time_is_shared_awaited_and_kept(&self, rebuild: impl FnOnce()) {
        let mut chain = self.chain("{{ genesisTime }}");
        chain["start"] = json!({ "within": "{{ 10 * nodes | length }}s" });
        chain["setup"] = json!({ "commands": [format!("{} -e {{{{ genesisTime }}}}", self.perl)] });
        chain["produce"] = json!("get('/produce/' ~ genesisTime)");
        chain["send"] = json!("get('/send') ~ '-' ~ unique");
        let mut testnet = testnet();
        testnet["load"] = json!({ "transfersPerSecond": 2 });
        self.up(&chain, &testnet);
        let times = |node| -> Vec<String> {
            self.log(node)
                .lines()
                .filter_map(|line| Some(line.split_once("genesis ")?.1.to_owned()))
                .collect()
        };
        let time = times("b-0").pop().expect("the node has started");
        self.until_logged("a-0", "call send", 1);
        self.until_logged("a-0", &format!("call produce/{time}"), 1);
        assert!(!self.log("a-0").contains("early"), "{}", self.log("a-0"));
        rebuild();
        assert_eq!(times("a-0").pop(), Some(time));
        self.down();
    }

    pub fn a_node_that_is_late_for_the_genesis_makes_the_run_invalid(&self) {
        let lab = self.place.lab();
        let mut chain = self.chain("{{ genesisTime }} {{ 'late' if node.index == 1 }}");
        chain["start"] = json!({ "within": "1s" });
        let all = [
            document("Chain", "life", &chain),
            document("Testnet", "life", &testnet()),
            experiment(&json!([]), &json!([{ "agreement": {} }])),
        ];
        let (_, outcome) = lab.experiment(&lab.write("late.yaml", &all.concat()));
        let words = outcome.words();
        assert_eq!(outcome.verdict.phase, "Invalid", "{words}");
        assert!(words.contains("b-0") && words.contains("not up at the genesis time"), "{words}");
        assert!(lab.report("report.json").contains("LateForGenesis"));
        self.place.nothing_left();
    }

    pub fn a_node_that_hangs_after_a_restart_fails_recover(&self) {
        let lab = self.place.lab();
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
        let all = [
            document("Chain", "life", &self.chain(&format!("{now} hangs"))),
            document("Testnet", "life", &testnet()),
            experiment(
                &json!([{ "at": "1s", "for": "2s", "kill": ["b"] }]),
                &json!([{ "recover": { "within": "5s" } }]),
            ),
        ];
        let (_, outcome) = lab.experiment(&lab.write("hang.yaml", &all.concat()));
        let report: Value = serde_json::from_str(&lab.report("report.json")).expect("the report is JSON");
        let (verdict, words) = (&report["verdict"], outcome.words());
        let seen =
            json!([verdict["phase"], verdict["problems"][0]["reason"], verdict["problems"][0]["nodes"]]);
        assert_eq!(seen, json!(["Failed", "NodeHung", ["b-0"]]), "{words}");
        self.place.nothing_left();
    }

    pub fn peers_are_connected_again_after_a_heal_and_after_restarts(&self) {
        let lab = self.place.lab();
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs();
        let mut chain = self.chain(&now.to_string());
        chain["sidecars"] = json!([{ "name": "idle", "command": format!("{} -e sleep", self.perl) }]);
        chain["identity"] = json!("get('/identity')");
        chain["connect"] = json!("get('/dial/' ~ peer.identity)");
        chain["reconnect"] = json!({ "afterHeal": true, "fromRestarted": true });
        // Unlike the other two, this node never completes `afterStart`, so it is not connected.
        chain["afterStart"] = json!("get('/refuse' if node.group == 'c' else '/')");
        let mut testnet = testnet();
        testnet["nodes"] = json!([{ "name": "a" }, { "name": "b" }, { "name": "c" }]);
        self.up(&chain, &testnet);
        self.until_logged("b-0", "dial/a-0-start-1", 1);

        let faults = json!([
            { "at": "1s", "for": "2s", "kill": ["a"] },
            { "log": { "seen": "dial/b-0-start-1", "within": "1m" }, "for": "2s", "cut": { "from": ["a"], "to": ["b"] } },
            { "log": { "seen": "dial/a-0-start-2", "within": "1m" }, "for": "2s", "kill": ["a"], "process": "idle" },
        ]);
        lab.passes(&lab.write("split.yaml", &experiment(&faults, &json!([{ "agreement": {} }]))));
        let report = lab.report("report.json");
        assert_eq!(report.matches("repeats `connect` for 1 pair of nodes after").count(), 1, "{report}");
        assert_eq!(report.matches("`afterStart` keeps failing on c-0").count(), 1, "{report}");
        self.until_logged("a-0", "dial/b-0-start-1", 2);
        assert_eq!(self.log("b-0").matches("call dial").count(), 2, "a restarted node is not dialled");
        self.down();
    }
}
