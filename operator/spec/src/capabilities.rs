//! The capabilities of a chain, as plain data. A spec is checked against these, and never against a chain's
//! name.

use std::sync::Arc;

use crate::check::MAX_VALIDATORS;
use crate::declaration::{Declaration, Quorum};
use crate::testnet::{Chain, Testnet};

/// A feature that only some chains have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// The nodes accept clock and disk faults over an admin socket.
    Admin,
    /// The nodes report which nodes are validators, how much stake each has, and which one proposes next.
    Validators,
    /// The chain supports `dpos` and `pow`.
    OtherConsensus,
    /// The chain has light and Byzantine nodes, Dandelion++, snapshots and shared files.
    PeerProtocol,
    Discovery,
    Retention,
    /// The chain's rules have revisions.
    Rules,
    Load,
    /// The nodes report the state after each block.
    States,
    /// The nodes report their peers.
    Peers,
    /// Under `bft`, each validator's vote has the weight of its group's `stake` for the whole run.
    FixedStake,
}

/// The features that a declared chain can have, each with the field of the Chain that provides it.
const DECLARABLE: [(Feature, &str); 4] = [
    (Feature::Load, "send"),
    (Feature::States, "block.state"),
    (Feature::Peers, "peers"),
    (Feature::FixedStake, "staked"),
];

const BUILT_IN: [Feature; 10] = [
    Feature::Admin,
    Feature::Validators,
    Feature::OtherConsensus,
    Feature::PeerProtocol,
    Feature::Discovery,
    Feature::Retention,
    Feature::Rules,
    Feature::Load,
    Feature::States,
    Feature::Peers,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// The name of the chain, for messages.
    pub name: String,
    features: Vec<Feature>,
    pub max_validators: Option<u64>,
    /// Under `bft`, the share of the validators that a block needs, if that is known.
    pub quorum: Option<Quorum>,
    /// Under `bft`, the number of blocks that must follow a block before it is final.
    pub depth: u32,
    /// The Chain of each group, after the number of its nodes.
    pub(crate) groups: Vec<(usize, Option<Arc<Declaration>>)>,
    /// The features that one of several Chains rules out, each with the missing field and its Chain.
    lacks: Vec<(Feature, &'static str, String)>,
}

impl Capabilities {
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// If the chain does not have `feature`, and a field of its Chain could provide it, returns a message
    /// that names that field.
    pub fn lack_of(&self, feature: Feature) -> Option<String> {
        let (_, field) = DECLARABLE.into_iter().find(|(one, _)| *one == feature && !self.has(feature))?;
        let lack = self.lacks.iter().find(|(one, ..)| *one == feature);
        let (field, name) = lack.map_or((field, &self.name), |(_, field, name)| (*field, name));
        Some(format!("needs `{field}` in the Chain `{name}`: add it there"))
    }

    /// Adds the Chains of the groups. One that sends is enough for a load, but all must report what is read.
    fn with_groups(mut self, testnet: &Testnet) -> Self {
        self.groups =
            testnet.nodes.iter().map(|group| (group.count as usize, testnet.declaration_of(group))).collect();
        if testnet.group_declarations.is_empty() && !testnet.is_declaration_missing() {
            return self;
        }
        // A Chain that has not been looked up yet may be the one that sends.
        if self
            .groups
            .iter()
            .any(|(count, chain)| *count > 0 && chain.as_ref().is_none_or(|it| it.send.is_some()))
        {
            self.features.push(Feature::Load);
        }
        for chain in testnet.declarations() {
            for (feature, field, is_given) in [
                (Feature::Load, "block.transactions", chain.block.transactions.is_some()),
                (Feature::States, "block.state", chain.block.state.is_some()),
                (Feature::Peers, "peers", chain.peers.is_some()),
            ] {
                if !is_given && self.has(feature) {
                    self.features.retain(|one| *one != feature);
                    self.lacks.push((feature, field, chain.name.clone()));
                }
            }
        }
        self
    }

    fn declared(declaration: &Declaration, validators: usize) -> Self {
        let given = [
            declaration.send.is_some() || declaration.transfers.is_some(),
            declaration.block.state.is_some(),
            declaration.peers.is_some(),
            declaration.staked,
        ];
        let features = DECLARABLE.into_iter().zip(given).filter(|(_, is_given)| *is_given);
        Self {
            name: declaration.name.clone(),
            features: features.map(|((feature, _), _)| feature).collect(),
            max_validators: None,
            quorum: declaration.quorum,
            depth: declaration.finality.depth(validators),
            groups: Vec::new(),
            lacks: Vec::new(),
        }
    }
}

impl Testnet {
    /// Returns the capabilities of the testnet's chain. If its declaration is not known yet, the chain is
    /// assumed to have every feature that a Chain can declare.
    pub fn capabilities(&self) -> Capabilities {
        let name = self.chain.as_str().to_owned();
        let of_testnet = match self.declared() {
            Some(declaration) => {
                let validators = self.nodes.iter().filter(|group| group.role == crate::Role::Validator);
                Capabilities::declared(&declaration, validators.map(|group| group.count as usize).sum())
            }
            None if self.chain == Chain::Netsplit => Capabilities {
                name,
                features: BUILT_IN.into(),
                max_validators: Some(MAX_VALIDATORS),
                quorum: Some(Quorum::TWO_THIRDS),
                depth: 0,
                groups: Vec::new(),
                lacks: Vec::new(),
            },
            None => {
                let features = DECLARABLE.map(|(feature, _)| feature).into();
                Capabilities {
                    name,
                    features,
                    max_validators: None,
                    quorum: None,
                    depth: 0,
                    groups: Vec::new(),
                    lacks: Vec::new(),
                }
            }
        };
        of_testnet.with_groups(self)
    }
}
