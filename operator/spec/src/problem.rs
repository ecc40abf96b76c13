//! Problems in a spec. Each says where it is, what is wrong, and what to write instead.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::allowance::EXCEEDED;
use crate::overrides::{self, Applied};
use crate::secrets::originals::Originals;

/// One problem of a file or a document.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Problem {
    /// The file that was passed to [`crate::parse()`], or a file that a document refers to. It is empty for
    /// specs that were not read from a file. For the value of an [override](crate::Override), it is the
    /// option, such as `--set`.
    pub file: String,
    /// The line, counted from 1. It is absent for specs that were not read from a file.
    pub line: Option<u32>,
    /// The column in characters, counted from 1. It is absent if the problem concerns a whole line or field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<u32>,
    /// The document as `kind/name`, once that is known. A path alone would be ambiguous in a file with
    /// several documents.
    pub document: String,
    /// The path of the field, such as `spec.nodes[1].count`. In a list of documents, it has a prefix such as
    /// `items[0].`. It is empty if the problem concerns a whole document or file.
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

/// All problems that were found, sorted by file and line. The list is never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize)]
#[serde(transparent)]
pub struct Problems(Vec<Problem>);

impl Problems {
    /// The maximum number of problems that are listed. Any others are only counted.
    pub const MAX: usize = 100;
    /// The number of problems after which a search stops, in places where every character could be a problem.
    pub(crate) const MOST_COUNTED: usize = 1_000;

    /// Sorts the problems, removes duplicates, and truncates the list. `found` must not be empty.
    pub(crate) fn of(mut found: Vec<Problem>) -> Self {
        // A document can name other files, which may have problems, too.
        found.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        found.dedup();
        // Once the allowance is spent, everything later is refused for the same reason.
        let mut is_reported = false;
        found.retain(|problem| problem.message != EXCEEDED || !std::mem::replace(&mut is_reported, true));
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

/// The positions of a document's fields in its file. All origins compare as equal, so two documents that
/// differ only in their origin are equal.
#[derive(Clone, Default)]
pub struct Origin {
    file: Arc<str>,
    /// The prefix of every path, if the document is an item of a list.
    within: Arc<str>,
    lines: Arc<BTreeMap<String, u32>>,
    /// The texts of the overrides that were applied to the document.
    overrides: Arc<[Arc<str>]>,
    /// The places of the values that may be secret, in the whole file.
    originals: Arc<Originals>,
}

impl Origin {
    pub(crate) fn new(file: &str) -> Self {
        Self { file: file.into(), ..Self::default() }
    }

    /// Returns the origin of one document of this file. `within` is its path if it is in a list.
    pub(crate) fn of_document(&self, within: &str) -> Self {
        Self { within: within.into(), originals: Arc::clone(&self.originals), ..Self::new(&self.file) }
    }

    pub(crate) fn with_originals(&self, originals: Originals) -> Self {
        Self { originals: Arc::new(originals), ..self.clone() }
    }

    pub(crate) fn originals(&self) -> &Originals {
        &self.originals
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

    /// Converts a path in the document to a path in the file.
    pub(crate) fn path_in_file(&self, path: &str) -> String {
        match (&*self.within, path) {
            ("", path) => path.to_owned(),
            (within, "") => within.to_owned(),
            (within, path) => format!("{within}.{path}"),
        }
    }

    /// Returns the name of the file, which is empty for a document that a program has created.
    pub fn file(&self) -> &str {
        &self.file
    }

    /// Returns the line of a path. If the field is missing, it returns the line of the nearest enclosing
    /// path. The result may be a pseudo-line that stands for an option, so messages should use
    /// [`Self::problem`] instead.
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
