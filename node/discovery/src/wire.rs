//! The messages of discovery. Each is one byte that identifies the protocol and its version, followed by
//! strict Borsh.

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_core::{Signature, decode, encode};

use crate::Record;

/// The first byte of every message. Gossip shares a connection with the transaction relay, whose versions
/// count up from 1.
const VERSION: u8 = 0xD1;
/// The largest datagram that every IPv6 link carries without fragmentation.
pub const MAX_DATAGRAM_BYTES: usize = 1232;
const MAX_GOSSIP_BYTES: usize = 8 << 10;
pub(crate) const MAX_NEIGHBOURS: usize = 6;
pub(crate) const MAX_GOSSIPED: usize = 32;
/// The padding that makes a ping as long as the longest pong.
const PADDING: usize = 264;

#[derive(Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Datagram {
    Ping {
        nonce: u64,
        padding: [u8; PADDING],
    },
    /// The answer to a ping. The receiver includes `token` in a later `FindNode`, to prove that it receives
    /// packets at its address.
    Pong {
        nonce: u64,
        signature: Signature,
        token: u64,
        sender: Record,
    },
    FindNode {
        nonce: u64,
        token: u64,
        target: [u8; 32],
        sender: Record,
    },
    Neighbours {
        nonce: u64,
        records: Vec<Record>,
    },
}

impl Datagram {
    pub(crate) fn ping(nonce: u64) -> Self {
        Self::Ping { nonce, padding: [0; PADDING] }
    }
}

#[derive(Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Gossip {
    Own(Record),
    Ask,
    Answer(Vec<Record>),
}

/// Returns whether a frame of a session is meant for [`crate::Discovery::gossip`].
pub fn is_gossip(frame: &[u8]) -> bool {
    frame.first() == Some(&VERSION) && frame.len() <= MAX_GOSSIP_BYTES
}

pub(crate) fn write(message: &impl BorshSerialize) -> Bytes {
    encode(&(VERSION, message))
}

pub(crate) fn read<T: BorshDeserialize>(bytes: &[u8]) -> Option<T> {
    decode("discovery message", bytes.strip_prefix(&[VERSION])?).ok()
}
