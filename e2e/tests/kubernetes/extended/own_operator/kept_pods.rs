//! The operator replaces no pod whose data is on no volume.

use netsplit_e2e::{Lab, exit, until};
use serde_json::{Value, json};

use crate::installed::{Installed, PATIENCE, experiment, testnet};

const OBJECT: &str = "testnet/quickstart";
const POD: &str = "quickstart-validator-0";

fn patch(here: &Installed<'_>, object: &str, spec: &Value) {
    here.namespace.ok(&["patch", object, "--type=merge", &format!("--patch={}", json!({ "spec": spec }))]);
}

fn until_pending(here: &Installed<'_>, change: &str) {
    until(&format!("a change of {change} is pending"), PATIENCE, || {
        here.message(OBJECT, "PodsUpToDate").contains(change)
    });
}

#[test]
fn a_chart_a_label_and_a_further_node_leave_the_only_validator_alone() {
    let here = Installed::own("kept", &[]);
    let spec =
        testnet("quickstart", 1, "").replace("count: 1}", "count: 1}, {name: full, role: full, count: 0}");
    here.namespace.apply(&spec);
    here.wait_for(OBJECT, "condition=Ready");
    here.wait_for(OBJECT, "condition=PodsUpToDate");
    let pod = here.uid(POD);

    // An earlier release created its sets with this strategy.
    let rolling =
        json!({ "updateStrategy": { "type": "RollingUpdate", "rollingUpdate": { "partition": 0 } } });
    here.namespace.ok(&["annotate", OBJECT, "netsplit.dev/paused=true"]);
    here.wait_for(OBJECT, "condition=Paused");
    patch(&here, "statefulset/quickstart-validator", &rolling);
    here.namespace.ok(&["annotate", "pod", POD, "netsplit.dev/behaviour-"]);
    here.helm("upgrade", &["agent.requests.cpu=11m"]);
    here.replace_operator();
    here.namespace.ok(&["annotate", OBJECT, "netsplit.dev/paused-"]);
    until_pending(&here, "container agent");
    patch(&here, OBJECT, &json!({ "labels": { "team": "chain" } }));
    until_pending(&here, "labels");
    here.namespace.apply(&experiment("kept", "settle: 2s\n  expect: [{progress: {within: 1m}}]"));
    let (phase, status) = here.verdict("kept");
    assert_eq!(phase, "Passed", "{status}");

    // The validator would refuse the further node, so the testnet is no longer what its spec says.
    let scaled = Lab::on(here.cluster, &here.namespace.name).run(&["scale", "full=1"]);
    assert!(
        scaled.code == Some(exit::USAGE) && scaled.stderr.contains(&format!("delete pod {POD}")),
        "{scaled:#?}"
    );
    here.wait_for(OBJECT, "condition=Stalled");
    here.namespace.apply(&experiment("refused", "expect: [{agreement: {}}]"));
    let (phase, status) = here.verdict("refused");
    assert!(phase == "Invalid" && status.contains("Experiments are refused"), "{status}");
    assert_eq!(here.uid(POD), pod);

    here.namespace.ok(&["delete", "pod", POD]);
    here.wait_for(OBJECT, "condition=PodsUpToDate");
    here.wait_for(OBJECT, "condition=Ready");
    assert_eq!(here.get(&format!("pod/{POD}"), ".metadata.labels.team"), "chain");
}
