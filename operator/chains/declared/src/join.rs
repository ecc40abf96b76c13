//! Reads the values of a Chain's `join` from a peer, and renders what the joining node gets.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use minijinja::Value;
use netsplit_chain_api::{ArtifactsError, JoinAdditions, JoinError, Joining, Network, NodeHost};
use netsplit_spec::Declaration;
use serde_json::{Value as Json, json};

use crate::{
    Declared, Shared,
    language::Templates,
    launch::{arguments, environment, files},
    node::{Node, With},
    patches,
    variables::{Scope, Variables},
};

/// Returns whether the Chain's `join` applies to the node of this scope.
pub(crate) fn applies(
    chain: &Declaration,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<bool, ArtifactsError> {
    chain.join.as_ref().map_or(Ok(false), |join| templates.holds("join.if", join.condition.as_deref(), scope))
}

fn present(value: &Value) -> Result<Value, &'static str> {
    if value.is_undefined() || value.is_none() { Err("a value") } else { Ok(value.clone()) }
}

/// Returns the strings in a value of the Chain, each with its path.
fn strings(field: &str, value: &Json) -> Vec<(String, String)> {
    match value {
        Json::String(text) => vec![(field.to_owned(), text.clone())],
        Json::Array(items) => {
            items.iter().enumerate().flat_map(|(n, item)| strings(&format!("{field}[{n}]"), item)).collect()
        }
        Json::Object(entries) => {
            entries.iter().flat_map(|(key, value)| strings(&format!("{field}.{key}"), value)).collect()
        }
        _ => Vec::new(),
    }
}

struct Joins {
    nodes: Vec<Arc<Node>>,
    joiners: BTreeSet<usize>,
}

#[async_trait]
impl Joining for Joins {
    fn applies_to(&self, node: usize) -> bool {
        self.joiners.contains(&node)
    }

    fn skips_blocks(&self, node: usize) -> bool {
        self.applies_to(node)
            && self.nodes[node].chain.declaration.join.as_ref().is_some_and(|join| join.skips_blocks)
    }

    async fn additions(
        &self,
        node: usize,
        peers: &[usize],
        addresses: &[IpAddr],
    ) -> Result<JoinAdditions, JoinError> {
        let chain = Arc::clone(&self.nodes[node].chain);
        let mut read = Vec::new();
        for (name, expression) in &chain.expressions.join_values {
            read.push((
                name.clone(),
                self.nodes[peers[0]].read(expression, With::default(), present).await?.0,
            ));
        }
        let hosts: Vec<NodeHost> =
            addresses.iter().map(|address| NodeHost::local(*address, PathBuf::from("."))).collect();
        let peers = peers.to_vec();
        let render =
            move || chain.render_join(&Templates::new(&chain.declaration), &hosts, node, &peers, read);
        Ok(tokio::task::spawn_blocking(render).await??)
    }
}

impl Shared {
    fn joiners(&self, templates: &Templates<'_>) -> Result<Vec<usize>, ArtifactsError> {
        let mut joiners = Vec::new();
        for node in &self.members {
            if applies(&self.declaration, templates, &self.variables.scope(Some(*node), &[]))? {
                joiners.push(*node);
            }
        }
        Ok(joiners)
    }

    fn render_join(
        &self,
        templates: &Templates<'_>,
        hosts: &[NodeHost],
        node: usize,
        peers: &[usize],
        values: Vec<(String, Value)>,
    ) -> Result<JoinAdditions, ArtifactsError> {
        let chain = &self.declaration;
        let join = chain.join.clone().unwrap_or_default();
        let variables = Variables::of(chain, &self.plan, Some(hosts));
        let peers: Vec<Value> = peers.iter().map(|peer| variables.node(*peer)).collect();
        let own =
            [("values", Value::from_pairs(values)), ("peer", peers[0].clone()), ("peers", peers.into())];
        let scope = &variables.scope(Some(node), &own);
        let patch = |(n, patch)| {
            let field = format!("join.patches[{n}]");
            patches::render(chain.place_of(&field), &field, patch, Path::new(""), templates, scope)
                .transpose()
        };
        Ok(JoinAdditions {
            args: arguments("join.args", &join.args, templates, scope)?,
            environment: environment("join.env", &join.env, templates, scope)?,
            files: files("join.files", &join.files, templates, scope)?,
            patches: join.patches.iter().enumerate().filter_map(patch).collect::<Result<_, _>>()?,
        })
    }
}

impl Declared {
    /// Checks the syntax and the filters of the templates of `join`. They cannot be rendered without a peer's values.
    pub(crate) fn validate_joins(&self) -> Result<(), ArtifactsError> {
        for chain in self.chains() {
            let Some(join) = &chain.declaration.join else { continue };
            let files: BTreeMap<_, _> =
                join.files.iter().map(|(path, file)| (path, &file.template)).collect();
            let written =
                json!({ "args": join.args, "env": join.env, "files": files, "patches": join.patches });
            let templates = Templates::validating(&chain.declaration);
            let scope = chain.variables.scope(None, &[]);
            for (field, template) in strings("join", &written).iter().filter(|(_, text)| text.contains('{')) {
                templates.text(field, &format!("{{% if false %}}{template}{{% endif %}}"), &scope)?;
            }
        }
        Ok(())
    }

    /// Returns the testnet's joins, unless no node has a `join` that applies to it.
    pub(crate) fn joining(&self, network: &Network) -> Result<Option<Arc<dyn Joining>>, ArtifactsError> {
        let mut joiners = BTreeSet::new();
        for chain in self.chains() {
            joiners.extend(chain.joiners(&Templates::new(&chain.declaration))?);
        }
        Ok((!joiners.is_empty()).then(|| {
            let nodes = (0..self.0.plan.nodes.len()).map(|index| self.node(index, network)).collect();
            Arc::new(Joins { nodes, joiners }) as _
        }))
    }
}
