//! Prepares the files and commands that local nodes start with. They come from the chain, and are completed
//! with the paths of this machine's programs and the output of the chain's setup ceremony.

use anyhow::{Context as _, Result};
use netsplit_backend::NodePlace;
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::{Ceremony, Chain, NodeArtifacts, NodeHost};
use netsplit_engine::for_backend;
use netsplit_plan::TestnetPlan;
use netsplit_spec::Interpose;

use crate::{CeremonyCache, ceremony, programs};

/// Returns the files and commands of each node, after running the ceremony if necessary. The `state_dir` of
/// `config` must be the testnet's directory.
pub async fn artifacts(
    chain: &dyn Chain,
    plan: &TestnetPlan,
    interpose: Interpose,
    places: &[NodePlace],
    config: &LocalConfig,
    cache: Option<&CeremonyCache>,
) -> Result<Vec<netsplit_backend::NodeArtifacts>> {
    let hosts: Vec<_> =
        places.iter().map(|place| NodeHost::local(place.address, place.directory.clone())).collect();
    let mut nodes = chain.build(plan, &hosts)?;
    let mut ceremony = chain.ceremony(plan, &hosts)?;
    for program in chain.programs(plan)? {
        let found = programs::find(&program, config)?;
        let found = found.to_str().with_context(|| format!("{} is not UTF-8", found.display()))?;
        let steps = ceremony.iter_mut().flat_map(Ceremony::commands);
        let firsts = nodes
            .iter_mut()
            .flat_map(NodeArtifacts::commands)
            .chain(steps)
            .filter_map(|words| words.first_mut());
        firsts.filter(|first| **first == program.name).for_each(|first| found.clone_into(first));
    }
    if let Some(ceremony) = ceremony {
        ceremony::complete(&ceremony, &mut nodes, config, cache).await?;
    }
    Ok(nodes.into_iter().map(|node| for_backend(node, interpose)).collect())
}
