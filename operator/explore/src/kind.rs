//! The kinds of faults that a search generates, and the families by which it distinguishes failures.

use std::{fmt, str::FromStr};

use netsplit_spec::{Fault, FaultKind};
use serde::{Deserialize, Serialize};

/// A shape of fault that the generator draws. docs/reference/explore.md describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Halves,
    Minority,
    Bridge,
    OneWay,
    Flap,
    Loss,
    Latency,
    Kill,
    Pause,
    Restart,
    Join,
    Clock,
    SlowDisk,
    FullDisk,
    DiskErrors,
    PowerOff,
    TornWrites,
    KillProcess,
    PauseProcess,
    RestartProcess,
    Upgrade,
    KillPoints,
    PowerOffPoints,
}

impl Kind {
    pub const ALL: [Self; 23] = [
        Self::Halves,
        Self::Minority,
        Self::Bridge,
        Self::OneWay,
        Self::Flap,
        Self::Loss,
        Self::Latency,
        Self::Kill,
        Self::Pause,
        Self::Restart,
        Self::Join,
        Self::Clock,
        Self::SlowDisk,
        Self::FullDisk,
        Self::DiskErrors,
        Self::PowerOff,
        Self::TornWrites,
        Self::KillProcess,
        Self::PauseProcess,
        Self::RestartProcess,
        Self::Upgrade,
        Self::KillPoints,
        Self::PowerOffPoints,
    ];

    /// Returns the kind of a fault of nodes.
    pub(crate) fn of(fault: &Fault) -> Option<Self> {
        Some(match fault.kind {
            FaultKind::PowerOff { .. } if fault.before.is_some() => Self::PowerOffPoints,
            _ if fault.before.is_some() => Self::KillPoints,
            FaultKind::Clock { .. } => Self::Clock,
            FaultKind::SlowDisk { .. } => Self::SlowDisk,
            FaultKind::FullDisk { .. } => Self::FullDisk,
            FaultKind::FailingDisk { .. } => Self::DiskErrors,
            FaultKind::PowerOff { torn: false, .. } => Self::PowerOff,
            FaultKind::PowerOff { torn: true, .. } => Self::TornWrites,
            FaultKind::Upgrade { .. } => Self::Upgrade,
            FaultKind::Kill { .. } => Self::Kill,
            FaultKind::Pause { .. } => Self::Pause,
            FaultKind::Restart { .. } => Self::Restart,
            FaultKind::Join { .. } => Self::Join,
            FaultKind::KillOne { .. } => Self::KillProcess,
            FaultKind::PauseOne { .. } => Self::PauseProcess,
            FaultKind::RestartOne { .. } => Self::RestartProcess,
            _ => return None,
        })
    }

    /// Returns the kind's name on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Halves => "halves",
            Self::Minority => "minority",
            Self::Bridge => "bridge",
            Self::OneWay => "one-way",
            Self::Flap => "flap",
            Self::Loss => "loss",
            Self::Latency => "latency",
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::Restart => "restart",
            Self::Join => "join",
            Self::Clock => "clock",
            Self::SlowDisk => "slow-disk",
            Self::FullDisk => "full-disk",
            Self::DiskErrors => "disk-errors",
            Self::PowerOff => "power-off",
            Self::TornWrites => "torn-writes",
            Self::KillProcess => "kill-process",
            Self::PauseProcess => "pause-process",
            Self::RestartProcess => "restart-process",
            Self::Upgrade => "upgrade",
            Self::KillPoints => "kill-points",
            Self::PowerOffPoints => "power-off-points",
        }
    }

    /// Returns whether the fault begins at a crash point. Such a fault is never combined with others.
    pub fn is_of_points(self) -> bool {
        matches!(self, Self::KillPoints | Self::PowerOffPoints)
    }

    /// Returns whether the fault affects only one process of a node that has sidecars.
    pub(crate) fn is_of_one_process(self) -> bool {
        matches!(self, Self::KillProcess | Self::PauseProcess | Self::RestartProcess)
    }

    /// Returns whether a fault has to begin while the chain works. A disk fault is proven only by a node that
    /// writes, and an upgrade needs running nodes.
    pub(crate) fn needs_working_chain(self) -> bool {
        matches!(self, Self::SlowDisk | Self::FullDisk | Self::DiskErrors | Self::Upgrade)
    }

    /// Returns the [key](FaultKind::key) of the faults that are drawn for this kind.
    pub fn fault_key(self) -> &'static str {
        match self {
            Self::Halves | Self::Minority | Self::Bridge | Self::Flap => "partition",
            Self::OneWay => "cut",
            Self::Loss | Self::Latency => "link",
            Self::SlowDisk | Self::FullDisk | Self::DiskErrors => "disk",
            Self::PowerOff | Self::TornWrites | Self::PowerOffPoints => "powerOff",
            Self::Kill | Self::KillProcess | Self::KillPoints => "kill",
            Self::Pause | Self::PauseProcess => "pause",
            Self::Restart | Self::RestartProcess => "restart",
            Self::Join | Self::Clock | Self::Upgrade => self.as_str(),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|kind| kind.as_str() == text.trim());
        found.ok_or_else(|| format!("expected one of {}", Self::ALL.map(Self::as_str).join(", ")))
    }
}

/// A group of faults that look almost the same to a node. A defect that one of them reveals is usually
/// revealed by the others, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Family {
    /// Some or all packets are lost.
    Cut,
    /// Packets are delayed or altered.
    Link,
    /// A process exits and is started again.
    Down,
    Pause,
    Clock,
    SlowDisk,
    /// What a node has written does not reach its disk.
    LostWrites,
}

impl Family {
    pub fn of(fault: &FaultKind) -> Self {
        match fault {
            FaultKind::Partition { .. } | FaultKind::Cut { .. } => Self::Cut,
            FaultKind::Link { link } if link.links.loss.is_some() => Self::Cut,
            FaultKind::Link { .. } => Self::Link,
            FaultKind::Pause { .. } | FaultKind::PauseOne { .. } => Self::Pause,
            FaultKind::Clock { .. } => Self::Clock,
            FaultKind::SlowDisk { .. } => Self::SlowDisk,
            FaultKind::PowerOff { .. } | FaultKind::FailingDisk { .. } => Self::LostWrites,
            FaultKind::Kill { .. }
            | FaultKind::KillOne { .. }
            | FaultKind::Restart { .. }
            | FaultKind::RestartOne { .. }
            | FaultKind::Leave { .. }
            | FaultKind::Join { .. }
            | FaultKind::Upgrade { .. }
            | FaultKind::FullDisk { .. } => Self::Down,
        }
    }
}
