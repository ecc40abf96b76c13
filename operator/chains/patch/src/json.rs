//! Reads and writes JSON. Scalars keep their text, and keys keep their order.

use std::fmt;

use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::{Error, MAX_DEPTH, tree::Tree};

impl From<serde_json::Error> for Error {
    fn from(error: serde_json::Error) -> Self {
        Self::Syntax { format: "JSON", why: error.to_string() }
    }
}

pub(crate) fn read(text: &str) -> Result<Tree<String>, Error> {
    tree(serde_json::from_str(text)?, 0)
}

fn tree(raw: &RawValue, depth: usize) -> Result<Tree<String>, Error> {
    let text = raw.get();
    match text.chars().next() {
        _ if depth > MAX_DEPTH => Err(Error::TooDeep),
        Some('[') => {
            let items: Vec<&RawValue> = serde_json::from_str(text)?;
            items.into_iter().map(|item| tree(item, depth + 1)).collect::<Result<_, _>>().map(Tree::List)
        }
        Some('{') => {
            let entries = serde_json::Deserializer::from_str(text).deserialize_map(Entries)?;
            let entries = entries.into_iter().map(|(key, value)| Ok((key.into(), tree(value, depth + 1)?)));
            entries.collect::<Result<_, _>>().map(Tree::Map)
        }
        _ => Ok(Tree::Scalar(text.to_owned())),
    }
}

struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

pub(crate) fn write(tree: &Tree<String>) -> String {
    text(tree, "\n") + "\n"
}

/// `newline` includes the indentation of the line on which the value begins.
fn text(tree: &Tree<String>, newline: &str) -> String {
    let inner = format!("{newline}  ");
    let (open, parts, close): (_, Vec<_>, _) = match tree {
        Tree::Scalar(text) => return text.clone(),
        Tree::List(items) => ('[', items.iter().map(|item| text(item, &inner)).collect(), ']'),
        Tree::Map(entries) => {
            let parts =
                entries.iter().map(|(key, value)| format!("{}: {}", quoted(&key.name), text(value, &inner)));
            ('{', parts.collect(), '}')
        }
    };
    if parts.is_empty() {
        return format!("{open}{close}");
    }
    format!("{open}{inner}{}{newline}{close}", parts.join(&format!(",{inner}")))
}
