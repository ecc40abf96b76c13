//! Nodes that find their peers themselves.

use netsplit_e2e::until;

use super::Place;

pub const EXAMPLE: &str = include_str!("../../../examples/discovery.yaml");

/// `testnet` is [`EXAMPLE`], possibly with other node counts and discovery methods.
pub fn the_network_is_found_and_outlives_its_seed(place: &impl Place, testnet: &str) {
    let lab = place.lab();
    let others = || lab.status("discovery").nodes.split_off(1);
    let all_go_on = |what| {
        let height = others().iter().map(|node| node.final_height).max().unwrap_or_default();
        until(what, place.limit(), || others().iter().all(|node| node.final_height > height + 2));
    };
    lab.ok(&["up", "-f", &lab.write("discovery.yaml", testnet), "--detach"]);
    until("three peers each", place.limit(), || others().iter().all(|node| node.peers >= 3));

    lab.ok(&["kill", "seed"]);
    // The split lasts long enough for the sessions across it to time out and be replaced.
    lab.ok(&["split", "validator-0,validator-1,east", "validator-2,validator-3,west,seed", "--for", "6s"]);
    all_go_on("the sides have found each other");

    lab.ok(&["kill", "east-0"]);
    lab.ok(&["heal", "east-0"]);
    all_go_on("the restarted node has peers");
    let log = lab.ok(&["logs", "east-0"]);
    let start = log.lines().rfind(|line| line.contains("discovery starts"));
    assert!(start.is_some_and(|line| line.contains("stored=") && !line.contains("stored=0")), "{log}");
    lab.ok(&["down"]);
    place.nothing_left();
}
