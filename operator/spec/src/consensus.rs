//! How the nodes agree on blocks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::units;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Consensus {
    #[serde(rename_all = "camelCase")]
    Bft {
        /// Pause between a decided block and the next proposal.
        #[serde(with = "units::serde_duration")]
        block_time: Duration,
        #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
        timeouts: Timeouts,
    },
    /// As `Bft`, among validators that are elected by stake.
    #[serde(rename_all = "camelCase")]
    Dpos {
        #[serde(with = "units::serde_duration")]
        block_time: Duration,
        #[serde(default, skip_serializing_if = "Timeouts::is_empty")]
        timeouts: Timeouts,
        validators: u32,
        #[serde(with = "units::serde_duration")]
        epoch: Duration,
        #[serde(with = "units::serde_duration")]
        unbonding: Duration,
    },
    #[serde(rename_all = "camelCase")]
    Pow {
        /// On average.
        #[serde(with = "units::serde_duration")]
        block_time: Duration,
        final_depth: u32,
        halving_blocks: u32,
    },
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

    pub fn timeouts(&self) -> Timeouts {
        match *self {
            Self::Bft { timeouts, .. } | Self::Dpos { timeouts, .. } => timeouts,
            Self::Pow { .. } => Timeouts::default(),
        }
    }

    /// How much longer than a vote the first final block may take: twice the mean.
    pub fn first_final(&self) -> Duration {
        match *self {
            Self::Pow { block_time, final_depth, .. } => 2 * block_time * final_depth,
            _ => Duration::ZERO,
        }
    }
}

/// Timeouts of a round's steps; the chain's own default where absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Timeouts {
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub propose: Option<Duration>,
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub prevote: Option<Duration>,
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub precommit: Option<Duration>,
}

impl Timeouts {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
