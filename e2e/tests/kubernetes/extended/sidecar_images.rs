//! Sidecars that have their own images, and therefore their own containers.

use std::path::Path;

use netsplit_e2e::{exit, until};
use serde_json::{Value, json};

use super::mock_chain::{chain, document, testnet, trigger};
use crate::{everywhere::Place as _, namespaced::Namespaced};

const IMAGE: &str = "localhost/signer:test";
/// Prints the kernel's state of each process of the sidecar.
const STATES: &str = r"for (1 .. $$) { open(F, qq(/proc/$_/stat)) and <F> =~ /\(signer\) (.)/ and print $1 }";

#[test]
fn faults_exits_and_logs_reach_a_sidecar_in_its_own_container() {
    let Some(place) = Namespaced::new("sidecar-images") else { return };
    let here = &place.here;
    let lab = place.lab();
    // Only this image has the program, and its user differs from that of the node's image.
    here.cluster.load_image(IMAGE, &[(Path::new("/usr/bin/perl"), "signer".to_owned())], "77:77");
    let mut chain = chain(here);
    chain["sidecars"] = json!([{
        "name": "signer",
        "image": IMAGE,
        "init": ["signer -le 'mkdir q(data/keys) or die; print q(made the keys)'"],
        "command": "signer node.pl signer",
    }]);
    here.namespace.apply(&document("Chain", &chain));
    lab.ok(&["up", "--detach", "-f", &lab.write("mock.json", &document("Testnet", &testnet(2)))]);
    assert!(lab.ok(&["logs", "v-0"]).contains("made the keys"));

    let states = || here.namespace.ok(&["exec", "mock-v-0", "--", "/perl", "-e", STATES]);
    for (fault, state) in [("pause", "T"), ("kill", "")] {
        lab.ok(&[fault, "v-0"]);
        assert_eq!(states(), state, "{fault}");
        lab.ok(&["heal"]);
        until("the sidecar runs again", place.limit(), || states() == "S");
    }

    let experiment = |faults: Value| {
        let expect = json!([{ "recover": { "within": "1m" } }]);
        let spec = json!({ "testnet": "mock", "settle": "2s", "faults": faults, "expect": expect });
        lab.write("faults.json", &document("Experiment", &spec))
    };
    lab.passes(&experiment(json!([
        { "at": "0s", "for": "2s", "pause": ["v-0"], "process": "signer" },
        { "at": "4s", "for": "2s", "kill": ["v-0"], "process": "signer" },
        { "at": "8s", "for": "2s", "restart": ["v-0"], "process": "signer" },
        { "at": "12s", "for": "2s", "restart": ["v-0"] },
    ])));
    assert_eq!(here.get("pod/mock-v-0", ".status.containerStatuses[*].restartCount"), "0 0");

    here.namespace.ok(&["delete", "experiment/mock", "--ignore-not-found"]);
    let file = experiment(json!([{ "at": "1m", "for": "2s", "pause": ["v-1"] }]));
    let run = lab.start(&["run", &file, "--json"]);
    until("the baseline is over", place.limit(), || {
        here.namespace.ok(&["get", "experiments", "--output=jsonpath={.items[*].status.phase}"]) == "Running"
    });
    trigger(here, "signer");
    let (code, outcome) = run.verdict();
    let words = outcome.words();
    assert_eq!(code, exit::FAILED, "{words}");
    assert!(["signer", "(7)", "cannot lock the keystore"].iter().all(|part| words.contains(part)), "{words}");
}
