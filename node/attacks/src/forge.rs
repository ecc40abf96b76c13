//! Builds the forged frames that an attacker sends in place of genuine ones. A result of `None` means that
//! the original frame is sent unchanged.

use std::sync::Arc;

use bytes::Bytes;
use netsplit_bft::{Message, Status, SyncResponse};
use netsplit_core::ledger::Account;
use netsplit_core::{Hash, Height, SecretKey, encode};
use netsplit_files as files;
use netsplit_net::Class;
use rand::seq::SliceRandom as _;

use netsplit_node_relay::wire::RelayMessage;
use netsplit_node_sync::wire::{Answer, ProofMessage};

const INVENTED: Hash = Hash::from_bytes([0xBA; 32]);

pub(crate) fn boast(height: Height) -> Bytes {
    Message::Status(Status::at(height + 1_000_000)).to_bytes()
}

/// Pairs this validator's own vote or proposal with a conflicting one for another block. The two are returned
/// in random order, because peers count the one that arrives first.
pub(crate) fn equivocate(frame: &Bytes, key: &SecretKey, chain_id: &Hash) -> Option<Vec<Bytes>> {
    let mut twin = Message::from_bytes(frame).ok()?;
    match &mut twin {
        Message::Vote(vote) if vote.validator == key.public() => {
            vote.block = Some(INVENTED);
            vote.signature = key.sign(&vote.sign_bytes(chain_id));
        }
        Message::Proposal(proposal) if proposal.proposer == key.public() => {
            proposal.block = INVENTED;
            proposal.signature = key.sign(&proposal.sign_bytes(chain_id));
        }
        _ => return None,
    }
    let mut both = vec![frame.clone(), twin.to_bytes()];
    both.shuffle(&mut rand::rng());
    Some(both)
}

/// Drops or empties the frames that would deliver data, so that the attacker only announces and requests.
pub(crate) fn withhold(class: Class, frame: &[u8]) -> Option<Vec<Bytes>> {
    if class == Class::Relay {
        return matches!(
            RelayMessage::from_bytes(frame),
            Ok(RelayMessage::Transactions(_) | RelayMessage::Stem(_))
        )
        .then(Vec::new);
    }
    if let Some(message) = ProofMessage::from_bytes(frame) {
        return matches!(message, ProofMessage::Answer(..)).then(Vec::new);
    }
    let instead = match Message::from_bytes(frame).ok()? {
        Message::Outline(outline) => {
            Message::Have { height: outline.header().height, id: outline.header().id() }
        }
        Message::SyncResponse(answer) => {
            Message::SyncResponse(Arc::new(SyncResponse::nothing(answer.height)))
        }
        Message::Vote(_)
        | Message::Decision(_)
        | Message::BlockPart(_)
        | Message::PolkaCertificate(_)
        | Message::RoundCertificate(_) => return Some(Vec::new()),
        _ => return None,
    };
    Some(vec![instead.to_bytes()])
}

/// Replaces each piece of a file with a refusal, so that the attacker downloads and announces pieces but
/// never uploads one.
pub(crate) fn leech(frame: &Bytes) -> Option<Bytes> {
    match files::Message::from_bytes(frame)? {
        files::Message { file, body: files::Body::Piece { piece, .. } } => {
            Some(files::Message { file, body: files::Body::Decline(piece) }.to_bytes())
        }
        // A request is sent unchanged, but it counts as an action of the attack.
        files::Message { body: files::Body::Request(_), .. } => Some(frame.clone()),
        _ => None,
    }
}

/// Turns an answer into one that is well-formed but has the wrong contents.
pub(crate) fn lie(frame: &[u8]) -> Option<Bytes> {
    if let Some(mut message) = files::Message::from_bytes(frame)
        && let files::Body::Piece { proven, .. } = &mut message.body
    {
        *proven.last_mut()? ^= 1;
        return Some(message.to_bytes());
    }
    if let Ok(Message::SyncResponse(mut answer)) = Message::from_bytes(frame) {
        Arc::make_mut(&mut answer).commit.as_mut()?.block = INVENTED;
        return Some(Message::SyncResponse(answer).to_bytes());
    }
    let ProofMessage::Answer(number, mut answer) = ProofMessage::from_bytes(frame)? else { return None };
    match &mut answer {
        Answer::Headers(headers) => {
            // The genuine headers gain the receiver's trust. The forged one at the end is for a height that
            // no honest peer has reached yet.
            let mut next = headers.last().filter(|last| last.header.height.is_multiple_of(16))?.clone();
            (next.header.height, next.header.parent, next.header.state_root) =
                (next.header.height + 1, next.commit.block, INVENTED);
            (next.commit.height, next.commit.block) = (next.header.height, next.header.id());
            headers.push(next);
        }
        Answer::Value(proven) => proven.value = Some(encode(&Account { balance: u64::MAX, nonce: 0 }).into()),
        Answer::Chunk(chunk) => *chunk.last_mut()? ^= 1,
        Answer::Nothing | Answer::Snapshot { .. } => return None,
    }
    Some(ProofMessage::Answer(number, answer).to_bytes())
}
