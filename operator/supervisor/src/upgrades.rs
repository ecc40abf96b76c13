//! Finds on this machine the programs that an experiment upgrades nodes to.

use anyhow::{Context as _, Result};
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::{Program, launch::is_own_file};
use netsplit_plan::plan_testnet;
use netsplit_spec::{Experiment, FaultKind, Runtime, Testnet, ValidExperiment};

use crate::programs;

/// Checks an experiment against its testnet and this machine. In the result, the program of each upgrade is
/// resolved to its path. In images, the program is looked up when it starts, and an `image` overrides it.
pub fn validate(experiment: &Experiment, testnet: &Testnet) -> Result<ValidExperiment> {
    let mut valid = netsplit_spec::validate(experiment, testnet)?;
    netsplit_spec::fits(Runtime::local(testnet), testnet, Some(experiment))?;
    if experiment.upgrades().next().is_none() {
        return Ok(valid);
    }
    let plan = plan_testnet(testnet);
    let config = LocalConfig::new(".".into()).context("cannot find netsplit's own executable")?;
    for fault in &mut valid.faults {
        let FaultKind::Upgrade { upgrade, to, .. } = &mut fault.kind else { continue };
        if !testnet.in_images {
            to.image = None;
        } else if to.image.is_some() {
            to.program = None;
        }
        let is_given =
            |name: &String| upgrade.iter().all(|node| is_own_file(&plan, &plan.nodes[*node], name));
        if let Some(name) = to.program.as_mut().filter(|name| !testnet.in_images && !is_given(name)) {
            let program = Program::named(name, experiment.folder.as_deref(), "Experiment");
            let found = programs::find(&program, &config)
                .and_then(|file| programs::check_interpreter(&file).map(|()| file));
            let found = found.with_context(|| cannot_upgrade(experiment, &fault.id, name))?;
            found.to_str().with_context(|| format!("{} is not UTF-8", found.display()))?.clone_into(name);
        }
        if let Some(live) = &mut fault.live {
            live.upgrade_to(to);
        }
    }
    Ok(valid)
}

/// Returns an error message that names the file and line, or the option, that requested this program.
fn cannot_upgrade(experiment: &Experiment, fault: &str, program: &str) -> String {
    let written = experiment.upgrades().find(|(_, to)| to.program.as_deref() == Some(program));
    let path =
        written.map_or_else(|| "spec.faults".to_owned(), |(n, _)| format!("spec.faults[{n}].to.program"));
    let document = format!("Experiment/{}", experiment.name);
    experiment.origin.problem(&document, &path, format!("fault `{fault}` cannot upgrade")).to_string()
}
