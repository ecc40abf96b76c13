//! Declared chains in pods: where their Chain comes from, how large it can be, and how their processes end.

use std::path::Path;

use netsplit_e2e::{Edit as _, exit, until, with_generous_limits};
use serde_json::json;

use super::mock_chain::{chain, document, testnet, trigger};
use crate::{
    everywhere::{Place as _, litecoin_example},
    namespaced::Namespaced,
};

#[test]
fn a_chain_that_is_only_in_the_cluster_is_used_and_left_alone() {
    let Some(place) = Namespaced::new("applied-chain") else { return };
    let (here, lab) = (&place.here, place.lab());
    let file = lab.write("mock.json", &document("Testnet", &testnet(2)));
    let is_refused = |why: &str| {
        let ended = lab.run(&["validate", &file]);
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains(why), "{ended:#?}");
    };
    is_refused("has no such Chain");
    let mut chain = chain(here);
    chain["ports"] = json!({ "api": 26603 });
    here.namespace.apply(&document("Chain", &chain));
    is_refused("spec.ports.api");
    chain["ports"] = json!({ "api": 26601 });
    here.namespace.apply(&document("Chain", &chain));
    here.namespace.ok(&["label", "chain/mock", "netsplit.dev/made-by=run"]);
    is_refused("temporary copy");
    here.namespace.ok(&["label", "chain/mock", "netsplit.dev/made-by-"]);
    here.wait_for("chain/mock", "condition=Ready");
    let version = here.get("chain/mock", ".metadata.resourceVersion");

    lab.ok(&["validate", &file]);
    let experiment = json!({ "testnet": "mock", "settle": "1s", "expect": [{ "agreement": {} }] });
    let experiment = lab.write("experiment.json", &document("Experiment", &experiment));
    lab.ok(&["run", &experiment, "--dry-run"]);
    lab.passes(&experiment);
    place.nothing_left();
    assert_eq!(here.get("chain/mock", ".metadata.resourceVersion"), version);
}

#[test]
fn a_testnet_without_room_for_its_status_is_refused_until_its_chain_shrinks() {
    let Some(place) = Namespaced::new("oversized") else { return };
    let (here, lab) = (&place.here, place.lab());
    let file = |kib: usize| json!({ "text": "x".repeat(kib << 10) });
    let mut chain = chain(here);
    let mut apply_chain = |kib| {
        chain["files"]["genesis"] = file(kib);
        let path = lab.work().join(lab.write("chain.json", &document("Chain", &chain)));
        here.namespace.ok(&["apply", "--server-side", "-f", &path.display().to_string()]);
    };
    apply_chain(1_020);
    // This client-side apply copies the spec into an annotation.
    let mut testnet = testnet(1);
    testnet["nodes"][0]["files"] = json!({ "accounts": file(240) });
    here.namespace.apply(&document("Testnet", &testnet));
    here.wait_for("testnet/mock", "condition=Accepted=false");
    let why = here.message("testnet/mock", "Accepted");
    assert!(why.contains("too large for Kubernetes"), "{why}");
    assert_eq!(here.namespace.ok(&["get", "statefulsets", "--output=name"]), "");

    // Now the status has room for the Chain, but not for a third copy of the spec.
    apply_chain(900);
    here.wait_for("testnet/mock", "condition=Ready");
    assert_eq!(lab.status("mock").state, "running");
}

