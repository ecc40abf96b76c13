//! Collects the problems of one document, with their lines.

use std::collections::{BTreeMap, BTreeSet};

use crate::allowance::Allowance;
use crate::files::Files;
use crate::overrides::Applied;
use crate::problem::{Origin, Problem, line_of};
use crate::secrets::originals::Originals;
use crate::tree::{Node, TextProblem};
use crate::units::clip;

pub(crate) struct Report {
    origin: Origin,
    /// The line of each path while the document is being read. Afterwards the lines move to `origin`.
    lines: BTreeMap<String, u32>,
    /// The paths whose values could not be read.
    unread: BTreeSet<String>,
    document: String,
    /// The problems found so far. Their paths are relative to the document until [`Self::take_problems`]
    /// makes them relative to the file.
    pub problems: Vec<Problem>,
    /// The work budget, which all documents of a file share.
    pub allowance: Allowance,
}

impl Report {
    /// Creates the report for a whole file that is being read.
    pub fn reading(file: &str) -> Self {
        Self::of(Origin::new(file), Allowance::of_a_file())
    }

    /// Creates the report for one document of this file. `within` is the document's path if it is in a list.
    pub fn of_document(&self, within: &str) -> Self {
        Self::of(self.origin.of_document(within), self.allowance.clone())
    }

    /// Creates the report for a document that was read earlier, or that a program has created.
    pub fn checking(origin: &Origin, kind: &str, name: &str) -> Self {
        let mut report = Self::of(origin.clone(), Allowance::of_a_file());
        report.set_document(kind, name);
        report
    }

    fn of(origin: Origin, allowance: Allowance) -> Self {
        Self {
            origin,
            lines: BTreeMap::new(),
            unread: BTreeSet::new(),
            document: String::new(),
            problems: Vec::new(),
            allowance,
        }
    }

    /// Names the document in the problems that follow.
    pub fn set_document(&mut self, kind: &str, name: &str) {
        self.document = if name.is_empty() { kind.to_owned() } else { format!("{kind}/{}", clip(name)) };
    }

    pub fn record_line(&mut self, path: &str, line: u32) {
        self.lines.entry(path.to_owned()).or_insert(line);
    }

    pub fn record_overrides(&mut self, overrides: &[Applied]) {
        self.origin = self.origin.with_overrides(overrides);
        for one in overrides {
            self.lines.extend(one.removed.iter().map(|path| (path.clone(), one.line)));
        }
    }

    /// Notes where the secrets of this file come from, for all of its documents.
    pub fn record_originals(&mut self, roots: &[Node], files: &Files) {
        let originals = Originals::of(roots, self.origin.file(), files, &self.allowance);
        self.origin = self.origin.with_originals(originals);
    }

    pub fn not_read(&mut self, path: &str) {
        self.unread.insert(path.to_owned());
    }

    /// Returns false if the value at this path is a placeholder, because it or an enclosing value could not
    /// be read.
    pub fn was_read(&self, path: &str) -> bool {
        let mut around = path.match_indices(['.', '[']).map(|(end, _)| &path[..end]).chain([path]);
        !around.any(|path| self.unread.contains(path))
    }

    /// Moves the recorded lines into the origin, where later problems look them up, and returns that origin.
    pub fn finish_reading(&mut self) -> Origin {
        let origin = self.origin.with(std::mem::take(&mut self.lines));
        self.origin = origin.clone();
        origin
    }

    pub fn document(&self) -> &str {
        &self.document
    }

    pub fn origin(&self) -> Origin {
        self.origin.clone()
    }

    pub fn line(&self, path: &str) -> Option<u32> {
        if self.lines.is_empty() { self.origin.line(path) } else { line_of(&self.lines, path) }
    }

    pub fn problem(&mut self, path: &str, message: impl Into<String>) {
        let line = self.line(path);
        self.at(line, path, message);
    }

    /// Reports a problem in another file, which the document names.
    pub fn problem_in_file(&mut self, file: &str, line: u32, path: &str, message: impl Into<String>) {
        self.at(Some(line), path, message);
        if let Some(problem) = self.problems.last_mut() {
            file.clone_into(&mut problem.file);
        }
    }

    /// Reports problems of the text itself.
    pub fn text(&mut self, problems: Vec<TextProblem>) {
        for TextProblem { line, column, message } in problems {
            self.at(Some(line), "", message);
            if let Some(problem) = self.problems.last_mut() {
                problem.column = column;
            }
        }
    }

    /// Removes and returns all problems, with their paths made relative to the file.
    pub fn take_problems(&mut self) -> Vec<Problem> {
        let mut problems = std::mem::take(&mut self.problems);
        for problem in &mut problems {
            problem.path = self.origin.path_in_file(&problem.path);
        }
        problems
    }

    pub fn at(&mut self, line: Option<u32>, path: &str, message: impl Into<String>) {
        self.problems.push(self.origin.problem_at(line, &self.document, path.to_owned(), message.into()));
    }
}
