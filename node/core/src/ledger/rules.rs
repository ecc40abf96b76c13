//! Who makes a chain's blocks, and what they earn.

use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

use super::execute::credit;
use super::{ExecuteError, Overlay, Revision, StateView, stake};
use crate::{Block, Height, ValidatorSet};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(rename_all = "snake_case")]
pub enum Rules {
    /// The validators of the genesis, for the fees alone.
    #[default]
    Fixed,
    Stake(StakeRules),
    Work(WorkRules),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize)]
#[serde(deny_unknown_fields)]
pub struct StakeRules {
    /// So many candidates are elected.
    pub validators: u32,
    /// Epochs begin at multiples of it, by the times of blocks.
    pub epoch_ms: u64,
    pub unbonding_ms: u64,
    /// New money for each block.
    pub reward: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(deny_unknown_fields)]
pub struct WorkRules {
    /// The hashes that the first block takes, on average.
    pub first_difficulty: u32,
    /// A block with so many blocks above it is never replaced.
    pub final_depth: u64,
    /// New money for each block, until the first halving.
    pub reward: u64,
    pub halving_blocks: u64,
}

impl WorkRules {
    /// A mined block travels in one frame.
    pub const MAX_BLOCK_BYTES: u64 = 240 << 10;

    pub fn reward_at(&self, height: Height) -> u64 {
        self.reward.unbounded_shr(u32::try_from(height / self.halving_blocks).unwrap_or(u32::MAX))
    }
}

impl Rules {
    pub fn is_fixed(&self) -> bool {
        *self == Self::Fixed
    }

    pub fn is_work(&self) -> bool {
        matches!(self, Self::Work(_))
    }

    /// What a block does after its transactions. Its commit and its evidence must have been verified. Returns the
    /// validators of the next block, if this one has elected them.
    pub fn end_block<V: StateView>(
        &self,
        state: &mut Overlay<V>,
        block: &Block,
        revision: Revision,
    ) -> Result<Option<ValidatorSet>, ExecuteError> {
        match self {
            Self::Fixed => Ok(None),
            Self::Stake(_) => stake::end_block(state, block, revision),
            Self::Work(rules) => {
                credit(state, &block.header.proposer, rules.reward_at(block.header.height)).map(|()| None)
            }
        }
    }
}
