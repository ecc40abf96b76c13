//! Builds the tree from the events of a parser, within the limits of size and depth. An error ends the
//! parsing.

use std::collections::{BTreeMap, BTreeSet};

use super::{Entry, MAX_DEPTH, MAX_EXPANDED_BYTES, MAX_NODES, Node, TextProblem, Value};
use crate::units::clip;

#[derive(Default)]
pub(super) struct Builder {
    pub documents: Vec<Node>,
    /// The problems after which parsing continues.
    pub problems: Vec<TextProblem>,
    stack: Vec<Frame>,
    anchors: BTreeMap<usize, Anchored>,
    nodes: usize,
    bytes: usize,
}

struct Frame {
    line: u32,
    anchor: usize,
    open: Open,
}

enum Open {
    List(Vec<Node>),
    Map {
        entries: Vec<Entry>,
        seen: BTreeSet<String>,
        key: Option<Key>,
        /// The fields from merge keys. The map's own fields override them.
        merged: Vec<Entry>,
        merged_keys: BTreeSet<String>,
    },
}

struct Key {
    line: u32,
    role: KeyRole,
}

enum KeyRole {
    Field(String),
    /// The merge key `<<`, whose value's fields are merged into the map.
    Merge,
    /// A key that is not text or is repeated, which was reported. Its value is dropped.
    Dropped,
}

struct Anchored {
    node: Node,
    size: Size,
}

#[derive(Clone, Copy, Default)]
struct Size {
    nodes: usize,
    /// The total length of the scalars and keys.
    bytes: usize,
    depth: usize,
}

/// Anchors are numbered from 1, and 0 means no anchor.
impl Builder {
    /// Starts a new document. Anchors are only valid within one document.
    pub fn begin_document(&mut self) {
        self.anchors.clear();
    }

    pub fn scalar(&mut self, value: Value, anchor: usize, line: u32) -> Result<(), TextProblem> {
        let node = Node { line, value };
        self.count(measure(&node), line)?;
        self.place(node, anchor);
        Ok(())
    }

    pub fn open_list(&mut self, anchor: usize, line: u32) -> Result<(), TextProblem> {
        self.open(Open::List(Vec::new()), anchor, line)
    }

    pub fn open_map(&mut self, anchor: usize, line: u32) -> Result<(), TextProblem> {
        let open = Open::Map {
            entries: Vec::new(),
            seen: BTreeSet::new(),
            key: None,
            merged: Vec::new(),
            merged_keys: BTreeSet::new(),
        };
        self.open(open, anchor, line)
    }

    /// Closes the list or the map that was opened last.
    pub fn close(&mut self) {
        let Some(frame) = self.stack.pop() else { return };
        let value = match frame.open {
            Open::List(items) => Value::List(items),
            Open::Map { mut entries, mut seen, merged, .. } => {
                // If two merged maps have the same field, the first one counts.
                entries.extend(merged.into_iter().filter(|entry| seen.insert(entry.key.clone())));
                Value::Map(entries)
            }
        };
        self.place(Node { line: frame.line, value }, frame.anchor);
    }

    pub fn alias(&mut self, anchor: usize, line: u32) -> Result<(), TextProblem> {
        // If a limit was exceeded, the anchor was not stored, so report the limit first.
        self.count(Size::default(), line)?;
        let Some(anchored) = self.anchors.get(&anchor) else {
            return Err(TextProblem::on(line, "an alias cannot refer to a value that contains it"));
        };
        let size = anchored.size;
        if self.stack.len() + size.depth > MAX_DEPTH {
            return Err(too_deep(line));
        }
        self.count(size, line)?;
        // The copy keeps the lines of the original, because that is where a user fixes a problem.
        if let Some(anchored) = self.anchors.get(&anchor) {
            let node = anchored.node.clone();
            self.place(node, 0);
        }
        Ok(())
    }

    fn count(&mut self, size: Size, line: u32) -> Result<(), TextProblem> {
        self.nodes += size.nodes;
        self.bytes += size.bytes;
        if self.bytes > MAX_EXPANDED_BYTES {
            let most = MAX_EXPANDED_BYTES >> 20;
            let message = format!("more than {most} MiB of text in one file, including what aliases repeat");
            return Err(TextProblem::on(line, message));
        }
        if self.nodes > MAX_NODES {
            let message =
                format!("more than {MAX_NODES} values in one file, including those that aliases repeat");
            return Err(TextProblem::on(line, message));
        }
        Ok(())
    }

