//! The SSZ containers of the `BeaconState` of Electra and Fulu. The order of their fields is their encoding.

use libssz_derive::{HashTreeRoot, SszEncode};
use libssz_types::SszVector;

pub(super) type Root = [u8; 32];
/// A list that is empty at the genesis. The type of its items does not affect its encoding.
type EmptyList = Vec<u8>;

/// The parameters are the lengths of the vectors that depend on the preset.
#[derive(SszEncode)]
pub(super) struct BeaconState<
    const ROOTS: usize,
    const MIXES: usize,
    const SLASHINGS: usize,
    const COMMITTEE: usize,
    const LOOKAHEAD: usize,
> {
    pub genesis_time: u64,
    pub genesis_validators_root: Root,
    pub slot: u64,
    pub fork: Fork,
    pub latest_block_header: BlockHeader,
    pub block_roots: SszVector<Root, ROOTS>,
    pub state_roots: SszVector<Root, ROOTS>,
    pub historical_roots: EmptyList,
    pub eth1_data: Eth1Data,
    pub eth1_data_votes: EmptyList,
    pub eth1_deposit_index: u64,
    pub validators: Vec<Validator>,
    pub balances: Vec<u64>,
    pub randao_mixes: SszVector<Root, MIXES>,
    pub slashings: SszVector<u64, SLASHINGS>,
    pub previous_epoch_participation: Vec<u8>,
    pub current_epoch_participation: Vec<u8>,
    pub justification_bits: u8,
    pub previous_justified_checkpoint: Checkpoint,
    pub current_justified_checkpoint: Checkpoint,
    pub finalized_checkpoint: Checkpoint,
    pub inactivity_scores: Vec<u64>,
    pub current_sync_committee: SyncCommittee<COMMITTEE>,
    pub next_sync_committee: SyncCommittee<COMMITTEE>,
    pub latest_execution_payload_header: PayloadHeader,
    pub next_withdrawal_index: u64,
    pub next_withdrawal_validator_index: u64,
    pub historical_summaries: EmptyList,
    pub deposit_requests_start_index: u64,
    pub deposit_balance_to_consume: u64,
    pub exit_balance_to_consume: u64,
    pub earliest_exit_epoch: u64,
    pub consolidation_balance_to_consume: u64,
    pub earliest_consolidation_epoch: u64,
    pub pending_deposits: EmptyList,
    pub pending_partial_withdrawals: EmptyList,
    pub pending_consolidations: EmptyList,
    /// Only Fulu has this field. With a length of 0, it is not encoded.
    pub proposer_lookahead: SszVector<u64, LOOKAHEAD>,
}

#[derive(SszEncode)]
pub(super) struct Fork {
    pub previous_version: [u8; 4],
    pub current_version: [u8; 4],
    pub epoch: u64,
}

#[derive(Default, SszEncode)]
pub(super) struct BlockHeader {
    pub slot: u64,
    pub proposer_index: u64,
    pub parent_root: Root,
    pub state_root: Root,
    pub body_root: Root,
}

#[derive(SszEncode)]
pub(super) struct Eth1Data {
    pub deposit_root: Root,
    pub deposit_count: u64,
    pub block_hash: Root,
}

#[derive(SszEncode, HashTreeRoot)]
pub(super) struct Validator {
    pub pubkey: [u8; 48],
    pub withdrawal_credentials: [u8; 32],
    pub effective_balance: u64,
    pub slashed: bool,
    pub activation_eligibility_epoch: u64,
    pub activation_epoch: u64,
    pub exit_epoch: u64,
    pub withdrawable_epoch: u64,
}

#[derive(Default, SszEncode)]
pub(super) struct Checkpoint {
    pub epoch: u64,
    pub root: Root,
}

#[derive(Clone, SszEncode)]
pub(super) struct SyncCommittee<const SIZE: usize> {
    pub pubkeys: SszVector<[u8; 48], SIZE>,
    pub aggregate_pubkey: [u8; 48],
}

#[derive(SszEncode)]
pub(super) struct PayloadHeader {
    pub parent_hash: Root,
    pub fee_recipient: [u8; 20],
    pub state_root: Root,
    pub receipts_root: Root,
    pub logs_bloom: [u8; 256],
    pub prev_randao: Root,
    pub block_number: u64,
    pub gas_limit: u64,
    pub gas_used: u64,
    pub timestamp: u64,
    pub extra_data: EmptyList,
    /// A little-endian number.
    pub base_fee_per_gas: [u8; 32],
    pub block_hash: Root,
    pub transactions_root: Root,
    pub withdrawals_root: Root,
    pub blob_gas_used: u64,
    pub excess_blob_gas: u64,
}
