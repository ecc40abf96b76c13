//! Scenarios with topologies that are not a full mesh, so that votes and blocks have to be forwarded.

use netsplit_e2e::{Experiment, Testnet, exit, until};

use super::Place;

/// The ring is cut into two arcs of two nodes each.
pub fn a_ring_splits_and_heals(place: &impl Place) {
    splits_and_heals(place, "{ring: {nodes: [validator]}}", 8);
}

/// The experiment starts its testnet, and takes it down. `sessions` counts each session at both of its
/// ends.
pub fn splits_and_heals(place: &impl Place, topology: &'static str, sessions: u32) {
    let lab = place.lab();
    let testnet = Testnet { topology, ..Testnet::new("sparse") };
    let file = lab.write("topology.yaml", &Experiment::halves("sparse").expect_all().with(&testnet));
    let mut run = lab.start(&["run", &file]);
    run.wait_for("is up: first block final after", place.limit());
    let peers = || lab.status("sparse").nodes.iter().map(|node| node.peers).sum::<u32>();
    until("every session", place.limit(), || peers() == sessions);
    let ended = run.wait(place.limit());
    assert_eq!(ended.code, Some(exit::PASSED), "{ended:#?}");
    for text in ["fault-applied", "fault-proven", "fault-healed", "EXPECTED"] {
        assert!(ended.stdout.contains(text), "{text}: {ended:#?}");
    }
    assert!(ended.stdout.lines().last().is_some_and(|line| line.contains("PASSED  halves")), "{ended:#?}");
    place.nothing_left();
}
