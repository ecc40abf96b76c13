//! Sets a value in a tree.

use super::path::{Items, Step};
use crate::{
    read::document::field,
    tree::{Entry, Node, Value},
};

/// Sets the line of every part of a value to the pseudo-line that stands for its option.
pub(super) fn mark(node: &mut Node, line: u32) {
    node.line = line;
    match &mut node.value {
        Value::Null | Value::Scalar { .. } => {}
        Value::List(items) => items.iter_mut().for_each(|item| mark(item, line)),
        Value::Map(entries) => {
            for entry in entries {
                entry.line = line;
                mark(&mut entry.value, line);
            }
        }
    }
}

/// Sets the value at `steps`, and returns the paths of the fields that were removed and of the lists that
/// were emptied. If the path leads nowhere, it returns `None` and changes nothing.
pub(crate) fn set(document: &mut Node, steps: &[Step], value: &Node) -> Option<Vec<String>> {
    let mut setter = Setter { value, removed: Vec::new() };
    setter.set(document, "", steps).then_some(setter.removed)
}

/// Each method takes a node with its path, and returns whether the steps lead anywhere from there.
struct Setter<'a> {
    value: &'a Node,
    removed: Vec<String>,
}

impl Setter<'_> {
    fn removes(&self) -> bool {
        matches!(self.value.value, Value::Null)
    }

    fn set(&mut self, node: &mut Node, path: &str, steps: &[Step]) -> bool {
        match steps.split_first() {
            None => {
                node.clone_from(self.value);
                true
            }
            Some((Step::Field(name), rest)) => self.set_field(node, path, name, rest),
            Some((Step::Items(wanted), rest)) => self.set_items(node, path, wanted, rest),
        }
    }

    fn set_field(&mut self, node: &mut Node, path: &str, name: &str, rest: &[Step]) -> bool {
        if matches!(node.value, Value::List(_)) {
            return false;
        }
        let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
        let line = self.value.line;
        let entry = |value| Entry { key: name.to_owned(), line, value };
        if let Value::Map(entries) = &mut node.value
            && let Some(place) = entries.iter().position(|entry| entry.key == name)
        {
            match rest {
                [] if self.removes() => {
                    entries.remove(place);
                    self.removed.push(path);
                }
                [] => entries[place] = entry(self.value.clone()),
                _ => return self.set(&mut entries[place].value, &path, rest),
            }
            return true;
        }
        let mut added = Node { line, value: Value::Null };
        if !self.set(&mut added, &path, rest) {
            return false;
        }
        match &mut node.value {
            // What was to be removed is not there.
            _ if self.removes() => {}
            Value::Map(entries) => entries.push(entry(added)),
            // The node is null, or a word such as `topology: mesh`, which the longer form replaces.
            _ => *node = Node { line, value: Value::Map(vec![entry(added)]) },
        }
        true
    }

    fn set_items(&mut self, node: &mut Node, path: &str, wanted: &Items, rest: &[Step]) -> bool {
        let Value::List(items) = &mut node.value else { return false };
        let mut is_reached = false;
        // Iterate backwards, so that a removal does not move the items that are still to be visited.
        for place in (0..items.len()).rev() {
            let is_meant = match wanted {
                Items::At(meant) => place == *meant,
                Items::Named(name) => name_of(&items[place]) == Some(name),
                Items::All => true,
            };
            if !is_meant {
                continue;
            }
            if rest.is_empty() && self.removes() {
                items.remove(place);
                is_reached = true;
            } else {
                is_reached |= self.set_item(&mut items[place], &format!("{path}[{place}]"), rest);
            }
        }
        if is_reached && items.is_empty() {
            self.removed.push(path.to_owned());
        }
        is_reached
    }

    /// Sets a value within a list item. An item that is a word is first expanded to a map, as `- agreement`
    /// is to `- agreement: {}`. Replacing the word instead would silently remove an expectation.
    fn set_item(&mut self, item: &mut Node, path: &str, rest: &[Step]) -> bool {
        let (Value::Scalar { text, .. }, [Step::Field(_), ..]) = (&item.value, rest) else {
            return self.set(item, path, rest);
        };
        let line = item.line;
        let word = Entry { key: text.clone(), line, value: Node { line, value: Value::Map(Vec::new()) } };
        let mut longer = Node { line, value: Value::Map(vec![word]) };
        let is_reached = self.set(&mut longer, path, rest);
        if is_reached {
            *item = longer;
        }
        is_reached
    }
}

/// Returns the name by which a path can select an item. That is its `name` if it has one, or else its only
/// key (as for an expectation), or else the word that the item consists of.
fn name_of(item: &Node) -> Option<&String> {
    match &field(item, "name").unwrap_or(item).value {
        Value::Scalar { text, .. } => Some(text),
        Value::Map(entries) if entries.len() == 1 => Some(&entries[0].key),
        Value::Null | Value::List(_) | Value::Map(_) => None,
    }
}
