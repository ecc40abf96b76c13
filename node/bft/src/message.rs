//! The messages between neighbours, and their form on the wire: one version byte, then strict borsh. Every
//! length is bounded before anything is allocated for it.

use std::io::{self, Read, Write};
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_core::sign_bytes::VoteKind;
use netsplit_core::{Address, Commit, Hash, Height, Outline, Signature};
use thiserror::Error;

/// Sizes that every node of a network agrees on.
pub mod limits {
    /// The maximum number of validators in a set.
    pub const VALIDATORS: usize = netsplit_core::MAX_VALIDATORS;
    /// The maximum payload of a [`BlockPart`](super::BlockPart) or [`SyncResponse`](super::SyncResponse).
    pub const PART_BYTES: usize = 192 * 1024;
    /// The maximum number of parts of a block, since the bitmap of missing parts is a `u128`.
    pub const PARTS: usize = 128;
    /// The maximum size of an encoded message. The transport's frame limit is 256 KiB.
    pub const MESSAGE_BYTES: usize = 240 * 1024;
    /// The most heights that one [`Message::SyncRequest`](super::Message::SyncRequest) may request.
    pub const SYNC_COUNT: u8 = 16;
}

/// The version of the wire form; it grows when a message changes. A new message needs a new peer protocol.
const WIRE_VERSION: u8 = 1;

/// A signed vote for a block, or for nil when `block` is `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Vote {
    pub kind: VoteKind,
    pub height: Height,
    pub round: u32,
    pub block: Option<Hash>,
    pub validator: Address,
    pub signature: Signature,
}

impl Vote {
    /// Returns the precommits that a commit is made of.
    pub(crate) fn all_in(commit: &Commit) -> impl Iterator<Item = Self> {
        commit.signatures.iter().map(|(validator, signature)| Self {
            kind: VoteKind::Precommit,
            height: commit.height,
            round: commit.round,
            block: Some(commit.block),
            validator: *validator,
            signature: *signature,
        })
    }
}

/// A proposer's signed offer of a block. `pol_round` is the earlier round in which the block had a polka.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Proposal {
    pub height: Height,
    pub round: u32,
    pub block: Hash,
    pub pol_round: Option<u32>,
    pub proposer: Address,
    pub signature: Signature,
}

/// One piece of an encoded block, 1 to [`limits::PART_BYTES`] bytes. The sender chooses where to cut.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct BlockPart {
    pub height: Height,
    /// The block's id.
    pub id: Hash,
    pub index: u8,
    /// The number of parts of the block, from 1 to [`limits::PARTS`].
    pub total: u8,
    #[borsh(serialize_with = "write_bytes", deserialize_with = "read_bytes")]
    pub bytes: Bytes,
}

/// Prevotes of 2f+1 for one block in one round.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct PolkaCertificate {
    pub height: Height,
    pub round: u32,
    pub block: Hash,
    pub signatures: Vec<(Address, Signature)>,
}

/// One vote inside a [`RoundCertificate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct RoundVote {
    pub kind: VoteKind,
    pub block: Option<Hash>,
    pub validator: Address,
    pub signature: Signature,
}

/// Votes that justify moving to a later round. Votes of any kind by f+1 in `round` justify skipping to it. If
/// `precommits` is set, 2f+1 precommits in `round` justify moving to the next round.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct RoundCertificate {
    pub height: Height,
    pub round: u32,
    pub precommits: bool,
    pub votes: Vec<RoundVote>,
}

/// A node's state, from which a neighbour works out what the node is missing. Bit `i` of a bitmap stands for
/// validator `i` of the set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Status {
    /// The height being decided: one above the last final block.
    pub height: Height,
    /// The current round. It is `None` before the first round, and for a follower that wants only blocks.
    pub round: Option<u32>,
    pub prevotes: u128,
    pub precommits: u128,
    /// Whether the node has the round's proposal and its block.
    pub has_proposal: bool,
    /// Whether the node has a polka of this round.
    pub has_polka: bool,
    /// The earlier round whose polka the proposal refers to, if the node does not have that polka.
    pub needs_polka: Option<u32>,
    /// The node's own validator address. It shows which neighbour pushes blocks, and is not verified.
    pub validator: Option<Address>,
    /// Whether the node asks for the neighbour's status in return.
    pub reply: bool,
}

impl Status {
    /// Returns the status of a full node that has just started `height`.
    pub fn at(height: Height) -> Self {
        Self {
            height,
            round: Some(0),
            prevotes: 0,
            precommits: 0,
            has_proposal: false,
            has_polka: false,
            needs_polka: None,
            validator: None,
            reply: false,
        }
    }
}

