//! Fields that are set from outside a file: `--set spec.links.latency=83ms`.
//!
//! An override changes a document's tree before it is read, so its value is checked like one that stands in the
//! file.

mod apply;
mod path;
mod schema;

use std::{collections::BTreeSet, fmt, str::FromStr, sync::Arc};

use self::path::Step;
use crate::{
    Declaration, Document, Files, Origin, Problems, files, parse,
    read::document::Kind,
    tree::{self, Node, Value},
};

/// The line of all that an override has put into a tree. No file is that long.
pub(crate) const LINE: u32 = u32::MAX;
/// What a problem on that line names in place of a file.
pub(crate) const SOURCE: &str = "--set";

/// One field and its value, parsed from `PATH=VALUE`. Some kind of document has the field.
///
/// | in a path | means |
/// |---|---|
/// | `.latency`, `."app.toml"` | a field; it is added if the document leaves it out |
/// | `[0]`, `[new]`, `[*]` | the items of a list by place, by name, or all; none is added |
///
/// A value that begins with a bracket, a brace or a quote is YAML, `null` removes, and all else is taken as it is.
#[derive(Clone, Debug)]
pub struct Override {
    /// As it was written.
    text: Arc<str>,
    steps: Vec<Step>,
    value: Node,
    kinds: Vec<Kind>,
}

/// Why a text is no [`Override`], and what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct OverrideError(String);

impl FromStr for Override {
    type Err = OverrideError;

    fn from_str(text: &str) -> Result<Self, OverrideError> {
        let assignment = path::read(text).map_err(OverrideError)?;
        let value = value(assignment.value).map_err(OverrideError)?;
        let kinds = schema::kinds_with(&assignment.steps, &value.value).map_err(OverrideError)?;
        Ok(Self { text: text.into(), steps: assignment.steps, value, kinds })
    }
}

impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Override {
    /// Whether an experiment has the field. If not, it is about a testnet or its chain.
    pub fn is_for_experiments(&self) -> bool {
        self.kinds.contains(&Kind::Experiment)
    }

    /// Whether the document of this origin has got the value.
    pub fn has_reached(&self, origin: &Origin) -> bool {
        origin.overrides().contains(&self.text)
    }

    /// What a document must be to get the value: ``Testnet with `spec.nodes[new]` ``.
    pub fn needs(&self) -> String {
        let kinds: Vec<&str> = self.kinds.iter().map(|kind| kind.as_str()).collect();
        let kinds = kinds.join(" or ");
        match self.steps.iter().rposition(|step| matches!(step, Step::Items(_))) {
            Some(last) => format!("{kinds} with `{}`", path::written(&self.steps[..=last])),
            None => kinds,
        }
    }
}

fn value(text: &str) -> Result<Node, String> {
    let value = match text {
        // Most often a variable of the shell that is not set.
        "" => return Err("the value is empty: write one, or `null` to leave the field out".to_owned()),
        "null" | "~" => Value::Null,
        _ if text.starts_with(['[', '{', '"', '\'']) => return yaml(text),
        _ => Value::Scalar { text: text.to_owned(), quoted: false },
    };
    Ok(Node { line: LINE, value })
}

fn yaml(text: &str) -> Result<Node, String> {
    let (documents, problems) = tree::read(text);
    if let Some(problem) = problems.first() {
        return Err(format!(
            "a value that begins with a bracket, a brace or a quote is YAML: {}",
            problem.message
        ));
    }
    let Ok([mut node]) = <[Node; 1]>::try_from(documents) else {
        return Err("the value is several YAML documents: write one".to_owned());
    };
    apply::mark(&mut node);
    Ok(node)
}

/// Overrides in their order: of two for one field the later one counts.
#[derive(Clone, Debug, Default)]
pub struct Overrides(Vec<Override>);

impl FromIterator<Override> for Overrides {
    fn from_iter<I: IntoIterator<Item = Override>>(all: I) -> Self {
        Self(all.into_iter().collect())
    }
}

/// A document's tree after the overrides.
pub(crate) struct Overridden {
    pub node: Node,
    /// The texts of those that have reached it.
    pub by: Vec<Arc<str>>,
}

impl Overrides {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Like [`parse_with`](crate::parse_with), with each field set in each document whose kind has it. A document
    /// that lacks a list's item is left as it is: ask for what was [missed](Self::missed).
    pub fn parse(
        &self,
        text: &str,
        file: &str,
        files: &Files,
        chains: &[Arc<Declaration>],
    ) -> Result<Vec<Document>, Problems> {
        parse::parse(text, file, Some(parse::Beside { files, chains, overrides: self }))
    }

    /// The [`named_files`](crate::named_files) of the text with these overrides.
    pub fn named_files(&self, text: &str) -> BTreeSet<String> {
        files::files_named(text, self)
    }

    /// The [`named_chains`](crate::named_chains) of the text with these overrides.
    pub fn named_chains(&self, text: &str) -> BTreeSet<String> {
        files::chains_named(text, self)
    }

    /// Those that have reached none of the documents of these origins.
    pub fn missed(&self, origins: &[&Origin]) -> Vec<&Override> {
        self.0.iter().filter(|one| !origins.iter().any(|origin| one.has_reached(origin))).collect()
    }

    /// `None` if none is for this kind.
    pub(crate) fn apply(&self, document: &Node, kind: Kind) -> Option<Overridden> {
        let mut changed = None;
        for one in self.0.iter().filter(|one| one.kinds.contains(&kind)) {
            let changed =
                changed.get_or_insert_with(|| Overridden { node: document.clone(), by: Vec::new() });
            if apply::set(&mut changed.node, &one.steps, &one.value) {
                changed.by.push(Arc::clone(&one.text));
            }
        }
        changed
    }
}
