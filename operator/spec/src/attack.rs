//! Nodes that attack their own testnet.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// docs/attacks.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Attack {
    Equivocate,
    Withhold,
    Flood,
    Slow,
    Lie,
    Sybil,
    Eclipse,
    Spy,
    Selfish,
    Majority,
    Leech,
}

impl Attack {
    pub const ALL: [Self; 11] = [
        Self::Equivocate,
        Self::Withhold,
        Self::Flood,
        Self::Slow,
        Self::Lie,
        Self::Sybil,
        Self::Eclipse,
        Self::Spy,
        Self::Selfish,
        Self::Majority,
        Self::Leech,
    ];
    pub const DEFAULT_IDENTITIES: u32 = 10;

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Equivocate => "equivocate",
            Self::Withhold => "withhold",
            Self::Flood => "flood",
            Self::Slow => "slow",
            Self::Lie => "lie",
            Self::Sybil => "sybil",
            Self::Eclipse => "eclipse",
            Self::Spy => "spy",
            Self::Selfish => "selfish",
            Self::Majority => "majority",
            Self::Leech => "leech",
        }
    }
}

/// The fields of a group that make its nodes attackers; none for honest ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conduct {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub byzantine: Option<Attack>,
    /// The further nodes that each poses as.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identities: Option<u32>,
    /// A node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub victim: Option<String>,
}
