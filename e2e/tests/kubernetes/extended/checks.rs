//! Custom checks on a cluster, where logs come through the API server and scripts run in pods.

use std::path::Path;

use netsplit_e2e::until_some;

use crate::{
    everywhere::{Place as _, checks},
    installed::experiment,
    namespaced::Namespaced,
};

/// A script that queries a node with nothing but a shell.
const ASK: &str = r#"exec 3<>/dev/tcp/${NETSPLIT_METRICS_VALIDATOR_0/://}; printf \"GET /ready HTTP/1.0\\r\\n\\r\\n\" >&3; read -r line <&3; echo $(echo $line)"#;
/// A script that blocks forever, by reading from a pipe that it keeps open itself.
const WAIT: &str = "read -r <> <(:)";

#[test]
fn each_check_gets_its_result() {
    let Some(place) = Namespaced::new("checks") else { return };
    let image = place.here.cluster.image_of(Path::new("/bin/bash"), "1234:1234");
    let script = |words: &str| format!("image: {image}, run: \"/bash -c '{words}'\"");
    let asks = format!("script: {{{}, at: 1s}}", script(ASK));
    let fails = format!("script: {{{}}}", script("echo why >&2; exit 7"));
    let cannot_start = format!("script: {{image: {image}, run: /none}}");
    let scripts = [
        [&asks, "Passed", "HTTP/1.0 200"],
        [&fails, "Failed", "code 7: why"],
        [&cannot_start, "Invalid", "StartError"],
    ];
    checks::each_check_gets_its_result(
        &place,
        &script(&format!("echo load for $NETSPLIT_TESTNET; {WAIT}")),
        &scripts,
    );
    assert!(place.lab().report("report.html").contains("load for checks"));
    place.here.namespace.ok(&[
        "wait",
        "--for=delete",
        "pods",
        "--selector=app.kubernetes.io/name=netsplit-script",
        "--timeout=30s",
    ]);
}

#[test]
fn a_scripts_pod_has_the_testnets_labels_annotations_and_priority_class() {
    let Some(place) = Namespaced::new("script-pod") else { return };
    let namespace = &place.here.namespace;
    let image = place.here.cluster.image_of(Path::new("/bin/bash"), "1234:1234");
    namespace.apply(
        "apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: e2e-scripts}
value: 0
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: quickstart}
spec:
  consensus: {bft: {blockTime: 200ms}}
  labels: {team: all}
  annotations: {note: all}
  priorityClassName: e2e-scripts
  resources: {requests: {memory: 77Mi}}
  topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
  nodes: [{name: v, role: validator, labels: {team: group}}]
",
    );
    let script = format!("image: {image}, run: \"/bash -c '{WAIT}'\", at: 5s");
    namespace.apply(&experiment("waits", &format!("expect: [{{script: {{{script}}}}}]")));
    let pod = until_some("the script has a pod", place.limit(), || {
        let pods = namespace.ok(&[
            "get",
            "pods",
            "--selector=app.kubernetes.io/name=netsplit-script",
            "--output=json",
        ]);
        serde_json::from_str::<serde_json::Value>(&pods).unwrap()["items"].get(0).cloned()
    });
    assert_eq!(pod["metadata"]["labels"]["team"], "all");
    assert_eq!(pod["metadata"]["annotations"]["note"], "all");
    assert_eq!(pod["spec"]["priorityClassName"], "e2e-scripts");
    assert!(pod["spec"]["topologySpreadConstraints"].is_null(), "{pod}");
    assert_ne!(pod["spec"]["containers"][0]["resources"]["requests"]["memory"], "77Mi");
    namespace.ok(&["delete", "experiment/waits", "testnet/quickstart", "priorityclass/e2e-scripts"]);
    place.here.nothing_is_left();
}
