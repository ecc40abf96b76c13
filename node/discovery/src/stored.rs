//! The state that survives a restart. It is stored as a line that names the format, followed by strict Borsh.

use std::net::{IpAddr, SocketAddr};

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_core::{DecodeError, PublicKey, decode, encode};

use crate::book::Entry;
use crate::datagrams::Purpose;
use crate::{Discovery, Millis, Record};

const FORMAT: &[u8; 17] = b"netsplit peers 1\n";
const WHAT: &str = "address book";

#[derive(Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Stored {
    nodes: Vec<Node>,
    anchors: Vec<PublicKey>,
}

#[derive(Debug, BorshSerialize, BorshDeserialize)]
struct Node {
    record: Record,
    source: IpAddr,
    is_tried: bool,
}

impl Stored {
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode(
            WHAT,
            bytes.strip_prefix(FORMAT).ok_or_else(|| DecodeError::invalid(WHAT, "is not of format 1"))?,
        )
    }

    pub fn to_bytes(&self) -> Bytes {
        encode(&(FORMAT, self))
    }

    pub fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.nodes.iter().map(|node| node.record.address)
    }
}

impl Discovery {
    pub fn stored(&self) -> Stored {
        let node = |entry: &Entry| Node {
            record: entry.record.clone(),
            source: entry.source,
            is_tried: entry.is_tried(),
        };
        Stored { nodes: self.book.entries().map(node).collect(), anchors: self.anchors.clone() }
    }

    pub(crate) fn restore(&mut self, Stored { mut nodes, anchors }: Stored, now: Millis) {
        // Tried nodes pass through the new table, so restore them first, while that table still has room.
        nodes.sort_by_key(|node| !node.is_tried);
        for Node { record, source, is_tried } in nodes {
            let key = record.key;
            self.learn(record, source, now);
            if is_tried {
                self.book.answered(&key);
            }
        }
        for anchor in &anchors {
            self.ping_node(anchor, Purpose::Fill, now);
        }
        self.anchors = anchors;
    }
}
