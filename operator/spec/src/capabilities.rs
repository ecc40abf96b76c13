//! What a chain can do, as plain data. A spec is checked against this, and never against a chain's name.

use crate::check::MAX_VALIDATORS;
use crate::testnet::{Chain, Testnet};

/// What only some chains have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Its nodes take faults of their clocks and disks over an admin socket.
    Admin,
    /// Its nodes can be made to forget their data.
    Forgetting,
    /// Its nodes tell which nodes validate, with how much stake, and which proposes next.
    Validators,
    /// `dpos` and `pow`.
    OtherConsensus,
    /// Light and Byzantine nodes, Dandelion++, snapshots and shared files.
    PeerProtocol,
    Discovery,
    /// Contracts and a market, for a `mix`.
    Contracts,
    Retention,
}

impl Feature {
    const ALL: [Self; 8] = [
        Self::Admin,
        Self::Forgetting,
        Self::Validators,
        Self::OtherConsensus,
        Self::PeerProtocol,
        Self::Discovery,
        Self::Contracts,
        Self::Retention,
    ];
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// The chain's, for messages.
    pub name: String,
    features: Vec<Feature>,
    pub max_validators: Option<u64>,
}

impl Capabilities {
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }
}

impl Testnet {
    pub fn capabilities(&self) -> Capabilities {
        let name = self.chain.as_str().to_owned();
        match self.chain {
            Chain::Netsplit => {
                Capabilities { name, features: Feature::ALL.into(), max_validators: Some(MAX_VALIDATORS) }
            }
            Chain::Cometbft {} => Capabilities { name, features: Vec::new(), max_validators: None },
        }
    }
}
