//! What a chain can do, as plain data. A spec is checked against this, and never against a chain's name.

use crate::check::MAX_VALIDATORS;
use crate::declaration::{Declaration, Quorum};
use crate::testnet::{Chain, Testnet};

/// What only some chains have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Its nodes take faults of their clocks and disks over an admin socket.
    Admin,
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
    /// Its rules have revisions.
    Rules,
    Load,
    /// Its nodes tell the state after each block.
    States,
    /// Its nodes tell their peers.
    Peers,
    /// Its nodes have metrics of their own.
    Metrics,
}

/// What a declared chain can have, with the field that gives it.
const DECLARABLE: [(Feature, &str); 4] = [
    (Feature::Load, "send"),
    (Feature::States, "block.state"),
    (Feature::Peers, "peers"),
    (Feature::Metrics, "ports.metrics"),
];

const BUILT_IN: [Feature; 12] = [
    Feature::Admin,
    Feature::Validators,
    Feature::OtherConsensus,
    Feature::PeerProtocol,
    Feature::Discovery,
    Feature::Contracts,
    Feature::Retention,
    Feature::Rules,
    Feature::Load,
    Feature::States,
    Feature::Peers,
    Feature::Metrics,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// The chain's, for messages.
    pub name: String,
    features: Vec<Feature>,
    pub max_validators: Option<u64>,
    /// Under `bft`: the validators that blocks need, if that is known.
    pub quorum: Option<Quorum>,
    /// Under `bft`: the blocks that must follow one before it is final.
    pub depth: u32,
}

impl Capabilities {
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// If the chain lacks a feature that a field of a Chain would give: a sentence that names the field.
    pub fn lack_of(&self, feature: Feature) -> Option<String> {
        let (_, field) = DECLARABLE.into_iter().find(|(one, _)| *one == feature && !self.has(feature))?;
        Some(format!("needs `{field}` in the Chain `{}`: add it there", self.name))
    }

    fn declared(declaration: &Declaration) -> Self {
        let given = [
            declaration.send.as_deref(),
            declaration.block.state.as_deref(),
            declaration.peers.as_deref(),
            declaration.metrics_path(),
        ];
        let features = DECLARABLE.into_iter().zip(given).filter(|(_, field)| field.is_some());
        Self {
            name: declaration.name.clone(),
            features: features.map(|((feature, _), _)| feature).collect(),
            max_validators: None,
            quorum: declaration.quorum,
            depth: declaration.finality.depth(),
        }
    }
}

impl Testnet {
    /// A chain whose declaration is not known yet is taken to have all that one can have.
    pub fn capabilities(&self) -> Capabilities {
        let name = self.chain.as_str().to_owned();
        match self.declared() {
            Some(declaration) => Capabilities::declared(&declaration),
            None if self.chain == Chain::Netsplit => Capabilities {
                name,
                features: BUILT_IN.into(),
                max_validators: Some(MAX_VALIDATORS),
                quorum: Some(Quorum::TWO_THIRDS),
                depth: 0,
            },
            None => {
                let features = DECLARABLE.map(|(feature, _)| feature).into();
                Capabilities { name, features, max_validators: None, quorum: None, depth: 0 }
            }
        }
    }
}
