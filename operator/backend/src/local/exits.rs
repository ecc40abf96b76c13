//! Records the exit of a node that runs without a launcher. Such a node is a single program that writes directly into
//! its log, so the end of the log has its last lines.

use std::{fs::File, io, path::Path, process::ExitStatus};

use netsplit_node_shim::{
    exits::{Cause, Exit, Journal},
    launch::MAIN_PROCESS,
    log_file::{LogEnd, LogOffsets},
};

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
    let end = LogEnd::read(&File::open(log)?, offsets)?;
    Journal::new(Some(folder)).add(Exit::from_log(MAIN_PROCESS, status, cause, &end))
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
        let panic_and =
            |lines: usize| format!("panic: closed channel\n{}", format!("{:1023}\n", "peer").repeat(lines));
        assert!(exit(&panic_and(1 << 10)).is_crash());
        assert!(exit(&panic_and(17 << 10)).may_be_crash(), "too much follows it");
    }
}
