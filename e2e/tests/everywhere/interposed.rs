//! The faults that need a seccomp listener: power loss, and the disk and clock of a declared chain.

use netsplit_e2e::{Lab, Outcome, document, exit, kill};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::Place;

/// Returns an experiment on the testnet `power`.
fn experiment(faults: &Value, expect: &Value) -> String {
    let spec = json!({ "testnet": "power", "settle": "0s", "faults": faults, "expect": expect });
    document("Experiment", "power", &spec)
}

/// Returns the expectations of a chain that loses nothing.
pub fn survival() -> Value {
    json!([{ "recover": { "within": "1m" } }, { "durability": {} }])
}

fn assert_verdict((code, outcome): &(i32, Outcome), expected: i32, words: &str) {
    assert!(*code == expected && outcome.words().contains(words), "exit code {code}: {}", outcome.words());
}

/// `prepare` receives the file with the testnet and the experiment, and may start the testnet before the run.
pub fn the_built_in_chain_survives_a_power_loss_of_all_nodes(lab: &Lab, prepare: impl FnOnce(&str)) {
    let testnet = json!({
        "blockTime": "200ms",
        "nodes": [{ "name": "v", "count": 2 }, { "name": "light", "role": "light" }],
        "load": { "transfersPerSecond": 10 },
        "interpose": { "disk": true },
    });
    // By then, the light node has saved a header.
    let faults = json!([{ "at": "2s", "for": "3s", "powerOff": ["v", "light"] }]);
    let expect = json!([
        { "recover": { "within": "1m" } },
        { "agreement": {} },
        { "durability": {} },
        { "log": { "never": "signed twice|damaged" } },
    ]);
    let both = document("Testnet", "power", &testnet) + &experiment(&faults, &expect);
    let file = lab.write("power.yaml", &both);
    prepare(&file);
    let losses = lab.passes(&file).power_losses;
    assert_eq!(losses.len(), 3, "{losses:?}");
    // A validator syncs its write-ahead log for each block, but its database only now and then.
    let mut lost = losses.iter().flat_map(|loss| &loss.lost);
    let file = lost.find(|file| file.path.contains("db/") && file.bytes > 0);
    assert!(file.is_some_and(|file| lab.report("report.html").contains(&file.path)), "{losses:?}");
}

/// The scenarios with one node that runs `storing_node.pl`.
pub struct Storing<'a> {
    pub place: &'a dyn Place,
    /// The interpreter, which on a cluster is in `image`.
    pub perl: &'a str,
    pub image: &'a str,
}

