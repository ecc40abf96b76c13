//! A testnet whose nodes have only IPv6 addresses.

use std::net::Ipv6Addr;

use netsplit_e2e::{Edit as _, Experiment, Lab, PATIENCE, Testnet, until};

use super::ping::{ECHO, ping};
use crate::{everywhere::discovery, here::Here};

fn testnet(name: &str) -> Testnet {
    Testnet { ip_family: "IPv6", ..Testnet::new(name) }
}

#[test]
fn a_split_brain_passes() {
    let lab = Lab::new();
    let experiment = Experiment::halves("six").expect_all();
    let file = lab.write("six.yaml", &experiment.with(&Testnet { load: 20, ..testnet("six") }));
    let outcome = lab.passes(&file);
    let [fault] = outcome.faults.as_slice() else { panic!("one fault: {:?}", outcome.faults) };
    assert!(fault.proven && fault.dropped > 0 && fault.links == 8, "{fault:?}");
    lab.assert_nothing_left();
}

/// A ping crosses both directions of a link, whichever node sends it.
#[test]
fn a_ping_shows_the_configured_latency() {
    let lab = Lab::new();
    let file = lab.write("six.yaml", &testnet("six").yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    let ping = |from, to| ping(&lab, "six", from, to);
    assert!(ping("validator-0", "validator-1") < 100.0);
    lab.ok(&["link", "validator-0", "validator-1", "--latency", "200ms", "--one-way"]);
    for (from, to) in [("validator-0", "validator-1"), ("validator-1", "validator-0")] {
        let took = ping(from, to);
        assert!((200.0..260.0).contains(&took), "{from} to {to}: {took} ms");
    }
    assert!(ping("validator-0", "validator-2") < 100.0, "another link is slow, too");
    lab.ok(&["heal"]);
    assert!(ping("validator-0", "validator-1") < 100.0);

    lab.ok(&["cut", "validator-0", "validator-1"]);
    let address = lab.status("six").node("validator-1").address.clone();
    assert!(address.parse::<Ipv6Addr>().is_ok(), "{address}");
    let ended = lab.run(&["exec", "validator-0", "--", ECHO, &address]);
    assert_ne!(ended.code, Some(0), "a ping crosses a cut");
    lab.ok(&["heal"]);
    until("a ping comes back", PATIENCE, || ping("validator-0", "validator-1") < 100.0);
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn nodes_find_each_other_by_a_list_and_gossip_over_ipv6() {
    let testnet = discovery::EXAMPLE
        .edited("[dns, gossip, udp]", "[list, gossip]")
        .edited("  nodes:", "  ipFamily: IPv6\n  nodes:");
    discovery::the_network_is_found_and_outlives_its_seed(&Here::new(), &testnet);
}
