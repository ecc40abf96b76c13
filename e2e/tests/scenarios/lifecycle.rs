//! The genesis time and the connections of a declared chain, on this machine.

use crate::{everywhere::lifecycle::Lifecycle, here::Here};

pub fn on(place: &Here) -> Lifecycle<'_> {
    Lifecycle { place, perl: "perl", image: "unused" }
}

#[test]
fn a_node_that_is_late_for_the_genesis_makes_the_run_invalid() {
    on(&Here::new()).a_node_that_is_late_for_the_genesis_makes_the_run_invalid();
}

#[test]
fn peers_are_connected_again_after_a_heal_and_after_restarts() {
    on(&Here::new()).peers_are_connected_again_after_a_heal_and_after_restarts();
}

mod extended {
    use super::*;

    #[test]
    fn a_node_that_hangs_after_a_restart_fails_recover() {
        on(&Here::new()).a_node_that_hangs_after_a_restart_fails_recover();
    }
}
