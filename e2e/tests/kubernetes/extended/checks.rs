//! Custom checks on a cluster, where logs come through the API server and scripts run in pods.

use std::path::Path;

use crate::{
    everywhere::{Place as _, checks},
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
