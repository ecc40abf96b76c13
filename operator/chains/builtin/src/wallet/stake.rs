//! Reads and changes the stakes of a testnet, using the keys that are derived from its seed.

use std::cmp::Reverse;
use std::time::Duration;

use crate::{delegator_key, validator_key};
pub use netsplit_core::ledger::StakeAction;
use netsplit_core::{Action, SecretKey};
use netsplit_plan::TestnetPlan;
use netsplit_proto::node::{GetStakesRequest, node_client::NodeClient};
use serde::Serialize;

use crate::wallet::{Error, Ledger, Result, Sender, Tell};

/// An entry in the output of `netsplit stake --json`. The JSON keys are stable: add new ones, but never
/// rename one.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// The name of the candidate's node, or its address if it is not a node of the testnet.
    pub node: String,
    pub stake: u64,
    pub power: u64,
    pub standing: String,
    pub bonded: u64,
    pub unbonding: u64,
    pub bound_for_ms: u64,
}

/// Sends stake transactions, either as the delegator or as each candidate itself.
#[derive(Debug)]
pub struct Staker<'a> {
    plan: &'a TestnetPlan,
    ledger: Ledger,
    delegator: Option<SecretKey>,
}

impl<'a> Staker<'a> {
    pub fn new(plan: &'a TestnetPlan, ledger: Ledger, delegates: bool) -> Self {
        Self { plan, ledger, delegator: delegates.then(|| delegator_key(plan)) }
    }

    /// Returns the candidates, with the largest stake first.
    pub async fn candidates(&self) -> Result<Vec<Candidate>> {
        let names: Vec<_> = self
            .plan
            .validators()
            .map(|node| (validator_key(self.plan, &node.name).public().to_string(), &node.name))
            .collect();
        let request =
            GetStakesRequest { owner: self.delegator.iter().map(|key| key.public().to_string()).collect() };
        let mut stakes =
            self.ledger.ask(|node| async { NodeClient::new(node).get_stakes(request).await }).await?.stakes;
        stakes.sort_by_key(|one| Reverse(one.stake));
        let candidates = stakes.into_iter().map(|one| Candidate {
            node: names
                .iter()
                .find(|(address, _)| *address == one.candidate)
                .map_or(&one.candidate, |(_, name)| name)
                .clone(),
            stake: one.stake,
            power: one.power,
            standing: one.standing,
            bonded: one.bonded,
            unbonding: one.unbonding,
            bound_for_ms: one.bound_for_ms,
        });
        Ok(candidates.collect())
    }

    /// Sends a stake action, and returns once it is final.
    pub async fn act(
        &self,
        candidate: &Candidate,
        mut action: StakeAction,
        patience: Duration,
        tell: Tell<'_>,
    ) -> Result<()> {
        if let StakeAction::Unbond { amount } = &mut action
            && is_rounded_down(candidate.bonded, *amount)
        {
            tell(&format!(
                "unbonding {} instead of {amount}: this is the whole stake, which is rounded to whole shares",
                candidate.bonded
            ));
            *amount = candidate.bonded;
        }
        // Check this first, because a proposer drops an inapplicable action without notifying its sender.
        if let Some(why) = refusal_reason(candidate, action) {
            return Err(Error::Refused(why));
        }
        let own = validator_key(self.plan, &candidate.node);
        let action = Action::Stake { candidate: own.public(), action };
        Sender::new(self.delegator.clone().unwrap_or(own), patience)
            .send(&self.ledger, action, tell)
            .await
            .map(drop)
    }
}

/// Returns whether `bonded` is below `amount` only because of rounding. Each bond and unbond loses up to one
/// share, which is worth one coin at first and grows with rewards. A penalty takes more than this function
/// tolerates.
fn is_rounded_down(bonded: u64, amount: u64) -> bool {
    bonded > 0 && bonded < amount && amount - bonded <= (amount / 100).max(4)
}

fn refusal_reason(candidate: &Candidate, action: StakeAction) -> Option<String> {
    let Candidate { node, bonded, bound_for_ms, .. } = candidate;
    Some(match action {
        StakeAction::Bond { .. } if candidate.standing == "slashed" => {
            format!("{node} has signed twice, and takes no stake")
        }
        StakeAction::Unbond { amount } if amount > *bonded => {
            format!("this account has {bonded} bonded with {node}, which is less than {amount}")
        }
        StakeAction::Withdraw if candidate.unbonding == 0 => {
            format!("this account has unbonded nothing from {node}")
        }
        StakeAction::Withdraw if *bound_for_ms > 0 => {
            format!("the stake is bound for another {} s", bound_for_ms.div_ceil(1000))
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::is_rounded_down;

    #[test]
    fn rounding_is_let_pass_and_a_penalty_or_a_wrong_amount_is_not() {
        assert!(is_rounded_down(4999, 5000) && is_rounded_down(98, 100) && is_rounded_down(8, 10));
        assert!(!is_rounded_down(5000, 5000) && !is_rounded_down(5001, 5000));
        assert!(!is_rounded_down(4750, 5000) && !is_rounded_down(95, 100) && !is_rounded_down(0, 1));
    }
}
