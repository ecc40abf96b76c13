//! Converts the tree into typed values, and collects every problem. A part that cannot be read is reported
//! and left out (`None`), and reading continues. Most readers are [derived](crate::form). This module has
//! their building blocks, and the readers of values that can be written in several ways.

pub(crate) mod consensus;
pub(crate) mod declaration;
pub(crate) mod document;
pub(crate) mod expectation;
pub(crate) mod experiment;
pub(crate) mod fault;
mod links;
pub(crate) mod literal;
pub(crate) mod matrix;
pub(crate) mod pods;
pub(crate) mod tables;
pub(crate) mod testnet;
pub(crate) mod topology;

use crate::form::{HasForm, Section};
use crate::report::Report;
use crate::suggest;
use crate::tree::{Entry, Node, Value};
use crate::units::clip;

/// The fields of a map.
pub(crate) struct Fields<'n> {
    pub path: String,
    entries: &'n [Entry],
    /// The known fields that a misspelled field probably stands for. They are not also reported as missing.
    misspelled: Vec<String>,
}

impl<'n> Fields<'n> {
    pub fn path(&self, field: &str) -> String {
        join(&self.path, field)
    }

    /// Returns the value of a field. `field:` without a value counts as absent.
    pub fn get(&self, field: &str) -> Option<&'n Node> {
        let entry = self.entries.iter().find(|entry| entry.key == field)?;
        (!matches!(entry.value.value, Value::Null)).then_some(&entry.value)
    }

    /// Returns a required field. If it is missing, this reports a problem that shows `example`.
    pub fn need(&self, report: &mut Report, field: &str, example: &str) -> Option<&'n Node> {
        let found = self.get(field);
        if found.is_none() && !self.misspelled.iter().any(|name| name == field) {
            report.problem(&self.path(field), format!("is missing: write for example `{example}`"));
        }
        found
    }
}

/// Returns a placeholder for a section that could not be read. Each of its fields must be optional or have an
/// `or`.
pub(crate) fn placeholder<T: Section>() -> T {
    let nothing = Fields { path: String::new(), entries: &[], misspelled: Vec::new() };
    T::read(&mut Report::reading(""), &nothing).expect("each field has a stand-in")
}

/// Reads a document's `spec`, with placeholders for what cannot be read. `node` is `None` if the spec is
/// missing, which has already been reported.
fn spec<T: Section + HasForm + 'static>(report: &mut Report, node: Option<&Node>) -> T {
    node.and_then(|node| T::form().read(report, node, "spec")).unwrap_or_else(|| {
        report.not_read("spec");
        placeholder()
    })
}

pub(crate) fn join(path: &str, field: &str) -> String {
    if path.is_empty() { field.to_owned() } else { format!("{path}.{field}") }
}

/// Reads a map, and reports every field that is not in `known`.
pub(crate) fn fields<'n>(
    report: &mut Report,
    node: &'n Node,
    path: &str,
    known: &[&str],
) -> Option<Fields<'n>> {
    fields_ignoring(report, node, path, known, &[])
}

/// Works like [`fields`], but also allows the fields in `ignored`, which an API server adds.
pub(crate) fn fields_ignoring<'n>(
    report: &mut Report,
    node: &'n Node,
    path: &str,
    known: &[&str],
    ignored: &[&str],
) -> Option<Fields<'n>> {
    let Value::Map(entries) = &node.value else {
        wrong_shape(report, node, path, &format!("fields ({})", quoted_list(known)));
        return None;
    };
    let mut misspelled = Vec::new();
    for entry in entries {
        report.record_line(&join(path, &clip(&entry.key)), entry.line);
        if !known.contains(&entry.key.as_str()) && !ignored.contains(&entry.key.as_str()) {
            let near = report.allowance.nearest(&entry.key, known);
            report.at(Some(entry.line), path, suggest::unknown_near("field", &entry.key, near, known));
            // If only one field is known, the unknown one must stand for it.
            let only = known.first().copied().filter(|_| known.len() == 1);
            misspelled.extend(only.or(near).map(str::to_owned));
        }
    }
    Some(Fields { path: path.to_owned(), entries, misspelled })
}

