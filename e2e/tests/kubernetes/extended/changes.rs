//! Scales a running testnet up and down.

use netsplit_e2e::{Edit as _, Lab, until};

use crate::installed::{Installed, PATIENCE, quickstart};

/// Waits until no pod with an old template is left, and each group has its number of ready pods from
/// `counts`.
fn until_rolled(here: &Installed<'_>, testnet: &str, counts: &[u32]) {
    let set = "{.spec.updateStrategy.rollingUpdate.partition}/{.status.currentRevision}/{.status.updateRevision}/\
               {.status.observedGeneration}/{.metadata.generation}/{.status.readyReplicas} ";
    let output = format!("--output=jsonpath={{range .items[*]}}{set}{{end}}");
    let selector = format!("--selector=netsplit.dev/testnet={testnet}");
    until("every pod is of the new template", 2 * PATIENCE, || {
        let sets =
            here.namespace.ok(&["get", "statefulsets", &selector, "--sort-by=.metadata.name", &output]);
        let sets: Vec<Vec<&str>> = sets.split_whitespace().map(|set| set.split('/').collect()).collect();
        sets.len() == counts.len()
            && sets.iter().zip(counts).all(|(set, count)| {
                set[0] == "0" && set[1] == set[2] && set[3] == set[4] && set[5] == count.to_string()
            })
    });
}

/// When several edits are made at once, none is lost and the last one wins. Each edit changes the nodes' list
/// of peers, so their pods, which have volumes, are replaced one after another.
#[test]
fn a_running_testnet_can_be_scaled_up_and_down() {
    let here = Installed::shared("scaled");
    let nodes = ["validator-0", "validator-1", "validator-2", "validator-3", "full-0", "full-1", "full-2"];
    let _volumes = here.cluster.volumes(&here.namespace.name, "quickstart", &nodes);
    here.namespace.apply(&quickstart().edited("  blockTime:", "  storage: 64Mi\n  blockTime:"));
    here.wait_for("testnet/quickstart", "condition=Ready");
    let scale = |count: u32| {
        let patch =
            format!("--patch=[{{\"op\":\"replace\",\"path\":\"/spec/nodes/1/count\",\"value\":{count}}}]");
        let mut kubectl = here.namespace.kubectl(&["patch", "testnet/quickstart", "--type=json"]);
        kubectl.arg(patch);
        kubectl
    };
    let at_once: Vec<_> =
        (4..=9).map(|count| scale(count).spawn().expect("kubectl can be started")).collect();
    for mut child in at_once {
        assert!(child.wait().expect("a child can be waited for").success());
    }
    here.cluster.ok(scale(3));
    until_rolled(&here, "quickstart", &[3, 4]);
    let generation = here.get("testnet/quickstart", ".metadata.generation");
    assert_eq!(here.get("testnet/quickstart", ".status.observedGeneration"), generation);
    here.wait_for("testnet/quickstart", "jsonpath={.status.ready}=7");
    here.assert_chain_makes_progress("more");

    let lab = Lab::on(here.cluster, &here.namespace.name);
    let mut followed = lab.start(&["logs", "validator-0", "-n", "1", "-f"]);
    followed.wait_for("\n", PATIENCE);
    here.cluster.ok(scale(1));
    // The experiment waits for the new pods.
    here.assert_chain_makes_progress("fewer");
    until_rolled(&here, "quickstart", &[1, 4]);
    here.wait_for("testnet/quickstart", "jsonpath={.status.ready}=5");
    followed.wait_for("node starts", PATIENCE);

    // The number of validators cannot change, because the genesis names them.
    let path = "--patch=[{\"op\":\"replace\",\"path\":\"/spec/nodes/0/count\",\"value\":5}]";
    let refused = here.namespace.kubectl(&["patch", "testnet/quickstart", "--type=json", path]).output();
    let said = String::from_utf8_lossy(&refused.expect("kubectl can be started").stderr).into_owned();
    assert!(
        said.contains(
            "validators cannot be changed, since the chain's genesis names them: make another testnet"
        ),
        "{said}"
    );
}
