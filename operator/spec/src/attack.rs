//! Nodes that attack their own testnet.

use serde::{Deserialize, Serialize};

use crate::form::{Written, between, text, words};

/// docs/built-in-chain/attacks.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Conduct {
    /// Its nodes attack the testnet, and nothing is expected of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = words("attack", &Attack::ALL, Attack::as_str))]
    pub byzantine: Option<Attack>,
    /// For `sybil` and `eclipse`: the further nodes that each poses as; 10 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, 100))]
    pub identities: Option<u32>,
    /// For `eclipse`: the name of one honest node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a node's name", 50).with("minLength", 1))]
    pub victim: Option<String>,
}
