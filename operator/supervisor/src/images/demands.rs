//! Lists the containers that a testnet or an experiment needs, with the programs that must start in each.

use std::{net::Ipv4Addr, path::Path};

use anyhow::{Result, bail};
use netsplit_backend_local::TriedProgram;
use netsplit_chain_api::{Chain, NodeArtifacts, NodeHost, Start, launch::is_own_file};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{Experiment, FaultKind, MAIN_PROCESS, Testnet, Upgrade};

use super::Recipe;

/// The folder that templates see as that of every node. A program below it does not come from the image.
const NODE_FOLDER: &str = "/netsplit-node-folder";

/// The programs that one part of a file runs in one container.
#[derive(Debug)]
pub struct Demand {
    /// The start of an error message, which names that part.
    pub subject: String,
    pub recipe: Recipe,
    pub programs: Vec<TriedProgram>,
}

/// Returns what the nodes, their sidecars and the ceremony need.
pub fn of_testnet(testnet: &Testnet, chain: &dyn Chain, plan: &TestnetPlan) -> Result<Vec<Demand>> {
    let recipes = Recipe::of_nodes(chain, plan)?;
    let hosts = sample_hosts(plan);
    let mut demands = Demands::default();
    for (node, artifacts) in plan.nodes.iter().zip(chain.build(plan, &hosts)?) {
        let place = testnet.nodes.iter().position(|group| group.name == node.group).unwrap_or_default();
        let (document, path) = (format!("Testnet/{}", testnet.name), format!("spec.nodes[{place}]"));
        let subject =
            testnet.origin.problem(&document, &path, format!("the group `{}` cannot start", node.group));
        if let Some((sidecar, path)) = overlay_for_sidecar(node, &artifacts) {
            bail!(
                "{subject}: the overlay's {path} would not run, because the sidecar `{sidecar}` has its own image: \
                 build an image with that file, or remove the sidecar's `image`"
            );
        }
        let mut add = |recipe: &Recipe, commands: &mut dyn Iterator<Item = &Vec<String>>| {
            let programs =
                commands.filter_map(|words| words.first()).filter(|name| is_in_image(plan, node, name));
            demands.add(&subject.to_string(), recipe, programs, &artifacts.environment);
        };
        let own = &recipes[node.index];
        let init = match &artifacts.start {
            Start::Launched { init, own_init, .. } => init.iter().chain(own_init).collect(),
            Start::Direct => Vec::new(),
        };
        add(own, &mut [&artifacts.command].into_iter().chain(init));
        for sidecar in &artifacts.sidecars {
            let recipe = sidecar.image.as_ref().map_or_else(|| own.clone(), |image| own.with_image(image));
            add(&recipe, &mut [&sidecar.command].into_iter().chain(&sidecar.init));
        }
    }
    let ceremony = chain.ceremony(plan, &hosts)?;
    for command in ceremony.iter().flat_map(netsplit_chain_api::Ceremony::command_steps) {
        let program =
            command.words.first().filter(|name| plan.nodes.iter().all(|node| is_in_image(plan, node, name)));
        let subject = format!("the `setup` of testnet `{}` cannot run", testnet.name);
        demands.add(&subject, &Recipe::of_step(command, plan, &recipes)?, program, &command.environment);
    }
    Ok(demands.0)
}

/// Returns a sidecar with its own image, and a file of the overlay that is named like the program of only such
/// sidecars. An overlay does not reach their containers.
fn overlay_for_sidecar<'a>(
    node: &'a PlannedNode,
    artifacts: &'a NodeArtifacts,
) -> Option<(&'a str, &'a str)> {
    node.software.overlay.keys().find_map(|path| {
        let name = Path::new(path).file_name();
        let runs = |words: &[String]| words.first().is_some_and(|first| Path::new(first).file_name() == name);
        let sidecars = || artifacts.sidecars.iter().filter(|sidecar| runs(&sidecar.command));
        let is_used = runs(&artifacts.command) || sidecars().any(|sidecar| sidecar.image.is_none());
        Some((sidecars().next().filter(|_| !is_used)?.name.as_str(), path.as_str()))
    })
}

