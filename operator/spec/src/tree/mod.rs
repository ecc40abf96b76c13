//! Parses YAML or JSON into a small tree with line numbers. Scalars stay text until a field reads them, so
//! that `name: no` is a name and not a boolean.

mod builder;
mod json;
mod yaml;

/// The maximum size of a text that is read.
pub(crate) const MAX_BYTES: usize = 1 << 20;
/// The maximum nesting depth, of which a group's `affinity` needs 14. It bounds every recursion over a tree,
/// including dropping it.
const MAX_DEPTH: usize = 32;
/// The maximum number of nodes in one file. Nodes that aliases repeat count too, because nested aliases grow
/// exponentially.
const MAX_NODES: usize = 50_000;
/// The maximum number of bytes of text in all nodes. This is a separate limit because aliases can repeat one
/// long value with few nodes.
const MAX_EXPANDED_BYTES: usize = 32 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub line: u32,
    pub value: Value,
}

impl Node {
    /// Converts the tree to JSON in which every scalar is a string.
    pub fn to_json(&self) -> serde_json::Value {
        match &self.value {
            Value::Null => serde_json::Value::Null,
            Value::Scalar { text, .. } => text.as_str().into(),
            Value::List(items) => items.iter().map(Self::to_json).collect(),
            Value::Map(entries) => entries.iter().map(|it| (it.key.clone(), it.value.to_json())).collect(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Value {
    /// An empty value, `~` or `null`.
    Null,
    Scalar {
        text: String,
        /// Whether the text was quoted, in which case it is not a number.
        quoted: bool,
    },
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub key: String,
    pub line: u32,
    pub value: Node,
}

/// A problem of the text itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TextProblem {
    pub line: u32,
    /// The column in characters, counted from 1. It is absent if the problem concerns the whole line.
    pub column: Option<u32>,
    pub message: String,
}

impl TextProblem {
    fn on(line: u32, message: impl Into<String>) -> Self {
        Self { line, column: None, message: message.into() }
    }
}

/// The result of reading a text.
struct Reading {
    /// The documents up to the first error after which the rest cannot be read.
    documents: Vec<Node>,
    problems: Vec<TextProblem>,
    /// Whether the syntax is valid.
    is_well_formed: bool,
}

/// Returns the documents up to the first syntax error, and every problem up to that point.
pub(crate) fn read(text: &str) -> (Vec<Node>, Vec<TextProblem>) {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if text.len() > MAX_BYTES {
        let message = format!("the file is larger than {} KiB", MAX_BYTES >> 10);
        return (Vec::new(), vec![TextProblem::on(1, message)]);
    }
    let reading = match json::read(text) {
        Some(json) if json.is_well_formed => json,
        // YAML allows much that JSON does not, such as a trailing comma. If neither allows it, report the
        // problems of the JSON.
        Some(json) => Some(yaml::read(text)).filter(|yaml| yaml.is_well_formed).unwrap_or(json),
        None => yaml::read(text),
    };
    (reading.documents, reading.problems)
}

/// Converts an object of the Kubernetes API to a tree. All its nodes have line 0.
pub(crate) fn of_json(value: &serde_json::Value) -> Node {
    use serde_json::Value as Json;
    let plain = |text: String| Value::Scalar { text, quoted: false };
    let value = match value {
        Json::Null => Value::Null,
        Json::Bool(value) => plain(value.to_string()),
        Json::Number(number) => plain(number.to_string()),
        Json::String(text) => Value::Scalar { text: text.clone(), quoted: true },
        Json::Array(items) => Value::List(items.iter().map(of_json).collect()),
        Json::Object(fields) => {
            let entry =
                |(key, value): (&String, &Json)| Entry { key: key.clone(), line: 0, value: of_json(value) };
            Value::Map(fields.iter().map(entry).collect())
        }
    };
    Node { line: 0, value }
}
