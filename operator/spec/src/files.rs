//! The files that a document refers to. The caller reads them, because this crate does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::crd::SecretRef;
use crate::read::document::{Item, field, found_items};
use crate::secrets::originals;
use crate::tree::{self, Node, Value};
use crate::{Overrides, characters};

/// The maximum number of bytes that the caller should read, summed over all files that one text refers to.
pub const MAX_NAMED_BYTES: usize = 4 << 20;

/// A file that a document refers to, as the caller has read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedFile {
    /// The path at which the file was found, for reporting problems in it.
    pub path: String,
    /// The file's contents, or the reason why it cannot be read.
    pub text: Result<String, String>,
}

/// The files that a text refers to, keyed by the name that the document uses.
pub type Files = BTreeMap<String, NamedFile>;

/// Returns the files that the documents of `text` refer to, relative to the folder of that text.
pub fn named_files(text: &str) -> BTreeSet<String> {
    files_named(text, &Overrides::default())
}

pub(crate) fn files_named(text: &str, overrides: &Overrides) -> BTreeSet<String> {
    documents(text, overrides).iter().flat_map(files_of).collect()
}

/// Returns the names of the chains that `text` declares, including those that have errors.
pub fn declared_chains(text: &str) -> BTreeSet<String> {
    let is_chain =
        |document: &&Node| field(document, "kind").and_then(scalar).is_some_and(|kind| kind == "Chain");
    let name = |document: &Node| scalar(field(field(document, "metadata")?, "name")?);
    documents(text, &Overrides::default()).iter().filter(is_chain).filter_map(name).collect()
}

/// Returns the chains that the testnets of `text` use, but that `text` does not declare itself.
pub fn named_chains(text: &str) -> BTreeSet<String> {
    chains_named(text, &Overrides::default())
}

pub(crate) fn chains_named(text: &str, overrides: &Overrides) -> BTreeSet<String> {
    let named = |owner: &Node| {
        let chain = field(owner, "chain")?;
        field(chain, "name").and_then(scalar).or(field(chain, "cometbft").map(|_| "cometbft".to_owned()))
    };
    let documents = documents(text, overrides);
    let specs = documents.iter().filter_map(|document| field(document, "spec"));
    let named: BTreeSet<String> = specs.flat_map(groups_and_spec).filter_map(named).collect();
    if named.is_empty() { named } else { &named - &declared_chains(text) }
}

/// Returns whether a text is meant for netsplit, even if it has errors. That is the case if one of its
/// documents has a `kind` or an `apiVersion` of netsplit. Returns `None` if no such document was found, but
/// the text cannot be read to its end.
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

/// Returns the file of a testnet's matrix, the files that a chain, a group or a parameter names in `from`, and the
/// originals of masked secrets.
fn files_of(document: &Node) -> Vec<String> {
    let Some(spec) = field(document, "spec") else { return Vec::new() };
    let matrix = field(spec, "links").and_then(|links| field(links, "matrix"));
    let parameters = groups_and_spec(spec).filter_map(|owner| field(field(owner, "chain")?, "parameters"));
    let owners = groups_and_spec(spec).chain(field(spec, "join"));
    let maps = owners.filter_map(|owner| field(owner, "files")).chain(parameters);
    let files = maps.flat_map(|map| match &map.value {
        Value::Map(entries) => entries.as_slice(),
        _ => &[],
    });
    let given = files.filter_map(|file| field(&file.value, "from"));
    let named = matrix.into_iter().chain(given).filter_map(scalar);
    named.filter(|name| SecretRef::parse(name).is_none()).chain(originals::files_in(document)).collect()
}

fn groups_and_spec(spec: &Node) -> impl Iterator<Item = &Node> {
    let groups = match field(spec, "nodes").map(|nodes| &nodes.value) {
        Some(Value::List(groups)) => groups.as_slice(),
        _ => &[],
    };
    groups.iter().chain([spec])
}

fn scalar(node: &Node) -> Option<String> {
    match &node.value {
        Value::Scalar { text, .. } => Some(text.clone()),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}
