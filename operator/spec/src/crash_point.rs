//! Crash points: the disk calls before which a `kill` or a `powerOff` can begin.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

use crate::experiment::FaultKind;
use crate::form::{Written, between, text, words};
use crate::interpose::is_default;
use crate::units;

pub(crate) const MAX_COUNT: u32 = 1_000_000;

/// The disk call before which the node crashes. The call never happens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct CrashPoint {
    /// The kind of call: `create`, `write`, `sync`, `truncate`, `rename`, `remove` or `mkdir`.
    #[field(need = "call: rename", form = words("call", &CallKind::ALL, CallKind::as_str), or = CallKind::Write)]
    pub call: CallKind,
    /// A shell pattern for the file, from the node's folder, in which `*` also matches `/`. It matches either name
    /// of a rename. The default is any file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = text("a shell pattern", CrashPoint::MAX_PATH).with("minLength", 1))]
    pub path: Option<String>,
    /// The number of the matching call, up to 1000000. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, MAX_COUNT))]
    pub count: Option<u32>,
    /// How long the run waits for the call, from 1s to 24h. The default is 1m.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
    /// When calls count: `running` (the default), the `shutdown` or `start` of a restart, a `join`, or the node's
    /// `first-start`. netsplit restarts or rejoins the node itself.
    #[serde(default, skip_serializing_if = "is_default")]
    #[field(form = words("phase", &CrashPhase::ALL, CrashPhase::as_str), or = CrashPhase::Running)]
    pub phase: CrashPhase,
}

impl CrashPoint {
    /// The longest `path`, in bytes.
    pub const MAX_PATH: usize = 255;

    pub fn pattern(&self) -> &str {
        self.path.as_deref().unwrap_or("*")
    }

    pub fn count(&self) -> u32 {
        self.count.unwrap_or(1)
    }

    pub fn within(&self) -> Duration {
        self.within.unwrap_or(Duration::from_mins(1))
    }

    /// Returns the place of the fault whose trigger arms this point, if the crash has the place `crash` in a validated
    /// experiment. That is the crash's [lead-in](CrashPhase::lead_in), or else the crash itself.
    pub fn opening(&self, crash: usize) -> usize {
        crash - usize::from(self.phase.lead_in().is_some())
    }
}

impl fmt::Display for CrashPoint {
    /// Writes a text such as `` `rename data/*` (call 2) in the shutdown ``.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count() {
            1 => write!(f, "`{} {}`", self.call.as_str(), self.pattern())?,
            count => write!(f, "`{} {}` (call {count})", self.call.as_str(), self.pattern())?,
        }
        self.phase.noun().map_or(Ok(()), |noun| write!(f, " in the {noun}"))
    }
}

/// What a system call does to the node's folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CallKind {
    Create,
    Write,
    Sync,
    Truncate,
    Rename,
    Remove,
    Mkdir,
}

impl CallKind {
    pub const ALL: [Self; 7] =
        [Self::Create, Self::Write, Self::Sync, Self::Truncate, Self::Rename, Self::Remove, Self::Mkdir];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Write => "write",
            Self::Sync => "sync",
            Self::Truncate => "truncate",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::Mkdir => "mkdir",
        }
    }
}

/// A part of a node's life. Each kind of start lasts until the node's first new block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashPhase {
    FirstStart,
    #[default]
    Running,
    Shutdown,
    Start,
    Join,
}

impl CrashPhase {
    pub const ALL: [Self; 5] = [Self::FirstStart, Self::Running, Self::Shutdown, Self::Start, Self::Join];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::FirstStart => "first-start",
            Self::Running => "running",
            Self::Shutdown => "shutdown",
            Self::Start => "start",
            Self::Join => "join",
        }
    }

    /// Returns the name that sentences use, unless the node is simply running.
    pub fn noun(self) -> Option<&'static str> {
        match self {
            Self::Running => None,
            Self::FirstStart => Some("first start"),
            Self::Shutdown | Self::Start | Self::Join => Some(self.as_str()),
        }
    }

    /// Returns the key of the *lead-in*, which is the fault that brings the node into this phase. In a validated
    /// experiment it is listed just before its crash.
    pub fn lead_in(self) -> Option<&'static str> {
        match self {
            Self::FirstStart | Self::Running => None,
            Self::Shutdown | Self::Start => Some("restart"),
            Self::Join => Some("join"),
        }
    }

    /// Returns the action of the lead-in for this crash.
    pub(crate) fn lead_in_of<N: Clone>(self, crash: &FaultKind<N>) -> Option<FaultKind<N>> {
        let nodes = crash.targets()?.to_vec();
        Some(match (self, crash) {
            (Self::FirstStart | Self::Running, _) => return None,
            (Self::Join, _) => FaultKind::Join { join: nodes },
            (_, FaultKind::KillOne { process, .. }) => {
                FaultKind::RestartOne { restart: nodes, process: process.clone() }
            }
            _ => FaultKind::Restart { restart: nodes },
        })
    }
}
