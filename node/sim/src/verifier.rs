//! A verifier that caches its results. All nodes of a run live in one process, so each distinct signature
//! check is made only once. The cache is keyed by the whole input, so that no result is used for another
//! check.

use std::collections::HashMap;
use std::sync::Arc;

use netsplit_bft::{Ed25519Verifier, Verifier};
use netsplit_core::{PublicKey, Signature};
use parking_lot::Mutex;

type Key = (Signature, PublicKey, Vec<u8>);

#[derive(Debug, Default)]
pub struct CachingVerifier(Mutex<HashMap<Key, bool>>);

impl CachingVerifier {
    pub fn shared() -> Arc<dyn Verifier> {
        Arc::new(Self::default())
    }
}

impl Verifier for CachingVerifier {
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        let mut known = self.0.lock();
        *known
            .entry((*signature, *key, message.to_vec()))
            .or_insert_with(|| Ed25519Verifier.verify(key, message, signature))
    }
}
