//! The blocks that were mined during a run.

use serde::{Deserialize, Serialize};

/// The miners and the forks of a run. The JSON keys are stable: you may add keys, but never rename one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mining {
    pub miners: Vec<Miner>,
    /// The deepest forks.
    pub forks: Vec<Fork>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Miner {
    pub name: String,
    pub hash_percent: f64,
    pub blocks_percent: f64,
    pub won: usize,
    pub lost: usize,
}

/// Two branches from the block at `height`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fork {
    pub height: u64,
    pub won: Vec<ForkBlock>,
    pub lost: Vec<ForkBlock>,
    /// Whether the branches already differ at `height`, because the blocks at which they diverged were not
    /// seen.
    #[serde(default, rename = "isDeeper", skip_serializing_if = "std::ops::Not::not")]
    pub is_deeper: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ForkBlock {
    pub id: String,
    pub miner: String,
    pub transfers: u32,
}

impl std::fmt::Display for Fork {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let undone: u32 = self.lost.iter().map(|block| block.transfers).sum();
        let (height, depth) = (self.height, self.lost.len());
        if self.is_deeper {
            write!(
                f,
                "a fork before block {height}, more than {depth} deep: at least {undone} transfers undone"
            )
        } else {
            write!(f, "a fork after block {height}, {depth} deep: {undone} transfers undone")
        }
    }
}
