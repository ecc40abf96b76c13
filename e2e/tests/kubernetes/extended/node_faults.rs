//! Experiments kill, pause and restart nodes in pods.

use crate::{
    everywhere::{disks, node_faults},
    namespaced::Namespaced,
};

#[test]
fn the_chain_goes_on_while_one_validator_is_killed_paused_or_restarted() {
    let Some(place) = Namespaced::new("nodes") else { return };
    node_faults::the_chain_goes_on_while_one_validator_is_killed_paused_or_restarted(&place);
}

#[test]
fn a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator() {
    let Some(place) = Namespaced::new("disks") else { return };
    disks::a_slow_disk_and_a_full_one_are_proven_and_delay_no_other_validator(&place);
}

#[test]
fn a_storm_hits_a_start_and_a_shutdown_and_waits_for_progress() {
    let Some(place) = Namespaced::new("storm") else { return };
    node_faults::a_storm_hits_a_start_and_a_shutdown_and_waits_for_progress(&place);
}