/// A piece of a decided block, in answer to a sync request.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct SyncResponse {
    pub height: Height,
    /// The index of this piece among `total`. `total` is 0 if the node does not have the block (any more).
    pub index: u8,
    pub total: u8,
    /// The commit that decided the block. It is sent with piece 0 only.
    pub commit: Option<Commit>,
    #[borsh(serialize_with = "write_bytes", deserialize_with = "read_bytes")]
    pub bytes: Bytes,
}

impl SyncResponse {
    /// Returns the response which says that the node does not have this block.
    pub fn nothing(height: Height) -> Self {
        Self { height, index: 0, total: 0, commit: None, bytes: Bytes::new() }
    }
}

/// A block that the sender has just decided, for a neighbour that [follows](Message::Follow) it.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Decision {
    pub commit: Commit,
    /// The block's outline. It is omitted if it is large, or if the receiver already has the block.
    pub outline: Option<Outline>,
}

/// A message between neighbours. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Vote(Vote),
    Proposal(Proposal),
    BlockPart(BlockPart),
    PolkaCertificate(Arc<PolkaCertificate>),
    RoundCertificate(Arc<RoundCertificate>),
    Status(Status),
    /// The sender has the block of a proposal.
    Have {
        height: Height,
        id: Hash,
    },
    /// A request for parts of a block. Bit `i` of `parts` stands for part `i`.
    Want {
        height: Height,
        id: Hash,
        parts: u128,
    },
    /// A request for at most `count` decided blocks, starting at height `from`.
    SyncRequest {
        from: Height,
        count: u8,
    },
    SyncResponse(Arc<SyncResponse>),
    /// A proposal's block in compact form. A receiver that cannot fill it treats it as a `Have`.
    Outline(Arc<Outline>),
    /// Asks not to be sent the votes and blocks of these validators (bit `i`: validator `i`) below height
    /// `until`, as others supply them.
    Mute {
        validators: u128,
        until: Height,
    },
    /// Asks for each decision below height `until`.
    Follow {
        until: Height,
    },
    Decision(Arc<Decision>),
}

/// Why bytes are not a valid message.
#[derive(Debug, Error)]
pub enum MessageError {
    #[error("message of {0} bytes exceeds the limit of {limit}", limit = limits::MESSAGE_BYTES)]
    TooLarge(usize),
    #[error("message of wire version {0}, expected {WIRE_VERSION}")]
    Version(u8),
    #[error("malformed message")]
    Malformed(#[from] io::Error),
    #[error("message breaks a limit: {0}")]
    Limit(&'static str),
}

impl Message {
    /// Returns `true` for value sync responses, which are large and never urgent. All other messages belong
    /// on the consensus connection.
    pub fn is_bulk(&self) -> bool {
        matches!(self, Self::SyncResponse(_))
    }

    /// Returns a stable name for metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Vote(_) => "vote",
            Self::Proposal(_) => "proposal",
            Self::BlockPart(_) => "block_part",
            Self::PolkaCertificate(_) => "polka_certificate",
            Self::RoundCertificate(_) => "round_certificate",
            Self::Status(_) => "status",
            Self::Have { .. } => "have",
            Self::Want { .. } => "want",
            Self::SyncRequest { .. } => "sync_request",
            Self::SyncResponse(_) => "sync_response",
            Self::Outline(_) => "outline",
            Self::Mute { .. } => "mute",
            Self::Follow { .. } => "follow",
            Self::Decision(_) => "decision",
        }
    }

    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::with_capacity(256);
        out.push(WIRE_VERSION);
        self.serialize(&mut out).expect("writing to memory does not fail");
        out.into()
    }

    /// Decodes a message. Trailing bytes, another version and anything beyond [`limits`] are errors.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, MessageError> {
        if bytes.len() > limits::MESSAGE_BYTES {
            return Err(MessageError::TooLarge(bytes.len()));
        }
        let (version, body) =
            bytes.split_first().ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        if *version != WIRE_VERSION {
            return Err(MessageError::Version(*version));
        }
        let message: Self = borsh::from_slice(body)?;
        message.check_limits()?;
        Ok(message)
    }

    fn check_limits(&self) -> Result<(), MessageError> {
        let ok = match self {
            Self::PolkaCertificate(c) => c.signatures.len() <= limits::VALIDATORS,
            Self::RoundCertificate(c) => c.votes.len() <= 2 * limits::VALIDATORS,
            Self::Decision(d) => d.commit.signatures.len() <= limits::VALIDATORS,
            Self::BlockPart(p) => {
                p.total >= 1
                    && usize::from(p.total) <= limits::PARTS
                    && piece_ok(p.index, p.total, p.bytes.len())
            }
            Self::SyncRequest { from, count } => *from > 0 && (1..=limits::SYNC_COUNT).contains(count),
            Self::SyncResponse(r) => {
                let commit_ok = r.commit.as_ref().is_none_or(|c| c.signatures.len() <= limits::VALIDATORS);
                let missing = r.total == 0 && r.index == 0 && r.commit.is_none() && r.bytes.is_empty();
                let piece = r.commit.is_some() == (r.index == 0) && piece_ok(r.index, r.total, r.bytes.len());
                commit_ok && usize::from(r.total) <= limits::PARTS && (missing || piece)
            }
            _ => true,
        };
        if ok { Ok(()) } else { Err(MessageError::Limit(self.kind())) }
    }
}

