//! Reads YAML.

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError};

use super::builder::Builder;
use super::{Reading, TextProblem, Value};
use crate::characters;
use crate::units::clip;

pub(super) fn read(text: &str) -> Reading {
    let mut builder = Builder::default();
    let mut is_well_formed = true;
    let mut parser = Parser::new_from_str(text);
    while let Some(event) = parser.next_event() {
        let outcome = match event {
            Ok((Event::StreamEnd, _)) => break,
            Ok((event, span)) => take(&mut builder, event, span.start.line() as u32),
            Err(error) => Err(syntax(text, &error)),
        };
        if let Err(problem) = outcome {
            builder.problems.push(problem);
            is_well_formed = false;
            break;
        }
    }
    Reading { documents: builder.documents, problems: builder.problems, is_well_formed }
}

fn take(builder: &mut Builder, event: Event<'_>, line: u32) -> Result<(), TextProblem> {
    let mut refuse_tag = |is_tagged: bool| {
        if is_tagged {
            let message = "tags such as `!name` are not supported: remove the tag";
            builder.problems.push(TextProblem::on(line, message));
        }
    };
    match event {
        Event::DocumentStart(_) => builder.begin_document(),
        Event::Scalar(text, style, anchor, tag) => {
            refuse_tag(tag.is_some());
            let plain = style == ScalarStyle::Plain;
            let value = if plain && matches!(&*text, "" | "~" | "null" | "Null" | "NULL") {
                Value::Null
            } else {
                Value::Scalar { text: text.into_owned(), quoted: !plain }
            };
            builder.scalar(value, anchor, line)?;
        }
        Event::SequenceStart(anchor, tag) => {
            refuse_tag(tag.is_some());
            builder.open_list(anchor, line)?;
        }
        Event::MappingStart(anchor, tag) => {
            refuse_tag(tag.is_some());
            builder.open_map(anchor, line)?;
        }
        Event::SequenceEnd | Event::MappingEnd => builder.close(),
        Event::Alias(anchor) => builder.alias(anchor, line)?,
        Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => {}
    }
    Ok(())
}

fn syntax(text: &str, error: &ScanError) -> TextProblem {
    let (line, column) = (error.marker().line().max(1), error.marker().col());
    // The parser reports a tab on its line or on the next one.
    let tab = [line, line - 1].into_iter().find_map(|line| Some((line, tab_of(text, line)?)));
    if let Some((line, column)) = tab
        && (error.info().contains("tab") || !is_in_brackets(text, line))
    {
        let lines = text.lines().filter(|line| indentation(line).contains('\t')).count();
        let all = if lines > 1 { format!(" ({lines} lines begin with one)") } else { String::new() };
        let message = format!("a tab (U+0009) cannot indent YAML: use spaces{all}");
        return TextProblem { line: line as u32, column: Some(column), message };
    }
    let whole = text.lines().nth(line - 1).unwrap_or_default();
    if whole.trim_start().starts_with("```") {
        return TextProblem::on(line as u32, "this line is Markdown (```), not YAML: remove it");
    }
    let there = whole.chars().skip(column);
    let word: String = there.take_while(|c| !c.is_whitespace() && !",[]{}".contains(*c)).collect();
    if let Some(name) = word.strip_prefix('*').filter(|name| !name.is_empty()) {
        let name = clip(name);
        let message =
            format!("`*{name}` refers to nothing: no value before it in this document has `&{name}`");
        return TextProblem { line: line as u32, column: Some(column as u32 + 1), message };
    }
    TextProblem::on(line as u32, format!("not valid YAML: {}", error.info()))
}

fn indentation(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Returns the column of the first tab in a line's indentation. Lines and columns are counted from 1.
fn tab_of(text: &str, line: usize) -> Option<u32> {
    let line = text.lines().nth(line.checked_sub(1)?)?;
    indentation(line).chars().position(|c| c == '\t').map(|place| place as u32 + 1)
}

/// Returns whether the line begins inside brackets, where a tab is allowed.
fn is_in_brackets(text: &str, line: usize) -> bool {
    let before = characters::unquoted(text).take_while(|found| (found.line as usize) < line);
    let depth = before.fold(0i32, |depth, found| match found.character {
        '[' | '{' => depth + 1,
        ']' | '}' => depth - 1,
        _ => depth,
    });
    depth > 0
}
