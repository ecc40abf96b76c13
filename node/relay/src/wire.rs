//! The messages of the relay. Each is one version byte, followed by strict Borsh. A frame contains at most
//! 192 KiB of transactions or ids, plus a 6-byte header: the version, the kind of message and the count.

use std::io;
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_core::{Hash, SignedTransaction};

const VERSION: u8 = 1;
/// The maximum number of ids in one message. That many ids take 128 KiB.
pub(crate) const MAX_IDS: usize = 4096;
/// The maximum total size of the transactions in a frame, excluding the header. The largest transaction still
/// fits into a frame of its own.
const FRAME_BYTES: usize = 192 << 10;

/// A message between the relays of two peers.
#[derive(Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum RelayMessage {
    /// The ids of transactions that the sender has.
    Announce(Vec<Hash>),
    /// The ids of transactions that the sender requests.
    Want(Vec<Hash>),
    Transactions(Vec<SignedTransaction>),
    /// Transactions on their Dandelion++ stem, which have not been announced yet and are meant for this peer
    /// alone.
    Stem(Vec<SignedTransaction>),
}

const TRANSACTIONS: u8 = 2;
const STEM: u8 = 3;

impl RelayMessage {
    /// Decodes a message. Fails on an unknown version, on trailing bytes, and on too many ids.
    pub fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        let invalid = |text: &'static str| io::Error::new(io::ErrorKind::InvalidData, text);
        let (version, body) = bytes.split_first().ok_or_else(|| invalid("empty"))?;
        if *version != VERSION {
            return Err(invalid("unknown version"));
        }
        let message: Self = borsh::from_slice(body)?;
        match &message {
            Self::Announce(ids) | Self::Want(ids) if ids.len() > MAX_IDS => Err(invalid("too many ids")),
            _ => Ok(message),
        }
    }
}

/// Encodes a [`RelayMessage::Announce`] frame.
pub fn announce(ids: &[Hash]) -> Bytes {
    encode(&RelayMessage::Announce(ids.to_vec()))
}

pub(crate) fn want(ids: &[Hash]) -> Bytes {
    encode(&RelayMessage::Want(ids.to_vec()))
}

fn encode(message: &RelayMessage) -> Bytes {
    let mut out = vec![VERSION];
    message.serialize(&mut out).expect("writing to memory does not fail");
    out.into()
}

/// Encodes `transactions` into as many frames as they need, and preserves their order.
pub fn transactions(transactions: &[Arc<SignedTransaction>]) -> Vec<Bytes> {
    frames(TRANSACTIONS, transactions)
}

/// Encodes `transactions` into [`RelayMessage::Stem`] frames, and preserves their order.
pub fn stem(transactions: &[Arc<SignedTransaction>]) -> Vec<Bytes> {
    frames(STEM, transactions)
}

fn frames(tag: u8, transactions: &[Arc<SignedTransaction>]) -> Vec<Bytes> {
    let mut frames = Vec::new();
    let mut rest = transactions;
    while !rest.is_empty() {
        let mut bytes = 0;
        let mut count = 0;
        for transaction in rest {
            bytes += transaction.encoded_len();
            if count > 0 && bytes > FRAME_BYTES {
                break;
            }
            count += 1;
        }
        let (now, later) = rest.split_at(count);
        // This produces the same encoding as `RelayMessage` does, without cloning the transactions.
        let mut out = Vec::with_capacity(bytes.min(FRAME_BYTES) + 8);
        out.extend_from_slice(&[VERSION, tag]);
        out.extend_from_slice(&u32::try_from(count).expect("a frame holds few transactions").to_le_bytes());
        for transaction in now {
            transaction.serialize(&mut out).expect("writing to memory does not fail");
        }
        frames.push(out.into());
        rest = later;
    }
    frames
}

#[cfg(test)]
mod tests {
    use netsplit_core::{Domain, SecretKey, Signature};
    use netsplit_net::MAX_FRAME_BYTES;

    use super::*;

    fn transaction(length: usize) -> Arc<SignedTransaction> {
        Arc::new(SignedTransaction::new(
            Bytes::from(vec![7; length]),
            SecretKey::from_seed([1; 32]).public(),
            Signature::from_bytes([2; 64]),
        ))
    }

    #[test]
    fn messages_round_trip_and_malformed_frames_are_refused() {
        let ids = [Hash::of(Domain::Seed, b"a"), Hash::of(Domain::Seed, b"b")];
        for bytes in [announce(&ids), want(&ids), transactions(&[transaction(10), transaction(0)]).remove(0)]
        {
            let message = RelayMessage::from_bytes(&bytes).unwrap();
            assert_eq!(encode(&message), bytes);
            let mut longer = bytes.to_vec();
            longer.push(0);
            assert!(RelayMessage::from_bytes(&longer).is_err());
            assert!(RelayMessage::from_bytes(&bytes[..bytes.len() - 1]).is_err());
            longer[0] = 9;
            assert!(RelayMessage::from_bytes(&longer[..bytes.len()]).is_err());
        }
        assert!(RelayMessage::from_bytes(&[]).is_err());
    }

    #[test]
    fn no_frame_breaks_the_decoder() {
        let some = [transaction(10), transaction(0)];
        let frames = [
            announce(&[Hash::ZERO; 2]),
            want(&[Hash::ZERO]),
            transactions(&some).remove(0),
            stem(&some).remove(0),
        ];
        netsplit_testkit::decoders::check(&frames, |frame| {
            Some(encode(&RelayMessage::from_bytes(frame).ok()?))
        });
    }

    #[test]
    fn too_many_ids_are_refused() {
        assert!(RelayMessage::from_bytes(&announce(&vec![Hash::ZERO; MAX_IDS])).is_ok());
        assert!(RelayMessage::from_bytes(&announce(&vec![Hash::ZERO; MAX_IDS + 1])).is_err());
    }

    #[test]
    fn a_huge_count_allocates_nothing() {
        let mut bytes = vec![VERSION, TRANSACTIONS];
        bytes.extend_from_slice(&u32::MAX.to_le_bytes());
        assert!(RelayMessage::from_bytes(&bytes).is_err());
    }

    #[test]
    fn transactions_are_cut_into_frames_that_fit() {
        let all: Vec<_> = [100_000, 100_000, 50_000, 130_000, 1, 1].map(transaction).into();
        let frames = transactions(&all);
        let mut back = Vec::new();
        for frame in &frames {
            assert!(frame.len() <= MAX_FRAME_BYTES);
            match RelayMessage::from_bytes(frame).unwrap() {
                RelayMessage::Transactions(transactions) => {
                    back.extend(transactions.into_iter().map(Arc::new));
                }
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(back, all);
        assert!(frames.len() >= 2);
        assert!(transactions(&[]).is_empty());
    }
}
