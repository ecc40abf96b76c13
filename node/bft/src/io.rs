//! What goes into the engine and what comes out of it.

use std::time::Duration;

use netsplit_core::{Evidence, Hash, Height, PublicKey};

use crate::Message;

/// A neighbour, named by its node key.
pub type PeerId = PublicKey;

/// The id of a timer that the engine asked for. Ids are never reused within one engine. A timer that is no
/// longer needed is ignored when it fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TimerId(pub u64);

/// An event from outside.
#[derive(Clone, Debug)]
pub enum Input {
    /// A session with a neighbour has started. A second `PeerUp` for the same peer starts a new session.
    PeerUp(PeerId),
    /// The session ended; what was sent on it may be lost.
    PeerDown(PeerId),
    /// A message from a neighbour whose session is up. Others are ignored.
    Received { from: PeerId, message: Message },
    /// A timer of [`Output::SetTimer`] elapsed.
    Timer(TimerId),
    /// The housekeeping tick, which is due once a second.
    Tick,
}

/// What the caller must do now, in this order.
#[derive(Clone, Debug)]
pub enum Output {
    /// Hand the message to the session with `to`; it may be dropped if the session is gone or its queue is
    /// full.
    Send { to: PeerId, message: Message },
    /// Call back with [`Input::Timer`] after this time. Timers are not cancelled.
    SetTimer { id: TimerId, after: Duration },
    /// The application has applied this block as final. `time_ms` is the block's own Unix time in
    /// milliseconds.
    Decided { height: Height, id: Hash, time_ms: u64 },
    /// The peer sent something that no correct peer sends. The session layer decides on the consequences.
    Misbehaved { peer: PeerId, reason: Misbehaviour },
    /// Proof that a validator signed two different votes or proposals for one height and round.
    Evidence(Evidence),
}

/// Why a peer is blamed. A closed set, so that it can label a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Misbehaviour {
    /// A vote or proposal that has a bad signature, or whose signer is not a validator or not the proposer.
    ForgedMessage,
    /// A certificate with a bad, duplicate or unknown signer, or too little power.
    ForgedCertificate,
    /// Block parts that do not form the block they were said to form.
    WrongBody,
    /// An answer to a sync request that does not contain what was requested.
    WrongSyncAnswer,
    /// A header, a value or a snapshot that the validators have not vouched for.
    ForgedProof,
}

impl Misbehaviour {
    /// Returns a stable label in snake case.
    pub fn label(self) -> &'static str {
        match self {
            Self::ForgedMessage => "forged_message",
            Self::ForgedCertificate => "forged_certificate",
            Self::WrongBody => "wrong_body",
            Self::WrongSyncAnswer => "wrong_sync_answer",
            Self::ForgedProof => "forged_proof",
        }
    }
}
