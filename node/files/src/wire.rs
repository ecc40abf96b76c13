//! One byte that names protocol and version, then strict borsh. Any message may be lost.

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_core::{Hash, PublicKey, decode, encode};

use crate::bits::Bits;

/// Apart from those of value sync and of proofs, with which files share a connection.
const VERSION: u8 = 0xF1;

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub struct Message {
    pub file: Hash,
    pub body: Body,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub enum Body {
    /// Repeated while the sender lacks pieces.
    Have {
        name: String,
        pieces: Bits,
        wants_reply: bool,
    },
    /// New pieces, each with the peer that gave it.
    Got(Vec<(u32, PublicKey)>),
    Gone,
    /// A number beyond the end means the last piece, which proves the file's size.
    Request(u32),
    Piece {
        piece: u32,
        size: u64,
        proven: Vec<u8>,
    },
    Decline(u32),
    /// Flooded, to this many of 100 neighbours.
    Seek {
        search: u64,
        percent: u8,
    },
    /// From a node with the whole file, back along the search's way.
    Found {
        search: u64,
    },
    /// Forward again: each node on the way fetches the file, too.
    Carry {
        search: u64,
    },
}

impl Message {
    pub fn is_in(frame: &[u8]) -> bool {
        frame.first() == Some(&VERSION)
    }

    pub fn to_bytes(&self) -> Bytes {
        encode(&(VERSION, self))
    }

    pub fn from_bytes(frame: &[u8]) -> Option<Self> {
        decode("message", frame.strip_prefix(&[VERSION])?).ok()
    }
}
