//! The purposes of keys.

use netsplit_core::SecretKey;
use netsplit_plan::TestnetPlan;

use netsplit_chain_api::load::account_count;

/// What a key is for. The contexts keep the purposes apart: equal inputs give unrelated keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Identifies a node to its peers.
    Node,
    /// Signs votes.
    Validator,
    /// Holds the funds that load is paid from.
    LoadAccount,
}

impl Purpose {
    fn context(self) -> &'static str {
        match self {
            Self::Node => "netsplit testnet v1 node key",
            Self::Validator => "netsplit testnet v1 validator key",
            Self::LoadAccount => "netsplit testnet v1 load account key",
        }
    }
}

pub fn validator_key(plan: &TestnetPlan, node: &str) -> SecretKey {
    derive(plan.seed, Purpose::Validator, node)
}

/// With stake: a funded account that is no candidate, and that no load uses.
pub fn delegator_key(plan: &TestnetPlan) -> SecretKey {
    derive(plan.seed, Purpose::LoadAccount, "delegator")
}

/// The account that users begin with. It is the last one of the load, since a further one would change the genesis
/// of every stored chain.
pub fn ready_key(plan: &TestnetPlan) -> SecretKey {
    derive(plan.seed, Purpose::LoadAccount, &(account_count(plan) - 1).to_string())
}

/// Derives the key of a holder for a purpose from a testnet's seed.
pub(super) fn derive(seed: u64, purpose: Purpose, holder: &str) -> SecretKey {
    SecretKey::from_seed(netsplit_chain_api::keys::derive(seed, purpose.context(), holder))
}

/// The name by which its peers know a node.
pub(crate) fn identity(plan: &TestnetPlan, node: &netsplit_plan::PlannedNode) -> String {
    derive(plan.seed, Purpose::Node, &node.name).public().to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn seed_purpose_and_holder_all_count() {
        let mut keys = BTreeSet::new();
        for seed in [0, 1, u64::MAX] {
            for purpose in [Purpose::Node, Purpose::Validator, Purpose::LoadAccount] {
                for holder in ["", "validator-0", "validator-1"] {
                    assert!(keys.insert(derive(seed, purpose, holder).public()));
                    assert_eq!(
                        derive(seed, purpose, holder).public(),
                        derive(seed, purpose, holder).public()
                    );
                }
            }
        }
        assert_eq!(keys.len(), 27);
    }
}
