//! Declared chains that run in their container images on this machine.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod extended;

use std::{path::Path, time::UNIX_EPOCH};

use netsplit_e2e::{Lab, document};
use serde_json::{Value, json};

const PERL: &str = "/usr/bin/perl";

/// Returns the spec of a Chain whose node makes one block a second. `perl` is the interpreter's name in `image`.
fn chain(perl: &str, image: &str) -> Value {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    json!({
        "image": image,
        "files": { "node.pl": { "text": include_str!("../kubernetes/extended/mock_node.pl") } },
        "command": format!("{perl} node.pl node {{{{ node.name }}}} {now}"),
        "version": "'v' ~ get('/version')",
        "height": "get('/')",
        "block": { "get": "get('/block')", "id": "'block-' ~ (height + it)" },
    })
}

/// Returns the Chain and the testnet `boxed`, whose only node is `v-0`.
fn testnet(chain: &Value) -> String {
    let testnet = json!({ "chain": { "name": "boxed" }, "blockTime": "1s", "nodes": [{ "name": "v" }] });
    document("Chain", "boxed", chain) + &document("Testnet", "boxed", &testnet)
}

/// Returns an experiment that expects the testnet `boxed` to recover from a fault. `script` runs in its node.
fn experiment(fault: &Value, script: Option<&str>) -> String {
    let mut expect = vec![json!({ "recover": { "within": "1m" } })];
    expect.extend(script.map(|run| json!({ "script": { "in": ["v"], "run": run } })));
    let spec = json!({ "testnet": "boxed", "settle": "0s", "faults": [fault], "expect": expect });
    document("Experiment", "boxed", &spec)
}

fn kill() -> Value {
    json!({ "at": "0s", "for": "1s", "kill": ["v"] })
}

/// Returns `report.json` of the lab's last experiment.
fn report(lab: &Lab) -> Value {
    lab.report("report.json").parse().unwrap()
}

/// Returns what a result says about the processes that ran in this image.
fn software_in<'a>(result: &'a Value, image: &str) -> &'a Value {
    let mut software = result["software"].as_array().unwrap().iter();
    software.find(|ran| ran["image"] == image).unwrap_or_else(|| panic!("nothing ran in {image}: {result:#}"))
}

/// This machine has neither program, so the testnet uses its images without being told to.
#[test]
fn the_ceremony_the_node_its_sidecar_and_a_script_run_in_their_images() {
    let lab = Lab::new().with_images();
    let images = ["localhost/node:v1", "localhost/signer:v1"];
    lab.load_image(images[0], &[(Path::new(PERL), "node-perl".to_owned())], "1234:1234");
    lab.load_image(images[1], &[(Path::new(PERL), "signer-perl".to_owned())], "77:77");
    let mut chain = chain("node-perl", images[0]);
    chain["setup"] = json!({ "commands": [{ "each": "node-perl -e 'open F, q(>genesis) or die'" }] });
    chain["init"] = json!(["node-perl -e 'open F, q(>made) or die'"]);
    chain["sidecars"] = json!([{
        "name": "signer",
        "image": images[1],
        "init": ["signer-perl -e 'mkdir $_ or die for qw(data/keys /tmp/sockets)'"],
        "command": "signer-perl node.pl signer",
    }]);
    let list = "node-perl -le 'print join q(+), grep -e, qw(genesis made data/keys /tmp/sockets /signer-perl /usr/bin /node-perl)'";
    let outcome = lab.passes(&lab.write("boxed.yaml", &(testnet(&chain) + &experiment(&kill(), Some(list)))));
    assert!(
        outcome.words().contains("in v-0: genesis+made+data/keys+/tmp/sockets+/node-perl"),
        "{}",
        outcome.words()
    );

    let report = report(&lab);
    let digests = images.map(|image| software_in(&report, image)["digest"].as_str().unwrap());
    assert!(digests.iter().all(|digest| digest.starts_with("sha256:")), "{digests:?}");
    assert_ne!(digests[0], digests[1]);
    lab.assert_nothing_left();
}
