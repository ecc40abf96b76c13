//! Reads the links between regions from a table in a file. The table has one of two layouts:
//!
//! - A list names its columns in the first line.
//! - A grid has the regions' names in its first row and its first column.

mod grid;
mod list;
mod sheet;

use std::{collections::BTreeSet, time::Duration};

use crate::check::links;
use crate::links::{Links, MatrixRow};
use crate::tree::MAX_BYTES;
use crate::units::{clip, parse_bits, parse_duration, parse_milliseconds, parse_share};
use sheet::Sheet;

/// The maximum number of rows, which is enough for 100 regions.
pub(crate) const MAX_ROWS: usize = 10_000;

/// The column with the one-way latency, which needs a unit.
const LATENCY: &str = "latency";
/// The alternative column with the round-trip time, in milliseconds without a unit.
const ROUND_TRIP: &str = "rtt_ms";

/// Reads a table, and returns the rows that have no problem. `report` is called with each problem and its
/// line.
pub(crate) fn read(text: &str, report: &mut dyn FnMut(u32, String)) -> Vec<MatrixRow> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if text.len() > MAX_BYTES {
        report(1, format!("the file is larger than {} KiB", MAX_BYTES >> 10));
        return Vec::new();
    }
    let mut first = None;
    for separator in sheet::SEPARATORS {
        let mut sheet = match Sheet::read(text, separator) {
            Ok(sheet) => sheet,
            Err(problem) => {
                report(1, problem);
                return Vec::new();
            }
        };
        // Lines above the column names are a title.
        if let Some(head) = sheet.lines.iter().position(list::is_head) {
            sheet.lines.drain(..head);
            return list::read(&sheet, report);
        }
        if let Some(head) = grid::find_head(&sheet.lines) {
            sheet.lines.drain(..head);
            return grid::read(&sheet, report);
        }
        first = first.or_else(|| sheet.lines.into_iter().next());
    }
    match first {
        Some(line) => report(
            line.number,
            format!(
                "`{}` does not begin a table: the first line of a list names its columns, such as `from,to,rtt_ms`; a grid has \
                 the regions' names in its first row and column",
                clip(&line.cells.join(" "))
            ),
        ),
        None => report(1, "is empty: the first line names the columns, such as `from,to,rtt_ms`".to_owned()),
    }
    Vec::new()
}

/// Returns whether the cell means that there is no value.
fn is_absent(cell: &str) -> bool {
    matches!(cell, "" | "-" | "\u{2013}" | "\u{2014}" | "n/a" | "N/A")
}

/// Puts the value of a column into `links`.
fn read_value(column: &str, cell: &str, links: &mut Links) -> Result<(), String> {
    match column {
        ROUND_TRIP => links.latency = Some(half(parse_milliseconds(cell)?)),
        LATENCY => links.latency = Some(parse_duration(cell)?),
        "jitter" => links.jitter = Some(parse_duration(cell)?),
        "loss" => links.loss = Some(parse_share(cell)?),
        "rate" => links.rate = Some(parse_bits(cell)?),
        "duplicate" => links.duplicate = Some(parse_share(cell)?),
        "reorder" => links.reorder = Some(parse_share(cell)?),
        "corrupt" => links.corrupt = Some(parse_share(cell)?),
        other => return Err(format!("unknown column `{}`", clip(other))),
    }
    Ok(())
}

/// Adds the reverse of each row whose opposite direction is missing, because a round trip takes equally long
/// from both ends. A row that sets anything besides the time is not reversed.
fn add_reverse_rows(rows: &mut Vec<MatrixRow>) {
    let given: BTreeSet<(&str, &str)> = rows.iter().map(|row| (row.from.as_str(), row.to.as_str())).collect();
    let is_time_alone = |links: &Links| *links == Links { latency: links.latency, ..Links::default() };
    let alone = rows
        .iter()
        .filter(|row| is_time_alone(&row.links) && !given.contains(&(row.to.as_str(), row.from.as_str())));
    let back = |row: &MatrixRow| MatrixRow { from: row.to.clone(), to: row.from.clone(), links: row.links };
    let back: Vec<MatrixRow> = alone.map(back).collect();
    rows.extend(back);
}

/// Returns the problems of a row, each prefixed with its column. `time_column` is the name of the column that
/// gave the latency, either `latency` or `rtt_ms`.
fn problems(time_column: &str, links: &Links) -> Vec<String> {
    let describe = |(field, problem): (&str, String)| match field {
        LATENCY if time_column == ROUND_TRIP && links.latency.is_some() => {
            format!("{time_column}: the one-way latency (half of the round-trip time) {problem}")
        }
        LATENCY => format!("{time_column}: {problem}"),
        _ => format!("{field}: {problem}"),
    };
    links::row_problems(links).into_iter().map(describe).collect()
}

/// Returns the one-way latency, rounded down to whole microseconds. A round-trip time does not show which
/// direction is slower, so each direction gets half of it.
fn half(rtt: Duration) -> Duration {
    Duration::from_micros(rtt.as_micros() as u64 / 2)
}
