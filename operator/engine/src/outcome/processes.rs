//! The memory and the exits of each process during a run, for nodes with sidecars.

use netsplit_plan::experiment::{ExitCause, ExitEvent};
use serde::{Deserialize, Serialize};

use super::RunOutcome;
use crate::table;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessOutcome {
    pub name: String,
    /// The highest resident memory of the process and its descendants, or 0 if it was never measured.
    pub peak_memory_bytes: u64,
}

impl ProcessOutcome {
    pub const COLUMNS: [&str; 3] = ["PROCESS", ">PEAK MEMORY", "LAST EXIT"];
}

/// Formats an amount of memory for a table. 0 means that it is not known.
pub fn mebibytes(bytes: u64) -> String {
    if bytes == 0 { "-".to_owned() } else { format!("{} MiB", bytes.div_ceil(1 << 20)) }
}

impl RunOutcome {
    /// Returns the exits of the processes that outlasted their grace period, and got SIGKILL.
    pub fn forced_kills(&self) -> impl Iterator<Item = &ExitEvent> {
        self.exits.iter().filter(|event| event.exit.cause == ExitCause::GraceExpired)
    }

    /// Returns the rows below [`ProcessOutcome::COLUMNS`].
    pub fn process_rows(&self) -> Vec<Vec<String>> {
        let mut rows = Vec::new();
        for node in &self.nodes {
            for ProcessOutcome { name, peak_memory_bytes } in &node.processes {
                let mut exits =
                    self.exits.iter().filter(|event| event.node == node.name).map(|event| &event.exit);
                let last = exits.rfind(|exit| exit.process == *name && exit.child_of.is_none());
                let status = last.map_or_default(|exit| exit.status.to_string());
                rows.push(vec![format!("{}/{name}", node.name), mebibytes(*peak_memory_bytes), status]);
            }
        }
        rows
    }

    pub(super) fn process_table(&self) -> String {
        let rows = self.process_rows();
        if rows.is_empty() { String::new() } else { table::render(&ProcessOutcome::COLUMNS, &rows) + "\n" }
    }
}
