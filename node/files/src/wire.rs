//! The messages of file sharing. Each is one byte that identifies the protocol and its version, followed by
//! strict Borsh. Any message may be lost.

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_core::{Hash, PublicKey, decode, encode};

use crate::bits::Bits;

/// The first byte of every message. It differs from those of value sync and of proofs, which share the same
/// connection.
const VERSION: u8 = 0xF1;

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub struct Message {
    pub file: Hash,
    pub body: Body,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub enum Body {
    /// The pieces that the sender has. The message is repeated while the sender is missing any pieces.
    Have {
        name: String,
        pieces: Bits,
        wants_reply: bool,
    },
    /// The pieces that the sender has just received, each with the peer that uploaded it.
    Got(Vec<(u32, PublicKey)>),
    Gone,
    /// A request for a piece. A number beyond the end means the last piece, which proves the file's size.
    Request(u32),
    Piece {
        piece: u32,
        size: u64,
        proven: Vec<u8>,
    },
    Decline(u32),
    /// A search for the file. Each node forwards it to `percent` percent of its neighbours.
    Seek {
        search: u64,
        percent: u8,
    },
    /// The reply from a node that has the whole file, which travels back along the path of the search.
    Found {
        search: u64,
    },
    /// The searcher's confirmation, which travels forward along the path again. It makes each node on the
    /// path fetch the file too.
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
