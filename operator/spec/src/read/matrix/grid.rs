//! Reads a grid, which has a row and a column for each region. Each cell describes the link from the row's
//! region to the column's.

use std::collections::{BTreeMap, BTreeSet};

use super::sheet::{Line, Sheet, plain};
use super::{LATENCY, MAX_ROWS, ROUND_TRIP, add_reverse_rows, is_absent, list, problems, read_value};
use crate::check::region_name;
use crate::links::{Links, MatrixRow};
use crate::units::{clip, parse_duration, parse_milliseconds};

/// Returns the index of the header line. At least one of its names must also be the name of a later row. It
/// must not contain numbers, unless they are names of rows, so that a list without a header is not confused
/// with a grid.
pub(super) fn find_head(lines: &[Line]) -> Option<usize> {
    let rows = lines.iter().enumerate().map(|(n, line)| (line.cell(0).to_lowercase(), n));
    let last_row: BTreeMap<String, usize> = rows.collect();
    (0..lines.len()).find(|n| {
        let names: Vec<&String> = lines[*n].cells.iter().skip(1).filter(|name| !name.is_empty()).collect();
        let has_row = |name: &&String| last_row.get(&name.to_lowercase()).is_some_and(|row| row > n);
        names.iter().any(has_row)
            && names.iter().all(|name| has_row(name) || parse_milliseconds(name).is_err())
    })
}

/// Reads the rows of a grid. `sheet` must begin with the header line.
pub(super) fn read(sheet: &Sheet, report: &mut dyn FnMut(u32, String)) -> Vec<MatrixRow> {
    let Some((head, lines)) = sheet.lines.split_first() else { return Vec::new() };
    // Most measurements are round trips. `latency` in the first cell means one direction.
    let time = if list::column(head.cell(0)) == LATENCY { LATENCY } else { ROUND_TRIP };
    let figures = lines.iter().flat_map(|line| line.cells.iter().skip(1).map(String::as_str));
    let has_no_unit = |cell: &str| parse_duration(cell).is_err() && parse_milliseconds(cell).is_ok();
    if time == LATENCY && figures.clone().any(has_no_unit) {
        let why = "the first cell says `latency`, so values need a unit, such as `34ms`: write `rtt_ms` there if they are \
                   round trips in milliseconds";
        report(head.number, why.to_owned());
        return Vec::new();
    }
    let mark = sheet.decimal_mark(&figures);
    let columns = columns(head, lines, report);
    let mut rows: Vec<MatrixRow> = Vec::new();
    let mut seen: BTreeMap<&str, u32> = BTreeMap::new();
    for line in lines {
        let from = line.cell(0);
        if line.cells.iter().skip(1).all(|cell| is_absent(cell)) {
            continue;
        }
        if let Err(problem) = region_name(from) {
            report(line.number, format!("first column: {problem}"));
            continue;
        }
        if let Some(first) = seen.insert(from, line.number) {
            report(line.number, format!("the row of `{from}` is given twice (first on line {first})"));
            continue;
        }
        for (n, cell) in line.cells.iter().enumerate().skip(1).filter(|(_, cell)| !is_absent(cell)) {
            let Some(to) = columns.get(&n) else {
                report(line.number, format!("`{}` is in column {}, which has no name", clip(cell), n + 1));
                continue;
            };
            if rows.len() == MAX_ROWS {
                report(line.number, format!("has more than {MAX_ROWS} values"));
                return rows;
            }
            match read_figure(time, &plain(cell, mark)) {
                Ok(links) => rows.push(MatrixRow { from: from.to_owned(), to: to.clone(), links }),
                Err(problem) => report(line.number, format!("from `{from}` to `{to}`: {problem}")),
            }
        }
    }
    if time == ROUND_TRIP {
        add_reverse_rows(&mut rows);
    }
    rows
}

fn read_figure(time: &str, cell: &str) -> Result<Links, String> {
    let mut links = Links::default();
    read_value(time, cell, &mut links)?;
    // A cell sets one field, so it has at most one problem.
    problems(time, &links).into_iter().next().map_or(Ok(links), Err)
}

/// Returns the region of each column. It is spelled as in the rows, because some programs capitalize column
/// names.
fn columns(head: &Line, lines: &[Line], report: &mut dyn FnMut(u32, String)) -> BTreeMap<usize, String> {
    let rows: BTreeMap<String, &str> =
        lines.iter().map(|line| (line.cell(0).to_lowercase(), line.cell(0))).collect();
    let mut columns = BTreeMap::new();
    let mut seen = BTreeSet::new();
    // Some programs leave out the first cell, which names no region.
    let is_short = rows.contains_key(&head.cell(0).to_lowercase()) && !head.cell(0).is_empty();
    let names = head.cells.iter().skip(usize::from(!is_short));
    for (n, name) in (1..).zip(names).filter(|(_, name)| !name.is_empty()) {
        let name = rows.get(&name.to_lowercase()).copied().unwrap_or(name);
        if let Err(problem) = region_name(name) {
            report(head.number, format!("column {}: {problem}", n + 1));
        } else if !seen.insert(name) {
            report(head.number, format!("column `{name}` is given twice"));
        }
        // `clip` leaves a valid name unchanged, and shortens a long one, which is copied for each value of
        // the column.
        columns.insert(n, clip(name));
    }
    columns
}
