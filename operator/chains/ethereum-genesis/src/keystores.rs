//! Derives the validators' keys (EIP-2333 and EIP-2334), and stores them in keystores (EIP-2335).

use aes::{
    Aes128,
    cipher::{KeyIvInit as _, StreamCipher as _},
};
use alloy_primitives::hex;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use blst::min_pk::{PublicKey, SecretKey};
use serde_json::{Value as Json, json};
use sha2::Sha256;

use crate::{File, sha256};

/// The usual 262,144 rounds would delay each start of a client by seconds, for keys that are no secret.
const KDF_ROUNDS: u32 = 2;

pub(crate) struct Key {
    index: u32,
    secret: SecretKey,
    pub public: PublicKey,
}

/// Returns the signing keys of the first `count` validators.
pub(crate) fn derive_keys(seed: &[u8; 32], count: u32) -> Vec<Key> {
    let parent = descend(&master_key(seed), &[12_381, 3_600]);
    let key = |index| {
        let secret = descend(&parent, &[index, 0, 0]);
        Key { index, public: secret.sk_to_pk(), secret }
    };
    (0..count).map(key).collect()
}

fn master_key(seed: &[u8; 32]) -> SecretKey {
    SecretKey::derive_master_eip2333(seed).expect("32 bytes are enough for a seed")
}

fn descend(parent: &SecretKey, path: &[u32]) -> SecretKey {
    path.iter().fold(parent.clone(), |key, index| key.derive_child_eip2333(*index))
}

/// Returns the files of a node with these keys. All of its keystores have the same password.
pub(crate) fn files(keys: &[Key]) -> Vec<File> {
    let Some(first) = keys.first() else { return Vec::new() };
    let password = hex::encode(&sha256(&[b"password", &first.secret.to_bytes()])[..16]);
    let mut files = vec![File::new("password.txt", password.as_str())];
    for Key { index, secret, public } in keys {
        let mut keystore = keystore(&secret.to_bytes(), &password);
        keystore["pubkey"] = hex::encode(public.compress()).into();
        keystore["path"] = format!("m/12381/3600/{index}/0/0").into();
        files.push(File::new(format!("keystores/keystore-{index}.json"), keystore.to_string()));
        files.push(File::new(format!("passwords/keystore-{index}.txt"), password.as_str()));
    }
    // Prysm reads keys only from its own wallet, and would need a slow command to import them.
    let accounts = json!({
        "private_keys": keys.iter().map(|key| STANDARD.encode(key.secret.to_bytes())).collect::<Vec<_>>(),
        "public_keys": keys.iter().map(|key| STANDARD.encode(key.public.compress())).collect::<Vec<_>>(),
    });
    let wallet = keystore(accounts.to_string().as_bytes(), &password);
    files.push(File::new("prysm/direct/accounts/all-accounts.keystore.json", wallet.to_string()));
    files
}

/// Encrypts a secret. What is usually random follows from the secret here.
fn keystore(secret: &[u8], password: &str) -> Json {
    let salt = sha256(&[b"salt", secret]);
    let [iv, mut id] = halves(sha256(&[b"iv and uuid", secret]));
    // These bits mark a UUID of version 4.
    id[6] = (id[6] & 0x0f) | 0x40;
    id[8] = (id[8] & 0x3f) | 0x80;
    let uuid = [&id[..4], &id[4..6], &id[6..8], &id[8..10], &id[10..]].map(hex::encode).join("-");
    json!({ "crypto": encrypt(secret, password, KDF_ROUNDS, &salt, iv), "uuid": uuid, "version": 4 })
}

fn encrypt(secret: &[u8], password: &str, rounds: u32, salt: &[u8; 32], iv: [u8; 16]) -> Json {
    let [cipher_key, checksum_key] =
        halves(pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password.as_bytes(), salt, rounds));
    let mut message = secret.to_vec();
    ctr::Ctr128BE::<Aes128>::new(&cipher_key.into(), &iv.into()).apply_keystream(&mut message);
    json!({
        "kdf": {
            "function": "pbkdf2",
            "params": { "dklen": 32, "c": rounds, "prf": "hmac-sha256", "salt": hex::encode(salt) },
            "message": "",
        },
        "checksum": { "function": "sha256", "params": {}, "message": hex::encode(sha256(&[&checksum_key, &message])) },
        "cipher": { "function": "aes-128-ctr", "params": { "iv": hex::encode(iv) }, "message": hex::encode(&message) },
    })
}

fn halves(bytes: [u8; 32]) -> [[u8; 16]; 2] {
    let (halves, _) = bytes.as_chunks();
    [halves[0], halves[1]]
}

#[cfg(test)]
mod tests {
    use alloy_primitives::U256;

    use super::*;

    #[test]
    fn keys_match_test_case_1_of_eip_2333() {
        let master = master_key(&hex!("3141592653589793238462643383279502884197169399375105820974944592"));
        assert_eq!(
            U256::from_be_bytes(descend(&master, &[3_141_592_653]).to_bytes()).to_string(),
            "25457201688850691947727629385191704516744796114925897962676248250929345014287"
        );
    }

    #[test]
    fn encryption_matches_the_pbkdf2_vector_of_eip_2335() {
        let crypto = encrypt(
            &hex!("000000000019d6689c085ae165831e934ff763ae46a2a6c172b3f1b60a8ce26f"),
            "testpassword🔑",
            262_144,
            &hex!("d4e56740f876aef8c010b86a40d5f56745a118d0906a34e69aec8c0db1cb8fa3"),
            hex!("264daa3f303d7259501c93d997d84fe6"),
        );
        assert_eq!(
            crypto["cipher"]["message"],
            "cee03fde2af33149775b7223e7845e4fb2c8ae1792e5f99fe9ecf474cc8c16ad"
        );
        assert_eq!(
            crypto["checksum"]["message"],
            "8a9f5d9912ed7e75ea794bc5a89bca5f193721d30868ade6f73043c6ea6febf1"
        );
    }
}
