//! Checks that a Chain passes the testnet's topology on to its nodes. If it did not, they would connect in
//! some other way, and a run would test a different network than the file describes.

use netsplit_chain_api::{ArtifactsError, Launch as _};
use netsplit_plan::TestnetPlan;

use crate::{Declared, launch::sample_hosts};

impl Declared {
    /// Fails if the topology leaves out some connections, but the nodes would start exactly as in a mesh.
    pub(crate) fn validate_topology(&self) -> Result<(), ArtifactsError> {
        let plan = &self.0.plan;
        let is_mesh = plan.nodes.iter().all(|node| node.peers.len() + 1 == plan.nodes.len());
        if is_mesh || self.has_hook_for_peers() {
            return Ok(());
        }
        let hosts = sample_hosts(plan);
        let render = |plan: &TestnetPlan| -> Result<_, ArtifactsError> {
            Ok((self.build(plan, &hosts)?, self.ceremony(plan, &hosts)?))
        };
        // A template that fails only for a mesh, for example by its size, also depends on the topology.
        if Some(render(plan)?) != render(&as_mesh(plan)).ok() {
            return Ok(());
        }
        Err(ArtifactsError::Declared {
            place: format!("Testnet/{}: spec.topology", plan.name),
            problem: format!(
                "the Chain `{}` would ignore this topology: remove it, or make the Chain use `node.dials`, \
                 `node.neighbours` or `connect`",
                self.0.declaration.name
            ),
        })
    }

    /// Returns whether a hook may tell running nodes about their peers. Hooks cannot be evaluated without a
    /// node, so this looks at their text.
    fn has_hook_for_peers(&self) -> bool {
        let chain = &self.0.declaration;
        let mut hooks = chain.after_start.iter().chain(&chain.prepare).chain(&chain.produce);
        chain.connect.is_some() || hooks.any(|text| text.contains("dials") || text.contains("neighbours"))
    }
}

fn as_mesh(plan: &TestnetPlan) -> TestnetPlan {
    let mut mesh = plan.clone();
    for node in &mut mesh.nodes {
        node.peers = (0..plan.nodes.len()).filter(|peer| *peer != node.index).collect();
    }
    mesh
}
