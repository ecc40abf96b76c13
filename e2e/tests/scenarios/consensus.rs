//! Miners and elected validators.

use crate::{everywhere::consensus, here::Here};

#[test]
fn a_split_forks_a_mined_chain_and_one_side_loses() {
    consensus::a_split_forks_a_mined_chain_and_one_side_loses(&Here::new(), || {});
}

#[test]
fn stake_elects_validators_and_a_double_signer_loses_some() {
    consensus::stake_elects_validators_and_a_double_signer_loses_some(&Here::new());
}
