//! How the processes of a node have exited, and which of these exits are crashes.
//!
//! The parent of the processes records the exits in a file, from which either backend reads them. The file
//! outlasts that parent, and is replaced at the first exit after the node's next start. It stays in a stopped
//! testnet's folder, so it consists of [records].

use std::{
    io,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::SystemTime,
};

use nix::libc::SIGKILL;

use crate::{
    files, is_crash,
    launch::MAIN_PROCESS,
    output::{LAST_LINES, Summary, Tail},
    records,
};

const FILE: &str = "exits";
/// The file that is not empty while a launcher is shutting its node down and still has exits to record.
const UNFINISHED_FILE: &str = "shutting-down";
/// The maximum number of exits in the file. Crashes are kept in preference to other exits.
const MAX_EXITS: usize = 32;
/// The exit codes of a Go and of a Rust program that has panicked.
const PANIC_CODES: [i32; 2] = [2, 101];
/// The exit codes that stand for SIGINT and SIGTERM.
const STOP_CODES: [i32; 2] = [130, 143];

/// Why a process has exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The process got no signal from netsplit. Such an exit ends the node.
    ByItself,
    /// The node, or this process alone, was shutting down.
    Shutdown,
    /// The process got SIGKILL, because it was still running at the end of its grace period.
    GraceExpired,
    /// A fault or a user killed the process.
    Killed,
    /// The process exited while a fault kept another process of the node down, and restarts with that one.
    Dependency,
}

impl Cause {
    const ALL: [Self; 5] =
        [Self::ByItself, Self::Shutdown, Self::GraceExpired, Self::Killed, Self::Dependency];

    fn word(self) -> &'static str {
        match self {
            Self::ByItself => "by-itself",
            Self::Shutdown => "shutdown",
            Self::GraceExpired => "grace-expired",
            Self::Killed => "killed",
            Self::Dependency => "dependency",
        }
    }
}

/// The exit of one process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// An id that increases with each exit of a node, unless the machine's clock is set back.
    pub id: u64,
    /// The name of the process: `node`, the name of a sidecar, or the kernel's name for a child of one of
    /// these.
    pub process: String,
    /// The node process or sidecar that started this process, if this is a child.
    pub child_of: Option<String>,
    pub status: ExitStatus,
    pub cause: Cause,
    /// The last lines of the output. A child shares its output, and therefore these lines, with its parent.
    pub lines: Vec<String>,
    /// The first Rust or Go panic message in that output since the shutdown began, or the one just before
    /// an exit that netsplit did not request.
    pub panic: Option<String>,
    /// Whether evidence of a crash may be missing, because a panic message was altered or lost on its way, or
    /// an exit status was lost.
    pub may_hide_panic: bool,
    /// The peak resident memory in bytes, if the kernel seems to have killed the process for lack of memory.
    pub out_of_memory_bytes: Option<u64>,
}

impl Exit {
    /// Describes an exit that has just happened.
    pub fn new(process: &str, status: ExitStatus, cause: Cause, output: &Tail) -> Self {
        let Summary { lines, panic, recent_panic, has_suspect } = output.summary();
        let panic = panic.or(recent_panic.filter(|_| cause == Cause::ByItself && !status.success()));
        let may_hide_panic = has_suspect && is_panic_code(status);
        let id = id_at(SystemTime::now());
        Self {
            id,
            process: process.to_owned(),
            child_of: None,
            status,
            cause,
            lines,
            panic,
            may_hide_panic,
            out_of_memory_bytes: None,
        }
    }

    /// Returns whether the process crashed. An exit code such as 1 or 2 is not enough for that, because
    /// correct programs respond to SIGTERM with code 0, 1, 2 or 143.
    pub fn is_crash(&self) -> bool {
        is_crash(self.status.code(), self.status.signal()) || (self.has_failed() && self.panic.is_some())
    }

    /// Returns whether the process, or one of its children, may have crashed although there is no proof of
    /// it.
    pub fn may_be_crash(&self) -> bool {
        // An early SIGKILL hides whether the process would have survived its panic.
        let is_cut_short = self.panic.is_some() && self.is_unclean();
        let has_run_out = self.out_of_memory_bytes.is_some() && self.cause != Cause::ByItself;
        (self.may_hide_panic || is_cut_short || has_run_out) && !self.is_crash()
    }