impl Storing<'_> {
    pub fn chain(&self, defect: &str) -> Value {
        json!({
            "image": self.image,
            "files": { "node.pl": { "text": include_str!("storing_node.pl") } },
            "command": format!("{} node.pl {defect}", self.perl),
            "height": "get('/height')",
            "block": { "get": "get('/block/' ~ height)", "id": "it", "transactions": "[it]" },
            "send": "get('/add/' ~ unique)",
            "sendIsFinal": true,
        })
    }

    pub fn up(&self, chain: &Value, interpose: &Value) {
        self.up_with_load(chain, interpose, 10);
    }

    /// Starts the testnet. Each transaction of its load becomes a block.
    fn up_with_load(&self, chain: &Value, interpose: &Value, rate: u32) {
        let testnet = json!({
            "chain": { "name": "storing" },
            "blockTime": "200ms",
            "nodes": [{ "name": "v" }],
            "load": { "transfersPerSecond": rate },
            "interpose": interpose,
        });
        let both = document("Chain", "storing", chain) + &document("Testnet", "power", &testnet);
        let lab = self.place.lab();
        lab.ok(&["up", "-f", &lab.write("testnet.yaml", &both), "--detach"]);
    }

    pub fn down(&self) {
        self.place.lab().ok(&["down", "power"]);
        self.place.nothing_left();
    }

    pub fn write(&self, faults: &Value, expect: &Value) -> String {
        self.place.lab().write("experiment.yaml", &experiment(faults, expect))
    }

    fn crash(&self, kind: &str, expect: &Value) -> (i32, Outcome) {
        self.place.lab().experiment(&self.write(&json!([{ "at": "1s", "for": "2s", kind: ["v"] }]), expect))
    }

    pub fn a_node_that_syncs_survives_power_losses(&self) {
        let lab = self.place.lab();
        self.up(&self.chain("none"), &json!({ "disk": true }));
        assert_verdict(&self.crash("powerOff", &survival()), exit::PASSED, "durability: Passed");

        let height = lab.status("power").top();
        lab.ok(&["power-off", "v-0", "--torn"]);
        lab.ok(&["heal"]);
        lab.above("power", height, self.place.limit());

        let clock = json!([{ "at": "1s", "for": "1s", "clock": ["v"], "offset": "1h" }]);
        let ended = lab.run(&["run", &self.write(&clock, &survival())]);
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains("interpose.clock"), "{ended:#?}");
        self.down();
    }

    /// Asserts that the defect passes a kill, and fails a power loss with `words` because it loses `file`.
    fn assert_revealed(&self, defect: &str, file: &str, words: &str) {
        // At this rate, several transactions arrive while syncs are blocked.
        self.up_with_load(&self.chain(defect), &json!({ "disk": true }), 40);
        assert_verdict(&self.crash("kill", &survival()), exit::PASSED, "durability: Passed");
        let verdict = self.crash("powerOff", &survival());
        assert_verdict(&verdict, exit::FAILED, words);
        let lost = &verdict.1.power_losses[0].lost;
        assert!(lost.iter().any(|lost| lost.path.ends_with(file) && lost.bytes > 0), "{lost:?}");
        self.down();
    }

    pub fn only_a_power_loss_reveals_a_missing_sync(&self) {
        self.assert_revealed("missing-sync", "blocks", "was final");
    }

    pub fn only_a_power_loss_reveals_an_unsynced_file_behind_a_rename(&self) {
        self.assert_revealed("unsynced-rename", "settings", "the settings are empty");
    }

    pub fn only_a_power_loss_reveals_an_answer_before_the_sync(&self) {
        self.assert_revealed("early-answer", "blocks", "durability: Failed");
    }

    pub fn a_declared_loss_passes_unless_it_is_the_whole_chain(&self) {
        for (defect, code, words) in [
            ("rare-sync", exit::PASSED, "`losesRecentBlocks` excuses"),
            ("missing-sync", exit::INVALID, "leave one node running"),
        ] {
            let mut chain = self.chain(defect);
            chain["sendIsFinal"] = json!(false);
            chain["losesRecentBlocks"] = json!(true);
            chain["maxLostBlocks"] = json!(100_000);
            self.up(&chain, &json!({ "disk": true }));
            assert_verdict(&self.crash("powerOff", &json!([{ "recover": { "within": "1m" } }])), code, words);
            self.down();
        }
    }

    pub fn a_node_may_exit_on_a_failing_disk_and_then_catches_up(&self) {
        let lab = self.place.lab();
        self.up(&self.chain("none"), &json!({ "disk": true }));
        for (field, value, line) in [
            ("full", json!(true), "cannot write: No space left on device"),
            ("errors", json!("syncs"), "cannot sync: Input/output error"),
            ("errors", json!("writes"), "cannot write: Input/output error"),
        ] {
            let faults = json!([{ "at": "1s", "for": "1s", "disk": ["v"], field: value }]);
            let outcome = lab.passes(&self.write(&faults, &survival()));
            assert!(outcome.faults[0].evidence.contains("for data/blocks"), "{:?}", outcome.faults);
            let reasons = outcome.verdict.reasons.concat();
            assert!(reasons.contains("v-0 exited under a disk fault"), "{reasons}");
            let log = lab.ok(&["logs", "v-0"]);
            assert!(log.contains(line), "{line}: {log}");
        }
        // The node has read the block of the failed sync from the page cache, and has never written it again.
        let verdict = self.crash("powerOff", &survival());
        assert_verdict(&verdict, exit::FAILED, "a block is damaged");
        let loss = &verdict.1.faults[0].evidence;
        assert!(loss.contains("a failed sync of data/blocks"), "{loss}");
        self.down();
    }

    pub fn the_clock_of_a_node_and_its_child_is_shifted_while_its_disk_is_slow(&self) {
        self.up(&self.chain("none"), &json!({ "disk": true, "clock": true }));
        let faults = json!([
            { "at": "1s", "for": "2s", "disk": ["v"], "delay": "10ms" },
            { "name": "ahead", "at": "1s", "for": "2s", "clock": ["v"], "offset": "1h" },
            { "name": "behind", "after": "ahead", "for": "2s", "clock": ["v"], "offset": "-1h" },
        ]);
        let seen = |hours: &str, fault: &str| {
            let line = format!("node {hours} h, child {hours} h");
            json!({ "log": { "seen": line, "within": "1m", "after": fault } })
        };
        let expect = json!([seen("[+]1", "ahead"), seen("-1", "behind"), seen("[+]0", "behind")]);
        let outcome = self.place.lab().passes(&self.write(&faults, &expect));
        assert!(
            outcome.faults.iter().any(|fault| fault.evidence.contains("delayed")),
            "{:?}",
            outcome.faults
        );
        self.down();
    }

    /// Sends a signal to the node's listener, whose process id `listener` returns.
    pub fn a_lost_listener_makes_the_run_invalid(&self, signal: Signal, listener: impl FnOnce() -> i32) {
        self.up(&self.chain("none"), &json!({ "disk": true }));
        let listener = listener();
        let faults = json!([{ "name": "slow", "at": "1s", "for": "3s", "disk": ["v"], "delay": "10ms" }]);
        // The node misses this limit before a stopped listener counts as lost.
        let file = self.write(&faults, &json!([{ "recover": { "within": "1s" } }]));
        let mut run = self.place.lab().start(&["run", &file, "--json"]);
        run.wait_for("slow proven", self.place.limit());
        kill(listener, signal);
        assert_verdict(&run.verdict(), exit::INVALID, "listener");
        self.down();
    }
}
