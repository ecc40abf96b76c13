//! Describes the exit of a node that runs without a launcher. Such a node is a single program that writes
//! directly into its log, so the end of the log has its last lines.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    process::ExitStatus,
};

use netsplit_container::{channel::Channel, kernel};
use netsplit_shim_protocol::{
    exits::{Cause, Exit},
    launch::MAIN_PROCESS,
};
use nix::{sys::signal::Signal, unistd::Pid};

use crate::{
    log_file::{LogEnd, LogOffsets},
    relays::output_descriptors,
    watched_log::WatchedLog,
};

/// The part of a node's log that one process has written, and whether that part is all of its output.
#[derive(Debug, Default)]
pub struct DirectOutput {
    log: PathBuf,
    offsets: LogOffsets,
    /// The log, watched since the shutdown began, because it may be rotated during the shutdown.
    watched: Option<WatchedLog>,
    /// Whether the process, or a child whose exit code it may pass on, had redirected its standard output or
    /// its standard error when the shutdown began. A panic hook may write the message to either.
    is_redirected: bool,
}

impl DirectOutput {
    /// Records where the process's output begins. Call this just before the process starts.
    pub fn begin(log: &Path) -> Self {
        let offsets = LogOffsets { start: length_of(log), shutdown: None };
        Self { log: log.to_owned(), offsets, ..Self::default() }
    }

    /// Records where the shutdown's output begins, and whether the output is redirected. Call this just
    /// before the process gets SIGTERM.
    pub fn begin_shutdown(&mut self, pid: Pid) {
        self.offsets.shutdown = Some(length_of(&self.log));
        self.watched = WatchedLog::open(&self.log);
        let log = Channel::of(&self.log);
        // Descriptors that the kernel hides, for example after a change of user, appear to lead nowhere.
        let is_redirected = |descriptor: PathBuf| {
            Channel::of(&descriptor) != log && !descriptor.try_exists().is_ok_and(|exists| !exists)
        };
        self.is_redirected |= kernel::family_of(pid).into_iter().any(|process| {
            let [output, errors] = output_descriptors(process).map(is_redirected);
            // Small tools whose output is captured have no shutdown handler in which they could panic.
            let may_log_panic = process == pid || kernel::catches(process, Signal::SIGTERM);
            // A process that is already exiting has no descriptors left.
            (errors || (output && may_log_panic)) && kernel::name_of_running(process).is_some()
        });
    }

    /// Describes the exit that has just happened.
    pub fn exit(&self, status: ExitStatus, cause: Cause) -> io::Result<Exit> {
        let end = LogEnd::read(&File::open(&self.log)?, self.offsets)?;
        let is_intact = self.watched.as_ref().map_or(Ok(true), WatchedLog::is_intact)?;
        let mut exit = Exit::new(MAIN_PROCESS, status, cause, &end.tail());
        let is_whole = is_intact && !end.is_truncated && !end.is_binary();
        exit.may_hide_panic |=
            exit.is_unclean() && (!is_whole || (self.is_redirected && !exit.has_stop_code()));
        Ok(exit)
    }
}

/// Returns the size of a log, or 0 if it cannot be read.
fn length_of(log: &Path) -> u64 {
    log.metadata().map_or(0, |metadata| metadata.len())
}

#[cfg(test)]
mod tests {
    use std::{
        fs,
        io::Write as _,
        os::unix::process::ExitStatusExt as _,
        process::{Child, Command, Stdio},
        time::Duration,
    };

    use netsplit_testkit::until_some;
    use nix::sys::wait::{Id, WaitPidFlag, waitid};
    use tempfile::TempDir;

    use super::*;

    /// A process that exits when its input is closed. The tests write into its log on its behalf.
    struct Process {
        log: PathBuf,
        child: Child,
        output: DirectOutput,
        _folder: TempDir,
    }

    impl Process {
        /// Starts a process whose standard output and standard error go to these files. The node's log is
        /// `log`.
        fn start(output: &str, errors: &str) -> Self {
            Self::run("exec cat", output, errors)
        }

