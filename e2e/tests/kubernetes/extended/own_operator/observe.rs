//! The operator's live page and metrics.

use std::{
    io::{BufRead as _, BufReader},
    net::{SocketAddr, TcpStream},
    process::{Child, Stdio},
};

use netsplit_e2e::{Testnet, assert_well_formed, http_get};

use crate::{
    everywhere::{Place as _, page},
    namespaced::Namespaced,
};

/// A `kubectl port-forward` process, which is killed when this value is dropped.
struct Forward(Child);

impl Drop for Forward {
    fn drop(&mut self) {
        if let Err(error) = self.0.kill().and_then(|()| self.0.wait()) {
            eprintln!("cannot end kubectl: {error}");
        }
    }
}

#[test]
fn the_leader_serves_the_page_and_the_metrics_of_its_testnets() {
    let Some(place) = Namespaced::with_own_operator("page", &["replicas=2"]) else { return };
    let lab = place.lab();
    let here = &place.here;
    if !here.cluster.is_at_least_or(34, "its kubectl may hang after a reload (kubernetes/kubernetes#74551)") {
        return;
    }
    let up = lab.ok(&["up", "-f", &lab.write("net.yaml", &Testnet::new("net").yaml()), "--detach"]);
    let pod =
        up.split_whitespace().find_map(|word| word.strip_prefix("pod/")).expect("`up` names the leader");
    let mut forward = here.namespace.kubectl(&["port-forward", pod, ":26611"]);
    let mut forward = Forward(forward.stdout(Stdio::piped()).spawn().unwrap());
    let mut line = String::new();
    BufReader::new(forward.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let address = line.split_whitespace().nth(2).expect("Forwarding from ADDRESS");
    page::clicks_make_faults_that_the_command_line_heals(&place, "net", &format!("http://{address}/"));

    let operator = here.address(pod).ip();
    assert!(TcpStream::connect((operator, 26611)).is_err(), "the page is open to the cluster");
    let annotation =
        |service, name| here.get(service, &format!(r".metadata.annotations.prometheus\.io/{name}"));
    let port = annotation("service/netsplit-tables", "port").parse().unwrap();
    let scrape = http_get(SocketAddr::new(operator, port), "/metrics").unwrap();
    assert_well_formed(&scrape);
    let labels = format!(r#"namespace="{}",testnet="net""#, here.namespace.name);
    for series in [
        &format!(r#"netsplit_node_up{{{labels},node="validator-0"}} 1"#),
        &format!(r#"netsplit_link_cut_ratio{{{labels},from="validator-0",to="validator-2"}} 0"#),
        r#"netsplit_operator_queue_depth{kind="testnet"} 0"#,
    ] {
        assert!(scrape.contains(series), "{series} is not in {scrape}");
    }
    let scrape = http_get(here.address("net-validator-0"), &annotation("service/net", "path")).unwrap();
    assert_well_formed(&scrape);
    assert!(scrape.contains(r#"netsplit_chain_height{testnet="net",node="validator-0"}"#), "{scrape}");
}
