//! Builds genesis.ssz, the first state of the consensus layer.

mod containers;

use std::iter::repeat;

use alloy_primitives::{U256, hex};
use alloy_trie::EMPTY_ROOT_HASH;
use blst::min_pk::{AggregatePublicKey, PublicKey};
use libssz::SszEncode as _;
use libssz_merkle::{HashTreeRoot as _, Sha2Hasher, merkleize, mix_in_length};
use libssz_types::SszVector;
use netsplit_ethereum_settings::{Preset, Settings};

use self::containers::{
    BeaconState, BlockHeader, Checkpoint, Eth1Data, Fork, PayloadHeader, Root, SyncCommittee, Validator,
};
use crate::{
    accounts::DEPOSIT_TREE_DEPTH,
    duties,
    execution::{BASE_FEE, Block},
    forks, preset,
};

/// The balance of each validator, in gwei.
pub(crate) const BALANCE: u64 = 32_000_000_000;
/// Rewards go to the address 0x…dead. Blocks therefore have withdrawals, and the validators' weights stay equal.
const WITHDRAWAL_CREDENTIALS: [u8; 32] =
    hex!("010000000000000000000000000000000000000000000000000000000000dead");
const MAX_VALIDATORS: usize = 1 << 40;
const MAX_TRANSACTIONS: usize = 1 << 20;

pub(crate) struct State {
    pub ssz: Vec<u8>,
    pub validators_root: Root,
}

impl State {
    pub fn new(settings: &Settings, block: &Block, keys: &[PublicKey]) -> Self {
        match (settings.preset, forks::begins_at_fulu(settings)) {
            (Preset::Minimal, false) => encode::<64, 64, 64, 32, 0>(settings, block, keys),
            (Preset::Minimal, true) => encode::<64, 64, 64, 32, 16>(settings, block, keys),
            (Preset::Mainnet, false) => encode::<8_192, 65_536, 8_192, 512, 0>(settings, block, keys),
            (Preset::Mainnet, true) => encode::<8_192, 65_536, 8_192, 512, 64>(settings, block, keys),
        }
    }
}

fn encode<
    const ROOTS: usize,
    const MIXES: usize,
    const SLASHINGS: usize,
    const COMMITTEE: usize,
    const LOOKAHEAD: usize,
>(
    settings: &Settings,
    block: &Block,
    keys: &[PublicKey],
) -> State {
    let validators: Vec<Validator> = keys.iter().map(validator).collect();
    let roots: Vec<Root> = validators.iter().map(|validator| validator.hash_tree_root(&Sha2Hasher)).collect();
    let validators_root = list_root(&roots, MAX_VALIDATORS);
    let committee = committee(settings.preset, keys, &block.hash.0);
    let proposer = |slot| duties::proposer(settings.preset, keys.len(), &block.hash.0, slot) as u64;
    let fork = forks::PAST.len() - 1 + usize::from(forks::begins_at_fulu(settings));
    let state = BeaconState::<ROOTS, MIXES, SLASHINGS, COMMITTEE, LOOKAHEAD> {
        genesis_time: settings.genesis_time,
        genesis_validators_root: validators_root,
        slot: 0,
        fork: Fork {
            previous_version: forks::version(fork - 1),
            current_version: forks::version(fork),
            epoch: 0,
        },
        latest_block_header: BlockHeader {
            body_root: preset::empty_body_root(settings.preset),
            ..BlockHeader::default()
        },
        block_roots: vector(repeat([0; 32])),
        state_roots: vector(repeat([0; 32])),
        historical_roots: Vec::new(),
        // The validators have made no deposits, so this matches the empty deposit contract.
        eth1_data: Eth1Data {
            deposit_root: list_root(&[], 1 << DEPOSIT_TREE_DEPTH),
            deposit_count: 0,
            block_hash: block.hash.0,
        },
        eth1_data_votes: Vec::new(),
        eth1_deposit_index: 0,
        validators,
        balances: vec![BALANCE; keys.len()],
        randao_mixes: vector(repeat(block.hash.0)),
        slashings: vector(repeat(0)),
        previous_epoch_participation: vec![0; keys.len()],
        current_epoch_participation: vec![0; keys.len()],
        justification_bits: 0,
        previous_justified_checkpoint: Checkpoint::default(),
        current_justified_checkpoint: Checkpoint::default(),
        finalized_checkpoint: Checkpoint::default(),
        inactivity_scores: vec![0; keys.len()],
        current_sync_committee: committee.clone(),
        next_sync_committee: committee,
        latest_execution_payload_header: payload_header(settings, block),
        next_withdrawal_index: 0,
        next_withdrawal_validator_index: 0,
        historical_summaries: Vec::new(),
        // All deposits arrive as requests (EIP-6110). Fulu assumes this, and clients need not scan for old ones.
        deposit_requests_start_index: 0,
        deposit_balance_to_consume: 0,
        exit_balance_to_consume: 0,
        earliest_exit_epoch: 0,
        consolidation_balance_to_consume: 0,
        earliest_consolidation_epoch: 0,
        pending_deposits: Vec::new(),
        pending_partial_withdrawals: Vec::new(),
        pending_consolidations: Vec::new(),
        proposer_lookahead: vector((0..).map(proposer)),
    };
    State { ssz: state.to_ssz(), validators_root }
}

fn validator(key: &PublicKey) -> Validator {
    Validator {
        pubkey: key.compress(),
        withdrawal_credentials: WITHDRAWAL_CREDENTIALS,
        effective_balance: BALANCE,
        slashed: false,
        activation_eligibility_epoch: 0,
        activation_epoch: 0,
        exit_epoch: u64::MAX,
        withdrawable_epoch: u64::MAX,
    }
}

fn committee<const SIZE: usize>(preset: Preset, keys: &[PublicKey], mix: &Root) -> SyncCommittee<SIZE> {
    let members: Vec<&PublicKey> =
        duties::sync_committee(preset, keys.len(), mix).take(SIZE).map(|index| &keys[index]).collect();
    let aggregate = AggregatePublicKey::aggregate(&members, false).expect("a committee is not empty");
    SyncCommittee {
        pubkeys: vector(members.iter().map(|key| key.compress())),
        aggregate_pubkey: aggregate.to_public_key().compress(),
    }
}

fn payload_header(settings: &Settings, block: &Block) -> PayloadHeader {
    PayloadHeader {
        parent_hash: [0; 32],
        fee_recipient: [0; 20],
        state_root: block.state_root.0,
        receipts_root: EMPTY_ROOT_HASH.0,
        logs_bloom: [0; 256],
        prev_randao: [0; 32],
        block_number: 0,
        gas_limit: settings.gas_limit,
        gas_used: 0,
        timestamp: settings.genesis_time,
        extra_data: Vec::new(),
        base_fee_per_gas: U256::from(BASE_FEE).to_le_bytes(),
        block_hash: block.hash.0,
        transactions_root: list_root(&[], MAX_TRANSACTIONS),
        withdrawals_root: list_root(&[], preset::max_withdrawals(settings.preset)),
        blob_gas_used: 0,
        excess_blob_gas: 0,
    }
}

/// Returns the root of an SSZ list whose items have these roots.
fn list_root(roots: &[Root], limit: usize) -> Root {
    mix_in_length(&Sha2Hasher, &merkleize(&Sha2Hasher, roots, Some(limit)), roots.len())
}

fn vector<T, const LENGTH: usize>(items: impl Iterator<Item = T>) -> SszVector<T, LENGTH> {
    items.take(LENGTH).collect::<Vec<_>>().try_into().expect("there are enough items")
}
