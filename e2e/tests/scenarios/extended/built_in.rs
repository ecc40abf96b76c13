//! Long scenarios of the built-in chain's own features. Those of miners and shared files are in `browser`.

use netsplit_e2e::{Edit as _, Lab, exit, with_generous_limits};

use crate::{
    everywhere::{
        consensus,
        peers::{self, ECLIPSE},
    },
    here::Here,
};

#[test]
fn stake_elects_validators_and_a_double_signer_loses_some() {
    consensus::stake_elects_validators_and_a_double_signer_loses_some(&Here::new());
}

#[test]
fn the_victim_of_an_eclipse_keeps_an_honest_peer_unless_it_is_cut_off() {
    let lab = Lab::new();
    peers::passes_and_stays_up(&lab, ECLIPSE);
    let cut_off = with_generous_limits(ECLIPSE)
        .edited("at: 4s, for: 3s, kill: [victim]", "at: 1s, for: 6s, cut: {from: [victim], to: [validator]}")
        .edited("[victim], within: 1m", "[victim], within: 1s");
    let (code, outcome) = lab.experiment(&lab.write("cut-off.yaml", &cut_off));
    assert_eq!(code, exit::FAILED, "{}", outcome.words());
    assert!(outcome.words().contains("victim-0 had no honest outbound peer"), "{}", outcome.words());
}