/// Returns what the upgrades of an experiment need. It assumes that they happen in the order of the file.
pub fn of_upgrades(
    experiment: &Experiment,
    testnet: &Testnet,
    chain: &dyn Chain,
    plan: &TestnetPlan,
) -> Result<Vec<Demand>> {
    let configured = Recipe::of_nodes(chain, plan)?;
    let mut current = configured.clone();
    let nodes = chain.build(plan, &sample_hosts(plan))?;
    let mut demands = Demands::default();
    for fault in netsplit_spec::validate(experiment, testnet)?.faults {
        let FaultKind::Upgrade { upgrade, process, to, .. } = &fault.kind else { continue };
        let written =
            experiment.upgrades().find(|(_, other)| other.image == to.image && other.program == to.program);
        let path = written.map_or_else(|| "spec.faults".to_owned(), |(n, _)| format!("spec.faults[{n}].to"));
        let why = format!("fault `{}` cannot upgrade", fault.id);
        let subject =
            experiment.origin.problem(&format!("Experiment/{}", experiment.name), &path, why).to_string();
        // A fault that selects its nodes during the run may get any of them.
        for node in plan.nodes.iter().filter(|node| upgrade.is_empty() || upgrade.contains(&node.index)) {
            let artifacts = &nodes[node.index];
            let sidecar = artifacts.sidecars.iter().find(|sidecar| Some(&sidecar.name) == process.as_ref());
            let own = &configured[node.index];
            let recipe = match (process, sidecar.and_then(|sidecar| sidecar.image.as_ref()), &to.image) {
                (None, _, image) => {
                    current[node.index] =
                        image.as_ref().map_or_else(|| own.clone(), |image| own.with_image(image));
                    current[node.index].clone()
                }
                (Some(_), Some(usual), image) => own.with_image(image.as_ref().unwrap_or(usual)),
                (Some(_), None, None) => current[node.index].clone(),
                (Some(process), None, Some(_)) => bail!(
                    "{subject}: `{process}` of {} runs in the node's container: remove `process`, or give it an `image`",
                    node.name
                ),
            };
            let programs = programs_after(artifacts, process.as_deref(), to);
            let programs = programs.into_iter().filter(|name| is_in_image(plan, node, name));
            let environment: Vec<_> = artifacts.environment.iter().cloned().chain(to.env.clone()).collect();
            demands.add(&subject, &recipe, programs, &environment);
        }
    }
    Ok(demands.0)
}

/// Returns the programs that an upgrade starts in its container. `init` does not run again.
fn programs_after<'a>(node: &'a NodeArtifacts, process: Option<&str>, to: &'a Upgrade) -> Vec<&'a String> {
    let new = to.program.as_ref().filter(|_| to.image.is_none());
    let usual = node.command.first();
    match process {
        Some(MAIN_PROCESS) => Vec::from_iter(new.or(usual)),
        Some(name) => {
            let sidecar = node.sidecars.iter().find(|sidecar| sidecar.name == name);
            Vec::from_iter(new.or_else(|| sidecar?.command.first()))
        }
        None => {
            let shared = node.sidecars.iter().filter(|sidecar| sidecar.image.is_none());
            let others =
                shared.filter_map(|sidecar| sidecar.command.first()).filter(|name| Some(*name) != usual);
            new.or(usual).into_iter().chain(others).collect()
        }
    }
}

fn is_in_image(plan: &TestnetPlan, node: &PlannedNode, program: &str) -> bool {
    !is_own_file(plan, node, program) && !program.starts_with(NODE_FOLDER)
}

fn sample_hosts(plan: &TestnetPlan) -> Vec<NodeHost> {
    let host = |node: &PlannedNode| {
        NodeHost::local(Ipv4Addr::from(0x0a00_0001 + node.index as u32).into(), NODE_FOLDER.into())
    };
    plan.nodes.iter().map(host).collect()
}

#[derive(Default)]
struct Demands(Vec<Demand>);

impl Demands {
    /// Adds programs to a demand. A program is tried only with the variables of its first command, because the
    /// nodes of a group differ in names and addresses, but hardly in their libraries.
    fn add<'a>(
        &mut self,
        subject: &str,
        recipe: &Recipe,
        programs: impl IntoIterator<Item = &'a String>,
        environment: &[(String, String)],
    ) {
        let known = self.0.iter().position(|demand| demand.subject == subject && demand.recipe == *recipe);
        let place = known.unwrap_or_else(|| {
            self.0.push(Demand { subject: subject.to_owned(), recipe: recipe.clone(), programs: Vec::new() });
            self.0.len() - 1
        });
        let all = &mut self.0[place].programs;
        for name in programs {
            if all.iter().all(|program| program.name != *name) {
                all.push(TriedProgram { name: name.clone(), environment: environment.to_vec() });
            }
        }
    }
}