    /// Returns whether the process, or the child of a script, got a SIGKILL that netsplit did not send.
    pub fn is_killed_by_others(&self) -> bool {
        let is_killed = self.status.signal() == Some(SIGKILL) || self.status.code() == Some(128 + SIGKILL);
        is_killed && !matches!(self.cause, Cause::Killed | Cause::GraceExpired)
    }

    pub fn has_panic_code(&self) -> bool {
        is_panic_code(self.status)
    }

    /// Returns whether the exit code stands for SIGINT or SIGTERM. Any other failure may follow a panic,
    /// because a panic hook can choose any code, and a process may hang after one of its threads has
    /// panicked.
    pub fn has_stop_code(&self) -> bool {
        self.status.code().is_some_and(|code| STOP_CODES.contains(&code))
    }

    /// Returns whether a panic message would matter, because the process has failed or was killed by a fault
    /// or by its script.
    pub fn is_unclean(&self) -> bool {
        self.has_failed() || self.status.signal() == Some(SIGKILL)
    }

    /// Returns whether the process has failed in a way that a panic message would turn into a crash.
    fn has_failed(&self) -> bool {
        self.status.code().is_some_and(|code| code != 0) || self.cause == Cause::GraceExpired
    }
}

fn is_panic_code(status: ExitStatus) -> bool {
    status.code().is_some_and(|code| PANIC_CODES.contains(&code))
}

/// The record of the exits since one start of a node.
#[derive(Debug)]
pub struct Journal {
    /// The folder for the file, or `None` if no backend reads the exits.
    folder: Option<PathBuf>,
    exits: Vec<Exit>,
    /// The id of the last exit that the node is known to have survived.
    survived: u64,
}

impl Journal {
    pub fn new(folder: Option<&Path>) -> Self {
        Self { folder: folder.map(Path::to_owned), exits: Vec::new(), survived: 0 }
    }

    /// Continues the journal of a launcher that has exited.
    fn resume(folder: &Path) -> io::Result<Self> {
        Ok(Self { exits: decode(&read(folder)?).unwrap_or_default(), ..Self::new(Some(folder)) })
    }

    /// Records an exit and rewrites the file. If the write fails, the next call writes this exit too.
    pub fn add(&mut self, mut exit: Exit) -> io::Result<()> {
        exit.id = exit.id.max(self.exits.last().map_or(0, |last| last.id + 1));
        if self.exits.len() == MAX_EXITS {
            let is_harmless =
                |exit: &Exit| !exit.is_crash() && !exit.may_be_crash() && exit.cause != Cause::ByItself;
            let oldest = self.exits.iter().position(is_harmless).unwrap_or(MAX_EXITS - 1);
            self.exits.remove(oldest);
        }
        self.exits.push(exit);
        let Some(folder) = &self.folder else { return Ok(()) };
        std::fs::create_dir_all(folder)?;
        files::replace(folder, FILE, &encode(&self.exits))
    }

    /// Records for the launcher's parent whether a shutdown is in progress. See [`account_for_launcher`].
    pub fn set_unfinished(&self, is_unfinished: bool) -> io::Result<()> {
        let text = if is_unfinished { "yes\n" } else { "" };
        self.folder.as_deref().map_or(Ok(()), |folder| files::replace(folder, UNFINISHED_FILE, text))
    }

    /// Notes that the node keeps running after the exits so far, which therefore do not explain its end.
    pub fn note_survival(&mut self) {
        self.survived = self.exits.last().map_or(0, |last| last.id);
    }

    /// Returns the exit that best explains why the node ended: the exit that caused it, or else the first
    /// crash.
    pub fn decisive_exit(&self) -> Option<&Exit> {
        let cause = self.exits.iter().find(|exit| exit.cause == Cause::ByItself);
        cause.or_else(|| self.exits.iter().find(|exit| exit.is_crash() && exit.id > self.survived))
    }
}

/// Records the exits that a launcher may have lost. Its parent calls this once the launcher has exited.
///
/// If the launcher was killed in the middle of a shutdown, for example by a start script's `kill -9 0`, the
/// exits of its processes are lost. This function then records one possible crash in their place.
pub fn account_for_launcher(folder: &Path) -> io::Result<()> {
    if files::read(folder, UNFINISHED_FILE)?.is_empty() {
        return Ok(());
    }
    let mut journal = Journal::resume(folder)?;
    let exit = Exit::new(MAIN_PROCESS, ExitStatus::from_raw(SIGKILL), Cause::Shutdown, &Tail::default());
    journal.add(Exit { may_hide_panic: true, ..exit })?;
    journal.set_unfinished(false)
}

