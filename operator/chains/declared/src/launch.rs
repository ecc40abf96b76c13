//! Renders a node's files and commands from the Chain's templates.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::PathBuf,
    time::Duration,
};

use netsplit_ceremony::CeremonyJob;
use netsplit_chain_api::{
    Additions, ArtifactFile, ArtifactsError, Ceremony, Launch, NodeArtifacts, NodeHost, Pods, Port, Ports,
    Program, Protocol, Start,
    launch::{NamedPort, hosts_fit, is_own_file},
};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{
    Declaration, ParameterValue, Software,
    declaration::{self, ChainFile, PeerPort},
};

use crate::{
    Declared, ceremony, genesis,
    language::Templates,
    patches::{self, After},
    processes,
    tls::Certificate,
    variables::{PARAMETERS, Scope, Variables},
};

impl Launch for Declared {
    /// Renders all templates to find the programs, so this also reports errors in the templates.
    fn programs(&self, plan: &TestnetPlan) -> Result<Vec<Program>, ArtifactsError> {
        let chain = &self.0.declaration;
        let hosts = sample_hosts(plan);
        let mut nodes = self.build(plan, &hosts)?;
        let mut ceremony = self.ceremony(plan, &hosts)?;
        // A group's program is looked up with that group's nodes, even if the ceremony runs it too.
        let is_of_group = |command: &[String]| {
            chain.setup.as_ref().is_some_and(|setup| setup.use_group_program)
                && plan.nodes.iter().any(|node| node.software.program.as_ref() == command.first())
        };
        let of_steps = ceremony.iter_mut().flat_map(Ceremony::commands).map(std::mem::take);
        let mut of_steps: Vec<Vec<String>> = of_steps.filter(|command| !is_of_group(command)).collect();
        let mut programs = BTreeMap::new();
        for (node, artifacts) in plan.nodes.iter().zip(&mut nodes) {
            let steps = of_steps.iter_mut().filter(|_| self.0.members.first() == Some(&node.index));
            let names = artifacts.commands().chain(steps).filter_map(|command| command.first());
            for name in names.filter(|name| !is_own_file(plan, node, name)) {
                programs
                    .entry(name.clone())
                    .or_insert_with(|| program(&self.chain_of(node.index).declaration, plan, node, name));
            }
        }
        Ok(programs.into_values().collect())
    }

    fn pods(&self) -> Result<Pods, String> {
        self.pod_images()
    }

    fn images(&self, plan: &TestnetPlan) -> Result<BTreeSet<String>, ArtifactsError> {
        self.named_images(plan)
    }

    fn ports(&self, node: usize) -> Ports {
        let chain = &self.chain_of(node).declaration;
        let of = |port: &PeerPort| {
            let protocols: &[Protocol] = match port.only {
                None => &[Protocol::Tcp, Protocol::Udp],
                Some(declaration::Protocol::Tcp) => &[Protocol::Tcp],
                Some(declaration::Protocol::Udp) => &[Protocol::Udp],
            };
            let number = port.number;
            protocols.iter().map(move |protocol| Port { protocol: *protocol, number })
        };
        let named = chain.ports.named.iter().map(|(name, port)| NamedPort {
            name: name.clone(),
            number: port.port,
            metrics_path: self
                .0
                .plan
                .nodes
                .get(node)
                .and_then(|node| node.processes.metrics_path(port))
                .map(str::to_owned),
            process: port.process.as_deref().unwrap_or(netsplit_spec::MAIN_PROCESS).to_owned(),
        });
        Ports {
            peer: chain.ports.peer.iter().flat_map(of).collect(),
            api: chain.ports.api,
            http: chain.ports.metrics.unwrap_or(chain.ports.api),
            metrics_path: chain.metrics_path().map(str::to_owned),
            are_known: false,
            named: named.collect(),
            https: chain.https_ports().into_iter().map(str::to_owned).collect(),
        }
    }

    fn build(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        self.render_nodes(plan, &Vec::from_iter(&plan.nodes), hosts, &Templates::new(&self.0.declaration))
    }

