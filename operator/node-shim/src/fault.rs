//! The faults of a process, which are the same on every backend.

/// The state in which a fault keeps a process.
///
/// The variants are ordered by strength. If several faults affect one process, the strongest one applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProcessFault {
    /// The process is stopped by SIGSTOP.
    Paused,
    /// The process exits by itself, because of a setting that the fault has made in the node. A launched node has
    /// no such settings, so it is shut down and loses its data instead.
    Failed,
    /// The process is shut down by SIGTERM, or by SIGKILL after the grace period.
    Ended,
    /// The process is killed by SIGKILL.
    Killed,
}

impl ProcessFault {
    pub(crate) const ALL: [Self; 4] = [Self::Paused, Self::Failed, Self::Ended, Self::Killed];

    /// Returns whether this fault leaves no process.
    pub fn is_down(self) -> bool {
        self != Self::Paused
    }

    /// Returns the fault's name in the shim's protocol and in the launcher's files.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Paused => "pause",
            Self::Failed => "fail",
            Self::Ended => "restart",
            Self::Killed => "kill",
        }
    }

    pub(crate) fn from_word(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fault| fault.word() == word)
    }
}
