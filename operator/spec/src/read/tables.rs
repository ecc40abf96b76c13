//! The tables in the files that a text names. Each is read once, however many testnets name it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::files::{Files, NamedFile};
use crate::problem::Problems;
use crate::report::Report;
use crate::table::Table;
use crate::units::clip;

/// The costs of reading a table, in steps of the [allowance](crate::allowance).
const STEPS_OF_A_BYTE: usize = 3;
const STEPS_OF_A_CELL: usize = 15;
const STEPS_OF_A_ROW: usize = 150;

pub(crate) struct Tables<'f> {
    files: &'f Files,
    /// The tables that have been read. An entry is `None` if the table has problems, which were reported.
    read: RefCell<BTreeMap<String, Option<Rc<Table>>>>,
}

impl<'f> Tables<'f> {
    pub fn of(files: &'f Files) -> Self {
        Self { files, read: RefCell::default() }
    }

    /// Returns the table with this name, if it was read without a problem.
    pub fn get(&self, name: &str) -> Option<Rc<Table>> {
        self.read.borrow().get(name).cloned().flatten()
    }

    /// Returns the contents of a file that is not a table, or the reason why it could not be read.
    pub fn text(&self, name: &str) -> Result<&'f str, &'f str> {
        self.files.get(name).ok_or("it was not loaded")?.text.as_deref().map_err(String::as_str)
    }

    /// Reads the table that the field at `path` names, and reports its problems.
    pub fn read(&self, report: &mut Report, line: u32, path: &str, name: &str) {
        if self.read.borrow().contains_key(name) {
            return;
        }
        let table = match self.files.get(name) {
            Some(NamedFile { path: file, text: Ok(text) }) => parse(report, path, file, text),
            Some(NamedFile { text: Err(why), .. }) => Err(why.clone()),
            None => Err("it was not loaded".to_owned()),
        };
        match table {
            Ok(table) => drop(self.read.borrow_mut().insert(name.to_owned(), table.map(Rc::new))),
            Err(why) if why == crate::allowance::EXCEEDED => report.at(Some(line), path, why),
            Err(why) => report.at(Some(line), path, format!("cannot read `{}`: {why}", clip(name))),
        }
    }
}

/// Parses a table. Returns `None` if it has problems, which have been reported.
fn parse(report: &mut Report, path: &str, file: &str, text: &str) -> Result<Option<Table>, String> {
    let cells = text.bytes().filter(|byte| b",;\t\r\n".contains(byte)).count();
    report.allowance.spend(STEPS_OF_A_BYTE * text.len() + STEPS_OF_A_CELL * cells)?;
    let mut problems = 0;
    let rows = super::matrix::read(text, &mut |line, problem| {
        problems += 1;
        if problems <= Problems::MOST_COUNTED {
            report.problem_in_file(file, line, path, problem);
        }
    });
    report.allowance.spend(STEPS_OF_A_ROW * (rows.len() + problems))?;
    Ok((problems == 0).then(|| Table::of(rows)))
}
