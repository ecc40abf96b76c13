//! The two files through which a backend and a node's launcher communicate. One lists the suspensions of
//! single processes, and the other the states of all processes. Each is replaced atomically.
//!
//! The format of the states must not change. The operator also reads it from the pods of an earlier release, and a
//! node with sidecars is not ready without it.

use std::{fs, io, path::Path, time::SystemTime};

use serde::{Deserialize, Serialize};

use crate::{
    ProcessFault,
    files::{read, read_bytes, replace},
};

/// The environment variable that gives a launcher the folder with these files.
pub const FOLDER_VARIABLE: &str = "NETSPLIT_PROCESSES";
const SUSPENSIONS: &str = "suspensions.json";
const STATES: &str = "processes";
const ESCAPES: [(&str, &str); 4] = [("%", "%25"), (" ", "%20"), ("\n", "%0A"), ("\r", "%0D")];

/// The suspension of one process by a fault. The launcher ends it when its lease has expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspension {
    pub process: String,
    /// The fault, which is `Paused`, `Ended` or `Killed`.
    pub fault: ProcessFault,
    pub until: SystemTime,
}

/// One process as its launcher has last seen it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact about the process")]
pub struct Process {
    pub name: String,
    pub runs: bool,
    /// Whether the kernel reports the process as stopped.
    pub is_stopped: bool,
    pub suspension: Option<ProcessFault>,
    /// Whether the lease has expired while the suspension was still requested.
    pub has_lapsed: bool,
    pub restarts: u32,
    /// The id of the latest process, even after it has exited.
    pub pid: Option<u32>,
    /// Whether the process has yet to listen on its port.
    pub is_starting: bool,
    /// The resident memory of the process and its descendants, or 0 if it is not known.
    pub resident_bytes: u64,
    pub started: Started,
}

/// What the latest process was started with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Started {
    /// The id of the process's own upgrade, or 0 if it has none.
    pub upgrade: u64,
    pub program: String,
    /// The variables and arguments that its own upgrade has added.
    pub options: String,
}

pub fn write_suspensions(folder: &Path, suspensions: &[Suspension]) -> io::Result<()> {
    replace(folder, SUSPENSIONS, &serde_json::to_string(suspensions)?)
}

/// A missing or malformed file suspends nothing, so that it cannot end the node. The fault is then not proven.
pub fn read_suspensions(folder: &Path) -> io::Result<Vec<Suspension>> {
    Ok(serde_json::from_slice(&read_bytes(folder, SUSPENSIONS)?).unwrap_or_default())
}

/// Writes the states of the processes. The first line is the launcher's process id, because the file outlives
/// the launcher.
pub fn write_states(folder: &Path, processes: &[Process]) -> io::Result<()> {
    let line = |process: &Process| {
        let Process { name, runs, is_stopped, has_lapsed, restarts, is_starting, resident_bytes, .. } =
            process;
        let suspension = process.suspension.map_or_else(|| "none".to_owned(), ProcessFault::word);
        let pid = process.pid.unwrap_or_default();
        let Started { upgrade, program, options } = &process.started;
        format!(
            "{name} {runs} {is_stopped} {suspension} {has_lapsed} {restarts} {pid} {is_starting} {resident_bytes} \
             {upgrade} {} {}\n",
            escape(program),
            escape(options)
        )
    };
    let lines: String = processes.iter().map(line).collect();
    fs::create_dir_all(folder)?;
    replace(folder, STATES, &format!("{}\n{lines}", std::process::id()))
}

/// Clears the states. Call this before starting a launcher that may get the process id of an earlier one.
pub fn clear_states(folder: &Path) -> io::Result<()> {
    replace(folder, STATES, "")
}

/// Returns the text for [`decode_states`]. It is empty before the launcher's first report.
pub fn read_states(folder: &Path) -> io::Result<String> {
    read(folder, STATES)
}

/// Parses the states. The result is empty unless the launcher with this process id has written them.
pub fn decode_states(text: &str, launcher: Option<u32>) -> Vec<Process> {
    let mut lines = text.lines();
    if launcher.is_none() || lines.next().and_then(|pid| pid.parse().ok()) != launcher {
        return Vec::new();
    }
    let process = |line: &str| {
        let mut fields = line.split(' ');
        let mut next = || fields.next();
        Some(Process {
            name: next()?.to_owned(),
            runs: next()?.parse().ok()?,
            is_stopped: next()?.parse().ok()?,
            suspension: ProcessFault::from_word(next()?),
            has_lapsed: next()?.parse().ok()?,
            restarts: next()?.parse().ok()?,
            pid: next()?.parse::<u32>().ok().filter(|pid| *pid > 0),
            is_starting: next()?.parse().ok()?,
            resident_bytes: next()?.parse().ok()?,
            started: Started {
                upgrade: next()?.parse().ok()?,
                program: unescape(next()?),
                options: unescape(next()?),
            },
        })
    };
    lines.filter_map(process).collect()
}

/// Turns a text into one field of a line.
fn escape(text: &str) -> String {
    ESCAPES.iter().fold(text.to_owned(), |text, (plain, escaped)| text.replace(plain, escaped))
}

fn unescape(field: &str) -> String {
    ESCAPES.iter().rfold(field.to_owned(), |text, (plain, escaped)| text.replace(escaped, plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_read_as_they_were_written() {
        let pieces = ["", " ", "%", "20", "25", "\n", "\r", "é"];
        let process = |n: usize| {
            let text = [n, n / 8, n / 64].map(|place| pieces[place % 8]).concat();
            let started = Started { upgrade: u64::MAX, program: text.clone(), options: text };
            Process {
                name: "app".to_owned(),
                is_starting: n < 9,
                resident_bytes: n as u64,
                started,
                ..Process::default()
            }
        };
        let all: Vec<Process> = (0..512).map(process).collect();
        let folder = tempfile::tempdir().unwrap();
        write_states(folder.path(), &all).unwrap();
        assert_eq!(decode_states(&read_states(folder.path()).unwrap(), Some(std::process::id())), all);
    }
}
