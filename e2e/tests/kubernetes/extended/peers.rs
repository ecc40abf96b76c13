//! Scenarios in which nodes in pods join and leave.

use crate::{everywhere::peers, namespaced::Namespaced};

#[test]
fn nodes_join_leave_and_are_scaled_while_the_others_run_on() {
    let Some(place) = Namespaced::new("churn") else { return };
    peers::nodes_join_leave_and_are_scaled_while_the_others_run_on(&place);
}
