//! Nodes of this machine whose disks an experiment slows down, fills, or cuts off from power.

use netsplit_e2e::{Lab, PATIENCE, until};

use crate::{
    everywhere::{disks, interposed},
    here::Here,
};

#[test]
fn a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator() {
    disks::a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator(&Here::new());
}

#[test]
fn the_built_in_chain_survives_a_power_loss_of_all_nodes() {
    let lab = Lab::new();
    // On a busy machine, the load can take longer to start than the time until the power loss.
    interposed::the_built_in_chain_survives_a_power_loss_of_all_nodes(&lab, |file| {
        lab.ok(&["up", "-f", file, "--detach"]);
        until("the load has a final transfer", PATIENCE, || {
            lab.json(&["status"])["load"]["committed"].as_u64().is_some_and(|count| count > 0)
        });
    });
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}
