//! The faults of a process, which are the same on every backend.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state in which a fault keeps a process.
///
/// The variants are ordered by strength. If several faults affect one process, the strongest one applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum ProcessFault {
    /// The process runs on a failing disk. If it exits, it starts again when the fault ends.
    MayExit,
    /// The process is stopped by SIGSTOP.
    Paused,
    /// The process exits by itself, because of a setting that the fault has made in the node. A launched node
    /// has no such settings, so it is shut down and loses its data instead.
    Failed,
    /// The process is shut down by SIGTERM, or by SIGKILL after the grace period.
    Ended,
    /// Like `Ended`, but a process that still runs this long after SIGTERM is killed as by `Killed`.
    Interrupted { after_ms: u64 },
    /// The process is killed by SIGKILL.
    Killed,
    /// The process is killed, and loses what it has not synced, or with a seed a random part of that.
    PoweredOff { torn_seed: Option<u64> },
}

/// What the parent of a running node does to apply a [`ProcessFault`] to the whole node.
///
/// If an action ends the node, the parent starts it again once no fault keeps it down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultAction {
    /// Send SIGCONT, and let the node run.
    Resume,
    /// Send SIGSTOP.
    Pause,
    /// Send SIGCONT, and let the node exit by itself. A paused node would do nothing that could fail.
    AwaitExit,
    /// Shut the node down gracefully.
    ShutDown,
    /// Shut the node down gracefully, and delete its data before its next start.
    ShutDownAndWipe,
    /// Shut the node down gracefully, and kill it if that takes longer than this.
    ShutDownAndKill { after_ms: u64 },
    /// Kill the node at once.
    Kill,
    /// Kill the node within the power loss of its listeners.
    PowerOff { torn_seed: Option<u64> },
}

impl ProcessFault {
    pub(crate) const ALL: [Self; 6] = [
        Self::MayExit,
        Self::Paused,
        Self::Failed,
        Self::Ended,
        Self::Killed,
        Self::PoweredOff { torn_seed: None },
    ];

    /// Returns whether this fault leaves no process.
    pub fn is_down(self) -> bool {
        self > Self::Paused
    }

    /// Returns whether this fault ends the process without a shutdown.
    pub fn is_kill(self) -> bool {
        self >= Self::Killed
    }

    /// Returns how this fault is applied to a running node. A node `is_launched` if its launcher owns its
    /// folder.
    pub fn action(self, is_launched: bool) -> FaultAction {
        match self {
            Self::MayExit => FaultAction::Resume,
            Self::Paused => FaultAction::Pause,
            Self::Failed if is_launched => FaultAction::ShutDownAndWipe,
            Self::Failed => FaultAction::AwaitExit,
            Self::Ended => FaultAction::ShutDown,
            Self::Interrupted { after_ms } => FaultAction::ShutDownAndKill { after_ms },
            Self::Killed => FaultAction::Kill,
            Self::PoweredOff { torn_seed } => FaultAction::PowerOff { torn_seed },
        }
    }

    /// Returns the strongest fault for each name of a node or process.
    pub fn strongest(faults: impl IntoIterator<Item = (String, Self)>) -> BTreeMap<String, Self> {
        let mut strongest: BTreeMap<String, Self> = BTreeMap::new();
        for (name, fault) in faults {
            let known = strongest.entry(name).or_insert(fault);
            *known = fault.max(*known);
        }
        strongest
    }

    /// Returns the fault's name in the [states of processes](crate::processes).
    pub fn word(self) -> String {
        let word = match self {
            Self::MayExit => "may-exit",
            Self::Paused => "pause",
            Self::Failed => "fail",
            Self::Ended => "restart",
            Self::Interrupted { after_ms } => return format!("restart:{after_ms}"),
            Self::Killed => "kill",
            Self::PoweredOff { torn_seed: None } => "power-off",
            Self::PoweredOff { torn_seed: Some(seed) } => return format!("power-off:{seed}"),
        };
        word.to_owned()
    }

    pub(crate) fn from_word(word: &str) -> Option<Self> {
        if let Some(seed) = word.strip_prefix("power-off:") {
            return Some(Self::PoweredOff { torn_seed: Some(seed.parse().ok()?) });
        }
        if let Some(after_ms) = word.strip_prefix("restart:") {
            return Some(Self::Interrupted { after_ms: after_ms.parse().ok()? });
        }
        Self::ALL.into_iter().find(|fault| fault.word() == word)
    }
}
