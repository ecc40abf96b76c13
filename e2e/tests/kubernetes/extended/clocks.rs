//! Scenarios in which experiments shift the wall clocks of nodes in pods.

use crate::{everywhere::clocks, namespaced::Namespaced};

#[test]
fn a_clock_offset_is_proven_and_blocks_from_the_future_are_refused() {
    let Some(place) = Namespaced::new("clocks") else { return };
    clocks::a_clock_offset_is_proven_and_blocks_from_the_future_are_refused(&place);
}

#[test]
fn a_clock_that_is_reset_from_outside_makes_the_run_invalid() {
    let Some(place) = Namespaced::new("righted") else { return };
    clocks::a_clock_that_is_reset_from_outside_makes_the_run_invalid(&place);
}
