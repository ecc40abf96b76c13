//! Reads JSON. A YAML parser accepts nearly all JSON, but reports errors in the wrong place. For example, it
//! reports a missing comma on the next line.
//!
//! `serde_json` cannot replace this reader either, because it stops at the first syntax error. This reader
//! continues after an error that has one likely correction, so that the rest of the file is checked in the same
//! pass. It also points at the place to correct, such as the `{` that is never closed, and says what to write.

use super::builder::Builder;
use super::{Reading, TextProblem, Value};
use crate::problem::Problems;
use crate::units::clip;

/// Reads the text as JSON, or returns `None` if it is YAML. A text counts as JSON if it begins with `{` and a
/// quote, possibly after comments.
pub(super) fn read(text: &str) -> Option<Reading> {
    let mut begins = text.trim_start();
    while begins.starts_with("//") || begins.starts_with('#') {
        begins = begins.split_once('\n').map_or("", |(_, rest)| rest.trim_start());
    }
    let inside = begins.strip_prefix('{')?.trim_start();
    if !inside.starts_with(['"', '\'']) {
        return None;
    }
    let start = Place { line: 1, column: 1 };
    let mut reader =
        Reader { rest: text, here: start, value_end: start, builder: Builder::default(), errors: Vec::new() };
    match reader.documents() {
        Ok(Ended::AtYaml) => return None,
        Ok(Ended::AtEnd) => {}
        Err(last) => reader.errors.push(last),
    }
    let is_well_formed = reader.errors.is_empty();
    let mut problems = reader.builder.problems;
    problems.append(&mut reader.errors);
    Some(Reading { documents: reader.builder.documents, problems, is_well_formed })
}

enum Ended {
    AtEnd,
    /// A document that is not JSON follows.
    AtYaml,
}

#[derive(Clone, Copy)]
struct Place {
    line: u32,
    column: u32,
}

const COLON: &str = "a colon is only allowed between a field's name and its value, in `{}`";

fn syntax_error(at: Place, message: impl AsRef<str>) -> TextProblem {
    let message = format!("not valid JSON: {}", message.as_ref());
    TextProblem { line: at.line, column: Some(at.column), message }
}

/// A JSON parser that records an error and continues if the error has one likely correction. Any other error
/// stops the parser.
struct Reader<'t> {
    rest: &'t str,
    here: Place,
    /// The position at which the last value ended.
    value_end: Place,
    builder: Builder,
    errors: Vec<TextProblem>,
}

impl<'t> Reader<'t> {
    /// Reads all documents, which may or may not be separated by `---`.
    fn documents(&mut self) -> Result<Ended, TextProblem> {
        loop {
            self.blanks();
            if self.rest.starts_with("---") {
                self.skip(3);
                self.blanks();
                if !self.rest.is_empty() && !self.rest.starts_with('{') && !self.rest.starts_with("---") {
                    return Ok(Ended::AtYaml);
                }
            } else if self.rest.is_empty() {
                return Ok(Ended::AtEnd);
            } else if self.rest.starts_with('{') {
                self.value()?;
            } else {
                return Err(syntax_error(
                    self.here,
                    "the document has ended with the last `}`: remove what follows",
                ));
            }
        }
    }

    fn value(&mut self) -> Result<(), TextProblem> {
        self.blanks();
        let here = self.here;
        match self.peek() {
            Some('{') => self.collection('{', '}')?,
            Some('[') => self.collection('[', ']')?,
            Some('"' | '\'') => {
                let text = self.quoted()?;
                self.builder.scalar(Value::Scalar { text, quoted: true }, 0, here.line)?;
            }
            Some(':') => return Err(syntax_error(here, COLON)),
            Some(next @ (',' | '}' | ']')) => {
                self.errors.push(syntax_error(here, format!("a value is missing before this `{next}`")));
                self.builder.scalar(Value::Null, 0, here.line)?;
            }
            // `collection` reports the missing bracket where it was opened.
            None => {}
            Some(_) => {
                let word = self.word();
                let value = match word {
                    "null" => Value::Null,
                    _ => Value::Scalar { text: word.to_owned(), quoted: false },
                };
                if serde_json::from_str::<serde::de::IgnoredAny>(word).is_err() {
                    let word = clip(word.trim_matches(['"', '\'']));
                    self.errors
                        .push(syntax_error(here, format!("text needs double quotes: write `\"{word}\"`")));
                }
                self.builder.scalar(value, 0, here.line)?;
            }
        }
        self.value_end = self.here;
        Ok(())
    }

