//! Derives a node's keys from the testnet's seed.

use std::collections::BTreeMap;

use k256::elliptic_curve::sec1::ToSec1Point as _;
use minijinja::Value;
use netsplit_spec::declaration::KeyKind;
use sha3::{Digest as _, Keccak256};

/// Returns the fields of one key that templates can use. All except `peerId` are in hex.
pub(crate) fn derive(seed: u64, chain: &str, key: &str, kind: KeyKind, node: &str) -> Value {
    // Stored testnets depend on this text.
    let context = format!("netsplit testnet v1 {chain} {key} key");
    Value::from_pairs(parts(kind, netsplit_chain_api::keys::derive(seed, &context, node)))
}

fn parts(kind: KeyKind, secret: [u8; 32]) -> BTreeMap<&'static str, String> {
    let mut parts = BTreeMap::from([("secret", hex::encode(secret))]);
    match kind {
        KeyKind::Ed25519 => {
            let key = ed25519_dalek::SigningKey::from_bytes(&secret);
            parts.insert("public", hex::encode(key.verifying_key().as_bytes()));
            parts.insert("pair", hex::encode(key.to_keypair_bytes()));
            parts.insert("peerId", peer_id(kind, key.verifying_key().as_bytes()));
        }
        KeyKind::Secp256k1 => {
            let key = k256::SecretKey::from_slice(&secret).expect("all but one in 2^127 hashes are keys");
            let public = key.public_key();
            let point = public.to_sec1_point(false);
            // Skip the byte that identifies the encoding.
            let coordinates = &point.as_bytes()[1..];
            parts.insert("public", hex::encode(coordinates));
            let compressed = public.to_sec1_point(true);
            parts.insert("compressed", hex::encode(compressed.as_bytes()));
            parts.insert("peerId", peer_id(kind, compressed.as_bytes()));
            parts.insert("eth", hex::encode(&Keccak256::digest(coordinates)[12..]));
        }
    }
    parts
}

/// Returns the libp2p peer ID of a public key, as `peer-ids/peer-ids.md` in github.com/libp2p/specs defines it.
fn peer_id(kind: KeyKind, public: &[u8]) -> String {
    let key_type = match kind {
        KeyKind::Ed25519 => 1,
        KeyKind::Secp256k1 => 2,
    };
    // The protobuf message `PublicKey` has the type in field 1, and the key in field 2.
    let message = [&[0x08, key_type, 0x12, public.len() as u8], public].concat();
    // A message of up to 42 bytes is not hashed, but wrapped in the multihash `identity`, whose code is 0.
    bs58::encode([&[0, message.len() as u8], &message[..]].concat()).into_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secrets and the encoded public keys are the test vectors of the specification, which has none for IDs.
    #[test]
    fn a_peer_id_wraps_the_public_key_of_the_libp2p_test_vectors() {
        for (kind, secret, multihash, message, id) in [
            (
                KeyKind::Secp256k1,
                "53dadf1d5a164d6b4acdb15e24aa4c5b1d3461bdbd42abedb0a4404d56ced8fb",
                "0025",
                "08021221037777e994e452c21604f91de093ce415f5432f701dd8cd1a7a6fea0e630bfca99",
                "16Uiu2HAmLhLvBoYaoZfaMUKuibM6ac163GwKY74c5kiSLg5KvLpY",
            ),
            (
                KeyKind::Ed25519,
                "7e0830617c4a7de83925dfb2694556b12936c477a0e1feb2e148ec9da60fee7d",
                "0024",
                "080112201ed1e8fae2c4a144b8be8fd4b47bf3d3b34b871c3cacf6010f0e42d474fce27e",
                "12D3KooWBtg3aaRMjxwedh83aGiUkwSxDwUZkzuJcfaqUmo7R3pq",
            ),
        ] {
            let found = &parts(kind, hex::decode(secret).unwrap().try_into().unwrap())["peerId"];
            assert_eq!(hex::encode(bs58::decode(found).into_vec().unwrap()), [multihash, message].concat());
            assert_eq!(found, id);
        }
    }
}
