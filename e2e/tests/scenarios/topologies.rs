//! Scenarios with topologies that are not a full mesh.

use netsplit_e2e::{Lab, PATIENCE, until, with_generous_limits};

use crate::{
    everywhere::{discovery, topologies},
    here::Here,
};

#[test]
fn a_ring_splits_and_heals() {
    topologies::a_ring_splits_and_heals(&Here::new());
}

mod extended {
    use super::*;

    #[test]
    fn nodes_find_each_other_by_a_dns_seed() {
        discovery::the_network_is_found_and_outlives_its_seed(&Here::new(), discovery::EXAMPLE);
    }

    #[test]
    fn the_graph_of_layers_forms_and_is_drawn() {
        let lab = Lab::new();
        let file = lab
            .write("layers.yaml", &with_generous_limits(include_str!("../../../examples/super-peers.yaml")));
        lab.ok(&["up", "-f", &file, "--detach"]);
        // There are 3 sessions between super-peers, 2 for each of the 9 other nodes, a ring of 4, and one edge.
        let ends = || lab.status("super-peers").nodes.iter().map(|node| node.peers).sum::<u32>();
        until("every session", PATIENCE, || ends() == 2 * 26);
        lab.passes(&file);
        assert!(lab.report("report.html").contains("26 sessions before any fault, as the topology asks"));

        // Each node has a second uplink, so all go on for as long as one super-peer is down.
        lab.ok(&["kill", "super-0"]);
        let height = lab.status("super-peers").top();
        until("blocks on all other nodes", PATIENCE, || {
            lab.status("super-peers")
                .nodes
                .iter()
                .all(|node| node.name == "super-0" || node.final_height > height + 2)
        });
    }

    /// One side keeps the hub; the leaves on the other are alone.
    #[test]
    fn a_star_splits_and_heals() {
        topologies::splits_and_heals(&Here::new(), "star", 6);
    }
}
