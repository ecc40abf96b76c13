//! The consensus settings, which say how the nodes agree on blocks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::form::{Written, at_least, between};
use crate::units;

const BLOCK_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub enum Consensus {
    /// Byzantine fault tolerant consensus: a block is final when more than 2/3 of the validators have signed
    /// it.
    #[serde(rename_all = "camelCase")]
    Bft {
        /// This field is an alternative to `spec.blockTime`. Set only one of the two.
        #[serde(with = "units::serde_duration")]
        #[field(or = BLOCK_TIME)]
        block_time: Duration,
        /// The timeouts of a round's steps. An omitted timeout has the chain's own default.
        #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
        #[field(or = Timeouts::default())]
        timeouts: Timeouts,
    },
    /// Delegated proof of stake: `bft` among validators that are elected by stake.
    #[serde(rename_all = "camelCase")]
    Dpos {
        /// How many of the nodes with `role: validator` are elected.
        #[field(need = "validators: 4", form = between(1, 128), or = 1)]
        validators: u32,
        /// The time from one election to the next. The default is 30s.
        #[serde(with = "units::serde_duration")]
        #[field(or = Duration::from_secs(30))]
        epoch: Duration,
        /// The time until withdrawn stake becomes available again. The default is two epochs.
        #[serde(with = "units::serde_duration")]
        #[field(or = epoch.saturating_mul(2))]
        unbonding: Duration,
        /// This field is an alternative to `spec.blockTime`. If neither is set, the block time is 500ms.
        #[serde(with = "units::serde_duration")]
        #[field(or = BLOCK_TIME)]
        block_time: Duration,
        /// The timeouts of a round's steps. An omitted timeout has the chain's own default.
        #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
        #[field(or = Timeouts::default())]
        timeouts: Timeouts,
    },
    /// Proof of work: the branch with the most work wins.
    #[serde(rename_all = "camelCase")]
    Pow {
        /// This field is an alternative to `spec.blockTime`. Set only one of the two.
        #[serde(with = "units::serde_duration")]
        #[field(or = BLOCK_TIME)]
        block_time: Duration,
        /// A block is never replaced once it has this many blocks on top of it. The default is 12.
        #[field(form = between(2, 100), or = 12)]
        final_depth: u32,
        /// The number of blocks after which the mining reward is halved. The default is 1000.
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

/// The timeouts of a round's steps. An omitted timeout has the chain's own default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Timeouts {
    /// How long a round waits for a proposal.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub propose: Option<Duration>,
    /// How long a round waits for prevotes.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub prevote: Option<Duration>,
    /// How long a round waits for precommits.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub precommit: Option<Duration>,
}

impl Timeouts {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