fn piece_ok(index: u8, total: u8, len: usize) -> bool {
    index < total && (1..=limits::PART_BYTES).contains(&len)
}

impl BorshSerialize for Message {
    fn serialize<W: Write>(&self, w: &mut W) -> io::Result<()> {
        match self {
            Self::Vote(x) => (1u8, x).serialize(w),
            Self::Proposal(x) => (2u8, x).serialize(w),
            Self::BlockPart(x) => (3u8, x).serialize(w),
            Self::PolkaCertificate(x) => (4u8, &**x).serialize(w),
            Self::RoundCertificate(x) => (5u8, &**x).serialize(w),
            Self::Status(x) => (6u8, x).serialize(w),
            Self::Have { height, id } => (7u8, height, id).serialize(w),
            Self::Want { height, id, parts } => (8u8, height, id, parts).serialize(w),
            Self::SyncRequest { from, count } => (9u8, from, count).serialize(w),
            Self::SyncResponse(x) => (10u8, &**x).serialize(w),
            Self::Outline(x) => (11u8, &**x).serialize(w),
            Self::Mute { validators, until } => (12u8, validators, until).serialize(w),
            Self::Follow { until } => (13u8, until).serialize(w),
            Self::Decision(x) => (14u8, &**x).serialize(w),
        }
    }
}

impl BorshDeserialize for Message {
    fn deserialize_reader<R: Read>(r: &mut R) -> io::Result<Self> {
        Ok(match u8::deserialize_reader(r)? {
            1 => Self::Vote(BorshDeserialize::deserialize_reader(r)?),
            2 => Self::Proposal(BorshDeserialize::deserialize_reader(r)?),
            3 => Self::BlockPart(BorshDeserialize::deserialize_reader(r)?),
            4 => Self::PolkaCertificate(Arc::new(BorshDeserialize::deserialize_reader(r)?)),
            5 => Self::RoundCertificate(Arc::new(BorshDeserialize::deserialize_reader(r)?)),
            6 => Self::Status(BorshDeserialize::deserialize_reader(r)?),
            7 => {
                let (height, id) = BorshDeserialize::deserialize_reader(r)?;
                Self::Have { height, id }
            }
            8 => {
                let (height, id, parts) = BorshDeserialize::deserialize_reader(r)?;
                Self::Want { height, id, parts }
            }
            9 => {
                let (from, count) = BorshDeserialize::deserialize_reader(r)?;
                Self::SyncRequest { from, count }
            }
            10 => Self::SyncResponse(Arc::new(BorshDeserialize::deserialize_reader(r)?)),
            11 => Self::Outline(Arc::new(BorshDeserialize::deserialize_reader(r)?)),
            12 => {
                let (validators, until) = BorshDeserialize::deserialize_reader(r)?;
                Self::Mute { validators, until }
            }
            13 => Self::Follow { until: BorshDeserialize::deserialize_reader(r)? },
            14 => Self::Decision(Arc::new(BorshDeserialize::deserialize_reader(r)?)),
            tag => {
                return Err(io::Error::new(io::ErrorKind::InvalidData, format!("unknown message tag {tag}")));
            }
        })
    }
}

/// Writes bytes after a `u32` length. `read_bytes` checks that length before it allocates a buffer.
pub(crate) fn write_bytes<W: Write>(bytes: &Bytes, w: &mut W) -> io::Result<()> {
    bytes.as_ref().serialize(w)
}

fn read_bytes<R: Read>(r: &mut R) -> io::Result<Bytes> {
    let len = u32::deserialize_reader(r)? as usize;
    if len > limits::PART_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("piece of {len} bytes")));
    }
    let mut buffer = vec![0; len];
    r.read_exact(&mut buffer)?;
    Ok(buffer.into())
}

#[cfg(test)]
mod tests {
    use netsplit_testkit::decoders;

    use super::*;

    fn part(len: usize, index: u8, total: u8) -> Message {
        let bytes = Bytes::from(vec![7; len]);
        Message::BlockPart(BlockPart { height: 1, id: Hash::ZERO, index, total, bytes })
    }

