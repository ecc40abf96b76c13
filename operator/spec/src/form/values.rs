//! The forms of numbers, words, names and lists. Some limits here only go into the schema, so the module
//! `check` has to enforce them as well.

use serde_json::json;

use super::{Form, HasForm};
use crate::check::MAX_NAME;
use crate::check::experiment::MAX_SELECTORS;
use crate::read;
use crate::report::Report;
use crate::tree::{Node, Value};
use crate::units::clip;

impl HasForm for u64 {
    fn form() -> Form<Self> {
        Form::new(read::number, || json!({ "type": "integer", "format": "int64", "minimum": 0 }))
    }
}

impl HasForm for u32 {
    fn form() -> Form<Self> {
        Form::new(read::count, || u64::form().schema())
    }
}

pub(crate) fn at_least<T: HasForm + 'static>(least: u32) -> Form<T> {
    T::form().with("minimum", least)
}

pub(crate) fn between(least: u32, most: u32) -> Form<u32> {
    at_least(least).with("maximum", most).with("format", "int32")
}

impl HasForm for bool {
    fn form() -> Form<Self> {
        Form::new(read::boolean, || json!({ "type": "boolean" }))
    }
}

/// Returns the form of a boolean that is written as `on` or `off`.
pub(crate) fn switch() -> Form<bool> {
    Form::new(read::switch, || json!({ "type": "boolean" }))
}

/// Returns the form of a choice among a few words. `what` names the kind of word in messages.
pub(crate) fn words<T: Copy>(what: &'static str, all: &'static [T], word: fn(T) -> &'static str) -> Form<T> {
    let read = move |report: &mut Report, node: &Node, path: &str| {
        let choices: Vec<_> = all.iter().map(|one| (word(*one), *one)).collect();
        read::choice(report, node, path, what, &choices)
    };
    let schema =
        move || json!({ "type": "string", "enum": all.iter().copied().map(word).collect::<Vec<_>>() });
    Form::new(read, schema)
}

/// Returns the form of a short text. `what` describes it in messages, and includes the article, as in "a
/// name".
pub(crate) fn text(what: &'static str, longest: usize) -> Form<String> {
    let schema = move || json!({ "type": "string", "maxLength": longest });
    Form::new(move |report, node, path| read::text(report, node, path, what), schema)
}

pub(crate) fn some_name(what: &'static str) -> Form<String> {
    text(what, MAX_NAME).with("minLength", 1)
}

/// Returns the form of a name that must be a DNS label.
pub(crate) fn label() -> Form<String> {
    some_name("a name").with("pattern", "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$")
}

/// Returns the form of a list. If any item cannot be read, the whole list is unreadable.
pub(crate) fn list<T: 'static>(what: &'static str, most: usize, item: fn() -> Form<T>) -> Form<Vec<T>> {
    let read = move |report: &mut Report, node: &Node, path: &str| {
        let form = item();
        let items = read::list(report, node, path, what, most)?;
        let values: Vec<_> = items.into_iter().map(|(path, node)| form.read(report, node, &path)).collect();
        values.into_iter().collect()
    };
    Form::new(read, move || json!({ "type": "array", "maxItems": most, "items": item().schema() }))
}

/// Returns the form of a list of selectors: names of nodes or groups, `role:R`, `region:R` or `random:N`.
pub(crate) fn selectors() -> Form<Vec<String>> {
    let item = || Form::new(selector, || json!({ "type": "string", "maxLength": 64 }));
    list("node or group names", MAX_SELECTORS, item).with("minItems", 1)
}

fn selector(report: &mut Report, node: &Node, path: &str) -> Option<String> {
    // YAML parses `region: x` as a map, and `region:x` as text.
    if let Value::Map(entries) = &node.value
        && let [entry] = &entries[..]
        && let Value::Scalar { text, .. } = &entry.value.value
    {
        let message = format!("write `{}:{}`, without a space", clip(&entry.key), clip(text));
        report.at(Some(node.line), path, message);
        return None;
    }
    read::text(report, node, path, "a node's or a group's name")
}
