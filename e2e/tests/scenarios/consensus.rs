//! Miners and elected validators.

use netsplit_e2e::{BusyLoops, observe_script};

use crate::{
    everywhere::{consensus, page},
    here::Here,
};

#[test]
fn a_split_forks_a_mined_chain_and_one_side_loses() {
    let here = Here::new();
    consensus::a_split_forks_a_mined_chain_and_one_side_loses(&here, || {
        let addresses = page::addresses(&here);
        observe_script("branches.py", &["url", "token"].map(|key| addresses[key].as_str().unwrap()));
    });
}

#[test]
fn miners_that_withhold_blocks_fail_the_run() {
    // Miners wake hundreds of times a second.
    let _awake = BusyLoops::keep_cpus_awake();
    consensus::miners_that_withhold_blocks_fail_the_run(&Here::new());
}

#[test]
fn stake_elects_validators_and_a_double_signer_loses_some() {
    consensus::stake_elects_validators_and_a_double_signer_loses_some(&Here::new());
}