#[test]
fn shutdowns_and_exits_in_pods_are_judged_as_on_one_machine() {
    let Some(place) = Namespaced::new("shutdowns") else { return };
    let (here, lab) = (&place.here, place.lab());
    let mut chain = chain(here);
    let sidecar = |name: &str| json!({ "name": name, "command": format!("/perl node.pl {name}") });
    chain["sidecars"] = json!([sidecar("signer"), sidecar("store")]);
    here.namespace.apply(&document("Chain", &chain));
    lab.ok(&["up", "--detach", "-f", &lab.write("mock.json", &document("Testnet", &testnet(2)))]);
    let restart = |node: &str, at: &str| {
        let spec = json!({
            "testnet": "mock",
            "settle": "2s",
            "faults": [{ "at": at, "for": "5s", "restart": [node] }],
            "expect": [{ "recover": { "within": "1m" } }, { "agreement": {} }],
        });
        lab.write("restart.json", &document("Experiment", &spec))
    };
    let assert_has = |text: String, parts: &[&str]| {
        assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
    };

    // The sidecar `store` starts again only if it got a single SIGTERM, and time to finish.
    lab.passes(&restart("v-0", "0s"));

    let (code, outcome) = lab.experiment(&restart("v-1", "0s"));
    assert_eq!(code, exit::FAILED, "{}", outcome.words());
    assert_has(outcome.words(), &["v-1", "101", "panicked at"]);
    // That run ends while the sidecars of v-1 are still shutting down, so the next one has to wait.
    here.namespace.ok(&["delete", "experiment/mock", "--ignore-not-found"]);
    let run = lab.start(&["run", &restart("v-0", "1m"), "--json", "--report", "report"]);
    until("the baseline is over", place.limit(), || {
        here.namespace.ok(&["get", "experiments", "--output=jsonpath={.items[*].status.phase}"]) == "Running"
    });
    trigger(here, "signer");
    let (code, outcome) = run.verdict();
    assert_eq!(code, exit::FAILED, "{}", outcome.words());
    assert_has(outcome.words(), &["v-0", "signer", "(7)", "cannot lock the keystore"]);
    assert_has(lab.report("report.html"), &["signer", "cannot lock the keystore"]);
    assert_has(lab.report("node-logs/v-0.log"), &["cannot lock the keystore", "closing table 40"]);
}

#[test]
fn nodes_are_upgraded_at_their_halt_whether_they_exit_or_not() {
    let Some(place) = Namespaced::new("halts") else { return };
    let image = place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234");
    crate::everywhere::halts::nodes_are_upgraded_at_their_halt_whether_they_exit_or_not(
        &place, "/perl", &image,
    );
}

#[test]
fn implementations_are_compared_and_a_failure_names_them() {
    let Some(place) = Namespaced::new("implementations") else { return };
    let image = place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234");
    crate::everywhere::implementations::implementations_are_compared_and_a_failure_names_them(
        &place, "/perl", &image,
    );
}

#[test]
fn pruned_blocks_are_left_out_and_a_lost_one_fails_the_run() {
    let Some(place) = Namespaced::new("pruning") else { return };
    let image = place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234");
    crate::everywhere::pruning::pruned_blocks_are_left_out_and_a_lost_one_fails_the_run(
        &place, "/perl", &image,
    );
}

#[test]
fn the_status_names_a_node_that_hangs_at_the_start() {
    let Some(place) = Namespaced::new("hang") else { return };
    let here = &place.here;
    let mut chain = chain(here);
    let usual = chain["command"].as_str().expect("the command is a string");
    chain["command"] = json!(format!("{{% if node.index == 1 %}} /perl -e sleep {{% endif %}} {usual}"));
    here.namespace.apply(&document("Chain", &chain));
    here.namespace.apply(&document("Testnet", &testnet(2)));
    let of_hangs = |key: &str| here.get("testnet/mock", &format!(".status.hangs[*].{key}"));
    until("the hang is measured", place.limit(), || of_hangs("starved") == "false");
    assert_eq!(["node", "silent"].map(of_hangs), ["v-1", "true"]);
}

/// Returns a bundled Chain with an added `image`, as a user would copy and edit it.
pub fn with_image(place: &Namespaced<'_>, chain: &str, program: &Path, user: &str) -> String {
    let image = place.here.cluster.image_of(program, user);
    place.lab().ok(&["chain", "show", chain]).edited("\nspec:\n", &format!("\nspec:\n  image: {image}\n"))
}

/// The image contains the program and nothing else, not even a shell.
#[test]
fn a_split_forks_litecoin_and_the_report_draws_it() {
    let Some(place) = Namespaced::new("litecoin") else { return };
    let lab = place.lab();
    let example = lab.write("litecoin.yaml", &with_generous_limits(&litecoin_example()));
    let refused = lab.run(&["run", &example]);
    assert!(
        refused.code == Some(exit::USAGE) && refused.stderr.contains("pods need `image`"),
        "{refused:#?}"
    );

    // The `litecoind` on Debian's PATH is only a script.
    let program = Path::new("/usr/lib/litecoin/litecoind");
    lab.write("chain.yaml", &with_image(&place, "litecoin", program, "1234:1234"));
    lab.passes(&example);
    assert!(lab.report("report.html").contains("a fork after block"));
    place.nothing_left();
    assert_eq!(place.here.namespace.ok(&["get", "chains.netsplit.dev", "--output=name"]), "");
}