    /// Reads a map or a list.
    fn collection(&mut self, open: char, close: char) -> Result<(), TextProblem> {
        let opened = self.here;
        self.next();
        let is_map = open == '{';
        if is_map {
            self.builder.open_map(0, opened.line)?;
        } else {
            self.builder.open_list(0, opened.line)?;
        }
        // The last comma, until a value follows it.
        let mut comma = None;
        let mut is_empty = true;
        loop {
            self.blanks();
            // Further errors would not even be counted.
            if self.errors.len() > Problems::MOST_COUNTED {
                return Err(self.errors.swap_remove(Problems::MOST_COUNTED));
            }
            let here = self.here;
            match self.peek() {
                Some(c) if c == close => {
                    if let Some(comma) = comma {
                        self.errors.push(syntax_error(
                            comma,
                            format!("a comma before `{close}` is not allowed: remove it"),
                        ));
                    }
                    self.next();
                    self.builder.close();
                    return Ok(());
                }
                Some(c @ ('}' | ']')) => {
                    let line = opened.line;
                    let message =
                        format!("`{c}` cannot close the `{open}` of line {line}: write `{close}` before it");
                    return Err(syntax_error(here, message));
                }
                None => {
                    return Err(syntax_error(
                        opened,
                        format!("this `{open}` is never closed: write `{close}`"),
                    ));
                }
                Some(',') => {
                    if is_empty || comma.is_some() {
                        self.errors.push(syntax_error(here, "this comma has no value before it: remove it"));
                    }
                    comma = Some(here);
                    self.next();
                }
                Some(':') => return Err(syntax_error(here, COLON)),
                Some(_) => {
                    if !is_empty && comma.is_none() {
                        let message = "a comma is missing after this value: write `,`";
                        self.errors.push(syntax_error(self.value_end, message));
                    }
                    (comma, is_empty) = (None, false);
                    if is_map {
                        self.name()?;
                    }
                    self.value()?;
                }
            }
        }
    }

    /// Reads a field's name and its colon.
    fn name(&mut self) -> Result<(), TextProblem> {
        let here = self.here;
        let text = if let Some('"' | '\'') = self.peek() {
            self.quoted()?
        } else {
            let word = self.word().to_owned();
            if word.is_empty() {
                return Err(syntax_error(
                    here,
                    "a field's name is missing: write for example `\"name\": \"t\"`",
                ));
            }
            let message = format!("a field's name needs double quotes: write `\"{}\"`", clip(&word));
            self.errors.push(syntax_error(here, message));
            word
        };
        self.builder.scalar(Value::Scalar { text, quoted: true }, 0, here.line)?;
        let name_end = self.here;
        self.blanks();
        if self.peek() == Some(':') {
            self.next();
        } else {
            self.errors.push(syntax_error(name_end, "a colon is missing after the field's name: write `:`"));
        }
        Ok(())
    }

    /// Reads a text in double or single quotes.
    fn quoted(&mut self) -> Result<String, TextProblem> {
        let (here, from) = (self.here, self.rest);
        let quote = self.next();
        loop {
            match self.next() {
                None | Some('\n') => {
                    return Err(syntax_error(here, "the quote that opens here is not closed on this line"));
                }
                Some('\\') if self.peek() != Some('\n') => self.skip(1),
                closing if closing == quote => break,
                Some(_) => {}
            }
        }
        let whole = &from[..from.len() - self.rest.len()];
        let inside = &whole[1..whole.len() - 1];
        if quote == Some('\'') {
            let message = format!("text needs double quotes: write `\"{}\"`", clip(inside));
            self.errors.push(syntax_error(here, message));
            return Ok(inside.to_owned());
        }
        // JSON forbids tabs within text, but they are harmless.
        serde_json::from_str(&whole.replace('\t', "\\t")).or_else(|_| {
            let message = "this text has an escape that JSON does not know: write `\\\\` for a backslash";
            self.errors.push(syntax_error(here, message));
            Ok(inside.to_owned())
        })
    }

    /// Reads a number, `true`, `false`, `null`, or a text whose quotes are missing.
    fn word(&mut self) -> &'t str {
        let from = self.rest;
        while self.peek().is_some_and(|c| !c.is_ascii_whitespace() && !",:[]{}".contains(c)) {
            self.next();
        }
        &from[..from.len() - self.rest.len()]
    }

    /// Skips spaces and comments, and reports the comments.
    fn blanks(&mut self) {
        loop {
            let here = self.here;
            if self.peek().is_some_and(|c| c.is_ascii_whitespace()) {
                self.next();
                continue;
            }
            let end = match self.rest {
                rest if rest.starts_with("/*") => rest.find("*/").map_or(rest.len(), |end| end + 2),
                rest if rest.starts_with("//") || rest.starts_with('#') => {
                    rest.find('\n').unwrap_or(rest.len())
                }
                _ => return,
            };
            if self.errors.len() < Problems::MOST_COUNTED {
                self.errors.push(syntax_error(here, "JSON has no comments: remove it"));
            }
            self.skip(self.rest[..end].chars().count());
        }
    }

    fn skip(&mut self, characters: usize) {
        for _ in 0..characters {
            self.next();
        }
    }

    fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    fn next(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.rest = &self.rest[next.len_utf8()..];
        if next == '\n' {
            self.here = Place { line: self.here.line + 1, column: 1 };
        } else {
            self.here.column += 1;
        }
        Some(next)
    }
}
