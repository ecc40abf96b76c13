//! Reads the path of an override.

use crate::units::clip;

/// The maximum number of steps in a path, which is more than any field needs. It limits the depth of a tree
/// with overrides.
const MAX_STEPS: usize = 24;
const EXAMPLE: &str = "write for example `spec.links.latency=83ms` or `spec.faults[0].for=10s`";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Field(String),
    Items(Items),
}

/// The items of a list that a step selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Items {
    At(usize),
    Named(String),
    All,
}

/// The two parts of `PATH=VALUE`.
pub(super) struct Assignment<'a> {
    pub steps: Vec<Step>,
    pub value: &'a str,
}

pub(super) fn read(text: &str) -> Result<Assignment<'_>, String> {
    let mut rest = text;
    let mut steps = vec![field(&mut rest)?];
    while steps.len() <= MAX_STEPS {
        if let Some(value) = rest.strip_prefix('=') {
            return Ok(Assignment { steps, value });
        } else if let Some(after) = rest.strip_prefix('.') {
            rest = after;
            steps.push(field(&mut rest)?);
        } else if let Some(after) = rest.strip_prefix('[') {
            rest = after;
            steps.push(items(&mut rest)?);
        } else if rest.is_empty() {
            return Err(format!("the path has no value: {EXAMPLE}"));
        } else {
            return Err(format!("expected `.`, `[` or `=` before `{}`: {EXAMPLE}", clip(rest)));
        }
    }
    Err(format!("the path has more than {MAX_STEPS} parts: {EXAMPLE}"))
}

fn field(rest: &mut &str) -> Result<Step, String> {
    let name = if let Some(quoted) = rest.strip_prefix('"') {
        *rest = quoted;
        up_to(rest, '"')?
    } else {
        let (name, after) = rest.split_at(rest.find(['.', '[', '=']).unwrap_or(rest.len()));
        *rest = after;
        name
    };
    if name.is_empty() {
        return Err(format!("a field of the path has no name: {EXAMPLE}"));
    }
    Ok(Step::Field(name.to_owned()))
}

fn items(rest: &mut &str) -> Result<Step, String> {
    Ok(Step::Items(match up_to(rest, ']')? {
        "" => return Err("`[]` names no item: write an index from 0, a name, or `[*]` for all".to_owned()),
        "*" => Items::All,
        word => word.parse().map_or_else(|_| Items::Named(word.to_owned()), Items::At),
    }))
}

/// Returns the text before `end`, and advances `rest` past `end`.
fn up_to<'a>(rest: &mut &'a str, end: char) -> Result<&'a str, String> {
    let (within, after) = rest.split_once(end).ok_or_else(|| format!("the path needs a closing `{end}`"))?;
    *rest = after;
    Ok(within)
}

/// Formats a path as a user writes it.
pub(crate) fn written(steps: &[Step]) -> String {
    let step = |step: &Step| match step {
        Step::Field(name) if name.contains(['.', '[', '=']) => format!(".\"{name}\""),
        Step::Field(name) => format!(".{name}"),
        Step::Items(Items::At(place)) => format!("[{place}]"),
        Step::Items(Items::Named(name)) => format!("[{name}]"),
        Step::Items(Items::All) => "[*]".to_owned(),
    };
    steps.iter().map(step).collect::<String>().trim_start_matches('.').to_owned()
}
