//! The configuration of a node that attacks its own testnet.

use serde::{Deserialize, Serialize};

/// The attack that a Byzantine node carries out. `docs/built-in-chain/attacks.md` describes each one.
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
    /// An eclipse attack on `victim`, which is given as `host:port`.
    Eclipse {
        identities: u16,
        victim: String,
    },
    Spy,
    Selfish,
    Majority,
    Leech,
}
