//! Nodes that attack their own testnet.

use serde::{Deserialize, Serialize};

use crate::form::{Written, between, text, words};

/// An attack that a Byzantine node carries out. `docs/built-in-chain/attacks.md` describes each one.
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

/// The fields of a group that make its nodes attackers. An honest group sets none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Conduct {
    /// The attack that the group's nodes carry out against the testnet. Expectations do not apply to these
    /// nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = words("attack", &Attack::ALL, Attack::as_str))]
    pub byzantine: Option<Attack>,
    /// With `sybil` and `eclipse`, the number of additional nodes that each attacker pretends to be. The
    /// default is 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, 100))]
    pub identities: Option<u32>,
    /// With `eclipse`, the name of the honest node that is attacked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a node's name", 50).with("minLength", 1))]
    pub victim: Option<String>,
}
