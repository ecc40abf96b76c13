//! Summarizes a suite for the terminal, and as Markdown for a pull request.

use std::collections::BTreeSet;

use super::{Entry, Suite, seconds, version};
use crate::table;
use crate::{about, markdown};

const COLUMNS: [&str; 5] = ["EXPERIMENT", "VERDICT", ">PASSED", ">TIME", "WHY"];
pub(super) const FIGURE_COLUMNS: [&str; 3] = ["EXPERIMENT", "FIGURE", "MEDIAN (RANGE)"];
/// The maximum length of a reason in a table. The run's own report has the full text.
const MAX_REASON: usize = 160;

impl Suite {
    /// Formats the summary for the terminal.
    pub fn summary(&self) -> String {
        let tally = self.tally();
        format!(
            "{}\n{}  {tally}\n",
            table::render(&COLUMNS, &self.rows()),
            tally.phase.as_str().to_uppercase()
        )
    }

    /// Formats the summary as Markdown. It has no links, because it is shown where the reports are not
    /// available.
    pub(super) fn markdown(&self) -> String {
        let tally = self.tally();
        let mut parts = vec![
            format!("### {}: {tally}\n", tally.phase.as_str().to_uppercase()),
            markdown::table(&COLUMNS, &self.rows()),
        ];
        parts.extend(
            self.warnings().into_iter().map(|text| format!("**Warning:** {}\n", markdown::escaped(text))),
        );
        let figures = self.figure_rows();
        if !figures.is_empty() {
            let table = markdown::table(&FIGURE_COLUMNS, &figures);
            parts.push(format!("<details><summary>Figures</summary>\n\n{table}\n</details>\n"));
        }
        parts.push(format!("{}, started {}\n", version(), about::instant(self.started_ms)));
        parts.join("\n")
    }

    /// Returns the distinct warnings of all runs.
    pub(super) fn warnings(&self) -> BTreeSet<&String> {
        self.entries.iter().flat_map(|entry| &entry.runs).flat_map(|run| &run.warnings).collect()
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let row = |entry: &Entry| {
            let tally = entry.tally();
            vec![
                entry.name.clone(),
                tally.ending().as_str().to_uppercase(),
                format!("{} of {}", tally.passed, tally.runs),
                seconds(entry.lasted_ms()),
                entry.reason().map_or_default(shortened),
            ]
        };
        self.entries.iter().map(row).collect()
    }

    pub(super) fn figure_rows(&self) -> Vec<Vec<String>> {
        let mut rows = Vec::new();
        for entry in &self.entries {
            for (figure, spread) in entry.spreads() {
                rows.push(vec![entry.name.clone(), figure.name, spread.text(figure.kind)]);
            }
        }
        rows
    }
}

/// Returns the beginning of a reason's first line.
fn shortened(reason: &str) -> String {
    let start: String = reason.chars().take_while(|c| *c != '\n').take(MAX_REASON).collect();
    if start.len() < reason.len() { start + " ..." } else { start }
}
