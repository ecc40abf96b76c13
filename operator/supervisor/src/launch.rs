//! Prepares the files and commands that local nodes start with. They come from the chain, and are completed
//! with the paths of this machine's programs and the output of the chain's setup ceremony.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use netsplit_backend::NodePlace;
use netsplit_backend_local::{LocalBackend, LocalConfig};
use netsplit_chain_api::{Ceremony, Chain, NodeArtifacts, NodeHost};
use netsplit_engine::for_backend;
use netsplit_host::paths::TestnetDir;
use netsplit_plan::TestnetPlan;
use netsplit_spec::Interpose;

use crate::{
    CeremonyCache,
    ceremony::{self, SetupImages},
    images::{PinnedImages, Recipe},
    programs,
};

/// Where the programs of a testnet come from.
#[derive(Clone, Copy)]
pub(crate) enum Programs<'a> {
    Host,
    /// The programs are in the nodes' images. The backend runs the ceremony in them.
    Images(&'a PinnedImages, &'a LocalBackend),
}

/// Returns the files and commands of each node, after running the ceremony if necessary. The `state_dir` of
/// `config` must be the testnet's directory.
pub(crate) async fn artifacts(
    chain: &dyn Chain,
    plan: &TestnetPlan,
    interpose: Interpose,
    places: &[NodePlace],
    config: &LocalConfig,
    cache: Option<&CeremonyCache>,
    programs: Programs<'_>,
) -> Result<Vec<netsplit_backend::NodeArtifacts>> {
    let hosts: Vec<_> =
        places.iter().map(|place| NodeHost::local(place.address, place.directory.clone())).collect();
    let mut nodes = chain.build(plan, &hosts)?;
    let mut ceremony = chain.ceremony(plan, &hosts)?;
    let images = match programs {
        Programs::Host => {
            use_host_programs(chain, plan, config, &mut nodes, ceremony.as_mut())?;
            None
        }
        Programs::Images(images, backend) => {
            let recipes = Recipe::of_nodes(chain, plan)?;
            images.place(plan, &recipes);
            let mut containers = Vec::new();
            for command in ceremony.iter().flat_map(Ceremony::command_steps) {
                containers.push((command, images.container(&Recipe::of_step(command, plan, &recipes)?)?));
            }
            Some(SetupImages { backend, containers })
        }
    };
    if let Some(ceremony) = &ceremony {
        ceremony::complete(ceremony, &mut nodes, config, cache, images.as_ref()).await?;
    }
    Ok(nodes.into_iter().map(|node| for_backend(node, interpose)).collect())
}

/// Replaces the first word of each command by the path of that program on this machine.
fn use_host_programs(
    chain: &dyn Chain,
    plan: &TestnetPlan,
    config: &LocalConfig,
    nodes: &mut [NodeArtifacts],
    mut ceremony: Option<&mut Ceremony>,
) -> Result<()> {
    let mut paths = BTreeMap::new();
    for program in chain.programs(plan)? {
        let found = programs::find(&program, config)?;
        paths.insert(program.name.clone(), found.clone());
        let found = found.to_str().with_context(|| format!("{} is not UTF-8", found.display()))?;
        let steps = ceremony.as_deref_mut().into_iter().flat_map(Ceremony::commands);
        let firsts = nodes
            .iter_mut()
            .flat_map(NodeArtifacts::commands)
            .chain(steps)
            .filter_map(|words| words.first_mut());
        firsts.filter(|first| **first == program.name).for_each(|first| found.clone_into(first));
    }
    programs::record(&TestnetDir::at(&config.state_dir)?, &paths)
}
