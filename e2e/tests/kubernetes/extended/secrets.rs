//! Secrets reach the nodes, and no object that the role `view` can read.

use netsplit_e2e::{document as named, exit, until};
use serde_json::json;

use crate::{
    everywhere::Place as _,
    extended::mock_chain::{chain, document, testnet},
    installed::{Installed, PATIENCE},
    namespaced::Namespaced,
};

/// The kinds that the role `view` can read.
const VISIBLE: &str = "chains,testnets,experiments,configmaps,statefulsets,controllerrevisions,pods,events";

fn file(here: &Installed<'_>, path: &str) -> String {
    let program = format!("open(my $file, '<', '/netsplit/{path}') or die $!; print <$file>");
    here.namespace.ok(&["exec", "mock-v-0", "--container=node", "--", "/perl", "-e", &program])
}

fn variables(here: &Installed<'_>, pod: &str, program: &str) -> String {
    std::fs::read_to_string(format!("/proc/{}/environ", here.process(pod, program))).expect("the node runs")
}

fn assert_hidden(here: &Installed<'_>) {
    let visible = here.namespace.ok(&["get", VISIBLE, "--output=json"]);
    assert!(!visible.contains("hidden-"), "{visible}");
}

#[test]
fn the_command_line_moves_secrets_out_of_objects_and_still_compares_them() {
    let Some(place) = Namespaced::new("secrets") else { return };
    let (here, lab) = (&place.here, place.lab());
    let mut chain = chain(here);
    chain["auth"] = "me:hidden-auth".into();
    chain["files"]["key"] = json!({ "from": "key.txt", "secret": true });
    let mut testnet = testnet(1);
    testnet["nodes"][0]["env"] = json!({ "API_TOKEN": "hidden-token" });
    testnet["nodes"][0]["files"] = json!({ "own": { "template": "hidden-{{ node.name }}", "secret": true } });
    let fault = json!({ "at": "0s", "upgrade": ["v"], "to": { "env": { "NEXT_TOKEN": "hidden-next" } } });
    let expect = json!([{ "recover": { "within": "1m" } }]);
    let experiment = json!({ "testnet": "mock", "settle": "0s", "faults": [fault], "expect": expect });
    let all = [document("Chain", &chain), document("Testnet", &testnet), document("Experiment", &experiment)];
    let path = lab.write("mock.yaml", &all.concat());
    lab.write("key.txt", "hidden-key");
    lab.ok(&["up", "-f", &path, "--detach"]);
    assert_eq!(["key", "own"].map(|path| file(here, path)), ["hidden-key", "hidden-v-0"]);
    lab.passes(&path);
    let variables = variables(here, "mock-v-0", "perl");
    assert!(variables.contains("=hidden-token") && variables.contains("=hidden-next"), "{variables}");
    assert_hidden(here);

    testnet["links"] = json!({ "latency": "200ms" });
    lab.ok(&[
        "up",
        "-f",
        &lab.write("mock.yaml", &(all[0].clone() + &document("Testnet", &testnet))),
        "--detach",
    ]);
    assert_eq!(here.message("testnet/mock", "PodsUpToDate"), "no change is held back from a pod");
    lab.write("key.txt", "hidden-other");
    let refused = lab.run(&["up", "-f", &path, "--detach"]);
    assert!(refused.code == Some(exit::USAGE) && refused.stderr.contains("another Chain"), "{refused:#?}");

    lab.ok(&["down"]);
    until("the Secrets are deleted with their objects", PATIENCE, || {
        here.namespace
            .ok(&["get", "secrets", "--selector=netsplit.dev/secret-source", "--output=name"])
            .is_empty()
    });
}

#[test]
fn a_file_and_a_variable_come_from_a_labelled_secret() {
    let Some(place) = Namespaced::new("own-secret") else { return };
    let here = &place.here;
    here.namespace.ok(&["create", "secret", "generic", "mine", "--from-literal=key=hidden-key"]);
    let group = json!({
        "name": "v", "count": 2, "env": { "COLOUR": "secret://mine/key" }, "files": { "key": { "from": "secret://mine/key" } },
    });
    here.namespace.apply(&named("Testnet", "net", &json!({ "blockTime": "500ms", "nodes": [group] })));
    until("the label is asked for", PATIENCE, || {
        here.message("testnet/net", "Ready").contains("label secret mine netsplit.dev/secret-source=true")
    });
    here.namespace.ok(&["label", "secret", "mine", "netsplit.dev/secret-source=true"]);
    here.wait_for("testnet/net", "condition=Ready");
    assert!(variables(here, "net-v-0", "netsplit-node").contains("COLOUR=hidden-key"));
    let path = format!("/proc/{}/root/netsplit/key", here.process("net-v-0", "netsplit-node"));
    assert_eq!(std::fs::read_to_string(path).expect("the node has the file"), "hidden-key");
    assert_hidden(here);
}

#[test]
fn the_status_has_no_secret_of_a_chain_that_a_user_applied() {
    let Some(place) = Namespaced::with_own_operator("applied-secret", &[]) else { return };
    let here = &place.here;
    let mut chain = chain(here);
    chain["files"]["key"] = json!({ "text": "hidden-key", "secret": true });
    here.namespace.apply(&(document("Chain", &chain) + &document("Testnet", &testnet(1))));
    here.wait_for("testnet/mock", "condition=Ready");
    here.wait_for("testnet/mock", "condition=ChainUpToDate");
    here.namespace.ok(&["delete", "chain/mock"]);
    assert_hidden(here);

    // The next operator has only the status and the Secret.
    here.replace_operator();
    here.namespace.ok(&["delete", "secret/mock-v"]);
    until("the node's files are built again", PATIENCE, || {
        !here.namespace.ok(&["get", "secret/mock-v", "--ignore-not-found"]).is_empty()
    });
    here.namespace.ok(&["delete", "pod/mock-v-0"]);
    until("there is a new pod", PATIENCE, || here.uid("mock-v-0").is_some());
    here.wait_for("pod/mock-v-0", "condition=Ready");
    assert_eq!(file(here, "key"), "hidden-key");
}
