//! Derives the keys of a built-in testnet from its seed.

use netsplit_core::SecretKey;
use netsplit_plan::TestnetPlan;

use netsplit_chain_api::load::account_count;

/// The purpose of a key. Each purpose has its own derivation context, so equal inputs give unrelated keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Identifies a node to its peers.
    Node,
    /// Signs votes.
    Validator,
    /// Owns the funds from which the load pays.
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

/// Returns the key of the delegator in a testnet with staking. This funded account is not a candidate, and no
/// load uses it.
pub fn delegator_key(plan: &TestnetPlan) -> SecretKey {
    derive(plan.seed, Purpose::LoadAccount, "delegator")
}

/// Returns the key of the funded account that users start with. It is the load's last account, because an
/// additional account would change the genesis of every stored chain.
pub fn ready_key(plan: &TestnetPlan) -> SecretKey {
    derive(plan.seed, Purpose::LoadAccount, &(account_count(plan) - 1).to_string())
}

/// Derives the key of a holder for a purpose from a testnet's seed.
pub(super) fn derive(seed: u64, purpose: Purpose, holder: &str) -> SecretKey {
    SecretKey::from_seed(netsplit_chain_api::keys::derive(seed, purpose.context(), holder))
}

/// Returns the name by which a node's peers know it.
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
