//! Checks that a Chain passes the stakes on to its nodes. If it did not, a verdict would count votes that the
//! validators do not have.

use std::collections::BTreeMap;

use netsplit_chain_api::{ArtifactsError, Launch as _};
use netsplit_plan::PlannedNode;
use netsplit_spec::{NodeGroup, Role};

use crate::{Declared, launch::sample_hosts};

/// Returns the value of `node.stake`.
pub(crate) fn of(node: &PlannedNode) -> u32 {
    if node.role == Role::Validator { node.stake.unwrap_or(NodeGroup::DEFAULT_DECLARED_STAKE) } else { 0 }
}

/// The voting power that each node has reported last, by the node's index.
#[derive(Default)]
pub(crate) struct Powers(BTreeMap<usize, u64>);

impl Powers {
    /// Records a node's voting power, and checks that it fits the stakes. The error is a message for the user.
    pub fn see(&mut self, nodes: &[PlannedNode], index: usize, power: u64) -> Result<(), String> {
        self.0.insert(index, power);
        let stake = |node: usize| u128::from(of(&nodes[node]));
        let describe = |node: usize| {
            format!(
                "{} has the voting power {} for a stake of {}",
                nodes[node].name,
                self.0[&node],
                stake(node)
            )
        };
        let differs =
            |other: &usize| u128::from(self.0[other]) * stake(index) != u128::from(power) * stake(*other);
        let found = match self.0.keys().copied().find(differs) {
            Some(other) => format!("{}, but {}", describe(index), describe(other)),
            None if (power == 0) != (stake(index) == 0) => describe(index),
            None => return Ok(()),
        };
        Err(format!(
            "{found}, so netsplit cannot tell which nodes have a quorum: correct `stake`, or keep the power from changing"
        ))
    }
}

impl Declared {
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
