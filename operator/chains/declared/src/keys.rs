//! Derives a node's keys from the testnet's seed.

use std::collections::BTreeMap;

use k256::elliptic_curve::sec1::ToSec1Point as _;
use minijinja::Value;
use netsplit_spec::declaration::KeyKind;
use sha3::{Digest as _, Keccak256};

/// Returns the fields of one key that templates can use, all in hex.
pub(crate) fn derive(seed: u64, chain: &str, key: &str, kind: KeyKind, node: &str) -> Value {
    // Stored testnets depend on this text.
    let context = format!("netsplit testnet v1 {chain} {key} key");
    let secret = netsplit_chain_api::keys::derive(seed, &context, node);
    let mut parts = BTreeMap::from([("secret", hex::encode(secret))]);
    match kind {
        KeyKind::Ed25519 => {
            let key = ed25519_dalek::SigningKey::from_bytes(&secret);
            parts.insert("public", hex::encode(key.verifying_key().as_bytes()));
            parts.insert("pair", hex::encode(key.to_keypair_bytes()));
        }
        KeyKind::Secp256k1 => {
            let key = k256::SecretKey::from_slice(&secret).expect("all but one in 2^127 hashes are keys");
            let public = key.public_key();
            let point = public.to_sec1_point(false);
            // Skip the byte that identifies the encoding.
            let coordinates = &point.as_bytes()[1..];
            parts.insert("public", hex::encode(coordinates));
            parts.insert("compressed", hex::encode(public.to_sec1_point(true).as_bytes()));
            parts.insert("eth", hex::encode(&Keccak256::digest(coordinates)[12..]));
        }
    }
    Value::from_pairs(parts)
}
