//! Named ports and HTTPS in pods.

use std::path::Path;

use serde_json::json;

use super::mock_chain::{chain, document, testnet};
use crate::{
    everywhere::{Place as _, ports},
    namespaced::Namespaced,
};

#[test]
fn a_named_port_is_called_and_listed_in_the_pod() {
    let Some(place) = Namespaced::new("named-ports") else { return };
    let image = place.here.cluster.image_of(Path::new("/usr/bin/perl"), "1234:1234");
    ports::calls_checks_and_scripts_know_a_named_port(&place, "/perl", &image);
    let of_pod = |path| place.here.get("pod/ports-v-0", path);
    assert_eq!(of_pod(".spec.containers[0].ports[?(@.containerPort==9596)].name"), "named-0");
    assert_eq!(of_pod(r".metadata.annotations.netsplit\.dev/named-0-metrics-path"), "/stats");
}

#[test]
fn the_operator_and_chain_check_call_a_named_port_over_https() {
    let Some(place) = Namespaced::new("https") else { return };
    let mut chain = chain(&place.here);
    chain["ports"] = json!({ "named": { "secure": { "port": 8443 } } });
    chain["tls"] = json!({ "certificate": "tls.crt", "key": "tls.key", "ports": ["secure"] });
    chain["files"]["zero"] = json!({ "text": "HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\n0" });
    chain["sidecars"] = json!([{
        "name": "server",
        "image": place.here.cluster.image_of(Path::new("/usr/bin/openssl"), "1234:1234"),
        "command": "openssl s_server -quiet -HTTP -accept 0.0.0.0:8443 -cert tls.crt -key tls.key",
        "port": 8443,
    }]);
    chain["height"] = json!("get('/') + get('/zero', port='secure')");
    let spec = document("Chain", &chain) + &document("Testnet", &testnet(1));
    let lab = place.lab();
    let checked = lab.ok(&["chain", "check", &lab.write("mock.yaml", &spec)]);
    assert!(checked.contains("> secure: GET /zero\n  < 0\n"), "{checked}");
}
