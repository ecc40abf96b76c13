//! Reads one expectation: a word, or a map with one of them.

use super::{Fields, fields};
use crate::expectation::Expectation;
use crate::form::{Form, HasForm, Kind, Kinds};
use crate::report::Report;
use crate::tree::{Node, Value};

/// The example for expectations that only need a time limit.
const TIME: &str = "{within: 5s}";

impl HasForm for Expectation {
    fn form() -> Form<Self> {
        Form::new(read, Self::schema).or(|| Self::Agreement {})
    }
}

fn read(report: &mut Report, node: &Node, path: &str) -> Option<Expectation> {
    // `- agreement` reads as `- agreement: {}`.
    if let Value::Scalar { text, .. } = &node.value
        && let Some(kind) = Expectation::KINDS.iter().find(|kind| kind.word == text)
    {
        let word = kind.word;
        let Some(example) = kind.example else { return without_fields(report, kind, node, path) };
        let what = if example == TIME { "a time" } else { missing(kind) };
        report.problem(path, format!("`{word}` needs {what}: write `{word}: {example}`"));
        return None;
    }
    let outer = fields(report, node, path, &Expectation::words())?;
    let is_given = |kind: &&Kind<Expectation>| outer.entries.iter().any(|entry| entry.key == kind.word);
    let given: Vec<_> = Expectation::KINDS.iter().filter(is_given).collect();
    let [kind] = given[..] else {
        if !given.is_empty() {
            report.problem(path, "has several expectations: write a list entry for each");
        } else if outer.entries.is_empty() {
            report.problem(path, "is empty: write for example `agreement: {}`");
        }
        return None;
    };
    let path = outer.path(kind.word);
    match (outer.get(kind.word), kind.example) {
        (None, Some(example)) if example != TIME => {
            report.problem(&path, format!("needs {}: write for example `{example}`", missing(kind)));
            None
        }
        (None, _) => without_fields(report, kind, node, &path),
        (Some(inner), _)
            if kind.known().is_empty() && !matches!(&inner.value, Value::Map(all) if all.is_empty()) =>
        {
            report.at(Some(inner.line), &path, format!("takes no fields: write `{}: {{}}`", kind.word));
            None
        }
        (Some(inner), _) => kind.read(report, inner, &path),
    }
}

fn missing(kind: &Kind<Expectation>) -> &'static str {
    if kind.word == "check" { "a name" } else { "a limit" }
}

fn without_fields(
    report: &mut Report,
    kind: &Kind<Expectation>,
    at: &Node,
    path: &str,
) -> Option<Expectation> {
    kind.read(report, &Node { line: at.line, value: Value::Map(Vec::new()) }, path)
}

pub(crate) fn forks_have_limit(report: &mut Report, forks: &Fields<'_>) {
    if forks.get("stale").is_none() {
        forks.need(report, "deepest", "deepest: 2");
    }
}

pub(crate) fn latency_has_limit(report: &mut Report, latency: &Fields<'_>) {
    if ["p50", "p90", "p99"].iter().all(|limit| latency.get(limit).is_none()) {
        report.problem(&latency.path, "has no limit: write for example `p99: 500ms`");
    }
}
