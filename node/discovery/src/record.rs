//! A node's signed statement of where it listens.

use std::net::SocketAddr;

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_core::{Hash, PublicKey, Signature, encode, sign_bytes};

use crate::{Config, Millis};

pub(crate) const LIFETIME: Millis = 3_600_000;
/// How far the issuer's clock may be ahead.
const MAX_SKEW: Millis = 600_000;
pub(crate) const MAX_NAME_BYTES: usize = 63;

/// A signed record of a node's address. If two records have the same key, the later one applies.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Record {
    pub key: PublicKey,
    /// The node's name, which is used in logs. Any node may claim any name.
    pub name: String,
    pub address: SocketAddr,
    pub(crate) issued: Millis,
    signature: Signature,
}

impl Record {
    pub(crate) fn issue(by: &Config, now: Millis) -> Self {
        let signature = by.key.sign(&signed(&by.chain_id, &by.name, by.address, now));
        Self { key: by.key.public(), name: by.name.clone(), address: by.address, issued: now, signature }
    }

    /// Returns whether the record's node should issue a new one. This happens early enough for the new record
    /// to spread before this one expires.
    pub(crate) fn is_due(&self, now: Millis) -> bool {
        now.saturating_sub(self.issued) >= LIFETIME / 3
    }

    pub(crate) fn has_expired(&self, now: Millis) -> bool {
        now.saturating_sub(self.issued) >= LIFETIME
    }

    /// Returns whether this is a valid, current record of another node on `reader`'s chain.
    pub(crate) fn holds(&self, reader: &Config, now: Millis) -> bool {
        self.key != reader.key.public()
            && is_of_another_node(self.address, reader.address)
            && !self.has_expired(now)
            && self.issued <= now + MAX_SKEW
            && self.name.len() <= MAX_NAME_BYTES
            && self.name.bytes().all(|byte| byte.is_ascii_graphic())
            && self
                .key
                .verify(&signed(&reader.chain_id, &self.name, self.address, self.issued), &self.signature)
    }
}

fn signed(chain_id: &Hash, name: &str, address: SocketAddr, issued: Millis) -> Vec<u8> {
    sign_bytes::record(chain_id, &encode(&(name, address, issued)))
}

/// Returns whether `address` can belong to another node. A stranger must not be able to direct this node to
/// its own loopback interface, or to many hosts at once.
pub(crate) fn is_of_another_node(address: SocketAddr, own: SocketAddr) -> bool {
    let ip = address.ip();
    address != own
        && address.port() != 0
        && ip == ip.to_canonical()
        && !ip.is_unspecified()
        && !ip.is_multicast()
        && ip.is_loopback() == own.ip().is_loopback()
}
