//! The constants that a consensus client is compiled with.

use alloy_primitives::hex;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preset {
    Minimal,
    Mainnet,
}

impl Preset {
    pub const ALL: [Self; 2] = [Self::Minimal, Self::Mainnet];

    pub fn as_str(self) -> &'static str {
        self.choose("minimal", "mainnet")
    }

    pub fn slots_per_epoch(self) -> u32 {
        self.choose(8, 32)
    }

    pub(crate) fn shuffle_rounds(self) -> u8 {
        self.choose(10, 90)
    }

    pub(crate) fn max_withdrawals(self) -> usize {
        self.choose(4, 16)
    }

    /// Returns `hash_tree_root(BeaconBlockBody())` of Electra and Fulu, which depends on the limits of the body's lists.
    pub(crate) fn empty_body_root(self) -> [u8; 32] {
        self.choose(
            hex!("df89c8202680d48494ded9d70338458aa3f056a8e85e109e271d218552149b14"),
            hex!("ca4f98890bc98a59f015d06375a5e00546b8f2ac1e88d31b1774ea28d4b3e7d1"),
        )
    }

    pub(crate) fn choose<T>(self, minimal: T, mainnet: T) -> T {
        match self {
            Self::Minimal => minimal,
            Self::Mainnet => mainnet,
        }
    }
}
