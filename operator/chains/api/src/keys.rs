//! Derives every key of a testnet from its seed, so that a rerun has the same keys.
//!
//! A node's keys depend on its name and not on its index, so that adding nodes to a group changes no other
//! key.

/// Returns the secret bytes of `holder`'s key.
///
/// `context` must be a hard-coded, globally unique string, as BLAKE3's key derivation requires. Equal inputs
/// give unrelated keys in different contexts.
pub fn derive(seed: u64, context: &str, holder: &str) -> [u8; 32] {
    // The seed has a fixed length, so no other pair of seed and holder gives the same bytes.
    let mut material = seed.to_le_bytes().to_vec();
    material.extend_from_slice(holder.as_bytes());
    blake3::derive_key(context, &material)
}
