//! Problems in a spec: where, what is wrong, what to write instead.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::allowance::EXCEEDED;
use crate::overrides::{self, Applied};

/// One problem of a file or a document.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Problem {
    /// The file given to [`crate::parse`], or one that a document names; empty for specs that were not read
    /// from a file. For the value of an [override](crate::Override) it is the option, such as `--set`.
    pub file: String,
    /// From 1; absent for specs that were not read from a file.
    pub line: Option<u32>,
    /// From 1, in characters; absent where a whole line or field is meant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<u32>,
    /// `kind/name`, once known: paths repeat between the documents of a file.
    pub document: String,
    /// `spec.nodes[1].count`, with `items[0].` before it in a list; empty for a whole document or file.
    pub path: String,
    /// What is wrong, and what to write instead.
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.file.is_empty() {
            write!(f, "{}", self.file)?;
            if let Some(line) = self.line {
                write!(f, ":{line}")?;
                if let Some(column) = self.column {
                    write!(f, ":{column}")?;
                }
            }
            f.write_str(": ")?;
        }
        if !self.document.is_empty() {
            write!(f, "{}: ", self.document)?;
        }
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)
    }
}

/// Every problem found, in the order of each file; never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize)]
#[serde(transparent)]
pub struct Problems(Vec<Problem>);

impl Problems {
    /// At most this many are listed; the rest is counted.
    pub const MAX: usize = 100;
    /// Where each character of a text can be a problem, the search ends after this many.
    pub(crate) const MOST_COUNTED: usize = 1_000;

    /// `found` must not be empty.
    pub(crate) fn of(mut found: Vec<Problem>) -> Self {
        // A document can name other files, which may have problems, too.
        found.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        found.dedup();
        // Once the allowance is spent, everything later is refused for the same reason.
        let mut is_said = false;
        found.retain(|problem| problem.message != EXCEEDED || !std::mem::replace(&mut is_said, true));
        if found.len() > Self::MAX {
            let left = found.len() - Self::MAX;
            found.truncate(Self::MAX);
            found.push(Problem {
                file: found[0].file.clone(),
                line: None,
                column: None,
                document: String::new(),
                path: String::new(),
                message: format!("{left} more problems are not listed"),
            });
        }
        Self(found)
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Problem> {
        self.0.iter()
    }
}

impl<'a> IntoIterator for &'a Problems {
    type Item = &'a Problem;
    type IntoIter = std::slice::Iter<'a, Problem>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, problem) in self.0.iter().enumerate() {
            if n > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{problem}")?;
        }
        Ok(())
    }
}

/// Where the fields of a document stand in its file. Two documents that differ only in it are equal.
#[derive(Clone, Default)]
pub struct Origin {
    file: Arc<str>,
    /// Prefix of each path, for a document in a list.
    within: Arc<str>,
    lines: Arc<BTreeMap<String, u32>>,
    /// The texts of the overrides that have reached the document.
    overrides: Arc<[Arc<str>]>,
}

impl Origin {
    pub(crate) fn new(file: &str, within: &str) -> Self {
        Self { file: file.into(), within: within.into(), ..Self::default() }
    }

    pub(crate) fn with(&self, lines: BTreeMap<String, u32>) -> Self {
        Self { lines: Arc::new(lines), ..self.clone() }
    }

    pub(crate) fn with_overrides(&self, overrides: &[Applied]) -> Self {
        Self { overrides: overrides.iter().map(|one| Arc::clone(&one.text)).collect(), ..self.clone() }
    }

    pub(crate) fn overrides(&self) -> &[Arc<str>] {
        &self.overrides
    }

    /// The path in the file, for a path in the document.
    pub(crate) fn path_in_file(&self, path: &str) -> String {
        match (&*self.within, path) {
            ("", path) => path.to_owned(),
            (within, "") => within.to_owned(),
            (within, path) => format!("{within}.{path}"),
        }
    }

    /// Empty for a document that was made by a program.
    pub fn file(&self) -> &str {
        &self.file
    }

    /// The line of a path, or of the nearest enclosing one: a missing field has no line. The line may stand for
    /// an option, so messages use [`Self::problem`] instead.
    pub fn line(&self, path: &str) -> Option<u32> {
        line_of(&self.lines, path)
    }

    /// Returns whether the document or an override names exactly this path.
    pub(crate) fn mentions(&self, path: &str) -> bool {
        self.lines.contains_key(path)
    }

    /// Describes a problem with the value at `path`, and names the source of that value: its file and line, or
    /// the option that set it. `document` is `kind/name`.
    pub fn problem(&self, document: &str, path: &str, message: impl Into<String>) -> Problem {
        self.problem_at(self.line(path), document, self.path_in_file(path), message.into())
    }

    pub(crate) fn problem_at(
        &self,
        line: Option<u32>,
        document: &str,
        path: String,
        message: String,
    ) -> Problem {
        let option = line.and_then(overrides::option_at);
        Problem {
            file: option.unwrap_or(self.file()).to_owned(),
            // Documents that were not read from text have line 0.
            line: line.filter(|line| *line > 0 && option.is_none()),
            column: None,
            document: document.to_owned(),
            path,
            message,
        }
    }
}

pub(crate) fn line_of(lines: &BTreeMap<String, u32>, path: &str) -> Option<u32> {
    let mut path = path;
    loop {
        if let Some(line) = lines.get(path) {
            return Some(*line);
        }
        match path.rfind(['.', '[']) {
            Some(end) => path = &path[..end],
            None if path.is_empty() => return None,
            None => path = "",
        }
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Origin({})", self.file)
    }
}

impl PartialEq for Origin {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Origin {}