    fn refused(message: &Message) -> bool {
        Message::from_bytes(&message.to_bytes()).is_err()
    }

    #[test]
    fn a_message_survives_the_wire() {
        let status = Status {
            height: 7,
            round: Some(3),
            prevotes: u128::MAX,
            precommits: 1 << 100,
            has_proposal: true,
            has_polka: false,
            needs_polka: Some(1),
            validator: None,
            reply: true,
        };
        let commit = Some(Commit::new(5, 1, Hash::ZERO, Vec::new()));
        let answer = SyncResponse { height: 5, index: 0, total: 2, commit, bytes: Bytes::from_static(b"x") };
        let missing = SyncResponse { height: 5, index: 0, total: 0, commit: None, bytes: Bytes::new() };
        let messages = [
            Message::Status(status),
            part(limits::PART_BYTES, 1, 2),
            Message::Have { height: 9, id: Hash::from_bytes([1; 32]) },
            Message::Want { height: 9, id: Hash::from_bytes([1; 32]), parts: 5 },
            Message::SyncRequest { from: 1, count: limits::SYNC_COUNT },
            Message::SyncResponse(Arc::new(answer)),
            Message::SyncResponse(Arc::new(missing)),
        ];
        for message in messages {
            let bytes = message.to_bytes();
            assert!(bytes.len() <= limits::MESSAGE_BYTES);
            assert_eq!(Message::from_bytes(&bytes).unwrap(), message);
            let mut trailing = bytes.to_vec();
            trailing.push(0);
            assert!(Message::from_bytes(&trailing).is_err());
        }
    }

    #[test]
    fn messages_beyond_a_limit_are_refused() {
        assert!(refused(&part(limits::PART_BYTES + 1, 0, 1)));
        assert!(refused(&part(0, 0, 1)));
        assert!(refused(&part(5, 1, 1)));
        assert!(refused(&part(5, 0, 200)));
        assert!(refused(&Message::SyncRequest { from: 0, count: 1 }));
        assert!(refused(&Message::SyncRequest { from: 1, count: 0 }));
        assert!(refused(&Message::SyncRequest { from: 1, count: limits::SYNC_COUNT + 1 }));
        let signer = netsplit_core::SecretKey::from_seed([1; 32]).public();
        let signatures = vec![(signer, Signature::from_bytes([0; 64])); limits::VALIDATORS + 1];
        let polka = PolkaCertificate { height: 1, round: 0, block: Hash::ZERO, signatures };
        assert!(refused(&Message::PolkaCertificate(Arc::new(polka))));
        assert!(matches!(
            Message::from_bytes(&vec![1; limits::MESSAGE_BYTES + 1]),
            Err(MessageError::TooLarge(_))
        ));
        assert!(matches!(Message::from_bytes(&[9, 7]), Err(MessageError::Version(9))));
    }

    #[test]
    fn no_frame_breaks_the_decoder() {
        let validator = Address::ed25519([1; 32]);
        let signature = Signature::from_bytes([2; 64]);
        let id = Hash::from_bytes([3; 32]);
        let kind = VoteKind::Prevote;
        let signatures = vec![(validator, signature)];
        let commit = Some(Commit::new(5, 1, id, signatures.clone()));
        let votes = vec![RoundVote { kind, block: None, validator, signature }];
        let messages = [
            Message::Vote(Vote { kind, height: 1, round: 0, block: Some(id), validator, signature }),
            Message::Proposal(Proposal {
                height: 1,
                round: 2,
                block: id,
                pol_round: Some(1),
                proposer: validator,
                signature,
            }),
            Message::PolkaCertificate(Arc::new(PolkaCertificate {
                height: 1,
                round: 0,
                block: id,
                signatures,
            })),
            Message::RoundCertificate(Arc::new(RoundCertificate {
                height: 1,
                round: 0,
                precommits: true,
                votes,
            })),
            Message::Status(Status::at(7)),
            part(9, 1, 2),
            Message::Follow { until: 64 },
            Message::Decision(Arc::new(Decision { commit: commit.clone().unwrap(), outline: None })),
            Message::Have { height: 9, id },
            Message::Want { height: 9, id, parts: 5 },
            Message::SyncRequest { from: 1, count: 2 },
            Message::SyncResponse(Arc::new(SyncResponse {
                height: 5,
                index: 0,
                total: 1,
                commit,
                bytes: Bytes::from_static(b"x"),
            })),
        ];
        decoders::check(&messages.map(|message| message.to_bytes()), |frame| {
            Some(Message::from_bytes(frame).ok()?.to_bytes())
        });
    }
}
