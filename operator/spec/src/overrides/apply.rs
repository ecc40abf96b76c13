//! Sets a value in a tree.

use super::{
    LINE,
    path::{Items, Step},
};
use crate::{
    read::document::field,
    tree::{Entry, Node, Value},
};

/// Gives all parts of a value the line of overrides.
pub(super) fn mark(node: &mut Node) {
    node.line = LINE;
    match &mut node.value {
        Value::Null | Value::Scalar { .. } => {}
        Value::List(items) => items.iter_mut().for_each(mark),
        Value::Map(entries) => {
            for entry in entries {
                entry.line = LINE;
                mark(&mut entry.value);
            }
        }
    }
}

/// Returns whether the path leads anywhere; if not, nothing is changed.
pub(super) fn set(node: &mut Node, steps: &[Step], value: &Node) -> bool {
    match steps.split_first() {
        None => {
            node.clone_from(value);
            true
        }
        Some((Step::Field(name), rest)) => set_field(node, name, rest, value),
        Some((Step::Items(wanted), rest)) => set_items(node, wanted, rest, value),
    }
}

fn set_field(node: &mut Node, name: &str, rest: &[Step], value: &Node) -> bool {
    if matches!(node.value, Value::List(_)) {
        return false;
    }
    if let Value::Map(entries) = &mut node.value
        && let Some(place) = entries.iter().position(|entry| entry.key == name)
    {
        match (rest, &value.value) {
            ([], Value::Null) => drop(entries.remove(place)),
            ([], _) => entries[place] = entry(name, value.clone()),
            _ => return set(&mut entries[place].value, rest, value),
        }
        return true;
    }
    let mut added = Node { line: LINE, value: Value::Null };
    if !set(&mut added, rest, value) {
        return false;
    }
    match &mut node.value {
        // What was to be removed is not there.
        _ if matches!(value.value, Value::Null) => {}
        Value::Map(entries) => entries.push(entry(name, added)),
        // Nothing, or a word such as `topology: mesh`, which the longer form replaces.
        _ => *node = Node { line: LINE, value: Value::Map(vec![entry(name, added)]) },
    }
    true
}

fn set_items(node: &mut Node, wanted: &Items, rest: &[Step], value: &Node) -> bool {
    let Value::List(items) = &mut node.value else { return false };
    let mut is_reached = false;
    // From the end, so that a removal moves no item that is still to be looked at.
    for place in (0..items.len()).rev() {
        let is_meant = match wanted {
            Items::At(meant) => place == *meant,
            Items::Named(name) => name_of(&items[place]) == Some(name),
            Items::All => true,
        };
        if !is_meant {
            continue;
        }
        if rest.is_empty() && matches!(value.value, Value::Null) {
            items.remove(place);
            is_reached = true;
        } else {
            is_reached |= set_item(&mut items[place], rest, value);
        }
    }
    is_reached
}

/// A word stands for a map, as `- agreement` does for `- agreement: {}`. A field is added beside it: in its place,
/// it would take an expectation away in silence.
fn set_item(item: &mut Node, rest: &[Step], value: &Node) -> bool {
    let (Value::Scalar { text, .. }, [Step::Field(_), ..]) = (&item.value, rest) else {
        return set(item, rest, value);
    };
    let line = item.line;
    let word = Entry { key: text.clone(), line, value: Node { line, value: Value::Map(Vec::new()) } };
    let mut longer = Node { line, value: Value::Map(vec![word]) };
    let is_reached = set(&mut longer, rest, value);
    if is_reached {
        *item = longer;
    }
    is_reached
}

/// Its `name`; else its only field, as of an expectation; else the word that it is.
fn name_of(item: &Node) -> Option<&String> {
    match &field(item, "name").unwrap_or(item).value {
        Value::Scalar { text, .. } => Some(text),
        Value::Map(entries) if entries.len() == 1 => Some(&entries[0].key),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}

fn entry(name: &str, value: Node) -> Entry {
    Entry { key: name.to_owned(), line: LINE, value }
}
