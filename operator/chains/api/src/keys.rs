//! Derives every key of a testnet from its seed: a rerun has the same keys.
//!
//! A node's keys depend on its name and not on its index, so that adding nodes to a group changes no other
//! key.

/// The secret bytes of a holder's key. A `context` is a hard-coded, globally unique string, as BLAKE3's key
/// derivation requires: equal inputs give unrelated keys in different contexts.
pub fn derive(seed: u64, context: &str, holder: &str) -> [u8; 32] {
    // The seed has a fixed length, so that no other seed and holder give the same bytes.
    let mut material = seed.to_le_bytes().to_vec();
    material.extend_from_slice(holder.as_bytes());
    blake3::derive_key(context, &material)
}
