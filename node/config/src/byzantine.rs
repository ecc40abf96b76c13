//! A node that attacks its own testnet.

use serde::{Deserialize, Serialize};

/// docs/built-in-chain/attacks.md describes each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, tag = "attack", rename_all = "snake_case")]
pub enum Attack {
    Equivocate,
    Withhold,
    Flood,
    Slow,
    Lie,
    Sybil {
        identities: u16,
    },
    /// `victim` is `host:port`.
    Eclipse {
        identities: u16,
        victim: String,
    },
    Spy,
    Selfish,
    Majority,
    Leech,
}
