//! Finds invisible and look-alike characters, which editors, chats and web pages insert into text.

use std::str::CharIndices;

use crate::problem::Problems;
use crate::tree::TextProblem;

/// A character with its line and column, both counted from 1.
pub(crate) struct Found {
    pub offset: usize,
    pub line: u32,
    pub column: u32,
    pub character: char,
}

/// Returns the characters of a YAML or JSON text that are outside quotes and comments. Block scalars (`|`)
/// are not recognized, so their contents are scanned like any other YAML.
pub(crate) fn unquoted(text: &str) -> impl Iterator<Item = Found> {
    Unquoted {
        rest: text.char_indices(),
        line: 1,
        column: 1,
        quote: None,
        is_comment: false,
        before: '\n',
        last: '\n',
    }
}

struct Unquoted<'t> {
    rest: CharIndices<'t>,
    line: u32,
    column: u32,
    quote: Option<char>,
    is_comment: bool,
    /// The last character.
    last: char,
    /// The last character that is not a space.
    before: char,
}

impl Unquoted<'_> {
    fn step(&mut self) -> Option<Found> {
        let (offset, character) = self.rest.next()?;
        let found = Found { offset, line: self.line, column: self.column, character };
        if character == '\n' {
            (self.line, self.column) = (self.line + 1, 1);
        } else {
            self.column += 1;
        }
        Some(found)
    }

    /// Returns whether `character` is outside quotes and comments, and updates the state for the following
    /// ones.
    fn is_unquoted(&mut self, character: char) -> bool {
        if let Some(quote) = self.quote {
            if character == quote {
                self.quote = None;
            } else if character == '\\' && quote == '"' {
                self.step();
            }
            return false;
        }
        self.is_comment &= character != '\n';
        // Within a word, a quote and a `#` have no meaning.
        match character {
            _ if self.is_comment => {}
            '#' if self.last.is_whitespace() => self.is_comment = true,
            '"' | '\'' if "\n:-,[{?".contains(self.before) => self.quote = Some(character),
            _ => return true,
        }
        false
    }
}

impl Iterator for Unquoted<'_> {
    type Item = Found;

    fn next(&mut self) -> Option<Found> {
        loop {
            let found = self.step()?;
            let is_unquoted = self.is_unquoted(found.character);
            self.last = found.character;
            if found.character == '\n' || !found.character.is_whitespace() {
                self.before = found.character;
            }
            if is_unquoted {
                return Some(found);
            }
        }
    }
}

/// The name of an unwanted character, and the text that replaces it.
struct Replacement {
    name: &'static str,
    write: &'static str,
}

fn replacement(character: char) -> Option<Replacement> {
    let (name, write) = match character {
        '\t' | '\n' | '\r' => return None,
        '\u{a0}' | '\u{202f}' => ("a no-break space", " "),
        '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => ("a typographic space", " "),
        '\u{85}' | '\u{2028}' | '\u{2029}' => ("a line separator", " "),
        '\u{200b}' => ("a zero-width space", ""),
        '\u{200c}' | '\u{200d}' | '\u{2060}' => ("a zero-width joiner", ""),
        '\u{ad}' => ("a soft hyphen", ""),
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
            ("a text direction mark", "")
        }
        '\u{feff}' => ("a byte-order mark", ""),
        '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => ("a typographic quote", "\""),
        '\u{2018}'..='\u{201b}' => ("a typographic quote", "'"),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a dash", "-"),
        _ if character.is_control() => ("a control character", ""),
        _ => return None,
    };
    Some(Replacement { name, write })
}

/// Replaces the unwanted characters outside quotes and comments. Returns the new text, with a problem for
/// each kind of character on each line, or `None` if there are no such characters.
pub(crate) fn clean(text: &str) -> Option<(String, Vec<TextProblem>)> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    // Most texts are plain ASCII, and need no search for quotes and comments.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~' | b'\t' | b'\n' | b'\r')) {
        return None;
    }
    let mut cleaned = String::new();
    let mut copied = 0;
    // Each entry also counts the characters of the same kind on its line.
    let mut replaced: Vec<(Found, Replacement, usize)> = Vec::new();
    for found in unquoted(text) {
        let Some(replacement) = replacement(found.character) else { continue };
        cleaned.push_str(&text[copied..found.offset]);
        cleaned.push_str(replacement.write);
        copied = found.offset + found.character.len_utf8();
        match replaced.last_mut() {
            Some((first, same, times)) if first.line == found.line && same.name == replacement.name => {
                *times += 1;
            }
            _ => replaced.push((found, replacement, 1)),
        }
        replaced.truncate(Problems::MOST_COUNTED);
    }
    cleaned.push_str(&text[copied..]);
    let problems: Vec<TextProblem> =
        replaced.iter().map(|(found, replacement, times)| problem(found, replacement, *times)).collect();
    (!problems.is_empty()).then_some((cleaned, problems))
}

fn problem(found: &Found, replacement: &Replacement, times: usize) -> TextProblem {
    let Found { line, column, character, .. } = *found;
    let advice = match replacement.write {
        "" => "remove it".to_owned(),
        " " => "write an ordinary space".to_owned(),
        other => format!("write `{other}`"),
    };
    let times = if times > 1 { format!(" ({times} on this line)") } else { String::new() };
    let message =
        format!("{} (U+{:04X}) is not allowed here: {advice}{times}", replacement.name, u32::from(character));
    TextProblem { line, column: Some(column), message }
}