fn quoted_list(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

fn wrong_shape(report: &mut Report, node: &Node, path: &str, expected: &str) {
    let found = match &node.value {
        Value::Null => "nothing".to_owned(),
        Value::Scalar { text, .. } => format!("`{}`", clip(text)),
        Value::List(_) => "a list".to_owned(),
        Value::Map(_) => "a map".to_owned(),
    };
    report.record_line(path, node.line);
    report.at(Some(node.line), path, format!("expected {expected}, found {found}"));
}

pub(crate) fn list<'n>(
    report: &mut Report,
    node: &'n Node,
    path: &str,
    what: &str,
    max: usize,
) -> Option<Vec<(String, &'n Node)>> {
    let Value::List(items) = &node.value else {
        wrong_shape(report, node, path, &format!("a list of {what}"));
        return None;
    };
    if items.len() > max {
        report.problem(path, format!("has {} entries: at most {max} are allowed", items.len()));
        return None;
    }
    let items: Vec<_> = items.iter().enumerate().map(|(n, item)| (format!("{path}[{n}]"), item)).collect();
    for (path, item) in &items {
        report.record_line(path, item.line);
    }
    Some(items)
}

fn scalar<'n>(report: &mut Report, node: &'n Node, path: &str, expected: &str) -> Option<(&'n str, bool)> {
    let Value::Scalar { text, quoted } = &node.value else {
        wrong_shape(report, node, path, expected);
        return None;
    };
    Some((text, *quoted))
}

/// Reads a short text, such as a name or a selector.
pub(crate) fn text(report: &mut Report, node: &Node, path: &str, what: &str) -> Option<String> {
    /// This is longer than any valid text. The limit is needed here because a name is copied for each node
    /// and each repeat before it is checked.
    const MAX_BYTES: usize = 128;
    let (text, _) = scalar(report, node, path, what)?;
    if text.len() > MAX_BYTES {
        let message =
            format!("`{}` has {} characters: too many for {what}", clip(text), text.chars().count());
        report.at(Some(node.line), path, message);
        return None;
    }
    Some(text.to_owned())
}

pub(crate) fn number(report: &mut Report, node: &Node, path: &str) -> Option<u64> {
    let (text, quoted) = scalar(report, node, path, "a whole number")?;
    match text.parse::<u64>() {
        Ok(number) if !quoted => return Some(number),
        Ok(_) => wrong_shape(report, node, path, "a number without quotes"),
        Err(error) if *error.kind() == std::num::IntErrorKind::PosOverflow => {
            report.at(Some(node.line), path, format!("`{}` is too large", clip(text)));
        }
        Err(_) => wrong_shape(report, node, path, "a whole number, 0 or more"),
    }
    None
}

/// Reads a whole number that fits into 32 bits.
pub(crate) fn count(report: &mut Report, node: &Node, path: &str) -> Option<u32> {
    let number = number(report, node, path)?;
    let small = u32::try_from(number).ok();
    if small.is_none() {
        report.at(Some(node.line), path, format!("`{number}` is too large"));
    }
    small
}

pub(crate) fn boolean(report: &mut Report, node: &Node, path: &str) -> Option<bool> {
    let expected = "`true` or `false`, without quotes";
    let (text, quoted) = scalar(report, node, path, expected)?;
    let value = truth(text).filter(|_| !quoted);
    if value.is_none() {
        wrong_shape(report, node, path, expected);
    }
    value
}

/// Reads `on` or `off`. Quotes are allowed, because JSON requires them for these words.
pub(crate) fn switch(report: &mut Report, node: &Node, path: &str) -> Option<bool> {
    let (text, _) = scalar(report, node, path, "`on` or `off`")?;
    let value = truth(text);
    if value.is_none() {
        wrong_shape(report, node, path, "`on` or `off`");
    }
    value
}

/// Parses the words that YAML parsers, such as that of `kubectl`, read as `true` and `false`.
fn truth(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

/// Reads a value with a unit by calling `parse`.
pub(crate) fn unit<T>(
    report: &mut Report,
    node: &Node,
    path: &str,
    expected: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Option<T> {
    let (text, _) = scalar(report, node, path, expected)?;
    match parse(text) {
        Ok(value) => Some(value),
        Err(message) => {
            report.at(Some(node.line), path, message);
            None
        }
    }
}

/// Reads one of the words in `choices`, and returns its value.
pub(crate) fn choice<T: Copy>(
    report: &mut Report,
    node: &Node,
    path: &str,
    what: &str,
    choices: &[(&str, T)],
) -> Option<T> {
    let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
    let (text, _) = scalar(report, node, path, &format!("one of {}", quoted_list(&words)))?;
    let found = choices.iter().find(|(word, _)| *word == text).map(|(_, value)| *value);
    if found.is_none() {
        report.at(Some(node.line), path, suggest::unknown(what, text, &words));
    }
    found
}
