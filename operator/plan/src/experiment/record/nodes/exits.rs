//! The exits of the nodes' processes: those of a node itself, of its sidecars, and of their children.

use std::{fmt, iter::once};

use serde::{Deserialize, Serialize};

use crate::experiment::{ExitStatus, TimelineKind, is_default, log::Log};

/// The maximum number of exits that a run keeps with their log lines. The run's state has to fit into the
/// status of a Kubernetes object.
const MAX_EXITS: usize = 64;
/// A word that contains one of these begins a crash message only in the last line of the log, because nodes
/// keep running after most errors.
const LAST_MARKS: [&str; 6] = ["error", "[err]", "exception", "fatal", "panic", "crash"];
/// The levels of errors and worse in zerolog, geth, btcd and Python. They have the same effect as a mark, but
/// only as a whole word, because many other words contain these letters.
const LAST_LEVELS: [&str; 6] = ["ERR", "FTL", "PNC", "CRIT", "CRT", "CRITICAL"];

/// How one process has exited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessExit {
    /// `node`, the name of a sidecar, or the kernel's name for a child of one of these.
    pub process: String,
    /// For a child, `node` or the name of the sidecar that started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_of: Option<String>,
    #[serde(flatten)]
    pub status: ExitStatus,
    pub cause: ExitCause,
    /// Whether the process died of a crash signal, or exited from a shutdown with a non-zero code and a panic
    /// message.
    #[serde(default, skip_serializing_if = "is_default")]
    pub crashed: bool,
    /// Whether the process failed during a shutdown, and the lines that would show a panic were lost or
    /// changed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub may_have_crashed: bool,
    /// The peak resident memory, if the kernel seems to have killed the process for lack of memory.
    #[serde(default, skip_serializing_if = "is_default")]
    pub out_of_memory_bytes: Option<u64>,
    /// The first panic message of the shutdown, or the one with which the process has exited by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub panic: Option<String>,
    /// The last lines of the process's output. A child shares them with its parent.
    pub lines: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ExitCause {
    /// The process got no signal from netsplit.
    ByItself,
    Shutdown,
    /// The process was killed at the end of its grace period.
    GraceExpired,
    /// A fault or a user killed the process.
    Killed,
    /// The process exited while a fault kept another process of its node down.
    Dependency,
}

impl ExitCause {
    /// Returns whether netsplit ended the process with SIGKILL.
    pub fn is_kill(self) -> bool {
        matches!(self, Self::Killed | Self::GraceExpired)
    }
}

/// An exit as the backend reports it. The same exit is usually reported at many steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitObserved {
    /// An id that increases with each exit of the node, unless the node has moved to a machine whose clock is
    /// behind.
    pub id: u64,
    pub exit: ProcessExit,
}

/// An exit during a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExitEvent {
    /// When it was observed.
    pub at_ms: u64,
    pub node: String,
    #[serde(flatten)]
    pub exit: ProcessExit,
}

impl ExitObserved {
    /// Returns the process that has exited by itself and so has left its node with this status.
    pub fn cause_of<'a>(status: &ExitStatus, all: &'a [Self]) -> Option<&'a ProcessExit> {
        all.iter()
            .map(|one| &one.exit)
            .find(|exit| exit.cause == ExitCause::ByItself && exit.status == *status)
    }
}

impl ProcessExit {
    /// Returns whether this exit fails a run although the node was asked to shut down.
    pub(crate) fn is_crash_in_shutdown(&self) -> bool {
        self.crashed && !matches!(self.cause, ExitCause::ByItself | ExitCause::Dependency)
    }

    pub(crate) fn name(&self) -> String {
        process_name(&self.process, self.child_of.as_deref())
    }

    /// Returns the process's panic message, the error that ended it, or else its last line.
    pub(crate) fn message(&self) -> Option<&str> {
        let error = last_error(&self.lines).filter(|_| self.cause == ExitCause::ByItself);
        self.panic
            .as_ref()
            .or_else(|| error.and_then(|error| self.lines.iter().rfind(|line| line.ends_with(error))))
            .or(self.lines.last())
            .map(String::as_str)
    }
}

pub(crate) fn process_name(process: &str, child_of: Option<&str>) -> String {
    match child_of {
        Some(parent) => format!("process `{process}` below `{parent}`"),
        None => format!("process `{process}`"),
    }
}

/// Returns the end of a sentence that quotes this message, or nothing if there is none.
pub(crate) fn logged(message: Option<&str>) -> String {
    message.map_or_default(|line| format!("; it logged: {line}"))
}

