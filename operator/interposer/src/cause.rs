//! The reasons why the mechanism makes a run Invalid.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CauseKind {
    UnseenSyncs,
    UnattachedProcess,
    UntrackedFile,
    UndoLogFull,
    SharedFile,
    UndoFailed,
    ClockNotShifted,
    TooManyCalls,
    DiskBypassed,
    RefusedCall,
    InterruptedCall,
    ListenerStopped,
    ListenerDied,
}

impl CauseKind {
    pub const ALL: [Self; 13] = [
        Self::UnseenSyncs,
        Self::UnattachedProcess,
        Self::UntrackedFile,
        Self::UndoLogFull,
        Self::SharedFile,
        Self::UndoFailed,
        Self::ClockNotShifted,
        Self::TooManyCalls,
        Self::DiskBypassed,
        Self::RefusedCall,
        Self::InterruptedCall,
        Self::ListenerStopped,
        Self::ListenerDied,
    ];

    /// Returns the name by which the manual lists the cause.
    pub fn code(self) -> &'static str {
        self.texts().0
    }

    fn texts(self) -> (&'static str, &'static str) {
        match self {
            Self::UnseenSyncs => ("unseen-syncs", "netsplit could not see all syncs of the node"),
            Self::UnattachedProcess => {
                ("unattached-process", "another process may have synced the node's files")
            }
            Self::UntrackedFile => ("untracked-file", "netsplit could not track a file that the node wrote"),
            Self::UndoLogFull => ("undo-log-full", "the undo log was full, so unsynced data was kept"),
            Self::SharedFile => ("shared-file", "two containers wrote the same file"),
            Self::UndoFailed => ("undo-failed", "netsplit could not restore a file after the power loss"),
            Self::ClockNotShifted => ("clock-not-shifted", "netsplit could not shift the clock of a process"),
            Self::TooManyCalls => ("too-many-calls", "more calls were waiting than netsplit can delay"),
            Self::DiskBypassed => {
                ("disk-bypassed", "the node wrote a file that the disk fault does not reach")
            }
            Self::RefusedCall => ("refused-call", "the node failed after netsplit had refused a system call"),
            Self::InterruptedCall => {
                ("interrupted-call", "the node failed with EINTR, which netsplit may have caused")
            }
            Self::ListenerStopped => ("listener-stopped", "netsplit's seccomp listener stopped answering"),
            Self::ListenerDied => ("listener-died", "netsplit's seccomp listener exited"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    pub kind: CauseKind,
    /// Names the file, process or call.
    pub detail: String,
}

impl Cause {
    pub fn new(kind: CauseKind, detail: impl fmt::Display) -> Self {
        Self { kind, detail: detail.to_string() }
    }

    /// Adds the cause unless the list has one of its kind, which bounds the list.
    pub(crate) fn add_to(self, causes: &mut Vec<Self>) {
        if causes.iter().all(|cause| cause.kind != self.kind) {
            causes.push(self);
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.kind.texts().1, self.detail)
    }
}

impl std::error::Error for Cause {}
