//! Overrides, which set fields from outside a file, as in `--set spec.links.latency=83ms`.
//!
//! An override changes a document's tree before it is read, so its value is checked in the same way as a
//! value in the file.

pub(crate) mod apply;
mod block_time;
pub(crate) mod path;
mod schema;

use std::{collections::BTreeSet, fmt, str::FromStr, sync::Arc};

use self::path::Step;
use crate::{
    Declaration, Document, Files, Origin, Problem, Problems, files, parse,
    read::document::Kind,
    secrets::Secrets,
    tree::{self, Entry, Node, Value},
};

/// The pseudo-line of everything that `--set` has put into a tree. No real file is that long.
const LINE: u32 = u32::MAX;
/// The source that a problem on that line names instead of a file.
const SOURCE: &str = "--set";
/// The pseudo-line of the value that a sweep varies.
const VARIED_LINE: u32 = LINE - 1;

/// Returns the option that this line stands for, or `None` for a real line of a file.
pub(crate) fn option_at(line: u32) -> Option<&'static str> {
    match line {
        LINE => Some(SOURCE),
        VARIED_LINE => Some("--vary"),
        _ => None,
    }
}

/// One field and its value, parsed from `PATH=VALUE`. At least one kind of document has this field.
///
/// | in a path | means |
/// |---|---|
/// | `.latency`, `."app.toml"` | A field, which is added if the document omits it. |
/// | `[0]`, `[new]`, `[*]` | The items of a list, by index, by name, or all. No item is ever added. |
///
/// A value that begins with a bracket, a brace or a quote is parsed as YAML. `null` removes the field, and
/// any other value is used literally.
#[derive(Clone, Debug)]
pub struct Override {
    /// The override as the user wrote it.
    text: Arc<str>,
    steps: Vec<Step>,
    value: Node,
    kinds: Vec<Kind>,
}

/// An error that says why a text is not a valid [`Override`], and what to write instead.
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
    /// Writes `PATH=VALUE`, with a mask in place of a value that may be secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Secrets::default().shown(self, &[]))
    }
}

impl Override {
    /// Marks the value as coming from `--vary`, so that problems name that option instead of `--set`.
    #[must_use]
    pub fn varied(mut self) -> Self {
        apply::mark(&mut self.value, VARIED_LINE);
        self
    }

    /// Returns the command-line option that the value comes from.
    pub fn option(&self) -> &'static str {
        option_at(self.value.line).unwrap_or(SOURCE)
    }

    /// Returns whether the override sets something inside the value at `path`, which is the path of a
    /// problem. Only field names are compared, because an override may select items by name.
    fn is_within(&self, path: &str) -> bool {
        let mut own = self.steps.iter().filter_map(|step| match step {
            Step::Field(name) => Some(name.as_str()),
            Step::Items(_) => None,
        });
        let fields = path.split('.').map(|part| part.split_once('[').map_or(part, |(field, _)| field));
        // In a list of documents the path begins with the item.
        let mut fields = fields.skip_while(|field| *field == "items");
        fields.all(|field| own.next() == Some(field)) && own.next().is_some()
    }

    /// Returns the override as the user wrote it, or else with another value.
    pub(crate) fn with_value(&self, value: Option<&str>) -> String {
        value.map_or_else(|| self.text.to_string(), |value| format!("{}={value}", path::written(&self.steps)))
    }

    /// Returns a document that has only the value of this override.
    pub(crate) fn alone(&self) -> Node {
        self.steps.iter().rfold(self.value.clone(), |value, step| Node {
            line: LINE,
            value: match step {
                Step::Field(key) => Value::Map(vec![Entry { key: key.clone(), line: LINE, value }]),
                Step::Items(_) => Value::List(vec![value]),
            },
        })
    }

    /// Returns whether an experiment has the field. Otherwise, the field belongs to a testnet or its chain.
    pub fn is_for_experiments(&self) -> bool {
        self.kinds.contains(&Kind::Experiment)
    }

    /// Returns whether the override was applied to the document with this origin.
    pub fn has_reached(&self, origin: &Origin) -> bool {
        origin.overrides().contains(&self.text)
    }

    /// Describes the documents that the override can apply to, such as ``Testnet with `spec.nodes[new]` ``.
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
        // An empty value usually comes from a shell variable that is not set.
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
    apply::mark(&mut node, LINE);
    Ok(node)
}

