//! Nodes that come, go, cheat and listen.

use netsplit_e2e::{Lab, exit};

use crate::{
    everywhere::peers::{self, BYZANTINE, ECLIPSE},
    here::Here,
};

#[test]
fn nodes_join_leave_and_are_scaled_while_the_others_run_on() {
    peers::nodes_join_leave_and_are_scaled_while_the_others_run_on(&Here::new());
}

#[test]
fn cheats_hold_up_neither_the_chain_nor_a_newcomer() {
    peers::cheats_hold_up_neither_the_chain_nor_a_newcomer(&Here::new(), BYZANTINE);
}

#[test]
fn the_victim_of_an_eclipse_keeps_an_honest_peer_unless_it_is_cut_off() {
    let lab = Lab::new();
    peers::passes(&lab, ECLIPSE);
    let cut_off = ECLIPSE
        .replace("at: 4s, for: 3s, kill: [victim]", "at: 1s, for: 6s, cut: {from: [victim], to: [validator]}")
        .replace("[victim], within: 10s", "[victim], within: 1s");
    let (code, outcome) = lab.decided(&lab.write("cut-off.yaml", &cut_off));
    assert_eq!(code, exit::FAILED, "{}", outcome.words());
    assert!(outcome.words().contains("victim-0 had no honest outbound peer"), "{}", outcome.words());
}

#[test]
fn spies_guess_fewer_origins_with_dandelion() {
    let lab = Lab::new();
    let file = lab.write("spies.yaml", include_str!("../../../examples/spies.yaml"));
    for (name, expected) in [("hidden", exit::PASSED), ("exposed", exit::FAILED)] {
        let (code, outcome) = lab.start(&["run", &file, "--name", name, "--json"]).verdict();
        assert_eq!(code, expected, "{}", outcome.words());
    }
}
