//! Groups addresses by their network prefix. Keys cost nothing, but addresses in many networks are expensive,
//! so the limits count netgroups.

use std::net::IpAddr;

use borsh::BorshSerialize;

/// A range of addresses that one party is assumed to control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, BorshSerialize)]
pub(crate) enum Netgroup {
    V4(u32),
    V6(u128),
}

impl Netgroup {
    /// Returns the netgroup of an address. A prefix that is longer than the address selects the whole
    /// address.
    pub(crate) fn of(address: IpAddr, prefix: u8) -> Self {
        let rest = |bits: u32| bits.saturating_sub(prefix.into());
        match address.to_canonical() {
            IpAddr::V4(address) => Self::V4(address.to_bits().unbounded_shr(rest(32))),
            IpAddr::V6(address) => Self::V6(address.to_bits().unbounded_shr(rest(128))),
        }
    }
}

/// Returns a keyed hash that other nodes cannot compute, so that they can neither target a bucket nor forge a
/// token.
pub(crate) fn keyed(secret: &[u8; 32], value: &impl BorshSerialize) -> u64 {
    let mut first = [0; 8];
    blake3::Hasher::new_keyed(secret).update(&netsplit_core::encode(value)).finalize_xof().fill(&mut first);
    u64::from_le_bytes(first)
}
