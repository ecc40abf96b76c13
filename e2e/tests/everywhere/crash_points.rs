//! Crashes before a disk call.

use netsplit_e2e::{Lab, Outcome, document, exit};
use serde_json::{Value, json};

use super::Place;

const WRITER: &str = "$SIG{TERM} = sub { mkdir q(data/end); exit }; \
                      while (1) { mkdir q(data/tick); rmdir q(data/tick); select(undef, undef, undef, 0.05) }";

fn run(lab: &Lab, documents: &str, faults: &Value, after: &str) -> (i32, Outcome) {
    let expect = json!([{ "recover": { "within": "1m", "after": after } }]);
    let spec = json!({ "testnet": "points", "settle": "0s", "faults": faults, "expect": expect });
    lab.experiment(
        &lab.write("points.yaml", &(documents.to_owned() + &document("Experiment", "points", &spec))),
    )
}

/// Makes each fault last 2 s, and begin once the node is back from the previous one.
fn in_turn(mut faults: Value) -> (Value, String) {
    let mut last = String::new();
    for (n, fault) in faults.as_array_mut().expect("a list").iter_mut().enumerate() {
        fault["for"] = json!("2s");
        if n > 0 {
            fault["after"] = json!(last);
            fault["awaits"] = json!("progress");
        }
        last = format!("fault-{n}");
    }
    (faults, last)
}

pub fn the_built_in_chain_survives_a_crash_in_each_phase(lab: &Lab) {
    let nodes = json!([{ "name": "v" }, { "name": "full", "role": "full" }]);
    let testnet = document("Testnet", "points", &json!({ "blockTime": "200ms", "nodes": nodes }));
    let (faults, last) = in_turn(json!([
        { "kill": ["v-0"], "before": { "call": "rename", "path": "*/CURRENT", "phase": "first-start" } },
        { "powerOff": ["v-0"], "before": { "call": "sync", "count": 3 } },
        { "kill": ["full-0"], "before": { "call": "rename", "path": "*/CURRENT", "phase": "join" } },
    ]));
    let (code, outcome) = run(lab, &testnet, &faults, &last);
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    let crashes = outcome.faults.iter().filter(|fault| fault.evidence.contains("crashed before"));
    assert_eq!(crashes.count(), 3, "{:?}", outcome.faults);
}

/// The scenarios with one node that runs `crashing_node.pl`.
pub struct Crashing<'a> {
    pub place: &'a dyn Place,
    /// The interpreter, which on a cluster is in `image`.
    pub perl: &'a str,
    pub image: &'a str,
}

