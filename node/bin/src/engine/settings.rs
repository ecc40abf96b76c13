//! Derives the settings of the BFT engine from the genesis and the node's configuration.

use std::time::Duration;

use netsplit_bft::{EngineConfig, Timeouts};
use netsplit_chain::Chain;
use netsplit_config::{ALL_VOTES_VARIABLE, ConsensusParams, Genesis};
use netsplit_core::SecretKey;
use netsplit_store::RocksStore;

pub(crate) fn engine_config(
    genesis: &Genesis,
    chain: &Chain<RocksStore>,
    key: Option<SecretKey>,
) -> EngineConfig {
    let validators = (*chain.validators(chain.height() + 1)).clone();
    let ms = Duration::from_millis;
    let ConsensusParams {
        block_time_ms,
        propose_timeout_ms,
        prevote_timeout_ms,
        precommit_timeout_ms,
        timeout_delta_ms,
        max_block_bytes,
        ..
    } = genesis.consensus;
    let defaults = Timeouts::default();
    let longest = propose_timeout_ms.max(prevote_timeout_ms).max(precommit_timeout_ms);
    let mut config = EngineConfig::new(chain.chain_id(), validators);
    config.validator_key = key;
    config.takes_all_votes = std::env::var_os(ALL_VOTES_VARIABLE).is_some_and(|value| value == "1");
    config.block_time = ms(block_time_ms);
    config.max_block_bytes = max_block_bytes as usize;
    config.seed = rand::random();
    config.timeouts = Timeouts {
        // The proposer first waits for the block time, so that time is added to the timeout.
        propose: ms(propose_timeout_ms + block_time_ms),
        propose_delta: ms(timeout_delta_ms),
        prevote: ms(prevote_timeout_ms),
        prevote_delta: ms(timeout_delta_ms),
        precommit: ms(precommit_timeout_ms),
        precommit_delta: ms(timeout_delta_ms),
        max: defaults.max.max(ms(longest + block_time_ms)),
        ..defaults
    };
    config
}
