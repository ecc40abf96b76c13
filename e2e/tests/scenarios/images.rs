//! Declared chains that run in their container images on this machine.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod extended;

use std::{fs, net::TcpListener, path::Path, time::UNIX_EPOCH};

use netsplit_e2e::{Edit as _, Ended, Lab, document, exit};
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

#[track_caller]
fn assert_refused(ended: &Ended, parts: &[&str]) {
    let is_explained = parts.iter().all(|part| ended.stderr.contains(part));
    assert!(ended.code == Some(exit::USAGE) && is_explained, "{parts:?}: {ended:#?}");
}

/// This machine has the node's program too.
#[test]
fn a_testnet_keeps_its_image_and_layer_and_is_refused_once_it_is_outdated() {
    const IMAGE: &str = "localhost/node:v1";
    let lab = Lab::new().with_images();
    let build = |user| lab.load_image(IMAGE, &[(Path::new(PERL), "perl".to_owned())], user);
    build("1:1");
    let text = testnet(&chain("perl", IMAGE));
    let file = lab.write("boxed.yaml", &text);
    let run = lab.write("kill.yaml", &experiment(&kill(), None));
    lab.ok(&["up", "-f", &file, "--detach"]);
    let before = lab.status("boxed");
    let node = before.node("v-0");
    assert_eq!(node.image, IMAGE);
    lab.ok(&["exec", "v-0", "--", "perl", "-e", "mkdir q(/wallet) or die"]);

    lab.write("boxed.yaml", &text.edited(r#"{"name":"v"}"#, r#"{"name":"v","env":{"LOG":"debug"}}"#));
    for options in [&[][..], &["-f", &file], &[&file]] {
        assert_refused(&lab.run(&[&["run", &run], options].concat()), &["differs from", "nodes.v.env.LOG"]);
    }
    lab.ok(&["up", "-f", &file, "--detach"]);
    build("2:2");
    assert_refused(&lab.run(&["run", &run]), &["still has the old one"]);

    lab.ok(&["stop", "boxed"]);
    assert_refused(&lab.run(&["images", "remove", &node.digest]), &["testnet `boxed`"]);
    // If this fails, a testnet of another scenario holds the port.
    let _holder = TcpListener::bind(&node.api);
    let started = lab.run(&["start", "boxed"]);
    let port = node.api.rsplit(':').next().unwrap();
    assert!(
        started.code == Some(0) && started.stderr.contains(&format!("port {port} is in use")),
        "{started:#?}"
    );
    lab.ok(&["exec", "v-0", "--", "perl", "-e", "-d q(/wallet) or die"]);
    lab.ok(&["down"]);
    lab.ok(&["images", "remove", &node.digest]);
    lab.assert_nothing_left();
}

#[test]
fn a_run_that_does_not_pass_leaves_a_report_without_being_asked() {
    let lab = Lab::new();
    let mut chain = chain("perl", "unused");
    chain["command"] = json!("perl -e 'die q(out of luck)'");
    let file = lab.write("boxed.yaml", &(testnet(&chain) + &experiment(&kill(), None)));
    for (options, place) in [(&[][..], "/report"), (&["--repeat", "2"], "/experiments/0/runs/1/report")] {
        let ended = lab.run(&[&["run", &file, "--json"], options].concat());
        let printed: Value = ended.stdout.parse().unwrap_or_else(|_| panic!("{ended:#?}"));
        let folder = printed.pointer(place).and_then(Value::as_str).unwrap_or_else(|| panic!("{ended:#?}"));
        assert!(Path::new(folder).starts_with(lab.state()) && ended.stderr.contains(folder), "{ended:#?}");
        assert!(fs::read_to_string(format!("{folder}/node-logs/v-0.log")).unwrap().contains("out of luck"));
    }
    assert!(!lab.ok(&["list"]).contains("_reports"));
    lab.assert_nothing_left();
}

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
