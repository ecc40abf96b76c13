//! A node's files and commands, from the templates.

use std::{collections::BTreeMap, net::Ipv4Addr, path::PathBuf};

use bytes::Bytes;
use minijinja::Value;
use netsplit_chains::{
    ArtifactFile, ArtifactsError, Ceremony, CeremonyStep, Launch, NodeArtifacts, NodeHost, Pods, Port, Ports,
    Program, Protocol, Start, launch::hosts_fit,
};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{
    Declaration,
    declaration::{self, ChainFile, PeerPort, SetupCommand},
};

use crate::{Declared, language::Templates, variables::Variables};

impl Launch for Declared {
    /// Renders all templates, so it also finds their mistakes.
    fn programs(&self, plan: &TestnetPlan) -> Result<Vec<Program>, ArtifactsError> {
        let chain = &self.0.declaration;
        let anywhere = |node: &PlannedNode| {
            NodeHost::local(Ipv4Addr::from(0x0a00_0001 + node.index as u32).into(), PathBuf::from("/"))
        };
        let hosts: Vec<NodeHost> = plan.nodes.iter().map(anywhere).collect();
        let mut nodes = self.build(plan, &hosts)?;
        let mut ceremony = self.ceremony(plan, &hosts)?;
        let steps =
            ceremony.iter_mut().flat_map(|ceremony| &mut ceremony.steps).map(|step| &mut step.command);
        let commands = nodes.iter_mut().flat_map(NodeArtifacts::commands).chain(steps);
        let mut names: Vec<String> = commands.filter_map(|command| command.first().cloned()).collect();
        names.sort();
        names.dedup();
        // One of its files is there when the node starts.
        names.retain(|name| !name.contains('/') || !chain.files.contains_key(name.trim_start_matches("./")));
        Ok(names.into_iter().map(|name| program(chain, name)).collect())
    }

    fn pods(&self) -> Result<Pods, String> {
        let chain = &self.0.declaration;
        let name = &chain.name;
        if chain.setup.is_some() {
            return Err(format!(
                "spec.chain: the Chain `{name}` has a `setup`, which runs on one machine only: give its result as `files`"
            ));
        }
        let lacks = || {
            format!(
                "spec.chain: pods need `image` in the Chain `{name}`: add it there (`netsplit chain show` prints a bundled one)"
            )
        };
        Ok(Pods::OwnImage { image: chain.image.clone().ok_or_else(lacks)?, user: chain.user })
    }

    fn ports(&self) -> Ports {
        let chain = &self.0.declaration;
        let of = |port: &PeerPort| {
            let protocols: &[Protocol] = match port.only {
                None => &[Protocol::Tcp, Protocol::Udp],
                Some(declaration::Protocol::Tcp) => &[Protocol::Tcp],
                Some(declaration::Protocol::Udp) => &[Protocol::Udp],
            };
            let number = port.number;
            protocols.iter().map(move |protocol| Port { protocol: *protocol, number })
        };
        Ports {
            peer: chain.ports.peer.iter().flat_map(of).collect(),
            api: chain.ports.api,
            http: chain.ports.metrics.unwrap_or(chain.ports.api),
            metrics_path: chain.metrics_path().map(str::to_owned),
            are_known: false,
        }
    }

    fn build(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        hosts_fit(plan, hosts)?;
        let chain = &self.0.declaration;
        let variables = Variables::of(chain, plan, Some(hosts));
        let templates = Templates::new(chain);
        // Such as the genesis: rendered once, and one buffer for all nodes.
        let mut common = BTreeMap::new();
        for (path, file) in
            chain.files.iter().filter(|(_, file)| file.template.as_deref().is_none_or(Templates::is_common))
        {
            common.insert(path, render_file(&templates, path, file, &variables.scope(None, &[]))?);
        }
        let of = |node: &PlannedNode| {
            let scope = variables.scope(Some(node.index), &[]);
            let file = |(path, file): (&String, &ChainFile)| {
                common
                    .get(path)
                    .map_or_else(|| render_file(&templates, path, file, &scope), |file| Ok(file.clone()))
            };
            let init =
                |(n, command): (usize, &String)| templates.command(&format!("init[{n}]"), command, &scope);
            Ok(NodeArtifacts {
                node: node.name.clone(),
                files: chain.files.iter().map(file).collect::<Result<_, _>>()?,
                start: Start::Launched {
                    init: chain.init.iter().enumerate().map(init).collect::<Result<_, _>>()?,
                },
                command: templates.command("command", &chain.command, &scope)?,
                environment: environment(chain, &templates, &scope)?,
                admin_socket: None,
            })
        };
        plan.nodes.iter().map(of).collect()
    }

