//! Nodes that come, go and cheat in pods.

use crate::{
    command_line::Namespaced,
    everywhere::peers::{self, BYZANTINE, ECLIPSE},
};

#[test]
fn nodes_join_leave_and_are_scaled_while_the_others_run_on() {
    let Some(place) = Namespaced::new("churn") else { return };
    peers::nodes_join_leave_and_are_scaled_while_the_others_run_on(&place);
}

/// Both examples in one testnet, since pods are slow to start. Its attackers have six addresses.
#[test]
fn cheats_and_an_eclipse_hold_up_neither_the_chain_nor_their_victim() {
    let Some(place) = Namespaced::new("attacks") else { return };
    let cheats: Vec<&str> =
        BYZANTINE.lines().filter(|line| line.contains("byzantine: ") && !line.contains("slow")).collect();
    let both = ECLIPSE
        .replace("count: 4}", &format!("count: 3}}\n{}", cheats.join("\n")))
        .replace("outbound: 3", "outbound: 8");
    peers::cheats_hold_up_neither_the_chain_nor_a_newcomer(&place, &both);
}
