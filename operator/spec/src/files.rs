//! Files that a document names. The caller reads them, since this crate does no input or output.

use std::collections::{BTreeMap, BTreeSet};

use crate::read::document::{Item, field, found_items};
use crate::tree::{self, Node, Value};
use crate::{Overrides, characters};

/// The most bytes that the caller should read of all files that one text names.
pub const MAX_NAMED_BYTES: usize = 4 << 20;

/// A file that a document names, with what the caller read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    /// Where it was found, for problems in it.
    pub path: String,
    /// Its contents, or why it cannot be read.
    pub text: Result<String, String>,
}

/// Keyed by the name in the document.
pub type Files = BTreeMap<String, NamedFile>;

/// The files that the documents of `text` name, relative to the folder of that text.
pub fn named_files(text: &str) -> BTreeSet<String> {
    files_named(text, &Overrides::default())
}

pub(crate) fn files_named(text: &str, overrides: &Overrides) -> BTreeSet<String> {
    documents(text, overrides).iter().flat_map(files_of).collect()
}

/// The names of the chains that `text` declares, with or without mistakes.
pub fn declared_chains(text: &str) -> BTreeSet<String> {
    let is_chain =
        |document: &&Node| field(document, "kind").and_then(scalar).is_some_and(|kind| kind == "Chain");
    let name = |document: &Node| scalar(field(field(document, "metadata")?, "name")?);
    documents(text, &Overrides::default()).iter().filter(is_chain).filter_map(name).collect()
}

/// The chains that the testnets of `text` name, and that it does not declare itself.
pub fn named_chains(text: &str) -> BTreeSet<String> {
    chains_named(text, &Overrides::default())
}

pub(crate) fn chains_named(text: &str, overrides: &Overrides) -> BTreeSet<String> {
    let named = |document: &Node| {
        let chain = field(field(document, "spec")?, "chain")?;
        field(chain, "name").and_then(scalar).or(field(chain, "cometbft").map(|_| "cometbft".to_owned()))
    };
    let named: BTreeSet<String> = documents(text, overrides).iter().filter_map(named).collect();
    if named.is_empty() { named } else { &named - &declared_chains(text) }
}

/// Whether a text is meant for netsplit, with or without mistakes: one of its documents has a kind or an
/// `apiVersion` of netsplit's. `None` if none has, and the text cannot be read to its end.
pub fn is_spec(text: &str) -> Option<bool> {
    let (roots, problems) = tree::read(text);
    let has_version = |node: &Node| {
        field(node, "apiVersion").and_then(scalar).is_some_and(|version| version.starts_with("netsplit"))
    };
    let is_ours = |item: Item<'_>| item.kind().is_some() || has_version(item.node);
    let lists_one = |root: &Node| matches!(&root.value, Value::List(items) if items.iter().any(has_version));
    if roots.iter().any(|root| has_version(root) || lists_one(root))
        || roots.iter().flat_map(found_items).any(is_ours)
    {
        return Some(true);
    }
    problems.is_empty().then_some(false)
}

fn documents(text: &str, overrides: &Overrides) -> Vec<Node> {
    // The parser may read the text again without its invisible characters, which changes names.
    let cleaned = characters::clean(text).map(|(cleaned, _)| cleaned);
    let roots: Vec<Node> =
        std::iter::once(text).chain(cleaned.as_deref()).flat_map(|text| tree::read(text).0).collect();
    let document =
        |item: Item<'_>| item.overridden(overrides).map_or_else(|| item.node.clone(), |it| it.node);
    roots.iter().flat_map(found_items).map(document).collect()
}

/// A testnet's matrix, and the files that a chain or a group takes `from` elsewhere.
fn files_of(document: &Node) -> Vec<String> {
    let Some(spec) = field(document, "spec") else { return Vec::new() };
    let matrix = field(spec, "links").and_then(|links| field(links, "matrix"));
    let groups = match field(spec, "nodes").map(|nodes| &nodes.value) {
        Some(Value::List(groups)) => groups.as_slice(),
        _ => &[],
    };
    let files =
        groups.iter().chain([spec]).flat_map(|owner| match field(owner, "files").map(|files| &files.value) {
            Some(Value::Map(entries)) => entries.as_slice(),
            _ => &[],
        });
    let given = files.filter_map(|file| field(&file.value, "from"));
    matrix.into_iter().chain(given).filter_map(scalar).collect()
}

fn scalar(node: &Node) -> Option<String> {
    match &node.value {
        Value::Scalar { text, .. } => Some(text.clone()),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}
