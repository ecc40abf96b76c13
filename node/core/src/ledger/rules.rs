//! Who makes a chain's blocks, and what they earn.

use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

use super::execute::credit;
use super::{ExecuteError, Overlay, Revision, StateView, stake};
use crate::{Block, Height, ValidatorSet};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(rename_all = "snake_case")]
pub enum Rules {
    /// The validators of the genesis make all blocks, and earn only the fees.
    #[default]
    Fixed,
    Stake(StakeRules),
    Work(WorkRules),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize)]
#[serde(deny_unknown_fields)]
pub struct StakeRules {
    /// The number of candidates that are elected as validators.
    pub validators: u32,
    /// The length of an epoch. Epochs begin at its multiples, measured by the times of blocks.
    pub epoch_ms: u64,
    pub unbonding_ms: u64,
    /// The amount of new money that each block creates.
    pub reward: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, BorshSerialize)]
#[serde(deny_unknown_fields)]
pub struct WorkRules {
    /// The average number of hashes needed to mine the first block.
    pub first_difficulty: u32,
    /// The number of blocks on top of a block after which it is final and never replaced.
    pub final_depth: u64,
    /// The amount of new money that each block creates until the first halving.
    pub reward: u64,
    pub halving_blocks: u64,
}

impl WorkRules {
    /// The maximum size of a mined block, which must fit into one frame.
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

    /// Applies the rules that follow a block's transactions, such as paying the reward. The block's commit
    /// and evidence must have been verified. Returns the validators of the next block if this block has
    /// changed them.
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