/// Records a kill for each of these processes that has no exit since `asked_at`.
pub fn add_missing_kills(folder: &Path, running: &[String], asked_at: SystemTime) -> io::Result<()> {
    let mut journal = Journal::resume(folder)?;
    for process in running {
        if !journal.exits.iter().any(|exit| exit.process == *process && exit.id >= id_at(asked_at)) {
            journal.add(Exit::new(
                process,
                ExitStatus::from_raw(SIGKILL),
                Cause::Killed,
                &Tail::default(),
            ))?;
        }
    }
    Ok(())
}

fn id_at(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

fn encode(exits: &[Exit]) -> String {
    let mut all = Vec::new();
    let mut record = |word: &str, text: &str| records::push(&mut all, word, text.as_bytes());
    for Exit { id, process, child_of, status, cause, lines, panic, may_hide_panic, out_of_memory_bytes } in
        exits
    {
        record("exit", &format!("{id} {} {} {process}", status.into_raw(), cause.word()));
        if let Some(parent) = child_of {
            record("child-of", parent);
        }
        if let Some(message) = panic {
            record("panic", message);
        }
        if *may_hide_panic {
            record("may-hide-panic", "");
        }
        if let Some(bytes) = out_of_memory_bytes {
            record("out-of-memory", &bytes.to_string());
        }
        for line in lines {
            record("line", line);
        }
    }
    String::from_utf8_lossy(&all).into_owned()
}

/// Returns the text for [`decode`]; it is empty before the first exit.
pub fn read(folder: &Path) -> io::Result<String> {
    files::read(folder, FILE)
}

/// Returns the exits in chronological order, or `None` if the text is malformed. The node can write to the
/// file, so the numbers of exits and lines are checked.
pub fn decode(text: &str) -> Option<Vec<Exit>> {
    let mut exits: Vec<Exit> = Vec::new();
    for (word, bytes) in records::split(text.as_bytes())? {
        let text = str::from_utf8(bytes).ok()?;
        match word {
            "exit" => exits.push(decode_head(text)?),
            "child-of" => exits.last_mut()?.child_of = Some(text.to_owned()),
            "panic" => exits.last_mut()?.panic = Some(text.to_owned()),
            "may-hide-panic" => exits.last_mut()?.may_hide_panic = true,
            "out-of-memory" => exits.last_mut()?.out_of_memory_bytes = Some(text.parse().ok()?),
            "line" => exits.last_mut()?.lines.push(text.to_owned()),
            // A later release may record more.
            _ => {}
        }
    }
    let is_bounded = exits.len() <= MAX_EXITS && exits.iter().all(|exit| exit.lines.len() <= LAST_LINES);
    is_bounded.then_some(exits)
}

fn decode_head(text: &str) -> Option<Exit> {
    let [id, status, cause, process] = text.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
    Some(Exit {
        id: id.parse().ok()?,
        process: process.to_owned(),
        child_of: None,
        status: ExitStatus::from_raw(status.parse().ok()?),
        cause: Cause::ALL.into_iter().find(|known| known.word() == cause)?,
        lines: Vec::new(),
        panic: None,
        may_hide_panic: false,
        out_of_memory_bytes: None,
    })
}

#[cfg(test)]
mod tests {
    use nix::libc::{SIGSEGV, SIGTERM};

    use super::*;

    fn code(code: i32) -> ExitStatus {
        ExitStatus::from_raw(code << 8)
    }

    fn in_shutdown(status: ExitStatus, output: &str) -> Exit {
        let mut tail = Tail::default();
        tail.begin_shutdown();
        tail.push(output.as_bytes());
        Exit::new("my app", status, Cause::Shutdown, &tail)
    }

    #[test]
    fn a_crash_is_a_crash_signal_or_a_failing_code_with_a_panic_message() {
        let panic = "panic: closed channel\n";
        let signal = ExitStatus::from_raw;
        for (status, output) in [(signal(SIGSEGV), ""), (code(139), ""), (code(2), panic)] {
            assert!(in_shutdown(status, output).is_crash(), "{status}");
        }
        for (status, output) in
            [(code(101), "bye\n"), (code(0), panic), (signal(SIGTERM), panic), (signal(SIGKILL), "")]
        {
            assert!(!in_shutdown(status, output).is_crash(), "{status}");
        }
    }

    #[test]
    fn the_exit_code_of_a_panic_may_be_a_crash_if_a_line_resembles_its_message() {
        let may_be_crash = |(status, output)| in_shutdown(code(status), output).may_be_crash();
        let unclear = [(2, "[a] panic: closed channel\n"), (101, "msg=main\\ panicked\\ at\\ a.rs:1\n")];
        assert_eq!(unclear.map(may_be_crash), [true; 2]);
        let clear = [(1, "[a] panic: closed\n"), (2, "recovered from panic: x\n"), (2, "panic: closed\n")];
        assert_eq!(clear.map(may_be_crash), [false; 3]);
    }

    #[test]
    fn a_process_that_is_killed_after_a_panic_in_its_shutdown_may_have_crashed() {
        let may_be_crash = |output: &str| {
            let mut tail = Tail::default();
            tail.begin_shutdown();
            tail.push(output.as_bytes());
            Exit::new("node", ExitStatus::from_raw(SIGKILL), Cause::Killed, &tail).may_be_crash()
        };
        assert_eq!(["panic: closed channel\n", "bye\n"].map(may_be_crash), [true, false]);
    }

    #[test]
    fn a_process_that_runs_out_of_memory_in_its_shutdown_may_have_crashed() {
        let killed = in_shutdown(ExitStatus::from_raw(SIGKILL), "bye\n");
        assert!(killed.is_killed_by_others() && !killed.may_be_crash());
        assert!(!Exit { cause: Cause::GraceExpired, ..killed.clone() }.is_killed_by_others());
        let read = decode(&encode(&[Exit { out_of_memory_bytes: Some(7), ..killed }])).unwrap();
        assert!(read[0].may_be_crash() && read[0].out_of_memory_bytes == Some(7));
    }

    #[test]
    fn the_stack_trace_does_not_push_out_the_panic_that_ends_a_running_node() {
        let mut tail = Tail::default();
        tail.push(format!("panic: torn\n{}", "main.go:1\n".repeat(20)).as_bytes());
        let panic = |cause| Exit::new("node", code(2), cause, &tail).panic;
        assert_eq!([Cause::ByItself, Cause::Dependency].map(panic), [Some("panic: torn".to_owned()), None]);
    }

    #[test]
    fn exits_are_read_as_written_and_a_full_journal_keeps_the_crash() {
        let folder = tempfile::tempdir().unwrap();
        let mut journal = Journal::new(Some(folder.path()));
        let crash = Exit { child_of: Some("node".to_owned()), ..in_shutdown(code(2), "panic: é\nexit 3\n") };
        journal.add(crash.clone()).unwrap();
        let long = format!("{}\n", "x".repeat(1_000)).repeat(LAST_LINES);
        for _ in 0..MAX_EXITS {
            journal.add(in_shutdown(code(0), &format!("panic: {long}{long}"))).unwrap();
        }
        let exits = decode(&read(folder.path()).unwrap()).unwrap();
        assert_eq!((exits.len(), &exits[0], journal.decisive_exit()), (MAX_EXITS, &crash, Some(&crash)));
        assert!(exits.is_sorted_by(|earlier, later| earlier.id < later.id));
        assert_eq!(decode("line 1\nx"), None);
    }

    #[test]
    fn only_the_kills_that_a_launcher_has_not_recorded_are_added() {
        let folder = tempfile::tempdir().unwrap();
        let asked_at = SystemTime::now();
        let killed = |name| Exit::new(name, ExitStatus::from_raw(SIGKILL), Cause::Killed, &Tail::default());
        let mut journal = Journal::new(Some(folder.path()));
        journal.add(Exit { id: 1, ..killed("app") }).unwrap();
        journal.add(killed("node")).unwrap();
        add_missing_kills(folder.path(), &["app".to_owned(), "node".to_owned()], asked_at).unwrap();
        let exits = Journal::resume(folder.path()).unwrap().exits;
        assert_eq!(
            exits.iter().map(|exit| exit.process.as_str()).collect::<Vec<_>>(),
            ["app", "node", "app"]
        );
    }
}