impl Crashing<'_> {
    /// The `defect` may also be `sidecar`, which gives a sound node a sidecar that keeps writing.
    pub fn testnet(&self, defect: &str) -> String {
        let writer = format!("{} -e '{WRITER}'", self.perl);
        let sidecars =
            (defect == "sidecar").then(|| json!({ "name": "app", "image": self.image, "command": writer }));
        let chain = json!({
            "sidecars": Vec::from_iter(sidecars),
            "image": self.image,
            "files": { "node.pl": { "text": include_str!("crashing_node.pl") } },
            "command": format!("{} node.pl {defect}", self.perl),
            "height": "get('/height')",
            "block": { "id": "get('/block/' ~ height)" },
        });
        let testnet =
            json!({ "chain": { "name": "crashing" }, "blockTime": "200ms", "nodes": [{ "name": "v" }] });
        document("Chain", "crashing", &chain) + &document("Testnet", "points", &testnet)
    }

    #[track_caller]
    fn assert_ends(&self, defect: &str, faults: Value, expected: i32, words: &str) -> Outcome {
        let (faults, last) = in_turn(faults);
        let (code, outcome) = run(self.place.lab(), &self.testnet(defect), &faults, &last);
        assert!(code == expected && outcome.words().contains(words), "exit code {code}: {}", outcome.words());
        self.place.nothing_left();
        outcome
    }

    pub fn a_sound_node_survives_the_points_that_reveal_the_defects(&self) {
        let checkpoint = |phase| json!({ "call": "rename", "path": "data/checkpoint", "phase": phase });
        let faults = json!([
            { "kill": ["v-0"], "before": { "call": "write", "path": "data/identity*", "phase": "first-start" } },
            { "kill": ["v-0"], "before": { "call": "write", "path": "data/blocks", "count": 2 } },
            { "powerOff": ["v-0"], "before": checkpoint("shutdown") },
            { "kill": ["v-0"], "before": checkpoint("start") },
        ]);
        let outcome = self.assert_ends("none", faults, exit::PASSED, "Passed");
        let evidence = &outcome.faults.last().expect("a fault").evidence;
        let expected =
            "v-0 crashed before `rename data/checkpoint.new -> data/checkpoint` in its start, after";
        assert!(
            evidence.starts_with(expected) && evidence.contains("`sync data/checkpoint.new`;"),
            "{evidence}"
        );
        assert!(self.place.lab().report("report.html").contains("Crash points"));
    }

    pub fn a_sidecar_has_points_of_its_own(&self) {
        let of_app = |before| json!({ "kill": ["v-0"], "process": "app", "before": before });
        let faults = json!([
            of_app(json!({ "call": "mkdir", "count": 2 })),
            of_app(json!({ "call": "mkdir", "path": "data/end", "phase": "shutdown" })),
            of_app(json!({ "call": "remove", "phase": "start" })),
            { "powerOff": ["v-0"], "before": { "call": "remove" } },
        ]);
        let outcome = self.assert_ends("sidecar", faults, exit::PASSED, "Passed");
        let crashes = outcome.faults.iter().filter(|fault| fault.evidence.contains("by `app`"));
        assert_eq!(crashes.count(), 4, "{:?}", outcome.faults);
    }

    pub fn a_window_of_one_call_is_hit(&self) {
        let before_block = json!([{ "kill": ["v-0"], "before": { "call": "write", "path": "data/blocks" } }]);
        self.assert_ends("height-first", before_block, exit::FAILED, "the store lacks a block");
        let before = json!({ "call": "rename", "path": "*/checkpoint", "phase": "shutdown" });
        let in_shutdown = json!([{ "kill": ["v-0"], "before": before }]);
        self.assert_ends("remove-first", in_shutdown, exit::FAILED, "the checkpoint is missing");
    }

    pub fn a_defect_of_the_first_start_fails_the_run(&self) {
        let faults = json!([{ "kill": ["v-0"], "before": { "call": "write", "phase": "first-start" } }]);
        self.assert_ends("empty-identity", faults, exit::FAILED, "the identity is empty");
    }

    pub fn a_point_that_does_not_come_makes_the_run_invalid(&self) {
        let faults =
            json!([{ "kill": ["v-0"], "before": { "call": "remove", "path": "*/blocks", "within": "1s" } }]);
        self.assert_ends("none", faults, exit::INVALID, "`write data/blocks`");
    }

    pub fn the_points_of_each_phase_are_listed(&self) {
        let lab = self.place.lab();
        let file = lab.write("testnet.yaml", &self.testnet("none"));
        let listed = lab.json(&["crash-points", &file, "--for", "2s"]);
        let phases_of = |path: &str| -> Vec<Value> {
            let points = listed["nodes"][0]["points"].as_array().expect("a list").iter();
            let renames = points.filter(|point| point["call"] == "rename" && point["path"] == path);
            renames.map(|point| point["phase"].clone()).collect()
        };
        assert_eq!(phases_of("data/identity"), ["first-start"], "{listed:#}");
        assert_eq!(
            phases_of("data/checkpoint"),
            ["first-start", "running", "shutdown", "start"],
            "{listed:#}"
        );
        self.place.nothing_left();
    }
}