        fn run(script: &str, output: &str, errors: &str) -> Self {
            let folder = tempfile::tempdir().unwrap();
            let log = folder.path().join("log");
            fs::write(&log, "an earlier process\n").unwrap();
            let open = |name: &str| {
                File::options().create(true).append(true).open(folder.path().join(name)).unwrap()
            };
            let mut command = Command::new("sh");
            command.args(["-c", script]).current_dir(&folder);
            command.stdin(Stdio::piped()).stdout(open(output)).stderr(open(errors));
            Self { output: DirectOutput::begin(&log), child: command.spawn().unwrap(), log, _folder: folder }
        }

        fn pid(&self) -> Pid {
            Pid::from_raw(self.child.id().cast_signed())
        }

        fn write(&self, text: &str) {
            File::options().append(true).open(&self.log).unwrap().write_all(text.as_bytes()).unwrap();
        }

        /// Begins the shutdown, calls `meanwhile`, and describes an exit with this code.
        fn shut_down(mut self, code: i32, meanwhile: impl FnOnce(&Self)) -> Exit {
            self.output.begin_shutdown(self.pid());
            meanwhile(&self);
            self.child.wait().unwrap();
            self.output.exit(ExitStatus::from_raw(code << 8), Cause::Shutdown).unwrap()
        }
    }

    #[test]
    fn an_exit_has_the_lines_of_its_own_process_and_the_panic_of_its_own_shutdown() {
        let exit = |during: &str| {
            let process = Process::start("log", "log");
            process.write("panic: survived\n");
            process.shut_down(2, |process| process.write(during))
        };
        assert_eq!(exit("bye\n").lines, ["panic: survived", "bye"]);
        assert!(!exit("bye\n").is_crash() && exit("panic: closed channel\n").is_crash());
        let panic_and =
            |lines: usize| format!("panic: closed channel\n{}", format!("{:1023}\n", "peer").repeat(lines));
        assert!(exit(&panic_and(1 << 10)).is_crash());
        assert!(exit(&panic_and(17 << 10)).may_be_crash(), "too much follows it");
    }

    #[test]
    fn a_failing_exit_may_be_a_crash_if_the_process_has_redirected_its_own_output() {
        let may_be_crash = |(output, errors, code): (&str, &str, i32)| {
            Process::start(output, errors).shut_down(code, |_| {}).may_be_crash()
        };
        let unclear = [("log", "own", 101), ("log", "own", 1), ("own", "log", 101), ("own", "log", 1)];
        assert_eq!(unclear.map(may_be_crash), [true; 4]);
        let clear = [("log", "log", 101), ("log", "log", 1), ("own", "own", 0), ("own", "own", 143)];
        assert_eq!(clear.map(may_be_crash), [false; 4]);
    }

    #[test]
    fn a_failing_exit_may_be_a_crash_if_a_child_writes_its_errors_elsewhere() {
        let process = Process::run("sh -c 'echo runs; exec cat' 2>own; exit", "log", "log");
        let has_child = || fs::read_to_string(&process.log).unwrap().contains("runs").then_some(());
        until_some("the child runs", Duration::from_secs(10), has_child);
        assert!(process.shut_down(101, |_| {}).may_be_crash());
    }

    #[test]
    fn a_process_that_has_just_exited_has_not_redirected_its_output() {
        let mut process = Process::start("log", "log");
        drop(process.child.stdin.take());
        waitid(Id::Pid(process.pid()), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT).unwrap();
        assert!(!process.shut_down(1, |_| {}).may_be_crash());
    }

    #[test]
    fn a_failing_exit_may_be_a_crash_if_the_log_was_rotated_during_the_shutdown() {
        for after in ["", "more text than the log had when the shutdown began\n"] {
            let rotate = |process: &Process| fs::write(&process.log, after).unwrap();
            assert!(Process::start("log", "log").shut_down(101, rotate).may_be_crash(), "{after}");
        }
    }
}
