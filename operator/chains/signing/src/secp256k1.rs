//! Deterministic ECDSA (RFC 6979) on secp256k1.

use std::sync::LazyLock;

use k256::{
    AffinePoint, FieldBytes, ProjectivePoint, Scalar, Secp256k1, U256,
    elliptic_curve::{
        Curve as _, ops::Reduce, point::AffineCoordinates as _, scalar::IsHigh as _, sec1::ToSec1Point as _,
    },
};
use rfc6979::KGenerator;
use sha2::Sha256;

/// `MULTIPLES[place][digit]` is the generator times `digit * 16^place`. With this table, a multiplication
/// takes 64 additions and no doubling, which leaves more processor time to the nodes under load.
static MULTIPLES: LazyLock<Vec<[ProjectivePoint; 16]>> = LazyLock::new(|| {
    let mut unit = ProjectivePoint::GENERATOR;
    let row = |_| {
        let mut row = [ProjectivePoint::IDENTITY; 16];
        for digit in 1..row.len() {
            row[digit] = row[digit - 1] + unit;
        }
        unit += row[15];
        row
    };
    (0..64).map(row).collect()
});

fn times_generator(factor: &Scalar) -> AffinePoint {
    let bytes = factor.to_bytes();
    let digits = bytes.iter().rev().flat_map(|byte| [byte & 0xf, byte >> 4]);
    let terms = MULTIPLES.iter().zip(digits).map(|(row, digit)| row[usize::from(digit)]);
    terms.sum::<ProjectivePoint>().to_affine()
}

fn scalar(bytes: impl Into<FieldBytes>) -> Scalar {
    <Scalar as Reduce<FieldBytes>>::reduce(&bytes.into())
}

pub(crate) struct Signature {
    pub r: [u8; 32],
    pub s: [u8; 32],
    /// Selects one of the two points whose x is `r`, so that a verifier can recover the public key.
    pub is_y_odd: bool,
}

#[derive(Debug)]
pub(crate) struct Key(Scalar);

impl Key {
    /// Creates a key from a hash, or from other bytes that are not a multiple of the curve's order.
    pub fn new(secret: [u8; 32]) -> Self {
        Self(scalar(secret))
    }

    /// Returns the public key in the compressed form of SEC 1.
    pub fn public(&self) -> Vec<u8> {
        times_generator(&self.0).to_sec1_point(true).as_bytes().to_vec()
    }

    /// Returns the public key as x followed by y.
    pub fn coordinates(&self) -> Vec<u8> {
        times_generator(&self.0).to_sec1_point(false).as_bytes()[1..].to_vec()
    }

    /// Signs a hash. Chains accept only the lower of the two valid values of `s`.
    pub fn sign(&self, digest: [u8; 32]) -> Signature {
        let order: U256 = Secp256k1::ORDER.get();
        let mut nonces = KGenerator::<Sha256, U256>::new(&self.0.to_bytes(), &digest, &[], &order);
        loop {
            let mut nonce = [0; 32];
            nonces.fill_next_k(&mut nonce);
            let nonce = scalar(nonce);
            let point = times_generator(&nonce);
            let r = scalar(point.x());
            let s = nonce.invert_vartime().unwrap_or(Scalar::ZERO) * (scalar(digest) + r * self.0);
            if r != Scalar::ZERO && s != Scalar::ZERO {
                // Negating `s` amounts to negating the nonce, which mirrors its point.
                let is_y_odd = (point.y_is_odd() ^ s.is_high()).into();
                let s = if s.is_high().into() { -s } else { s };
                return Signature { r: r.to_bytes().into(), s: s.to_bytes().into(), is_y_odd };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

        #[test]
        fn a_signature_verifies_and_has_the_lower_s(secret: [u8; 32], digest: [u8; 32]) {
            let key = Key::new(secret);
            let public = k256::PublicKey::from_sec1_bytes(&key.public()).unwrap().to_projective();
            let signature = key.sign(digest);
            let r = scalar(signature.r);
            let s = scalar(signature.s);
            let point = (ProjectivePoint::GENERATOR * scalar(digest) + public * r) * s.invert().unwrap();
            prop_assert_eq!(scalar(point.to_affine().x()), r);
            prop_assert_eq!(bool::from(point.to_affine().y_is_odd()), signature.is_y_odd);
            prop_assert!(!bool::from(s.is_high()));
        }
    }
}
