//! Reads a list, which has a header line and then a row for each direction between two regions.

use std::collections::BTreeMap;

use super::sheet::{Line, Sheet, plain};
use super::{LATENCY, MAX_ROWS, ROUND_TRIP, add_reverse_rows, is_absent, problems, read_value};
use crate::check::region_name;
use crate::form::names_of;
use crate::links::MatrixRow;
use crate::problem::Problems;
use crate::suggest;
use crate::units::clip;

const ENDS: [&str; 2] = ["from", "to"];

fn known() -> Vec<&'static str> {
    ENDS.into_iter().chain([ROUND_TRIP]).chain(names_of::<crate::Links>()).collect()
}

/// Normalizes a column's name, so that `RTT (ms)` and `Rtt Ms` both become `rtt_ms`.
pub(super) fn column(cell: &str) -> String {
    let words = cell.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("_").to_lowercase()
}

/// Returns whether a line is the header. At least two cells must be known columns, because a title may
/// contain one such name.
pub(super) fn is_head(line: &Line) -> bool {
    let known = known();
    line.cells.iter().filter(|cell| known.contains(&column(cell).as_str())).count() > 1
}

/// Reads the rows of a list. `sheet` must begin with the header line.
pub(super) fn read(sheet: &Sheet, report: &mut dyn FnMut(u32, String)) -> Vec<MatrixRow> {
    let Some((head, lines)) = sheet.lines.split_first() else { return Vec::new() };
    let columns: Vec<String> = head.cells.iter().map(|cell| column(cell)).collect();
    let wrong = wrong_columns(head, &columns);
    if !wrong.is_empty() {
        for problem in wrong {
            report(head.number, problem);
        }
        return Vec::new();
    }
    if lines.is_empty() {
        report(head.number, "has no rows below the names of its columns".to_owned());
    }
    let is_value = |column: &&String| !ENDS.contains(&column.as_str());
    let values = lines.iter().flat_map(|line| {
        let cells = line.cells.iter().zip(&columns);
        cells.filter(|(_, column)| is_value(column)).map(|(cell, _)| cell.as_str())
    });
    let mark = sheet.decimal_mark(&values);
    let named: Vec<usize> = (0..columns.len()).filter(|n| !columns[*n].is_empty()).collect();
    let mut rows = Vec::new();
    let mut seen: BTreeMap<(String, String), u32> = BTreeMap::new();
    for line in lines {
        if rows.len() == MAX_ROWS {
            report(line.number, format!("has more than {MAX_ROWS} rows"));
            break;
        }
        let mut report = |problem| report(line.number, problem);
        let Some(row) = read_row(&columns, &named, line, (sheet.separator, mark), &mut report) else {
            continue;
        };
        if let Some(first) = seen.insert((row.from.clone(), row.to.clone()), line.number) {
            report(format!(
                "the row from `{}` to `{}` is given twice (first on line {first})",
                row.from, row.to
            ));
        }
        rows.push(row);
    }
    if columns.iter().any(|column| column == ROUND_TRIP) {
        add_reverse_rows(&mut rows);
    }
    rows
}

/// Returns the problems of the column names. Unnamed columns are allowed, because spreadsheets append empty
/// ones.
fn wrong_columns(head: &Line, columns: &[String]) -> Vec<String> {
    let known = known();
    let count = |name: &str| columns.iter().filter(|column| *column == name).count();
    let unknown = head
        .cells
        .iter()
        .zip(columns)
        .filter(|(_, column)| !column.is_empty() && !known.contains(&column.as_str()));
    let mut problems: Vec<String> = unknown
        .take(Problems::MOST_COUNTED)
        .map(|(cell, _)| suggest::unknown("column", cell, &known))
        .collect();
    let twice = known.iter().filter(|name| count(name) > 1);
    problems.extend(twice.map(|name| format!("column `{name}` is given twice")));
    if problems.is_empty() {
        let missing = ENDS.into_iter().filter(|name| count(name) == 0);
        problems.extend(
            missing.map(|name| format!("column `{name}` is missing: each row needs `from` and `to`")),
        );
        if count(LATENCY) == count(ROUND_TRIP) {
            problems.push(
                "must have one of the columns `latency` (one way, such as `20ms`) and `rtt_ms` (round trip, in \
                 milliseconds)"
                    .to_owned(),
            );
        }
    }
    problems
}

/// Reads one row, or reports its problems and returns `None`. `named` lists the indices of the columns that
/// have a name.
fn read_row(
    columns: &[String],
    named: &[usize],
    line: &Line,
    (separator, mark): (u8, Option<char>),
    report: &mut dyn FnMut(String),
) -> Option<MatrixRow> {
    let filled = line.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
    if filled > columns.len() {
        let hint = if separator == b',' { ": a decimal comma needs quotes around its number" } else { "" };
        report(format!("has {filled} values, but there are {} columns{hint}", columns.len()));
        return None;
    }
    let mut row = MatrixRow::default();
    let mut is_whole = true;
    // Beyond the end of the line only named columns matter: there may be very many others.
    for n in (0..filled).chain(named.iter().copied().filter(|n| *n >= filled)) {
        let column = &columns[n];
        let cell = line.cell(n);
        let read = match column.as_str() {
            "from" => region_name(cell).map(|()| cell.clone_into(&mut row.from)),
            "to" => region_name(cell).map(|()| cell.clone_into(&mut row.to)),
            _ if is_absent(cell) => Ok(()),
            "" => Err(format!("`{}` is in column {}, which has no name", clip(cell), n + 1)),
            _ => read_value(column, &plain(cell, mark), &mut row.links),
        };
        if let Err(problem) = read {
            report(if column.is_empty() { problem } else { format!("{column}: {problem}") });
            is_whole = false;
        }
    }
    if !is_whole {
        return None;
    }
    let time = if named.iter().any(|n| columns[*n] == LATENCY) { LATENCY } else { ROUND_TRIP };
    let problems = problems(time, &row.links);
    let is_right = problems.is_empty();
    problems.into_iter().for_each(report);
    is_right.then_some(row)
}
