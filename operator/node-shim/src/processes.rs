//! The two files through which a backend and a node's launcher communicate. One lists the suspensions of
//! single processes, and the other the states of all processes. Each file has one line per process, and is
//! replaced atomically.

use std::{
    fs,
    io::{self, ErrorKind, Read as _, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
    time::{Duration, SystemTime},
};

use nix::fcntl::OFlag;

use crate::ProcessFault;

/// The environment variable that gives a launcher the folder with these files.
pub const FOLDER_VARIABLE: &str = "NETSPLIT_PROCESSES";
const SUSPENSIONS: &str = "holds";
const STATES: &str = "processes";
/// The maximum number of bytes read from a file. The largest file is that of the [exits](crate::exits).
const MAX_BYTES: u64 = 64 << 10;

/// The suspension of one process by a fault. The launcher ends it when its lease has expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspension {
    pub process: String,
    /// The fault, which is either `Paused` or `Killed`.
    pub fault: ProcessFault,
    pub until: SystemTime,
}

/// One process as its launcher has last seen it.
#[derive(Clone, Debug, PartialEq, Eq)]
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
}

pub fn write_suspensions(folder: &Path, suspensions: &[Suspension]) -> io::Result<()> {
    let line = |suspension: &Suspension| {
        let until_ms =
            suspension.until.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        format!("{} {} {until_ms}\n", suspension.process, suspension.fault.word())
    };
    replace(folder, SUSPENSIONS, &suspensions.iter().map(line).collect::<String>())
}

pub(crate) fn read_suspensions(folder: &Path) -> io::Result<Vec<Suspension>> {
    let parse = |line: &str| {
        let [process, fault, until_ms] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let until = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(until_ms.parse().ok()?))?;
        Some(Suspension { process: process.to_owned(), fault: ProcessFault::from_word(fault)?, until })
    };
    Ok(read(folder, SUSPENSIONS)?.lines().filter_map(parse).collect())
}

/// Writes the states of the processes. The first line is the launcher's process id, because the file outlives
/// the launcher.
pub(crate) fn write_states(folder: &Path, processes: &[Process]) -> io::Result<()> {
    let line = |Process { name, runs, is_stopped, suspension, has_lapsed, restarts, pid }: &Process| {
        let suspension = suspension.map_or("none", ProcessFault::word);
        let pid = pid.unwrap_or_default();
        format!("{name} {runs} {is_stopped} {suspension} {has_lapsed} {restarts} {pid}\n")
    };
    let lines: String = processes.iter().map(line).collect();
    fs::create_dir_all(folder)?;
    replace(folder, STATES, &format!("{}\n{lines}", std::process::id()))
}

/// Clears the states. Call this before starting a launcher that may get the process id of an earlier one.
pub fn clear_states(folder: &Path) -> io::Result<()> {
    replace(folder, STATES, "")
}

/// Returns the text for [`decode_states`]. It is empty for a node without a launcher.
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
        let fields: Vec<&str> = line.split(' ').collect();
        let [name, runs, is_stopped, suspension, has_lapsed, restarts, ..] = fields[..] else { return None };
        Some(Process {
            name: name.to_owned(),
            runs: runs.parse().ok()?,
            is_stopped: is_stopped.parse().ok()?,
            suspension: ProcessFault::from_word(suspension),
            has_lapsed: has_lapsed.parse().ok()?,
            restarts: restarts.parse().ok()?,
            // A launcher of an earlier release does not report this field.
            pid: fields.get(6).and_then(|pid| pid.parse::<u32>().ok()).filter(|pid| *pid > 0),
        })
    };
    lines.filter_map(process).collect()
}

/// Replaces a file atomically, and lets every user read it. The node can write to the folder, so symbolic
/// links are not followed.
pub fn replace(folder: &Path, name: &str, text: &str) -> io::Result<()> {
    if read(folder, name).is_ok_and(|there| there == text) {
        return Ok(());
    }
    let new = folder.join(format!("{name}.new"));
    match fs::remove_file(&new) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file = fs::File::create_new(&new)?;
    file.set_permissions(fs::Permissions::from_mode(0o644))?;
    file.write_all(text.as_bytes())?;
    fs::rename(new, folder.join(name))
}

/// Reads a file in the folder. A missing file counts as empty.
pub(crate) fn read(folder: &Path, name: &str) -> io::Result<String> {
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let mut text = String::new();
    match fs::File::options().read(true).custom_flags(flags.bits()).open(folder.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(text),
        opened => opened?.take(MAX_BYTES).read_to_string(&mut text).map(|_| text),
    }
}
