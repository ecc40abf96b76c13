//! Renders the patches of a Chain and of a group.

use std::path::Path;

use netsplit_chain_api::{ArtifactsError, FilePatch};
use netsplit_patch::{Edit, Format, KeyPath};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{Declaration, FileFormat, Patch};
use serde_json::Value as Json;

use crate::{ceremony, language::Templates, variables::Scope};

/// The last thing that creates a node's files. It may overwrite any file, so patches are applied after it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum After {
    Files,
    Setup,
    Init,
}

impl After {
    fn of(chain: &Declaration) -> Self {
        match (chain.init.is_empty(), &chain.setup) {
            (false, _) => Self::Init,
            (true, Some(_)) => Self::Setup,
            (true, None) => Self::Files,
        }
    }
}

/// Returns the patches that are due at this stage: the Chain's, followed by those of the node's group.
pub(crate) fn of_node(
    stage: After,
    chain: &Declaration,
    plan: &TestnetPlan,
    node: &PlannedNode,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Vec<FilePatch>, ArtifactsError> {
    if stage != After::of(chain) {
        return Ok(Vec::new());
    }
    let render_all = |patches: &[Patch], place_of: &dyn Fn(&str) -> String| {
        let one = |(n, patch)| {
            let field = format!("patches[{n}]");
            render(place_of(&field), &field, patch, Path::new(""), templates, scope)
        };
        patches.iter().enumerate().map(one).filter_map(Result::transpose).collect::<Result<Vec<_>, _>>()
    };
    let mut all = render_all(&chain.patches, &|field| chain.place_of(field))?;
    let in_group = |field: &str| format!("Testnet/{}: group `{}`: {field}", plan.name, node.group);
    all.extend(
        templates.of_group(&plan.name, &node.group, || render_all(&node.software.patches, &in_group))?,
    );
    Ok(all)
}

/// Renders a patch whose `file` is relative to `folder`, or returns `None` if its `if` does not hold.
pub(crate) fn render(
    place: String,
    field: &str,
    patch: &Patch,
    folder: &Path,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<Option<FilePatch>, ArtifactsError> {
    if !templates.holds(&format!("{field}.if"), patch.condition.as_deref(), scope)? {
        return Ok(None);
    }
    let path = ceremony::path(&format!("{field}.file"), &patch.file, folder, templates, scope)?;
    let format = match (patch.format, path.extension().and_then(|extension| extension.to_str())) {
        (Some(FileFormat::Json), _) | (None, Some("json")) => Format::Json,
        (Some(FileFormat::Toml), _) | (None, Some("toml")) => Format::Toml,
        (Some(FileFormat::Yaml), _) | (None, Some("yaml" | "yml")) => Format::Yaml,
        (None, _) => {
            let problem =
                "the file's name does not show its format: set `format` to `json`, `toml` or `yaml`";
            return Err(templates.error_at(field, problem));
        }
    };
    let keys = |field: &str, text: &str| key_path(field, text, templates);
    let mut edits = Vec::new();
    for (n, key) in patch.remove.iter().enumerate() {
        edits.push(Edit::Remove(keys(&format!("{field}.remove[{n}]"), key)?));
    }
    for (key, value) in &patch.add {
        let field = format!("{field}.add.{key}");
        edits.push(Edit::Add(keys(&field, key)?, json(&field, value, templates, scope)?));
    }
    for (key, value) in &patch.set {
        let field = format!("{field}.set.{key}");
        edits.push(Edit::Set(keys(&field, key)?, json(&field, value, templates, scope)?));
    }
    if edits.is_empty() {
        return Err(templates.error_at(field, "changes nothing: write `set`, `add` or `remove`"));
    }
    Ok(Some(FilePatch { place, path, format, edits }))
}

pub(crate) fn key_path(
    field: &str,
    text: &str,
    templates: &Templates<'_>,
) -> Result<KeyPath, ArtifactsError> {
    if text.contains("{{") {
        return Err(templates.error_at(field, "a path is not a template: write the keys themselves"));
    }
    text.parse::<KeyPath>().map_err(|error| templates.error_at(field, error.to_string()))
}

/// Renders the strings in a value. The result is JSON text, which keeps numbers beyond 64 bits exact.
fn json(
    field: &str,
    value: &Json,
    templates: &Templates<'_>,
    scope: &Scope,
) -> Result<String, ArtifactsError> {
    let inner = |value| json(field, value, templates, scope);
    Ok(match value {
        Json::String(template) => match sole_expression(template) {
            Some(expression) => {
                // This refuses an undefined value, which `tojson` would turn into `null`.
                templates.text(
                    field,
                    &format!("{{{{ ({expression}) if ({expression}) is not none }}}}"),
                    scope,
                )?;
                templates.text(field, &format!("{{{{ ({expression}) | tojson }}}}"), scope)?
            }
            None => Json::String(templates.text(field, template, scope)?).to_string(),
        },
        Json::Array(items) => {
            format!("[{}]", items.iter().map(inner).collect::<Result<Vec<_>, _>>()?.join(","))
        }
        Json::Object(entries) => {
            let mut parts = Vec::new();
            for (key, value) in entries {
                let key = Json::String(templates.text(field, key, scope)?);
                parts.push(format!("{key}:{}", inner(value)?));
            }
            format!("{{{}}}", parts.join(","))
        }
        scalar => scalar.to_string(),
    })
}

/// Returns the expression of a template that consists of one `{{ }}`.
fn sole_expression(template: &str) -> Option<&str> {
    let inside = template.strip_prefix("{{")?.strip_suffix("}}")?;
    // Next to the braces, these signs control whitespace.
    let inside = inside.strip_prefix(['-', '+']).unwrap_or(inside);
    let inside = inside.strip_suffix(['-', '+']).unwrap_or(inside);
    (!inside.contains("{{")).then_some(inside)
}
