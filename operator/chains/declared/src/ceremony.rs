//! Renders the steps of a Chain's `setup`.

mod ethereum;

use std::path::{Component, Path, PathBuf};

use netsplit_chain_api::{
    ArtifactFile, ArtifactsError, Ceremony, CeremonyCommand, CeremonyStep, NodeHost,
    launch::{hosts_fit, is_own_file},
};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{Bech32Step, Declaration, ReplaceStep, Role, Setup, SetupStep, StepFolders};

use crate::{
    Declared, Shared,
    images::optional_text,
    language::Templates,
    launch::environment,
    patches::{self, After},
    variables::{Scope, Variables},
};

/// The number of characters of a command's template that a message quotes.
const QUOTED_CHARACTERS: usize = 400;

/// Renders the steps, of which those for each node are rendered only for the `wanted` ones.
pub(crate) fn render(
    declared: &Declared,
    plan: &TestnetPlan,
    wanted: &[&PlannedNode],
    hosts: &[NodeHost],
    templates: &Templates<'_>,
) -> Result<Option<Ceremony>, ArtifactsError> {
    let chain = &declared.0.declaration;
    let Some(setup) = &chain.setup else { return Ok(None) };
    hosts_fit(plan, hosts)?;
    let renderer = Renderer {
        chain,
        shared: &declared.0,
        setup,
        plan,
        templates,
        variables: declared.template_variables(plan, hosts),
    };
    let folders = renderer.folders()?;
    let mut steps = Vec::new();
    for (n, command) in setup.commands.iter().enumerate() {
        let step = command.to_step();
        let nodes = match step.folders {
            None => vec![None],
            Some(StepFolders::Nodes) => wanted.iter().copied().map(Some).collect(),
            Some(StepFolders::Validators) => {
                wanted.iter().copied().filter(|node| node.role == Role::Validator).map(Some).collect()
            }
        };
        for node in nodes {
            let folder = node.map_or(Path::new(""), |node| &folders[node.index]);
            steps.extend(renderer.step(&format!("setup.commands[{n}]"), &step, node, folder)?);
        }
    }
    let of_node = |node: &PlannedNode| {
        let own = declared.chain_of(node.index);
        let scope = renderer.variables.for_chain(&own.variables).scope(Some(node.index), &[]);
        templates.of_chain(&own.declaration, || {
            patches::of_node(After::Setup, &own.declaration, plan, node, templates, &scope)
        })
    };
    let patches = wanted.iter().copied().map(of_node).collect::<Result<_, _>>()?;
    Ok(Some(Ceremony { folders, steps, patches }))
}

struct Renderer<'a> {
    chain: &'a Declaration,
    shared: &'a Shared,
    setup: &'a Setup,
    plan: &'a TestnetPlan,
    templates: &'a Templates<'a>,
    variables: Variables,
}

