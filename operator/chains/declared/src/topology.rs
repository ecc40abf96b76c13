//! Checks that a Chain passes the testnet's topology on to its nodes. If it did not, they would connect in
//! some other way, and a run would test a different network than the file describes.

use netsplit_chain_api::{ArtifactsError, Launch as _};
use netsplit_plan::TestnetPlan;

use crate::{Declared, Shared, launch::sample_hosts};

impl Declared {
    /// Fails if the topology leaves out a connection, but neither of its two nodes learns about that.
    pub(crate) fn validate_topology(&self) -> Result<(), ArtifactsError> {
        let plan = &self.0.plan;
        let is_mesh = plan.nodes.iter().all(|node| node.peers.len() + 1 == plan.nodes.len());
        if is_mesh || self.chains().all(|chain| chain.has_hook_for_peers()) {
            return Ok(());
        }
        let mut unaware = self.nodes_that_ignore_their_peers()?;
        unaware.retain(|node| !self.chain_of(*node).has_hook_for_peers());
        let is_connected_to_the_others = |node: &usize| {
            unaware.iter().all(|other| other == node || plan.nodes[*node].peers.contains(other))
        };
        if unaware.iter().all(is_connected_to_the_others) {
            return Ok(());
        }
        Err(ArtifactsError::Declared {
            place: format!("Testnet/{}: spec.topology", plan.name),
            problem: format!(
                "the Chain `{}` would ignore this topology: remove it, or make the Chain use `node.dials`, \
                 `node.neighbours` or `connect`",
                self.chain_of(unaware[0]).declaration.name
            ),
        })
    }

    /// Returns the nodes that would start in exactly the same way in a mesh, and without any connection.
    fn nodes_that_ignore_their_peers(&self) -> Result<Vec<usize>, ArtifactsError> {
        let plan = &self.0.plan;
        let hosts = sample_hosts(plan);
        let nodes = self.build(plan, &hosts)?;
        let ceremony = self.ceremony(plan, &hosts)?;
        let mut unaware: Vec<usize> = (0..nodes.len()).collect();
        for are_connected in [false, true] {
            let other = with_uniform_links(plan, are_connected);
            match (self.build(&other, &hosts), self.ceremony(&other, &hosts)) {
                (Ok(built), Ok(steps)) if steps == ceremony => unaware.retain(|n| built[*n] == nodes[*n]),
                // A ceremony can tell every node. A template that fails now also depends on the topology.
                _ => unaware.clear(),
            }
            if unaware.len() < 2 {
                break;
            }
        }
        Ok(unaware)
    }
}

impl Shared {
    /// Returns whether a hook may tell running nodes about their peers. Hooks cannot be evaluated without a
    /// node, so this looks at their text.
    fn has_hook_for_peers(&self) -> bool {
        let chain = &self.declaration;
        let mut hooks = chain.after_start.iter().chain(&chain.prepare).chain(&chain.produce);
        chain.connect.is_some() || hooks.any(|text| text.contains("dials") || text.contains("neighbours"))
    }
}

fn with_uniform_links(plan: &TestnetPlan, are_connected: bool) -> TestnetPlan {
    let mut changed = plan.clone();
    for node in &mut changed.nodes {
        node.peers = (0..plan.nodes.len()).filter(|peer| are_connected && *peer != node.index).collect();
    }
    changed
}
