//! Files that a document names. The caller reads them, since this crate does no input or output.

use std::collections::{BTreeMap, BTreeSet};

use crate::characters;
use crate::read::document::{field, nodes};
use crate::tree::{self, Node, Value};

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
    // The parser may read the text again without its invisible characters, which changes names.
    let cleaned = characters::clean(text).map(|(cleaned, _)| cleaned);
    let texts = std::iter::once(text).chain(cleaned.as_deref());
    texts.flat_map(|text| tree::read(text).0).flat_map(|document| matrix_files(&document)).collect()
}

fn matrix_files(document: &Node) -> Vec<String> {
    nodes(document).into_iter().filter_map(matrix_file).collect()
}

fn matrix_file(document: &Node) -> Option<String> {
    let matrix = field(field(field(document, "spec")?, "links")?, "matrix")?;
    match &matrix.value {
        Value::Scalar { text, .. } => Some(text.clone()),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}
