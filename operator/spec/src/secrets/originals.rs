//! Connects a mask with the file that has its value.
//!
//! | mask | stands for |
//! |---|---|
//! | `<secret in /ci/key.pem>` | the contents of that file |
//! | `<secret Chain/mine spec.auth in /ci/chain.yaml>` | that field of a document in that file |
//! | any other | a value that the user has to give again |
//!
//! A mask has no digest of its value, since that would let a reader guess a weak password.

use std::{collections::BTreeMap, path::PathBuf};

use super::{mask_with, words_of_mask};
use crate::{
    Files,
    allowance::Allowance,
    overrides::{
        apply,
        path::{Items, Step, written},
    },
    read::document::{field, found_items},
    report::Report,
    tree::{self, Node, Value},
};

/// The place of a value: a file, or a field in it.
#[derive(Clone)]
struct Reference {
    /// The document and the path, as in `Chain/mine spec.auth`.
    field: Option<String>,
    file: String,
}

impl Reference {
    fn of_mask(mask: &str) -> Option<Self> {
        let words = words_of_mask(mask)?;
        if let Some(file) = words.strip_prefix("in ") {
            return Some(Self { field: None, file: file.to_owned() });
        }
        let (field, file) = words.split_once(" in /")?;
        Some(Self { field: Some(field.to_owned()), file: format!("/{file}") })
    }
}

/// The values of one file that may be secret, with the places from which they can be read again.
#[derive(Default)]
pub(crate) struct Originals {
    /// They are found by name and value, because a search renames testnets and copies fields between documents.
    fields: BTreeMap<(String, String), Reference>,
    /// The files that the documents name, with the digests of their contents.
    files: Vec<(blake3::Hash, String)>,
    /// The value of each mask in the file, or the reason why it cannot be read.
    restored: BTreeMap<String, Result<String, String>>,
}

impl Originals {
    pub fn of(roots: &[Node], file: &str, files: &Files, allowance: &Allowance) -> Self {
        let read = files.values().filter_map(|named| Some((named.text.as_ref().ok()?, &named.path)));
        let digests = read.map(|(text, path)| (blake3::hash(text.as_bytes()), path.clone()));
        let mut originals = Self { files: digests.collect(), ..Self::default() };
        let mut reader = Reader { files, allowance, fields: BTreeMap::new() };
        for (location, place) in located_places(roots) {
            let (value, reference) = match Reference::of_mask(place.text) {
                None => (place.text.to_owned(), Reference { field: Some(location), file: file.to_owned() }),
                Some(reference) => {
                    let value = reader.value(&reference);
                    originals.restored.insert(place.text.to_owned(), value.clone());
                    let Ok(value) = value else { continue };
                    (value, reference)
                }
            };
            originals.fields.entry((place.name, value)).or_insert(reference);
        }
        originals
    }

    /// Returns the mask that refers to the original of a value, if it has one.
    pub fn mask_of(
        &self,
        name: &str,
        value: &str,
        locate: &dyn Fn(&str) -> Option<PathBuf>,
    ) -> Option<String> {
        let whole_file = || {
            let wanted = blake3::hash(value.as_bytes());
            let (_, file) = self.files.iter().find(|(digest, _)| *digest == wanted)?;
            Some(Reference { field: None, file: file.clone() })
        };
        let Reference { field, file } =
            self.fields.get(&(name.to_owned(), value.to_owned())).cloned().or_else(whole_file)?;
        let field = field.map_or_default(|field| format!("{field} "));
        Some(mask_with(format!("{field}in {}", locate(&file)?.to_str()?)))
    }
}

/// Reads the values that masks refer to, and parses each file only once.
struct Reader<'a> {
    files: &'a Files,
    allowance: &'a Allowance,
    fields: BTreeMap<String, BTreeMap<String, String>>,
}

impl Reader<'_> {
    fn value(&mut self, Reference { field, file }: &Reference) -> Result<String, String> {
        let text = self
            .files
            .get(file)
            .map_or(Err("it was not loaded"), |named| named.text.as_deref().map_err(String::as_str));
        let mut value = text.map_err(|why| format!("cannot read {file}: {why}"))?;
        if let Some(field) = field {
            let fields = self.fields.entry(file.clone()).or_insert_with(|| {
                let roots = tree::read(value).0;
                let places = located_places(&roots).filter(|(_, place)| words_of_mask(place.text).is_none());
                places.map(|(location, place)| (location, place.text.to_owned())).collect()
            });
            value = fields.get(field).ok_or_else(|| format!("{file} no longer has it"))?;
        }
        self.allowance.spend(value.len())?;
        Ok(value.to_owned())
    }
}

