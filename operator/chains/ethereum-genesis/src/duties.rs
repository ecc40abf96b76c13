//! Chooses the first sync committee and the first proposers, as the specification does at the genesis. All validators
//! are active and have the same balance, and every RANDAO mix is the same.

use netsplit_ethereum_settings::Preset;

use crate::{beacon::BALANCE, preset::shuffle_rounds, sha256};

const DOMAIN_BEACON_PROPOSER: [u8; 4] = [0, 0, 0, 0];
const DOMAIN_SYNC_COMMITTEE: [u8; 4] = [7, 0, 0, 0];
const MAX_EFFECTIVE_BALANCE: u64 = 2_048_000_000_000;

/// Returns the endless sequence of the committee's members, as `get_next_sync_committee_indices` does.
pub(crate) fn sync_committee(
    preset: Preset,
    validators: usize,
    mix: &[u8; 32],
) -> impl Iterator<Item = usize> {
    let next_epoch = 1_u64;
    sample(preset, validators, sha256(&[&DOMAIN_SYNC_COMMITTEE, &next_epoch.to_le_bytes(), mix]))
}

/// Returns the proposer of a slot, as `get_beacon_proposer_indices` does.
pub(crate) fn proposer(preset: Preset, validators: usize, mix: &[u8; 32], slot: u64) -> usize {
    let epoch = slot / u64::from(preset.slots_per_epoch());
    let of_epoch = sha256(&[&DOMAIN_BEACON_PROPOSER, &epoch.to_le_bytes(), mix]);
    sample(preset, validators, sha256(&[&of_epoch, &slot.to_le_bytes()]))
        .next()
        .expect("the sequence is endless")
}

/// Draws validators by their balance, without an end. They may repeat.
fn sample(preset: Preset, validators: usize, seed: [u8; 32]) -> impl Iterator<Item = usize> {
    let candidates = shuffle(preset, validators, &seed).into_iter().cycle();
    let draws = (0_u64..).flat_map(move |n| {
        let bytes = sha256(&[&seed, &n.to_le_bytes()]);
        (0..16).map(move |at| u16::from_le_bytes([bytes[2 * at], bytes[2 * at + 1]]))
    });
    candidates
        .zip(draws)
        .filter(|(_, draw)| BALANCE * u64::from(u16::MAX) >= MAX_EFFECTIVE_BALANCE * u64::from(*draw))
        .map(|(candidate, _)| candidate)
}

/// Returns `compute_shuffled_index` of each index below `count` (the "swap or not" shuffle).
fn shuffle(preset: Preset, count: usize, seed: &[u8; 32]) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..count).collect();
    for round in 0..shuffle_rounds(preset) {
        let pivot = (u64::from_le_bytes(sha256(&[seed, &[round]]).as_chunks().0[0]) % count as u64) as usize;
        let blocks = 0..count.div_ceil(256) as u32;
        let bits: Vec<u8> =
            blocks.flat_map(|block| sha256(&[seed, &[round], &block.to_le_bytes()])).collect();
        for index in &mut indices {
            let flip = (pivot + count - *index) % count;
            let position = flip.max(*index);
            if (bits[position / 8] >> (position % 8)) & 1 == 1 {
                *index = flip;
            }
        }
    }
    indices
}