    fn ceremony(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Option<Ceremony>, ArtifactsError> {
        let chain = &self.0.declaration;
        let Some(setup) = &chain.setup else { return Ok(None) };
        hosts_fit(plan, hosts)?;
        let variables = Variables::of(chain, plan, Some(hosts));
        let templates = Templates::new(chain);
        let mut folders = Vec::new();
        for node in &plan.nodes {
            let template = setup.folder.as_deref().unwrap_or("{{ node.name }}");
            let folder = templates.text("setup.folder", template, &variables.scope(Some(node.index), &[]))?;
            let path = PathBuf::from(folder.trim());
            let is_below = path.components().all(|part| matches!(part, std::path::Component::Normal(_)));
            if !is_below || path.as_os_str().is_empty() || folders.contains(&path) {
                return Err(templates.mistake(
                    "setup.folder",
                    format!("`{folder}` is no folder of this node alone, below that of the ceremony"),
                ));
            }
            folders.push(path);
        }
        let mut steps = Vec::new();
        for (n, command) in setup.commands.iter().enumerate() {
            let field = format!("setup.commands[{n}]");
            match command {
                SetupCommand::Once(command) => steps.push(CeremonyStep {
                    folder: PathBuf::new(),
                    command: templates.command(&field, command, &variables.scope(None, &[]))?,
                    environment: Vec::new(),
                }),
                SetupCommand::Each { each } => {
                    for (index, folder) in folders.iter().enumerate() {
                        let scope = variables.scope(Some(index), &[]);
                        let command = templates.command(&field, each, &scope)?;
                        steps.push(CeremonyStep {
                            folder: folder.clone(),
                            command,
                            environment: environment(chain, &templates, &scope)?,
                        });
                    }
                }
            }
        }
        Ok(Some(Ceremony { folders, steps }))
    }

    fn identity(&self, _: &TestnetPlan, node: &PlannedNode) -> Option<String> {
        self.0.expected.get(node.index)?.clone()
    }
}

fn environment(
    chain: &Declaration,
    templates: &Templates<'_>,
    scope: &Value,
) -> Result<Vec<(String, String)>, ArtifactsError> {
    let variable = |(name, value): (&String, &String)| {
        Ok((name.clone(), templates.text(&format!("env.{name}"), value, scope)?))
    };
    chain.env.iter().map(variable).collect()
}

fn render_file(
    templates: &Templates<'_>,
    path: &str,
    file: &ChainFile,
    scope: &Value,
) -> Result<ArtifactFile, ArtifactsError> {
    let field = format!("files.{path}");
    let text = match (&file.template, &file.text) {
        (Some(template), _) => templates.text(&field, template, scope)?,
        (None, Some(text)) => text.clone(),
        (None, None) => return Err(templates.mistake(&field, "the file that it names was not read")),
    };
    let mode = if file.executable { 0o755 } else { 0o644 };
    Ok(ArtifactFile {
        path: path.into(),
        bytes: Bytes::from(text),
        mode: if file.secret { mode & 0o700 } else { mode },
    })
}

fn program(chain: &Declaration, name: String) -> Program {
    let is_path = name.contains('/');
    let word = |one: char| if one.is_ascii_alphanumeric() { one.to_ascii_uppercase() } else { '_' };
    let variable = format!("NETSPLIT_{}", name.chars().map(word).collect::<String>());
    let remedy = match &chain.install {
        Some(install) => install.clone(),
        None if is_path => "a relative path begins at the folder of the Chain's file".to_owned(),
        None => format!("install it, or set {variable} to its path"),
    };
    Program {
        path: is_path.then(|| chain.folder.clone().unwrap_or_default().join(&name)),
        // Nodes and `exec` have NETSPLIT_NODE, for another purpose.
        variable: Some(variable).filter(|variable| !is_path && variable != "NETSPLIT_NODE"),
        remedy,
        knows_version: false,
        name,
    }
}
