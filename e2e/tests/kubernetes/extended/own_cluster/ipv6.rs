//! An IPv6 testnet on a dual-stack cluster: nodes have addresses of both families and use one.

use std::net::Ipv6Addr;

use netsplit_e2e::{Cluster, Experiment, Lab, Testnet, until};

use crate::{
    alone,
    installed::{Installed, PATIENCE},
};

/// The slot of a cluster that no other test uses.
const SLOT: u8 = 14;

#[test]
fn a_split_brain_passes() {
    if !Cluster::is_ours_or("it brings up one of its own") {
        return;
    }
    let alone = alone();
    let cluster = Cluster::dual_stack(SLOT).unwrap_or_else(|why| panic!("{why}"));
    let here = Installed::on(&cluster, alone, "six", &[]);
    let lab = Lab::on(&cluster, &here.namespace.name);
    let testnet = Testnet { ip_family: "IPv6", load: 20, ..Testnet::new("six") };
    lab.ok(&["up", "-f", &lab.write("six.yaml", &testnet.yaml()), "--detach"]);
    for node in &lab.status("six").nodes {
        assert!(node.address.parse::<Ipv6Addr>().is_ok(), "{} is at {}", node.name, node.address);
    }

    let printed = lab.ok(&["link", "validator-0", "validator-1", "--latency", "200ms", "--for", "60s"]);
    assert!(printed.contains("2 directed links changed, proven"), "{printed}");
    until("the status has both, too", PATIENCE, || {
        let links = lab.links("six").into_iter();
        let measured = links.filter_map(|link| link.measured?.latency_ms);
        measured.filter(|ms| (190.0..250.0).contains(ms)).count() == 2
    });
    lab.ok(&["heal"]);

    let experiment = Experiment::halves("six").expect_all();
    let outcome = lab.passes(&lab.write("halves.yaml", &experiment.yaml()));
    let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
    assert!(fault.proven && fault.dropped > 0 && fault.links == 8, "{fault:?}");
    lab.ok(&["down"]);
}
