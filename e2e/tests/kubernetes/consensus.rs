//! Miners and elected validators, in pods.

use crate::{command_line::Namespaced, everywhere::consensus};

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