impl Renderer<'_> {
    fn scope(&self, node: Option<&PlannedNode>) -> Scope {
        self.variables.scope(node.map(|node| node.index), &[])
    }

    fn folders(&self) -> Result<Vec<PathBuf>, ArtifactsError> {
        let template = self.setup.folder.as_deref().unwrap_or("{{ node.name }}");
        let mut folders = Vec::new();
        for node in &self.plan.nodes {
            let folder = self.templates.text("setup.folder", template, &self.scope(Some(node)))?;
            let path = PathBuf::from(folder.trim());
            let is_below = path.components().all(|part| matches!(part, Component::Normal(_)));
            if !is_below || path.as_os_str().is_empty() || folders.contains(&path) {
                return Err(self.templates.error_at(
                    "setup.folder",
                    format!("`{folder}` must be inside the ceremony's folder and differ for each node"),
                ));
            }
            folders.push(path);
        }
        Ok(folders)
    }

    /// Renders a step for one folder. The result is empty if it has nothing to do there.
    fn step(
        &self,
        field: &str,
        step: &SetupStep,
        node: Option<&PlannedNode>,
        folder: &Path,
    ) -> Result<Vec<CeremonyStep>, ArtifactsError> {
        let templates = self.templates;
        let scope = self.scope(node);
        let at = |key: &str| format!("{field}.{key}");
        let path = |key, template| path(&at(key), template, folder, templates, &scope);
        if !templates.holds(&at("if"), step.condition.as_deref(), &scope)? {
            return Ok(Vec::new());
        }
        Ok(vec![match step {
            SetupStep { run: Some(template), .. } => {
                let mut steps =
                    vec![CeremonyStep::Run(self.command(field, field, template, step, node, folder)?)];
                if let Some(template) = &step.otherwise {
                    let fallback = self.command(field, &at("otherwise"), template, step, node, folder)?;
                    steps.push(CeremonyStep::Fallback(fallback));
                }
                return Ok(steps);
            }
            SetupStep { refuse: Some(why), .. } => {
                let problem = templates.text(&at("refuse"), why, &scope)?;
                // The mistake is in the Testnet, so the line of the Chain would mislead.
                return Err(ArtifactsError::Declared {
                    place: format!("Testnet/{}", self.plan.name),
                    problem,
                });
            }
            SetupStep { merge: Some(from), to: Some(to), .. } => {
                CeremonyStep::Merge { from: path("merge", from)?, to: path("to", to)? }
            }
            SetupStep { replace: Some(ReplaceStep { file, text, by }), .. } => {
                let text = templates.text(&at("replace.text"), text, &scope)?;
                if text.is_empty() {
                    return Err(
                        templates.error_at(&at("replace.text"), "is empty: write the text to replace")
                    );
                }
                let by = templates.text(&at("replace.by"), by, &scope)?;
                CeremonyStep::Replace { file: path("replace.file", file)?, text, by }
            }
            SetupStep { copy: Some(from), to: Some(to), .. } => {
                let from = path("copy", from)?;
                let to = path("to", to)?;
                // This lets a step copy one node's file to all nodes.
                if from == to {
                    return Ok(Vec::new());
                }
                if to.starts_with(&from) {
                    return Err(templates.error_at(&at("to"), "is inside the folder that is copied"));
                }
                CeremonyStep::Copy { from, to }
            }
            SetupStep { write: Some(contents), to: Some(to), .. } => {
                let bytes = templates.text(&at("write"), contents, &scope)?.into();
                CeremonyStep::Write(ArtifactFile { path: path("to", to)?, bytes, mode: 0o644 })
            }
            SetupStep { patch: Some(patch), .. } => {
                let place = self.chain.place_of(&at("patch"));
                let patch = patches::render(place, &at("patch"), patch, folder, templates, &scope)?;
                return Ok(Vec::from_iter(patch.map(CeremonyStep::Patch)));
            }
            SetupStep { bech32: Some(Bech32Step { file, prefix_from, key }), .. } => CeremonyStep::Bech32 {
                file: path("bech32.file", file)?,
                prefix_from: path("bech32.prefixFrom", prefix_from)?,
                key: patches::key_path(&at("bech32.key"), key, templates)?,
            },
            SetupStep { ethereum_genesis: Some(genesis), .. } => CeremonyStep::EthereumGenesis(
                ethereum::settings(self, &at("ethereumGenesis"), genesis)?.into(),
            ),
            _ => {
                let problem = "needs one of `run`, `copy`, `write`, `merge`, `patch`, `replace`, `bech32`, \
                               `ethereumGenesis` and `refuse`";
                return Err(templates.error_at(field, problem));
            }
        }])
    }

    /// Renders one command of a step. `field` is the path of the step, and `own_field` that of the template.
    fn command(
        &self,
        field: &str,
        own_field: &str,
        template: &str,
        step: &SetupStep,
        node: Option<&PlannedNode>,
        folder: &Path,
    ) -> Result<CeremonyCommand, ArtifactsError> {
        let templates = self.templates;
        let scope = self.scope(node);
        let mut words = templates.command(own_field, template, &scope)?;
        self.use_group_program(own_field, &mut words[0], node)?;
        let mut variables = Vec::new();
        for (name, value) in &self.chain.env {
            if node.is_some() || templates.is_common(&format!("env.{name}"), value, &scope)? {
                variables.push((name, value));
            }
        }
        let optional = |key, template: Option<&str>| {
            optional_text(&format!("{field}.{key}"), template, templates, &scope)
        };
        let (image, image_owner) = match optional("image", step.image.as_deref())? {
            None => {
                let owner = self.image_owner(node);
                (owner.map(|owner| self.shared.image_of(templates, owner)).transpose()?.flatten(), owner)
            }
            own => (own, None),
        };
        Ok(CeremonyCommand {
            folder: folder.to_owned(),
            words,
            environment: environment("env", variables, templates, &scope)?,
            template: template.trim().chars().take(QUOTED_CHARACTERS).collect(),
            image,
            image_owner: image_owner.map(|owner| owner.index),
            hint: optional("hint", step.hint.as_deref())?,
        })
    }

    /// Returns the node whose image a step uses by default: the first validator, or the step's own node if the
    /// Chain has opted in.
    fn image_owner<'n>(&'n self, node: Option<&'n PlannedNode>) -> Option<&'n PlannedNode> {
        let first = self.plan.validators().chain(&self.plan.nodes).find(|node| node.chain.is_none());
        node.filter(|node| self.setup.use_group_program && node.chain.is_none()).or(first)
    }

    /// Replaces the chain's program by that of the node's group, if the Chain has opted in.
    fn use_group_program(
        &self,
        field: &str,
        program: &mut String,
        node: Option<&PlannedNode>,
    ) -> Result<(), ArtifactsError> {
        if self.setup.use_group_program
            && let Some(owner) = node.or_else(|| self.plan.validators().find(|node| node.chain.is_none()))
            && owner.chain.is_none()
            && let Some(of_group) = &owner.software.program
            && self.templates.command("command", &self.chain.command, &self.scope(Some(owner)))?[0]
                == *program
        {
            if node.is_none() && is_own_file(self.plan, owner, of_group) {
                let problem = format!(
                    "`{of_group}` is one of the nodes' `files`, so it runs only in their folders: add `in`"
                );
                return Err(self.templates.error_at(field, problem));
            }
            program.clone_from(of_group);
        }
        Ok(())
    }
}

/// Renders a path that starts at `folder`. Both `folder` and the result are relative to a root that the path
/// must not leave: the folder of the ceremony or of a node.
pub(crate) fn path(
    field: &str,
    template: &str,
    folder: &Path,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<PathBuf, ArtifactsError> {
    let text = templates.text(field, template, scope)?;
    let mut path = folder.to_owned();
    let is_inside = Path::new(text.trim()).components().all(|part| match part {
        Component::Normal(name) => {
            path.push(name);
            true
        }
        Component::CurDir => true,
        Component::ParentDir => path.pop(),
        Component::RootDir | Component::Prefix(_) => false,
    });
    if !is_inside || text.trim().is_empty() {
        let problem = format!("`{text}` is not inside the folder: write for example `config/genesis.json`");
        return Err(templates.error_at(field, problem));
    }
    Ok(path)
}