/// Returns the files that the masks in a document refer to.
pub(crate) fn files_in(document: &Node) -> impl Iterator<Item = String> {
    places(document).into_iter().filter_map(|place| Some(Reference::of_mask(place.text)?.file))
}

/// Returns a copy of a document with the original of each mask, or `None` if it has no mask. A mask without an
/// original is a problem.
pub(crate) fn restore(report: &mut Report, document: &Node) -> Option<Node> {
    let origin = report.origin();
    let mut restored = None;
    for Candidate { steps, text, line, .. } in places(document) {
        if words_of_mask(text).is_none() {
            continue;
        }
        let path = written(&steps);
        let why = match origin.originals().restored.get(text) {
            Some(Ok(value)) => {
                let value = Node { line, value: Value::Scalar { text: value.clone(), quoted: true } };
                if apply::set(restored.get_or_insert_with(|| document.clone()), &steps, &value).is_some() {
                    continue;
                }
                String::new()
            }
            Some(Err(why)) => format!(" ({why})"),
            None => String::new(),
        };
        let message = format!(
            "this secret was left out{why}: write its value here, or pass it with `--set '{path}=VALUE'`"
        );
        report.at(Some(line), &path, message);
    }
    restored
}

/// Returns whether a document has a variable, a file, a parameter or `auth`.
pub(super) fn may_have_secret(document: &Node) -> bool {
    !places(document).is_empty()
}

/// A text in a field of a kind that can be secret.
struct Candidate<'n> {
    steps: Vec<Step>,
    /// The name of the variable, the file or the parameter, or `auth`.
    name: String,
    text: &'n str,
    line: u32,
}

/// Returns the places in all documents of a file, each with the text of its [`Reference::field`].
fn located_places(roots: &[Node]) -> impl Iterator<Item = (String, Candidate<'_>)> {
    roots.iter().flat_map(found_items).flat_map(|item| {
        let kind = item.kind().map_or_default(|kind| format!("{}/", kind.as_str()));
        let name = field(item.node, "metadata").and_then(name_of).unwrap_or_default();
        let located = move |place| {
            let Candidate { steps, .. } = &place;
            (format!("{kind}{name} {}", written(steps)), place)
        };
        places(item.node).into_iter().map(located)
    })
}

fn name_of(node: &Node) -> Option<&str> {
    if let Value::Scalar { text, .. } = &field(node, "name")?.value { Some(text) } else { None }
}

fn places(document: &Node) -> Vec<Candidate<'_>> {
    let mut all = Vec::new();
    if let Some(spec) = field(document, "spec") {
        collect(spec, &mut vec![Step::Field("spec".to_owned())], &mut all);
    }
    all
}

fn collect<'n>(node: &'n Node, steps: &mut Vec<Step>, all: &mut Vec<Candidate<'n>>) {
    let below: Vec<(Step, &Node)> = match &node.value {
        Value::Null => return,
        Value::Scalar { text, .. } => {
            let place =
                |name: &str| Candidate { steps: steps.clone(), name: name.to_owned(), text, line: node.line };
            return all.extend(name_at(steps).map(place));
        }
        Value::Map(entries) => entries.iter().map(|it| (Step::Field(it.key.clone()), &it.value)).collect(),
        Value::List(items) => {
            // A name still finds the item after the user has reordered the list.
            let step = |(place, item)| match name_of(item).filter(|name| name.parse::<usize>().is_err()) {
                Some(name) => (Step::Items(Items::Named(name.to_owned())), item),
                None => (Step::Items(Items::At(place)), item),
            };
            items.iter().enumerate().map(step).collect()
        }
    };
    for (step, node) in below {
        steps.push(step);
        collect(node, steps, all);
        steps.pop();
    }
}

/// Returns the [`Candidate::name`] of the value at these steps, if it can be secret.
fn name_at(steps: &[Step]) -> Option<&str> {
    let from_end = |back: usize| match steps.iter().nth_back(back) {
        Some(Step::Field(name)) => name.as_str(),
        _ => "",
    };
    match [from_end(2), from_end(1), from_end(0)] {
        ["files", name, "text" | "template"]
        | ["parameters", name, "default"]
        | [_, "env" | "files" | "parameters", name]
        | [_, _, name @ "auth"] => Some(name),
        _ => None,
    }
}
