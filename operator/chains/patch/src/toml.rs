//! Reads and writes TOML.

use toml::{Table, Value};

use crate::{Error, json, tree::Tree};

pub(crate) fn read(text: &str) -> Result<Tree<Value>, Error> {
    let table = text.parse::<Table>().map_err(|error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        let line = 1 + before.filter(|byte| *byte == b'\n').count();
        Error::Syntax { format: "TOML", why: format!("{} at line {line}", error.message()) }
    })?;
    Ok(tree(Value::Table(table)))
}

fn tree(value: Value) -> Tree<Value> {
    match value {
        Value::Array(items) => Tree::List(items.into_iter().map(tree).collect()),
        Value::Table(table) => {
            Tree::Map(table.into_iter().map(|(key, value)| (key.into(), tree(value))).collect())
        }
        scalar => Tree::Scalar(scalar),
    }
}

pub(crate) fn from_json(text: &str) -> Result<Tree<Value>, Error> {
    let scalar = |text: String| {
        if text.starts_with('"') {
            return Ok(Value::String(serde_json::from_str(&text)?));
        }
        text.parse().map_err(|_| Error::NotToml)
    };
    value(json::read(text)?, scalar).map(tree)
}

fn value<S>(tree: Tree<S>, scalar: fn(S) -> Result<Value, Error>) -> Result<Value, Error> {
    match tree {
        Tree::Scalar(one) => scalar(one),
        Tree::List(items) => {
            items.into_iter().map(|item| value(item, scalar)).collect::<Result<_, _>>().map(Value::Array)
        }
        Tree::Map(entries) => {
            let entries = entries.into_iter().map(|(key, item)| Ok((key.name, value(item, scalar)?)));
            entries.collect::<Result<_, _>>().map(Value::Table)
        }
    }
}

pub(crate) fn write(tree: Tree<Value>) -> Result<String, Error> {
    toml::to_string(&value(tree, Ok)?)
        .map_err(|error| Error::Syntax { format: "TOML", why: error.to_string() })
}
