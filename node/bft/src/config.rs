//! The configuration of an engine.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use malachitebft_core_types::{Timeout, TimeoutKind};
use netsplit_core::{Hash, SecretKey, ValidatorSet};

use crate::message::limits;
use crate::signing::{Ed25519Verifier, Verifier};

/// How long a round waits in each step: `base + delta * round`, at most `max`. All values assume nearby
/// neighbours. The measured round-trip times ([`Engine::note_round_trip`](crate::Engine::note_round_trip))
/// are added to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    pub propose: Duration,
    pub propose_delta: Duration,
    pub prevote: Duration,
    pub prevote_delta: Duration,
    pub precommit: Duration,
    pub precommit_delta: Duration,
    /// The upper bound of the propose, prevote and precommit timeouts.
    pub max: Duration,
    /// Time between two status messages to each neighbour, while a block is late.
    pub status: Duration,
    /// How long to wait for parts of a block, pushed or requested, before requesting them
    /// from another neighbour.
    pub body: Duration,
    /// How long to wait for an answer to a sync request before asking another neighbour.
    pub sync: Duration,
}

impl Default for Timeouts {
    /// Returns timeouts that suit block times of 100 to 500 ms.
    fn default() -> Self {
        let ms = Duration::from_millis;
        Self {
            propose: ms(1000),
            propose_delta: ms(250),
            prevote: ms(400),
            prevote_delta: ms(200),
            precommit: ms(400),
            precommit_delta: ms(200),
            max: ms(4000),
            status: ms(500),
            body: ms(100),
            sync: ms(1000),
        }
    }
}

impl Timeouts {
    pub(crate) fn of(&self, timeout: Timeout) -> Duration {
        let round = u32::try_from(timeout.round.as_i64().max(0)).unwrap_or(u32::MAX);
        let linear =
            |base: Duration, delta: Duration| base.saturating_add(delta.saturating_mul(round)).min(self.max);
        match timeout.kind {
            TimeoutKind::Propose => linear(self.propose, self.propose_delta),
            TimeoutKind::Prevote => linear(self.prevote, self.prevote_delta),
            TimeoutKind::Precommit => linear(self.precommit, self.precommit_delta),
            // The core's rebroadcast would only repeat bytes that were already sent. Lost messages are
            // recovered by the status exchange instead.
            TimeoutKind::Rebroadcast => self.max,
            TimeoutKind::FinalizeHeight(after) => after,
        }
    }
}

/// The settings of an [`Engine`](crate::Engine), which is everything it needs apart from its application and
/// its log.
#[derive(Clone)]
pub struct EngineConfig {
    /// The genesis hash, which every signature covers.
    pub chain_id: Hash,
    /// The key that signs votes and proposals. It is `None` for a full node, which follows and relays but
    /// never signs.
    pub validator_key: Option<SecretKey>,
    /// Whether a full node receives votes as a validator does. That costs more than receiving only decisions,
    /// but the node can relay votes between validators without delay.
    pub takes_all_votes: bool,
    /// The validators of the height after the application's last one.
    pub validators: ValidatorSet,
    pub timeouts: Timeouts,
    /// Time between two proposals of consecutive heights.
    pub block_time: Duration,
    /// The maximum size of an encoded block, in bytes. It must not exceed
    /// `limits::PARTS * limits::PART_BYTES`.
    pub max_block_bytes: usize,
    /// The number of a block's bytes that are sent in one message. It must not exceed `limits::PART_BYTES`.
    pub part_bytes: usize,
    /// The seed for choosing among peers that can serve the same data.
    pub seed: u64,
    /// The signature verifier. A simulator of many nodes supplies one that caches results.
    pub verifier: Arc<dyn Verifier>,
    #[doc(hidden)]
    pub mutations: Mutations,
}

impl EngineConfig {
    /// Returns the configuration of a full node with default timeouts, a block time of 500 ms and blocks of
    /// up to 4 MiB.
    pub fn new(chain_id: Hash, validators: ValidatorSet) -> Self {
        Self {
            chain_id,
            validator_key: None,
            takes_all_votes: false,
            validators,
            timeouts: Timeouts::default(),
            block_time: Duration::from_millis(500),
            max_block_bytes: 4 * 1024 * 1024,
            part_bytes: limits::PART_BYTES,
            seed: 0,
            verifier: Arc::new(Ed25519Verifier),
            mutations: Mutations::default(),
        }
    }
}

impl fmt::Debug for EngineConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EngineConfig")
            .field("chain_id", &self.chain_id)
            .field("signs", &self.validator_key.is_some())
            .field("timeouts", &self.timeouts)
            .field("block_time", &self.block_time)
            .finish_non_exhaustive()
    }
}

/// Defects that a test switches on to prove that it detects them. They are never enabled outside the
/// simulator's tests.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mutations {
    /// Certificates are accepted unchecked.
    pub no_certificate_check: bool,
    /// The log is not replayed at boot.
    pub no_replay: bool,
    /// A message that was once sent to a neighbour is never sent to it again.
    pub no_reexchange: bool,
}
