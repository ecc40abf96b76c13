//! Programs that were built anew while their nodes run.

use std::{
    collections::BTreeSet,
    fs::File,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail};
use netsplit_backend::local::{LocalConfig, digest};
use netsplit_plan::plan_testnet;
use netsplit_proto::control::Node;
use netsplit_spec::{Experiment, FaultKind, Testnet};
use netsplit_supervisor::{programs, upgrades};

use crate::{problem::Usage, targets::Found};

/// After a new build, a verdict about the running nodes would be taken for one about that build.
pub async fn ensure_programs_unchanged(experiment: &Experiment, found: &Found) -> Result<()> {
    let is_local =
        |node: &&Node| node.image.is_empty() && node.program.starts_with('/') && !node.digest.is_empty();
    let mut nodes: Vec<&Node> = found.state.nodes.iter().filter(is_local).collect();
    // Without expectations nothing is judged.
    if experiment.expect.is_empty() || nodes.is_empty() {
        return Ok(());
    }
    if experiment.upgrades().next().is_some() {
        // A node is meant to be old if it is upgraded, or runs beside one that gets the new build.
        let upgraded = Upgraded::by(experiment, &found.handle.current_spec().await?)?;
        nodes.retain(|node| {
            !upgraded.nodes.contains(&node.name) && !upgraded.programs.contains(Path::new(&node.program))
        });
    }
    let programs: BTreeSet<_> = nodes.iter().map(|node| (&node.program, &node.digest)).collect();
    for (program, running) in programs {
        match File::open(program).and_then(digest) {
            Ok(on_disk) if on_disk == *running => {}
            Ok(_) => bail!(Usage(format!(
                "{program} has changed since the nodes started, so the verdict would be about the old one: \
                 `netsplit stop` and `netsplit start` take the new one, and so does the fault `upgrade`"
            ))),
            Err(error) => eprintln!("warning: cannot tell whether the nodes still run {program}: {error}"),
        }
    }
    Ok(())
}

/// What the upgrades of an experiment are about.
#[derive(Default)]
struct Upgraded {
    nodes: BTreeSet<String>,
    /// The files that those nodes start.
    programs: BTreeSet<PathBuf>,
}

impl Upgraded {
    fn by(experiment: &Experiment, testnet: &Testnet) -> Result<Self> {
        let plan = plan_testnet(testnet);
        let mut upgraded = Self::default();
        // Without a program, an upgrade leads to that of the node's group; `None` is the chain's.
        let mut of_groups = BTreeSet::new();
        for fault in upgrades::validate(experiment, testnet)?.faults {
            let FaultKind::Upgrade { upgrade, to, .. } = fault.kind else { continue };
            let nodes = upgrade.iter().map(|index| &plan.nodes[*index]);
            upgraded.nodes.extend(nodes.clone().map(|node| node.name.clone()));
            if let Some(program) = to.program {
                upgraded.programs.insert(program.into());
            } else {
                of_groups.extend(nodes.map(|node| node.software.program.as_ref()));
            }
        }
        for program in crate::chains::programs(testnet)? {
            let mut named = plan.nodes.iter().filter_map(|node| node.software.program.as_ref());
            if of_groups.contains(&named.find(|name| **name == program.name)) {
                // One that cannot be found excuses no node.
                upgraded.programs.extend(programs::find(&program, &LocalConfig::new(PathBuf::new())?).ok());
            }
        }
        Ok(upgraded)
    }
}