    fn renders_more_than(&self, bytes: usize) -> bool {
        let plan = &self.0.plan;
        let templates = Templates::limited_to(&self.0.declaration, bytes);
        let (all, hosts) = (Vec::from_iter(&plan.nodes), sample_hosts(plan));
        let rendered = self
            .render_nodes(plan, &all, &hosts, &templates)
            .and_then(|_| ceremony::render(self, plan, &all, &hosts, &templates));
        rendered.is_err() && templates.is_exhausted()
    }

    fn ceremony(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Option<Ceremony>, ArtifactsError> {
        ceremony::render(
            self,
            plan,
            &Vec::from_iter(&plan.nodes),
            hosts,
            &Templates::new(&self.0.declaration),
        )
    }

    fn identity(&self, _: &TestnetPlan, node: &PlannedNode) -> Option<String> {
        self.chain_of(node.index).expected.get(&node.index).cloned()
    }
}

impl Declared {
    /// Renders the ceremony with sample addresses, so that those of two testnets can be compared.
    pub fn sample_ceremony(&self) -> Result<Option<CeremonyJob>, ArtifactsError> {
        let plan = &self.0.plan;
        let hosts = sample_hosts(plan);
        let Some(ceremony) = self.ceremony(plan, &hosts)? else { return Ok(None) };
        Ok(Some(CeremonyJob::new(ceremony, &self.build(plan, &hosts)?)))
    }

    /// Renders all templates with sample addresses, more strictly than starting a testnet does. Of a large testnet, it
    /// renders only [some nodes](sample_nodes).
    pub(crate) fn validate_templates(&self) -> Result<(), ArtifactsError> {
        let chain = &self.0.declaration;
        let plan = &self.0.plan;
        let hosts = sample_hosts(plan);
        for group in plan.nodes.chunk_by(|one, next| one.group == next.group) {
            let shared = self.chain_of(group[0].index);
            shared.image(&Templates::validating(&shared.declaration), Some(group[0].index))?;
            shared.validate_own_image(group)?;
        }
        let sample = sample_nodes(plan);
        self.render_nodes(plan, &sample, &hosts, &Templates::validating(chain))?;
        ceremony::render(self, plan, &sample, &hosts, &Templates::validating(chain)).map(drop)
    }

    pub(crate) fn template_variables(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Variables {
        Variables::of(&self.0.declaration, plan, Some(hosts)).with_load_accounts(self.0.load_accounts())
    }

    fn render_nodes(
        &self,
        plan: &TestnetPlan,
        wanted: &[&PlannedNode],
        hosts: &[NodeHost],
        templates: &Templates<'_>,
    ) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        hosts_fit(plan, hosts)?;
        refuse_unread_parameters(plan)?;
        let variables = self.template_variables(plan, hosts);
        let within = genesis::start_within(&self.0)?;
        let mut nodes = BTreeMap::new();
        for shared in self.chains() {
            let chain = &shared.declaration;
            let variables = variables.for_chain(&shared.variables);
            let is_own = |node: &&PlannedNode| shared.members.binary_search(&node.index).is_ok();
            let own: Vec<&PlannedNode> = wanted.iter().copied().filter(is_own).collect();
            let rendered = templates.of_chain(chain, || {
                Self::render_nodes_of(chain, plan, &own, within, &variables, templates)
            })?;
            nodes.extend(own.iter().map(|node| node.index).zip(rendered));
        }
        Ok(nodes.into_values().collect())
    }

