//! Records the exit of a node that runs without a launcher. Such a node is a single program that writes directly into
//! its log, so the end of the log has its last lines.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    path::Path,
    process::ExitStatus,
};

use netsplit_node_shim::{
    exits::{Cause, Exit, Journal},
    launch::MAIN_PROCESS,
    output::Tail,
};

/// How much of the end of a log is read. A panic with its stack trace is much shorter.
const READ_BYTES: u64 = 256 << 10;

/// The size of a node's log at two moments.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogOffsets {
    pub start: u64,
    /// `None` unless the process was asked to shut down.
    pub shutdown: Option<u64>,
}

/// A log that cannot be read counts as empty.
pub(super) fn size_of_log(log: &Path) -> u64 {
    log.metadata().map_or(0, |metadata| metadata.len())
}

pub(super) fn record(
    folder: &Path,
    log: &Path,
    offsets: LogOffsets,
    status: ExitStatus,
    cause: Cause,
) -> io::Result<()> {
    Journal::new(Some(folder)).add(Exit::new(MAIN_PROCESS, status, cause, &tail(log, offsets)?))
}

fn tail(log: &Path, offsets: LogOffsets) -> io::Result<Tail> {
    let mut file = File::open(log)?;
    let size = file.metadata()?.len();
    // An offset beyond the end shows that the log was rotated since.
    let current = |offset: u64| if offset > size { 0 } else { offset };
    let from = current(offsets.start).max(size.saturating_sub(READ_BYTES));
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    file.take(READ_BYTES).read_to_end(&mut bytes)?;
    let before = offsets.shutdown.map_or(u64::MAX, |offset| current(offset).saturating_sub(from));
    let (before, during) = bytes.split_at(before.min(bytes.len() as u64) as usize);
    let mut tail = Tail::default();
    tail.push(before);
    if offsets.shutdown.is_some() {
        tail.begin_shutdown();
        tail.push(during);
    }
    Ok(tail)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::process::ExitStatusExt as _};

    use netsplit_node_shim::exits;

    use super::*;

    #[test]
    fn an_exit_has_the_lines_of_its_own_process_and_the_panic_of_its_own_shutdown() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("log");
        let earlier = "an earlier process\n";
        let running = "panic: survived\n";
        let exit = |during: &str| {
            fs::write(&log, format!("{earlier}{running}{during}")).unwrap();
            let start = earlier.len() as u64;
            let offsets = LogOffsets { start, shutdown: Some(start + running.len() as u64) };
            record(folder.path(), &log, offsets, ExitStatus::from_raw(2 << 8), Cause::Shutdown).unwrap();
            exits::decode(&exits::read(folder.path()).unwrap()).unwrap().remove(0)
        };
        assert_eq!(exit("bye\n").lines, ["panic: survived", "bye"]);
        assert!(!exit("bye\n").is_crash() && exit("panic: closed channel\n").is_crash());
    }
}
