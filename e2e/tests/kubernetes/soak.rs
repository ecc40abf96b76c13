//! Scenarios about the built-in chain itself, in pods. The same scenarios on one machine already test the
//! chain, so only `make soak SOAK_ONLY=kubernetes` runs these.

use netsplit_e2e::Edit as _;

use crate::{
    everywhere::{
        consensus, files,
        peers::{self, BYZANTINE, ECLIPSE},
        wallet,
    },
    namespaced::Namespaced,
};

#[test]
fn a_split_forks_a_mined_chain_and_one_side_loses() {
    let Some(place) = Namespaced::new("mining") else { return };
    consensus::a_split_forks_a_mined_chain_and_one_side_loses(&place, || {});
}

#[test]
fn miners_that_withhold_blocks_fail_the_run() {
    let Some(place) = Namespaced::new("withholding") else { return };
    consensus::miners_that_withhold_blocks_fail_the_run(&place);
}

#[test]
fn stake_elects_validators_and_a_double_signer_loses_some() {
    let Some(place) = Namespaced::new("stake") else { return };
    consensus::stake_elects_validators_and_a_double_signer_loses_some(&place);
}

#[test]
fn leechers_get_little() {
    let Some(place) = Namespaced::new("leechers") else { return };
    files::leechers_get_little(&place);
}

#[test]
fn a_download_outlasts_a_liar_a_cut_and_a_crash() {
    let Some(place) = Namespaced::new("files") else { return };
    files::a_download_outlasts_a_liar_a_cut_and_a_crash(&place);
}

#[test]
fn people_trade_and_call_contracts_beside_a_mixed_load() {
    let Some(place) = Namespaced::new("wallet") else { return };
    wallet::people_trade_and_call_contracts_beside_a_mixed_load(&place);
}

/// This combines both examples in one testnet, since pods are slow to start. The attackers have six
/// addresses.
#[test]
fn cheats_and_an_eclipse_delay_neither_the_chain_nor_their_victim() {
    let Some(place) = Namespaced::new("attacks") else { return };
    let cheats: Vec<&str> =
        BYZANTINE.lines().filter(|line| line.contains("byzantine: ") && !line.contains("slow")).collect();
    let both = ECLIPSE
        .edited("count: 4}", &format!("count: 3}}\n{}", cheats.join("\n")))
        .edited("outbound: 3", "outbound: 8");
    peers::cheats_delay_neither_the_chain_nor_a_newcomer(&place, &both);
}
