//! Splits a table into cells, in the formats that editors and spreadsheets save.

use csv::ReaderBuilder;

use super::MAX_ROWS;
use crate::units::number::with_dots;

/// Spreadsheets write semicolons where the comma is the decimal mark, and tabs into text that is copied.
pub(super) const SEPARATORS: [u8; 3] = *b",;\t";

/// The maximum number of lines that are read. Half of them leave room for titles and for lines without a
/// value.
const MAX_LINES: usize = 2 * MAX_ROWS;

pub(super) struct Sheet {
    pub separator: u8,
    /// The lines, except for empty ones and comments.
    pub lines: Vec<Line>,
}

pub(super) struct Line {
    pub number: u32,
    /// The trimmed cells, of which there is at least one.
    pub cells: Vec<String>,
}

impl Line {
    /// Returns a cell. An absent cell counts as empty, because some programs omit the trailing empty cells of
    /// a row.
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }
}

impl Sheet {
    pub fn read(text: &str, separator: u8) -> Result<Self, String> {
        // `csv` reports wrong line numbers after empty lines, and does not count lines that end with CR.
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let is_left_out = |line: &str| line.is_empty() || line.trim_start().starts_with('#');
        let rows = text.split('\n').map(|line| if is_left_out(line) { "\"\"" } else { line });
        let rows = rows.collect::<Vec<_>>().join("\n");
        let mut reader = ReaderBuilder::new();
        reader.has_headers(false).flexible(true).delimiter(separator);
        let mut lines = Vec::new();
        for record in reader.from_reader(rows.as_bytes()).records() {
            let record = record.map_err(|error| format!("cannot be read as a table: {error}"))?;
            // `csv` treats a quote that follows a space as part of the value.
            let cells: Vec<String> =
                record.iter().map(|cell| cell.trim().trim_matches('"').trim().to_owned()).collect();
            let is_comment = cells.first().is_some_and(|cell| cell.starts_with('#'));
            if !is_comment && cells.iter().any(|cell| !cell.is_empty()) {
                let number = record.position().map_or(1, |position| position.line() as u32);
                if lines.len() == MAX_LINES {
                    return Err(format!("has more than {MAX_ROWS} rows"));
                }
                lines.push(Line { number, cells });
            }
        }
        Ok(Self { separator, lines })
    }

    /// Infers the decimal mark from the table's numbers. Returns `None` if they do not reveal it, in which
    /// case a dot is the decimal mark, and an ambiguous comma is refused.
    pub fn decimal_mark<'c>(&self, numbers: &(impl Iterator<Item = &'c str> + Clone)) -> Option<char> {
        if !numbers.clone().any(|number| number.contains(',')) {
            return None;
        }
        let any_only_with = |mark, other| {
            let mut numbers = numbers.clone();
            numbers.any(|number| with_dots(number, mark).is_some() && with_dots(number, other).is_none())
        };
        match (any_only_with('.', ','), any_only_with(',', '.')) {
            (true, false) => Some('.'),
            (false, true) => Some(','),
            (false, false) if self.separator == b';' => Some(','),
            _ => None,
        }
    }
}

/// Rewrites the numbers in a cell with decimal dots, as the parsers of units expect.
pub(super) fn plain(cell: &str, mark: Option<char>) -> String {
    mark.and_then(|mark| with_dots(cell, mark)).unwrap_or_else(|| cell.to_owned())
}
