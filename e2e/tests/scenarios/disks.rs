//! Nodes of this machine whose disks an experiment slows down, fills, or cuts off from power.

use netsplit_e2e::Lab;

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
    interposed::the_built_in_chain_survives_a_power_loss_of_all_nodes(&lab);
    lab.assert_nothing_left();
}
