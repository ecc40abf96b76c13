//! Topologies without a link between every two nodes.

use std::time::Duration;

use netsplit_e2e::{Lab, exit, until};

use crate::{
    everywhere::{discovery, topologies},
    here::Here,
};

#[test]
fn a_ring_splits_and_heals() {
    topologies::a_ring_splits_and_heals(&Here::new());
}

/// One side keeps the hub; the leaves on the other are alone.
#[test]
fn a_star_splits_and_heals() {
    topologies::splits_and_heals(&Here::new(), "star", 6);
}

#[test]
fn the_graph_of_layers_forms_and_is_drawn() {
    let lab = Lab::new();
    let file = lab.write("layers.yaml", include_str!("../../../examples/super-peers.yaml"));
    lab.ok(&["up", "-f", &file, "--detach"]);
    // 3 between super-peers, 2 for each of the 9 others, a ring of 4, and one edge.
    let ends = || lab.status("super-peers").nodes.iter().map(|node| node.peers).sum::<u32>();
    until("every session", Duration::from_secs(30), || ends() == 2 * 26);
    let (code, outcome) = lab.decided(&file);
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    assert!(lab.report("report.html").contains("26 sessions before any fault, as the topology asks"));
}

#[test]
fn nodes_find_each_other_by_a_dns_seed() {
    discovery::the_network_is_found_and_outlives_its_seed(&Here::new(), discovery::EXAMPLE);
}

#[test]
fn nodes_find_each_other_by_a_list_and_gossip_over_ipv6() {
    let testnet = discovery::EXAMPLE
        .replace("[dns, gossip, udp]", "[list, gossip]")
        .replace("  nodes:", "  ipFamily: IPv6\n  nodes:");
    discovery::the_network_is_found_and_outlives_its_seed(&Here::new(), &testnet);
}
