//! Reads and changes the stakes of a testnet, with the keys that its seed gives.

use std::cmp::Reverse;
use std::time::Duration;

pub use netsplit_core::ledger::StakeAction;
use netsplit_core::{Action, SecretKey, SignedTransaction, TransactionBody};
use netsplit_plan::TestnetPlan;
use serde::Serialize;

use super::client::NetsplitClient;
use super::keys::{Purpose, derive};
use crate::{ArtifactsError, ChainClient as _, ClientError, Connector, Submission};

const POLL: Duration = Duration::from_millis(50);

/// A funded account that is no candidate, and that no load uses.
pub(super) fn delegator(plan: &TestnetPlan) -> SecretKey {
    derive(plan.seed, Purpose::LoadAccount, "delegator")
}

/// The keys are those of `netsplit stake --json`: add, never rename.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// Its address, if it is no node of the testnet.
    pub node: String,
    pub stake: u64,
    pub power: u64,
    pub standing: String,
    pub bonded: u64,
    pub unbonding: u64,
    pub bound_for_ms: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum StakeError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Plan(#[from] ArtifactsError),
    #[error("{0}")]
    Refused(String),
}

/// Acts as the delegator, or as each candidate itself.
#[derive(Debug)]
pub struct Staker<'a> {
    plan: &'a TestnetPlan,
    client: NetsplitClient,
    delegator: Option<SecretKey>,
}

impl<'a> Staker<'a> {
    pub fn new(plan: &'a TestnetPlan, node: &str, connector: Connector, delegates: bool) -> Self {
        Self {
            plan,
            client: NetsplitClient::new(node, connector),
            delegator: delegates.then(|| delegator(plan)),
        }
    }

    fn key(&self, node: &str) -> SecretKey {
        derive(self.plan.seed, Purpose::Validator, node)
    }

    /// The largest stake first.
    pub async fn candidates(&self) -> Result<Vec<Candidate>, ClientError> {
        let names: Vec<_> = self
            .plan
            .validators()
            .map(|node| (self.key(&node.name).public().to_string(), &node.name))
            .collect();
        let mut stakes =
            self.client.stakes(self.delegator.iter().map(|key| key.public().to_string()).collect()).await?;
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

    /// Returns when it is final; the caller sets the deadline.
    pub async fn act(&self, candidate: &Candidate, action: StakeAction) -> Result<(), StakeError> {
        // A proposer drops what does not apply without a word to its sender.
        if let Some(why) = obstacle(candidate, action) {
            return Err(StakeError::Refused(why));
        }
        let own = self.key(&candidate.node);
        let signer = self.delegator.as_ref().unwrap_or(&own);
        let address = signer.public().to_string();
        let nonce = self.client.next_nonce(&address).await?;
        let body = TransactionBody {
            chain_id: super::genesis(self.plan)?.0.hash(),
            nonce,
            fee: 1,
            gas_limit: 0,
            action: Action::Stake { candidate: own.public(), action },
        };
        if let Some(Submission::Refused(refusal)) =
            self.client.submit(vec![SignedTransaction::sign(&body, signer).to_bytes()]).await?.pop()
        {
            return Err(StakeError::Refused(refusal.message));
        }
        while self.client.next_nonce(&address).await? == nonce {
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

fn obstacle(candidate: &Candidate, action: StakeAction) -> Option<String> {
    let Candidate { node, bonded, bound_for_ms, .. } = candidate;
    Some(match action {
        StakeAction::Bond { .. } if candidate.standing == "slashed" => {
            format!("{node} has signed twice, and takes no stake")
        }
        StakeAction::Unbond { amount } if amount > *bonded => {
            format!("this account has {bonded} with {node}, which is less than {amount}")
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
