//! Reads and writes YAML. A scalar without quotes is written back as it was, so the node's own parser still
//! decides what it means.

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};

use crate::{
    Error, MAX_DEPTH,
    json::{self, quoted},
    tree::{Key, Tree},
};

type Events<'a> = Parser<'a, StrInput<'a>>;

pub(crate) fn read(text: &str) -> Result<Tree<String>, Error> {
    let mut events = Parser::new_from_str(text);
    let root = tree(&mut events, 0)?;
    if tree(&mut events, 0)?.is_some() {
        return Err(Error::Unsupported("several documents"));
    }
    Ok(root.unwrap_or(Tree::Map(Vec::new())))
}

/// Returns the next event that begins or ends a value.
fn next<'a>(events: &mut Events<'a>) -> Result<Event<'a>, Error> {
    while let Some(event) = events.next_event() {
        match event.map_err(|error| Error::Syntax { format: "YAML", why: error.to_string() })?.0 {
            Event::Nothing | Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd => {}
            event => return Ok(event),
        }
    }
    Ok(Event::StreamEnd)
}

/// Reads one value, or returns `None` at the end of a list or of the file.
fn tree(events: &mut Events<'_>, depth: usize) -> Result<Option<Tree<String>>, Error> {
    Ok(Some(match next(events)? {
        _ if depth > MAX_DEPTH => return Err(Error::TooDeep),
        Event::SequenceEnd | Event::StreamEnd => return Ok(None),
        Event::Scalar(text, style, _, None) if is_plain(&text, style) => Tree::Scalar(text.into_owned()),
        Event::Scalar(text, _, _, None) => Tree::Scalar(quoted(&text)),
        Event::SequenceStart(_, None) => {
            Tree::List(std::iter::from_fn(|| tree(events, depth + 1).transpose()).collect::<Result<_, _>>()?)
        }
        Event::MappingStart(_, None) => {
            let mut entries = Vec::new();
            while let Some(key) = key(events)? {
                entries.extend(tree(events, depth + 1)?.map(|value| (key, value)));
            }
            Tree::Map(entries)
        }
        _ => return Err(Error::Unsupported("an alias or a tag")),
    }))
}

fn key(events: &mut Events<'_>) -> Result<Option<Key>, Error> {
    match next(events)? {
        Event::MappingEnd => Ok(None),
        Event::Scalar(name, style, _, None) => {
            Ok(Some(Key { is_plain: is_plain(&name, style), name: name.into_owned() }))
        }
        _ => Err(Error::Unsupported("a key that is not a simple value")),
    }
}

fn is_plain(text: &str, style: ScalarStyle) -> bool {
    style == ScalarStyle::Plain && !text.contains('\n')
}

/// Every JSON scalar is also a YAML scalar, but parsers of YAML 1.1 read a number such as `1e-7` as a string.
pub(crate) fn from_json(text: &str) -> Result<Tree<String>, Error> {
    let mut tree = json::read(text)?;
    expand_exponents(&mut tree);
    Ok(tree)
}

fn expand_exponents(tree: &mut Tree<String>) {
    match tree {
        Tree::List(items) => items.iter_mut().for_each(expand_exponents),
        Tree::Map(entries) => entries.iter_mut().for_each(|(_, value)| expand_exponents(value)),
        Tree::Scalar(text) => match text.parse::<f64>() {
            Ok(number) if text.contains(['e', 'E']) => {
                *text = if number.fract() == 0.0 { format!("{number}.0") } else { number.to_string() };
            }
            _ => {}
        },
    }
}

pub(crate) fn write(tree: &Tree<String>) -> String {
    let mut out = String::new();
    append(tree, "\n", &mut out);
    format!("{}\n", out.trim_start_matches([' ', '\n']))
}

/// Appends a value after its `key:` or `-`. `newline` includes the indentation of the value's entries.
fn append(tree: &Tree<String>, newline: &str, out: &mut String) {
    let inner = format!("{newline}  ");
    match tree {
        Tree::Scalar(text) => out.extend([" ", text]),
        Tree::List(items) if items.is_empty() => out.push_str(" []"),
        Tree::Map(entries) if entries.is_empty() => out.push_str(" {}"),
        Tree::List(items) => {
            for item in items {
                out.extend([newline, "-"]);
                append(item, &inner, out);
            }
        }
        Tree::Map(entries) => {
            for (key, value) in entries {
                let name = if key.is_plain { key.name.clone() } else { quoted(&key.name) };
                out.extend([newline, &name, ":"]);
                append(value, &inner, out);
            }
        }
    }
}