    fn open(&mut self, open: Open, anchor: usize, line: u32) -> Result<(), TextProblem> {
        self.count(Size { nodes: 1, ..Size::default() }, line)?;
        if self.stack.len() >= MAX_DEPTH {
            return Err(too_deep(line));
        }
        self.stack.push(Frame { line, anchor, open });
        Ok(())
    }

    fn place(&mut self, node: Node, anchor: usize) {
        if anchor > 0 {
            let size = measure(&node);
            // The anchor's copy counts, too. Beyond a limit, the next node is refused.
            if self.count(size, node.line).is_ok() {
                self.anchors.insert(anchor, Anchored { node: node.clone(), size });
            }
        }
        let Some(frame) = self.stack.last_mut() else {
            self.documents.push(node);
            return;
        };
        let (entries, seen, key, merged, merged_keys) = match &mut frame.open {
            Open::List(items) => {
                items.push(node);
                return;
            }
            Open::Map { entries, seen, key, merged, merged_keys } => {
                (entries, seen, key, merged, merged_keys)
            }
        };
        let Some(Key { line, role }) = key.take() else {
            let line = node.line;
            let role = role_of(node, seen).unwrap_or_else(|message| {
                self.problems.push(TextProblem::on(line, message));
                KeyRole::Dropped
            });
            *key = Some(Key { line, role });
            return;
        };
        match role {
            KeyRole::Field(key) => entries.push(Entry { key, line, value: node }),
            KeyRole::Merge => match fields_of(node) {
                // Several `<<` in one map are common, but only a list has a defined order.
                Some(fields) => {
                    let given = fields.iter().find(|field| merged_keys.contains(&field.key));
                    self.problems.extend(given.map(|field| {
                        let name = clip(&field.key);
                        let message = format!(
                            "two `<<` set `{name}`: write `<<: [*one, *other]`, where the first one counts"
                        );
                        TextProblem::on(line, message)
                    }));
                    merged_keys.extend(fields.iter().map(|field| field.key.clone()));
                    merged.extend(fields);
                }
                None => self.problems.push(TextProblem::on(
                    line,
                    "`<<` merges the fields of other maps: write `<<: *name` or `<<: [*one, *other]`",
                )),
            },
            KeyRole::Dropped => {}
        }
    }
}

fn role_of(key: Node, seen: &mut BTreeSet<String>) -> Result<KeyRole, String> {
    let Value::Scalar { text, quoted } = key.value else {
        return Err("a field's name must be text".to_owned());
    };
    if text == "<<" && !quoted {
        return Ok(KeyRole::Merge);
    }
    if !seen.insert(text.clone()) {
        return Err(format!("field `{}` is given twice", clip(&text)));
    }
    Ok(KeyRole::Field(text))
}

/// Returns the fields of a map or of a list of maps, and `None` for any other value.
fn fields_of(node: Node) -> Option<Vec<Entry>> {
    match node.value {
        Value::Map(entries) => Some(entries),
        Value::List(items) => {
            let maps = items.into_iter().map(|item| match item.value {
                Value::Map(entries) => Some(entries),
                Value::Null | Value::Scalar { .. } | Value::List(_) => None,
            });
            maps.collect::<Option<Vec<_>>>().map(|maps| maps.into_iter().flatten().collect())
        }
        Value::Null | Value::Scalar { .. } => None,
    }
}

fn too_deep(line: u32) -> TextProblem {
    TextProblem::on(line, format!("nested deeper than {MAX_DEPTH} levels"))
}

/// Returns the size of a subtree. The recursion is bounded by [`MAX_DEPTH`].
fn measure(node: &Node) -> Size {
    let mut size = Size { nodes: 1, bytes: 0, depth: 0 };
    let children: Vec<&Node> = match &node.value {
        Value::Null => return size,
        Value::Scalar { text, .. } => return Size { bytes: text.len(), ..size },
        Value::List(items) => items.iter().collect(),
        Value::Map(entries) => {
            size.bytes = entries.iter().map(|entry| entry.key.len()).sum();
            entries.iter().map(|entry| &entry.value).collect()
        }
    };
    size.depth = 1;
    for child in children.into_iter().map(measure) {
        size.nodes += child.nodes;
        size.bytes += child.bytes;
        size.depth = size.depth.max(child.depth + 1);
    }
    size
}
