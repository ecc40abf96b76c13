//! Describes how the nodes of a finding are set up, for its Markdown report.

use std::{collections::BTreeMap, net::Ipv4Addr, path::Path, time::Duration};

use anyhow::Result;
use netsplit_chain_api::{CeremonyStep, FilePatch, NodeArtifacts, NodeHost, Program, Start};
use netsplit_cli_base::rules::Rules;
use netsplit_explore::Case;
use netsplit_host::shell::quoted;
use netsplit_plan::{PlannedNode, TestnetPlan, plan_testnet};
use netsplit_report::search::Setup;
use netsplit_spec::{FaultKind, Testnet, format_duration, secrets::Secrets};

use crate::{chains, cli::ImageMode};

/// The maximum number of groups whose commands are shown.
const MAX_GROUPS: usize = 3;
/// The maximum number of lines for a ceremony.
const MAX_STEPS: usize = 8;
/// The maximum number of characters of a command, which may list every peer or contain a whole script.
const MAX_WIDTH: usize = 1_000;

pub fn describe(rules: &dyn Rules, case: &Case, own: &Testnet, timeout: Option<Duration>) -> Result<Setup> {
    let testnet = case.testnet(own);
    let plan = plan_testnet(&testnet);
    let chain = chains::of(&plan)?;
    let masked = Secrets::of(&testnet).masked(&testnet)?;
    let commands = match commands(&masked) {
        // A template may compute something from a secret, which fails for its mask.
        Err(_) if masked != testnet => {
            vec!["# The commands are left out, because they depend on a secret.".to_owned()]
        }
        commands => commands?,
    };
    let upgrades = case.experiment.faults.iter().filter_map(|fault| match &fault.kind {
        FaultKind::Upgrade { to, .. } => Some(Program::named(to.program.as_ref()?, None, "Experiment")),
        _ => None,
    });
    let mut variables = BTreeMap::new();
    // These variables select only the host's programs.
    let programs = chain.programs(&plan)?.into_iter().chain(upgrades).filter(|_| !testnet.in_images);
    for name in programs.filter_map(|program| program.variable) {
        if let Some(file) = std::env::var_os(&name).filter(|file| !file.is_empty()) {
            variables.insert(name, std::path::absolute(file)?.display().to_string());
        }
    }
    if rules.overrides_images(&case.experiment, &testnet) {
        variables.insert(ImageMode::VARIABLE.to_owned(), "never".to_owned());
    }
    Ok(Setup {
        summary: summary(&testnet, &plan),
        commands,
        variables: variables.into_iter().collect(),
        timeout,
    })
}

/// Returns the commands that prepare and start the nodes.
fn commands(testnet: &Testnet) -> Result<Vec<String>> {
    let plan = plan_testnet(testnet);
    let chain = chains::of(&plan)?;
    let host = |node: &PlannedNode| {
        NodeHost::local(
            Ipv4Addr::from(0x0a00_0001 + node.index as u32).into(),
            Path::new("/").join(&node.name),
        )
    };
    let hosts: Vec<NodeHost> = plan.nodes.iter().map(host).collect();
    let mut commands = chain.ceremony(&plan, &hosts)?.map_or_default(|it| of_ceremony(&it.steps));
    let nodes = chain.build(&plan, &hosts)?;
    // A group's first node often has a special part, such as that of the seed.
    let groups = plan.nodes.chunk_by(|one, next| one.group == next.group);
    for node in groups.filter_map(<[_]>::last).take(MAX_GROUPS) {
        commands.push(format!("# {}, as an example of the nodes {}-*", node.name, node.group));
        commands.extend(of_node(&nodes[node.index]));
    }
    if let Some(declared) = testnet.declared() {
        let send = declared.send.as_ref().filter(|_| plan.load.is_some());
        commands.extend(send.and_then(|call| api_call("A transaction is sent", call)));
        commands.extend(declared.block.get.as_ref().and_then(|call| api_call("A block is read", call)));
    }
    Ok(commands)
}

fn summary(testnet: &Testnet, plan: &TestnetPlan) -> String {
    let count = plan.nodes.len();
    let about = testnet.declared().and_then(|chain| chain.about.clone());
    let mut sentences = vec![format!(
        "The network has {count} node{}{}, with a block time of {}.",
        if count == 1 { "" } else { "s" },
        about.map_or_default(|about| format!(" ({about})")),
        format_duration(plan.block_time)
    )];
    let links = testnet.links.as_ref().map(|base| base.links).filter(|links| !links.is_empty());
    sentences.extend(links.map(|links| format!("Its links have {links}.")));
    sentences.extend(plan.load.map(|load| {
        format!("Once it has started, clients send {} transactions per second.", load.transfers_per_second)
    }));
    sentences.join(" ")
}

/// Lists the commands of a ceremony. A command that runs for each node is shown once.
fn of_ceremony(steps: &[CeremonyStep]) -> Vec<String> {
    let commands =
        steps.iter().filter_map(|step| if let CeremonyStep::Run(it) = step { Some(it) } else { None });
    let mut commands: Vec<_> = commands.collect();
    commands.dedup_by(|one, other| one.template == other.template);
    let mut lines = vec!["# The main steps that made the keys and the genesis".to_owned()];
    lines.extend(commands.iter().take(MAX_STEPS).map(|command| line(&command.words)));
    lines
}

fn of_node(node: &NodeArtifacts) -> Vec<String> {
    let mut lines = Vec::new();
    if !node.environment.is_empty() {
        let variables = node.environment.iter().map(|(name, value)| format!("{name}={value}"));
        lines.push(format!("export {}", line(&variables.collect::<Vec<_>>())));
    }
    if let Start::Launched { init, patches, .. } = &node.start {
        lines.extend(init.iter().map(|command| line(command)));
        lines.extend(patches.iter().map(|FilePatch { path, .. }| format!("# {} is edited", path.display())));
    }
    for sidecar in &node.sidecars {
        lines.extend(sidecar.init.iter().map(|command| line(command)));
        lines.push(format!("{} &  # the process \"{}\"", line(&sidecar.command), sidecar.name));
    }
    if let Start::Launched { own_init, .. } = &node.start {
        lines.extend(own_init.iter().map(|command| line(command)));
    }
    lines.push(line(&node.command));
    lines
}

/// Returns a comment that quotes an expression of the Chain, unless that is very long.
fn api_call(purpose: &str, expression: &str) -> Option<String> {
    let call = expression.split_whitespace().collect::<Vec<_>>().join(" ");
    (call.len() <= MAX_WIDTH).then(|| format!("# {purpose} with the API call {call}"))
}

fn line(words: &[String]) -> String {
    let line = words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_WIDTH) {
        Some((end, _)) => format!("{} ...", &line[..end]),
        None => line,
    }
}
