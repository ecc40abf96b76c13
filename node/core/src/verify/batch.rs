//! The batch equation of ZIP-215: `8 (sum(z R) + sum(z k A) - sum(z s) B) = 0`, with a random `z` for each signature.
//!
//! It is implemented here because no library accepts keys that are already decompressed. Tests compare it
//! with the single verification of `ed25519-zebra`.

use std::sync::{LazyLock, PoisonError, RwLock};

use ahash::{HashMap, HashMapExt as _};
use curve25519_dalek::constants::ED25519_BASEPOINT_POINT;
use curve25519_dalek::edwards::CompressedEdwardsY;
use curve25519_dalek::traits::{IsIdentity as _, VartimeMultiscalarMul as _};
use curve25519_dalek::{EdwardsPoint, Scalar};
use sha2::{Digest as _, Sha512};

use super::Check;
use crate::Domain;

/// The maximum number of cached keys, which take 1.6 MB. The cache is emptied when it is full.
const MAX_KEYS: usize = 7000;

/// A cache of decompressed keys, since the same accounts sign again and again. No result depends on its
/// contents.
static KEYS: LazyLock<RwLock<HashMap<[u8; 32], EdwardsPoint>>> = LazyLock::new(RwLock::default);

fn point_of(key: &[u8; 32]) -> Option<EdwardsPoint> {
    if let Some(point) = KEYS.read().unwrap_or_else(PoisonError::into_inner).get(key) {
        return Some(*point);
    }
    let point = CompressedEdwardsY(*key).decompress()?;
    let mut keys = KEYS.write().unwrap_or_else(PoisonError::into_inner);
    if keys.len() >= MAX_KEYS {
        keys.clear();
    }
    keys.insert(*key, point);
    Some(point)
}

pub(super) fn batch_valid(checks: &[Check<'_>]) -> bool {
    sum(checks).is_some_and(|sum| sum.mul_by_cofactor().is_identity())
}

/// Returns the sum in the batch equation, or `None` if a key or an `R` is not a curve point, or an `s` is not
/// reduced.
fn sum(checks: &[Check<'_>]) -> Option<EdwardsPoint> {
    let mut scalars = Vec::with_capacity(2 * checks.len() + 1);
    let mut points = Vec::with_capacity(2 * checks.len() + 1);
    let (mut of_base, mut of_keys) = (Scalar::ZERO, HashMap::<_, Scalar>::with_capacity(checks.len()));
    for (check, z) in checks.iter().zip(blinding(checks)) {
        let (r, s) = check.signature.as_bytes().split_first_chunk()?;
        let z = Scalar::from(u128::from_le_bytes(z));
        let k = Sha512::new()
            .chain_update(r)
            .chain_update(check.key.raw())
            .chain_update(check.message)
            .finalize();
        of_base -= z * Scalar::from_canonical_bytes(s.try_into().ok()?).into_option()?;
        *of_keys.entry(check.key.raw()).or_default() += z * Scalar::from_bytes_mod_order_wide(&k.into());
        scalars.push(z);
        points.push(CompressedEdwardsY(*r).decompress()?);
    }
    for (key, scalar) in of_keys {
        scalars.push(scalar);
        points.push(point_of(key)?);
    }
    scalars.push(of_base);
    points.push(ED25519_BASEPOINT_POINT);
    Some(EdwardsPoint::vartime_multiscalar_mul(scalars, points))
}

/// Derives the factors `z` from a hash of everything that is checked. This way, signatures cannot be chosen
/// to fit the factors, and no source of randomness is needed.
fn blinding(checks: &[Check<'_>]) -> Vec<[u8; 16]> {
    let mut all = Domain::Seed.tag().to_vec();
    for check in checks {
        for part in [
            check.key.raw(),
            &check.signature.as_bytes()[..],
            &(check.message.len() as u64).to_le_bytes(),
            check.message,
        ] {
            all.extend_from_slice(part);
        }
    }
    let mut factors = vec![[0; 16]; checks.len()];
    blake3::Hasher::new().update(&all).finalize_xof().fill(factors.as_flattened_mut());
    factors
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SecretKey, Signature};

    /// Two signatures with opposite errors would pass if the sum had no blinding factors.
    #[test]
    fn two_errors_do_not_cancel() {
        let secret = SecretKey::from_seed([1; 32]);
        let key = &secret.public();
        let right = secret.sign(b"a");
        let shifted = |by: Scalar| {
            let (r, s) = right.as_bytes().split_at(32);
            let s = Scalar::from_bytes_mod_order(s.try_into().unwrap()) + by;
            Signature::from_bytes([r, s.as_bytes()].concat().try_into().unwrap())
        };
        let is_valid = |by: Scalar| {
            batch_valid(&[&shifted(by), &shifted(-by)].map(|signature| Check {
                key,
                message: b"a",
                signature,
            }))
        };
        assert!(is_valid(Scalar::ZERO) && !is_valid(Scalar::ONE));
    }
}
