//! The part of a run's summary that lists what power losses have taken back.

use super::RunOutcome;
use crate::table;

/// The maximum number of lost changes in a summary. The JSON and the report have more.
const MAX_ROWS: usize = 12;

impl RunOutcome {
    /// Returns a table of lost changes that begins with the latest power loss, or nothing if there are none.
    pub(super) fn lost_files(&self) -> String {
        let mut all = self.power_losses.iter().rev().flat_map(|loss| {
            loss.lost.iter().map(|file| vec![loss.fault.clone(), loss.node.clone(), file.to_string()])
        });
        let rows: Vec<Vec<String>> = all.by_ref().take(MAX_ROWS).collect();
        if rows.is_empty() {
            return String::new();
        }
        let more = if all.next().is_some() { "`--json` and `--report` list more files\n" } else { "" };
        table::render(&["POWER LOSS", "NODE", "LOST"], &rows) + more + "\n"
    }
}
