//! Checks that a Chain passes the stakes on to its nodes. If it did not, a verdict would count votes that the
//! validators do not have.

use netsplit_chain_api::{ArtifactsError, Launch as _, NodeState};
use netsplit_plan::{PlannedNode, experiment::Voter};
use netsplit_spec::{NodeGroup, Role};

use crate::{Declared, launch::sample_hosts};

/// Returns the value of `node.stake`.
pub(crate) fn of(node: &PlannedNode) -> u32 {
    if node.role == Role::Validator { node.stake.unwrap_or(NodeGroup::DEFAULT_DECLARED_STAKE) } else { 0 }
}

impl Declared {
    /// Checks the `votingPower` in these statuses against the stakes. The error is a message for the user.
    pub fn check_voting_powers<'a>(
        &self,
        statuses: impl Iterator<Item = &'a NodeState>,
    ) -> Result<(), String> {
        let mut voters = Vec::new();
        for status in statuses {
            if let Some((node, power)) =
                self.0.plan.node(&status.name).zip(status.consensus.own_power.clone())
            {
                voters.push(Voter { name: &node.name, stake: of(node).into(), power: power? });
            }
        }
        Voter::disproportion(&voters).map_or(Ok(()), Err)
    }

    /// Fails if the stakes differ, but the nodes would start in exactly the same way with equal stakes.
    pub(crate) fn validate_stake(&self) -> Result<(), ArtifactsError> {
        let plan = &self.0.plan;
        let first = plan.validators().next().map(of);
        if plan.validators().all(|node| Some(of(node)) == first) {
            return Ok(());
        }
        let mut equal = plan.clone();
        for node in &mut equal.nodes {
            node.stake = first;
        }
        let hosts = sample_hosts(plan);
        let render =
            |plan| Ok::<_, ArtifactsError>((self.build(plan, &hosts)?, self.ceremony(plan, &hosts)?));
        if render(plan)? != render(&equal)? {
            return Ok(());
        }
        Err(ArtifactsError::Declared {
            place: format!("Testnet/{}: spec.nodes", plan.name),
            problem: format!(
                "the Chain `{}` would ignore these stakes: remove them, or use `node.stake` in its templates",
                self.0.declaration.name
            ),
        })
    }
}