impl fmt::Display for ProcessExit {
    /// Writes a text such as ``process `app` exited (2) in the shutdown; it logged: panic: closed channel``.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let when = match self.cause {
            ExitCause::ByItself => "by itself",
            ExitCause::Shutdown => "in the shutdown",
            ExitCause::GraceExpired => "at the end of its grace period",
            ExitCause::Killed => "on request",
            ExitCause::Dependency => "while another process was kept down",
        };
        write!(f, "{} {} {when}{}", self.name(), self.status, logged(self.message()))
    }
}

/// Returns the error with which a log ends, from the word that marks it as an error to the end of its line.
pub fn last_error(lines: &[String]) -> Option<&str> {
    let is_mark = |word: &&str| {
        word.split(['[', ']', ':']).any(|part| LAST_LEVELS.contains(&part))
            || LAST_MARKS.iter().any(|mark| word.to_lowercase().contains(mark))
    };
    // A node may log the error that ends it, and then its usual last line.
    let mut lines = lines.iter().rev().skip_while(|line| line.to_lowercase().ends_with("shutdown complete"));
    let last = lines.next()?;
    // Some Cosmos SDK programs, such as evmd, print their error once more without its mark.
    let repeated = lines.next().filter(|line| line.ends_with(&format!(": {last}")));
    once(last).chain(repeated).find_map(|line| line.get(line.find(line.split_whitespace().find(is_mark)?)?..))
}

/// Returns the exits after the one with this id.
pub(crate) fn after(last_id: Option<u64>, all: &[ExitObserved]) -> &[ExitObserved] {
    let newest_id = all.last().map(|newest| newest.id);
    // If even the newest id is lower, all of these exits were recorded on a machine with another clock.
    let known = all.iter().take_while(|one| Some(one.id) <= last_id && newest_id >= last_id).count();
    &all[known..]
}

/// The exits of a run, in the order of their observation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExitLog(Vec<ExitEvent>);

impl ExitLog {
    pub fn events(&self) -> &[ExitEvent] {
        &self.0
    }

    /// Adds an exit. If the log is full, it drops the oldest exit that netsplit caused, which remains in the
    /// timeline.
    pub fn add(&mut self, log: &mut Log, node: &str, exit: &ProcessExit, is_ended_by_fault: bool) {
        // A full disk and `join` make the node end its own process.
        let is_intended = is_ended_by_fault && exit.cause == ExitCause::ByItself;
        let under_fault = if is_intended { " (stopped by a fault)" } else { "" };
        log.note(TimelineKind::Note, format!("{node}{under_fault}: {exit}"));
        self.0.push(ExitEvent { at_ms: log.now_ms, node: node.to_owned(), exit: exit.clone() });
        if self.0.len() > MAX_EXITS {
            let is_ordinary = |event: &ExitEvent| {
                !event.exit.crashed && !event.exit.may_have_crashed && event.exit.cause != ExitCause::ByItself
            };
            let dropped = self.0.iter().position(is_ordinary).unwrap_or(MAX_EXITS);
            self.0.remove(dropped);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exit(crashed: bool) -> ProcessExit {
        ProcessExit {
            process: "node".to_owned(),
            child_of: None,
            status: ExitStatus::Code(2),
            cause: ExitCause::Shutdown,
            crashed,
            may_have_crashed: false,
            out_of_memory_bytes: None,
            panic: None,
            lines: Vec::new(),
        }
    }

    #[test]
    fn each_exit_is_new_once_also_after_a_move_to_an_earlier_clock() {
        let all = [10, 20].map(|id| ExitObserved { id, exit: exit(false) });
        let new = [None, Some(5), Some(10), Some(20), Some(99)].map(|last_id| after(last_id, &all).len());
        assert_eq!(new, [2, 2, 1, 0, 2]);
    }

    #[test]
    fn a_full_log_keeps_its_crashes() {
        let mut exits = ExitLog::default();
        for n in 0..=2 * MAX_EXITS {
            exits.add(&mut Log::new(n as u64), "a-0", &exit(n == 0), false);
        }
        let first = &exits.events()[0];
        let last = &exits.events()[MAX_EXITS - 1];
        assert_eq!((exits.events().len(), first.exit.crashed), (MAX_EXITS, true));
        assert_eq!(last.at_ms, 2 * MAX_EXITS as u64);
    }

    #[test]
    fn an_exit_quotes_its_error_rather_than_the_end_of_its_shutdown() {
        let message = |first: &str| {
            let lines = vec![first.to_owned(), "Shutdown complete".to_owned()];
            ProcessExit { cause: ExitCause::ByItself, lines, ..exit(false) }.message().map(str::to_owned)
        };
        assert_eq!(message("10:19 [ERR] no cursor"), Some("10:19 [ERR] no cursor".to_owned()));
        assert_eq!(message("10:19 [INF] new block"), Some("Shutdown complete".to_owned()));
    }
}