/// An ordered list of overrides. If two set the same field, the later one wins.
#[derive(Clone, Debug, Default)]
pub struct Overrides(Vec<Override>);

impl FromIterator<Override> for Overrides {
    fn from_iter<I: IntoIterator<Item = Override>>(all: I) -> Self {
        Self(all.into_iter().collect())
    }
}

/// A document's tree after the overrides have been applied.
pub(crate) struct Overridden {
    pub node: Node,
    /// The overrides that were applied to the document.
    pub by: Vec<Applied>,
}

/// An override that was applied to a document.
pub(crate) struct Applied {
    pub text: Arc<str>,
    /// The pseudo-line that stands for the override's option.
    pub line: u32,
    /// The paths of the fields that it removed and of the lists that it emptied. They have no node left that
    /// could carry the line.
    pub removed: Vec<String>,
}

impl Overrides {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the command-line options that the overrides come from.
    pub fn options(&self) -> BTreeSet<&'static str> {
        self.0.iter().map(Override::option).collect()
    }

    /// Works like [`parse_with`](crate::parse_with), but applies each override to every document whose kind
    /// has that field. If a document does not have the list item that an override selects, it is left
    /// unchanged. Use [`Self::missed`] to find overrides that were not applied anywhere.
    pub fn parse(
        &self,
        text: &str,
        file: &str,
        files: &Files,
        chains: &[Arc<Declaration>],
    ) -> Result<Vec<Document>, Problems> {
        let parse =
            |overrides| parse::parse(text, file, Some(parse::ExternalInputs { files, chains, overrides }));
        let none = Self::default();
        parse(self).map_err(|problems| {
            if self.is_empty() || parse(&none).is_err() {
                return problems;
            }
            Problems::of(problems.iter().map(|problem| self.blamed_for(problem.clone(), file)).collect())
        })
    }

    /// Adds the responsible option to a problem of a file that is valid without the overrides. If an override
    /// has changed the list or map that has the problem, the option replaces the file and line. Any other
    /// problem keeps its line, because its value is in the file and only conflicts with the option.
    fn blamed_for(&self, mut problem: Problem, file: &str) -> Problem {
        if problem.file != file || problem.line.is_none() {
            return problem;
        }
        if let Some(cause) = self.0.iter().rfind(|one| one.is_within(&problem.path)) {
            cause.option().clone_into(&mut problem.file);
            problem.line = None;
        } else {
            let options = Vec::from_iter(self.options()).join(" and ");
            problem.message = format!("{} (only with {options})", problem.message);
        }
        problem
    }

    /// Returns the [`named_files`](crate::named_files) of the text with these overrides applied.
    pub fn named_files(&self, text: &str) -> BTreeSet<String> {
        files::files_named(text, self)
    }

    /// Returns the [`named_chains`](crate::named_chains) of the text with these overrides applied.
    pub fn named_chains(&self, text: &str) -> BTreeSet<String> {
        files::chains_named(text, self)
    }

    /// Returns the overrides that were not applied to any of the documents with these origins.
    pub fn missed(&self, origins: &[&Origin]) -> Vec<&Override> {
        self.0.iter().filter(|one| !origins.iter().any(|origin| one.has_reached(origin))).collect()
    }

    /// Applies the overrides to a copy of `document`. Returns `None` if no override is for this kind of
    /// document.
    pub(crate) fn apply(&self, document: &Node, kind: Kind) -> Option<Overridden> {
        let mut changed = None;
        for one in self.0.iter().filter(|one| one.kinds.contains(&kind)) {
            let changed =
                changed.get_or_insert_with(|| Overridden { node: document.clone(), by: Vec::new() });
            if let Some(removed) = apply::set(&mut changed.node, &one.steps, &one.value) {
                if kind == Kind::Testnet && !matches!(one.value.value, Value::Null) {
                    block_time::remove_other(&mut changed.node, &one.steps);
                }
                changed.by.push(Applied { text: Arc::clone(&one.text), line: one.value.line, removed });
            }
        }
        changed
    }
}
