//! The part of `netsplit status` that shows the processes of nodes with sidecars.

use netsplit_proto::control::{Node, Process, ProcessState};
use netsplit_report::{mebibytes, table};
use serde_json::{Value, json};

/// Returns a table of the processes whose state is known, or an empty string if there are none.
pub(super) fn table(nodes: &[Node]) -> String {
    let mut rows = Vec::new();
    for node in nodes {
        for process in node.processes.iter().filter(|process| process.state() != ProcessState::Unknown) {
            rows.push(vec![
                format!("{}/{}", node.name, process.name),
                process.state().to_string(),
                process.restarts.to_string(),
                mebibytes(process.memory_bytes),
                process.last_exit.clone(),
            ]);
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    format!("\n{}", table::render(&["PROCESS", "STATE", ">RESTARTS", ">MEMORY", "LAST EXIT"], &rows))
}

/// Returns a process as JSON. Scripts rely on the keys, so do not rename them.
pub(super) fn json(process: &Process) -> Value {
    let is_known = process.state() != ProcessState::Unknown;
    json!({
        "name": process.name,
        "state": is_known.then(|| process.state().to_string()),
        "restarts": is_known.then_some(process.restarts),
        "memoryBytes": (process.memory_bytes > 0).then_some(process.memory_bytes),
        "lastExit": (!process.last_exit.is_empty()).then_some(&process.last_exit),
        "version": process.version, "program": process.program, "image": process.image, "digest": process.digest,
        "overlay": process.overlay,
    })
}
