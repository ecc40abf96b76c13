//! Renders a node's processes, and compiles the expressions for their versions.
//!
//! [`netsplit_spec::Processes`] says which entries of `sidecars` a node runs.

use std::collections::BTreeMap;

use netsplit_chain_api::{ArtifactsError, Sidecar};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{ActiveEntry, Declaration};

use crate::{
    Shared,
    images::optional_text,
    language::{Expression, Templates},
    variables::Scope,
};

/// Calls `render` with the path of an entry, and attributes its errors to the document that has the entry.
pub(crate) fn of_entry<T>(
    entry: &ActiveEntry,
    plan: &TestnetPlan,
    node: &PlannedNode,
    templates: &Templates<'_>,
    render: impl FnOnce(&str) -> T,
) -> T {
    let path = format!("sidecars[{}]", entry.index);
    if entry.is_of_group {
        templates.of_group(&plan.name, &node.group, || render(&path))
    } else {
        render(&path)
    }
}

pub(crate) fn render(
    entry: &ActiveEntry,
    plan: &TestnetPlan,
    node: &PlannedNode,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Sidecar, ArtifactsError> {
    let written = &entry.written;
    of_entry(entry, plan, node, templates, |path| {
        let command = templates.command(&format!("{path}.command"), &written.command, scope)?;
        let image = optional_text(&format!("{path}.image"), written.image.as_deref(), templates, scope)?;
        let step = |(n, step): (usize, &String)| templates.command(&format!("{path}.init[{n}]"), step, scope);
        let init = written.init.iter().enumerate().map(step).collect::<Result<_, _>>()?;
        Ok(Sidecar { name: written.name.clone(), command, port: written.port, image, init })
    })
}

/// The `version` of the groups' own entries, by the group's name and the entry's index.
pub(crate) type GroupVersions = BTreeMap<String, BTreeMap<usize, Expression>>;

pub(crate) fn group_versions(
    chain: &Declaration,
    plan: &TestnetPlan,
) -> Result<GroupVersions, ArtifactsError> {
    let mut versions = GroupVersions::new();
    for node in plan.nodes_of(chain).filter(|node| node.ordinal == 0) {
        for (n, entry) in node.software.sidecars.iter().enumerate() {
            let Some(text) = &entry.version else { continue };
            let place = format!("Testnet/{}: group `{}`: sidecars[{n}].version", plan.name, node.group);
            let expression = Expression::placed(chain, "sidecars.version", place, text, &[])?;
            versions.entry(node.group.clone()).or_default().insert(n, expression);
        }
    }
    Ok(versions)
}

impl Shared {
    /// Returns the `version` of one of a node's active entries.
    pub(crate) fn version_of(&self, node: &PlannedNode, entry: &ActiveEntry) -> Option<&Expression> {
        if entry.is_of_group {
            self.group_versions.get(&node.group)?.get(&entry.index)
        } else {
            self.expressions.sidecar_versions.get(entry.index)?.as_ref()
        }
    }
}