    fn render_nodes_of(
        chain: &Declaration,
        plan: &TestnetPlan,
        nodes: &[&PlannedNode],
        start_within: Option<Duration>,
        variables: &Variables,
        templates: &Templates<'_>,
    ) -> Result<Vec<NodeArtifacts>, ArtifactsError> {
        // Files that are the same for all nodes, such as the genesis, are rendered once and share one buffer.
        let mut common = BTreeMap::new();
        let without_node = variables.scope(None, &[]);
        for (path, file) in &chain.files {
            let template = file.template.as_deref().unwrap_or_default();
            let differs = variables.has_group_parameters() && template.contains(PARAMETERS);
            if !differs && templates.is_common(&format!("files.{path}"), template, &without_node)? {
                common.insert(path, render_file(templates, "files", path, file, &without_node)?);
            }
        }
        let of = |node: &PlannedNode| {
            let scope = variables.scope(Some(node.index), &[]);
            let file = |(path, file): (&String, &ChainFile)| {
                common.get(path).map_or_else(
                    || render_file(templates, "files", path, file, &scope),
                    |file| Ok(file.clone()),
                )
            };
            let init =
                |(n, command): (usize, &String)| templates.command(&format!("init[{n}]"), command, &scope);
            let tls = chain.tls.iter().flat_map(|paths| Certificate::of(plan.seed).files(paths));
            let process = |entry| processes::render(entry, plan, node, templates, &scope);
            let (command, own_init, own_port) = match node.processes.own.as_ref().map(process).transpose()? {
                Some(own) => (own.command, own.init, own.port),
                None => (templates.command("command", &chain.command, &scope)?, Vec::new(), None),
            };
            let has_port = node.processes.entries().any(|entry| entry.written.port.is_some());
            let usual = NodeArtifacts {
                node: node.name.clone(),
                files: chain.files.iter().map(file).chain(tls.map(Ok)).collect::<Result<_, _>>()?,
                start: Start::Launched {
                    init: chain.init.iter().enumerate().map(init).collect::<Result<_, _>>()?,
                    patches: patches::of_node(After::Init, chain, plan, node, templates, &scope)?,
                    own_init,
                    own_port,
                    start_within: start_within.filter(|_| has_port),
                    grace: chain.grace_period,
                    has_ceremony: plan.declaration.as_ref().is_some_and(|chain| chain.setup.is_some()),
                    accepts_join: crate::join::applies(chain, templates, &scope)?,
                },
                command,
                environment: environment("env", &chain.env, templates, &scope)?,
                admin_socket: None,
                sidecars: node.processes.sidecars.iter().map(process).collect::<Result<_, _>>()?,
            };
            let added =
                templates.of_group(&plan.name, &node.group, || additions(&node.software, templates, &scope));
            let mut artifacts = usual.with(added?);
            for patch in patches::of_node(After::Files, chain, plan, node, templates, &scope)? {
                templates.patch(&patch, &mut artifacts.files, &scope)?;
            }
            Ok(artifacts)
        };
        nodes.iter().copied().map(of).collect()
    }
}

fn refuse_unread_parameters(plan: &TestnetPlan) -> Result<(), ArtifactsError> {
    let unread = plan.nodes.iter().find_map(|node| {
        Some((
            node,
            node.parameters.iter().find(|(_, value)| matches!(value, ParameterValue::Unread { .. }))?,
        ))
    });
    let Some((node, (name, value))) = unread else { return Ok(()) };
    let is_inherited = node.chain.is_none() && plan.chain.parameters().get(name) == Some(value);
    let owner = if is_inherited { "spec.".to_owned() } else { format!("group `{}`: ", node.group) };
    Err(ArtifactsError::Declared {
        place: format!("Testnet/{}: {owner}chain.parameters.{name}", plan.name),
        problem: "`from` works only if the `netsplit` command reads the file: write the value itself"
            .to_owned(),
    })
}

/// Returns the nodes whose templates are validated. A node's command usually lists its peers, so rendering a whole mesh
/// takes quadratic time. Beyond a mesh of 100 nodes, this takes each group's first and last node, and some between them.
fn sample_nodes(plan: &TestnetPlan) -> Vec<&PlannedNode> {
    const MAX_PEERS: usize = 100 * 100;
    let step = 1 + plan.nodes.iter().map(|node| node.peers.len()).sum::<usize>() / MAX_PEERS;
    let groups = plan.nodes.chunk_by(|one, next| one.group == next.group);
    let sampled = groups.filter_map(<[_]>::split_last);
    sampled.flat_map(|(last, others)| others.iter().step_by(step).chain([last])).collect()
}

/// Returns sample addresses for rendering before the real ones are known.
pub(crate) fn sample_hosts(plan: &TestnetPlan) -> Vec<NodeHost> {
    let host = |node: &PlannedNode| {
        NodeHost::local(Ipv4Addr::from(0x0a00_0001 + node.index as u32).into(), PathBuf::from("/"))
    };
    plan.nodes.iter().map(host).collect()
}

fn additions(own: &Software, templates: &Templates<'_>, scope: &Scope) -> Result<Additions, ArtifactsError> {
    Ok(Additions {
        program: own.program.clone(),
        args: arguments("args", &own.args, templates, scope)?,
        environment: environment("env", &own.env, templates, scope)?,
        files: files("files", &own.files, templates, scope)?,
        // The group's sidecars are among the node's processes already.
        sidecars: Vec::new(),
    })
}

pub(crate) fn arguments(
    field: &str,
    written: &[String],
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Vec<String>, ArtifactsError> {
    written
        .iter()
        .enumerate()
        .map(|(n, word)| templates.text(&format!("{field}[{n}]"), word, scope))
        .collect()
}

pub(crate) fn files<'a>(
    field: &str,
    written: impl IntoIterator<Item = (&'a String, &'a ChainFile)>,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Vec<ArtifactFile>, ArtifactsError> {
    written.into_iter().map(|(path, file)| render_file(templates, field, path, file, scope)).collect()
}

pub(crate) fn environment<'a>(
    field: &str,
    written: impl IntoIterator<Item = (&'a String, &'a String)>,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Vec<(String, String)>, ArtifactsError> {
    let variable = |(name, value): (&String, &String)| {
        Ok((name.clone(), templates.text(&format!("{field}.{name}"), value, scope)?))
    };
    written.into_iter().map(variable).collect()
}

/// Renders a file of the map `field`.
fn render_file(
    templates: &Templates<'_>,
    field: &str,
    path: &str,
    file: &ChainFile,
    scope: &Scope,
) -> Result<ArtifactFile, ArtifactsError> {
    let field = format!("{field}.{path}");
    let text = match (&file.template, &file.text) {
        (Some(template), _) => templates.text(&field, template, scope)?,
        (None, Some(text)) => text.clone(),
        (None, None) => return Err(templates.error_at(&field, "the file that it names was not read")),
    };
    Ok(ArtifactFile::given(path, file, text))
}

fn program(chain: &Declaration, plan: &TestnetPlan, node: &PlannedNode, name: &str) -> Program {
    if node.software.programs().any(|own| own == name) {
        return Program::named(name, plan.folder.as_deref(), "Testnet");
    }
    let named = Program::named(name, chain.folder.as_deref(), "Chain");
    Program { remedy: chain.install.clone().unwrap_or(named.remedy), ..named }
}

#[cfg(test)]
mod tests {
    use netsplit_spec::Document;

    use super::*;

    #[test]
    fn a_large_mesh_is_validated_by_a_sample_with_both_ends_of_each_group() {
        let sample = |full: usize| {
            let text = format!(
                "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: t}}\nspec:\n  blockTime: 1s\n  \
                 nodes: [{{name: v, count: 4}}, {{name: f, role: full, count: {full}}}]"
            );
            let Some(Document::Testnet(testnet)) = netsplit_spec::parse(&text, "t.yaml").unwrap().pop()
            else {
                unreachable!()
            };
            let mut plan = netsplit_plan::plan_testnet(&testnet);
            for node in &mut plan.nodes {
                node.peers = (0..4 + full).filter(|peer| *peer != node.index).collect();
            }
            sample_nodes(&plan).iter().map(|node| node.index).collect::<Vec<_>>()
        };
        assert_eq!(sample(96), Vec::from_iter(0..100));
        let large = sample(196);
        assert_eq!((&large[..4], large.last(), large.len()), (&[0, 3, 4, 8][..], Some(&199), 52));
    }
}
