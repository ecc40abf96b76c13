//! How the nodes agree on blocks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::form::{Written, at_least, between};
use crate::units;

const BLOCK_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub enum Consensus {
    /// Byzantine fault tolerant: a block is final when more than 2/3 of the validators have signed it.
    #[serde(rename_all = "camelCase")]
    Bft {
        /// This field is an alternative to `spec.blockTime`. Set only one of the two.
        #[serde(with = "units::serde_duration")]
        #[field(or = BLOCK_TIME)]
        block_time: Duration,
        /// Timeouts of a round's steps; the chain's own where absent.
        #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
        #[field(or = Timeouts::default())]
        timeouts: Timeouts,
    },
    /// The same, among validators that are elected by stake.
    #[serde(rename_all = "camelCase")]
    Dpos {
        /// So many of the nodes with `role: validator` are elected.
        #[field(need = "validators: 4", form = between(1, 128), or = 1)]
        validators: u32,
        /// From one election to the next; 30s by default.
        #[serde(with = "units::serde_duration")]
        #[field(or = Duration::from_secs(30))]
        epoch: Duration,
        /// Until stake that is taken back is free; two epochs by default.
        #[serde(with = "units::serde_duration")]
        #[field(or = epoch.saturating_mul(2))]
        unbonding: Duration,
        /// This field is an alternative to `spec.blockTime`. If neither is set, the block time is 500ms.
        #[serde(with = "units::serde_duration")]
        #[field(or = BLOCK_TIME)]
        block_time: Duration,
        /// As for `bft`.
        #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
        #[field(or = Timeouts::default())]
        timeouts: Timeouts,
    },
    /// Proof of work: the branch with most work counts.
    #[serde(rename_all = "camelCase")]
    Pow {
        /// This field is an alternative to `spec.blockTime`. Set only one of the two.
        #[serde(with = "units::serde_duration")]
        #[field(or = BLOCK_TIME)]
        block_time: Duration,
        /// A block with so many blocks above it is never replaced; 12 by default.
        #[field(form = between(2, 100), or = 12)]
        final_depth: u32,
        /// The reward halves after so many blocks; 1000 by default.
        #[field(form = at_least(1), or = 1000)]
        halving_blocks: u32,
    },
}

impl Default for Consensus {
    fn default() -> Self {
        Self::Bft { block_time: BLOCK_TIME, timeouts: Timeouts::default() }
    }
}

impl Consensus {
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Bft { .. } => "bft",
            Self::Dpos { .. } => "dpos",
            Self::Pow { .. } => "pow",
        }
    }

    pub fn is_pow(&self) -> bool {
        matches!(self, Self::Pow { .. })
    }

    pub fn block_time(&self) -> Duration {
        let (Self::Bft { block_time, .. } | Self::Dpos { block_time, .. } | Self::Pow { block_time, .. }) =
            *self;
        block_time
    }

    /// Returns the same consensus with another block time.
    pub(crate) fn with_block_time(mut self, time: Duration) -> Self {
        let (Self::Bft { block_time, .. } | Self::Dpos { block_time, .. } | Self::Pow { block_time, .. }) =
            &mut self;
        *block_time = time;
        self
    }

    pub fn timeouts(&self) -> Timeouts {
        match *self {
            Self::Bft { timeouts, .. } | Self::Dpos { timeouts, .. } => timeouts,
            Self::Pow { .. } => Timeouts::default(),
        }
    }
}

/// Timeouts of a round's steps; the chain's own default where absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Timeouts {
    /// Wait for a proposal.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub propose: Option<Duration>,
    /// Wait for prevotes.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub prevote: Option<Duration>,
    /// Wait for precommits.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub precommit: Option<Duration>,
}

impl Timeouts {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
