//! The kinds of fault, and what each of them does to the model's nodes and links.

use std::time::Duration;

use netsplit_spec::{Cut, DiskErrors, FaultKind, LinkChange, Links, Offset, Upgrade};

use super::{NODES, Process};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    Kill(Vec<usize>),
    PowerOff(Vec<usize>),
    /// Like a kill, but the nodes shut down by themselves.
    Restart(Vec<usize>),
    Leave(Vec<usize>),
    /// The nodes shut down, lose their blocks, and have to fetch them from a peer.
    Join(Vec<usize>),
    Upgrade(Vec<usize>),
    Pause(Vec<usize>),
    /// Stops one process of each node, while its other process keeps running.
    OneProcess(Vec<usize>, Process, Stop),
    /// Separates these nodes from all others.
    Split(Vec<usize>),
    /// Cuts the links from these nodes to one other node. A connection needs both directions, so this
    /// separates them, but other nodes still relay between them.
    Cut(Vec<usize>, usize),
    /// Delays the links between these nodes and all others, which halves the chain's pace.
    Link(Vec<usize>),
    /// Halves the chain's pace, too.
    SlowDisk(Vec<usize>),
    FullDisk(Vec<usize>, Reaction),
    FailingDisk(Vec<usize>, Reaction),
    /// The model's consensus does not depend on clocks.
    Clock(Vec<usize>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Kill,
    Pause,
    Restart,
}

/// What a node does while it cannot write. In both cases, it takes no part in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    /// The node keeps answering, and continues after the heal.
    Waits,
    Exits,
}

impl What {
    pub fn nodes(&self) -> &[usize] {
        let (Self::Kill(nodes)
        | Self::PowerOff(nodes)
        | Self::Restart(nodes)
        | Self::Leave(nodes)
        | Self::Join(nodes)
        | Self::Upgrade(nodes)
        | Self::Pause(nodes)
        | Self::OneProcess(nodes, ..)
        | Self::Split(nodes)
        | Self::Cut(nodes, _)
        | Self::Link(nodes)
        | Self::SlowDisk(nodes)
        | Self::FullDisk(nodes, _)
        | Self::FailingDisk(nodes, _)
        | Self::Clock(nodes)) = self;
        nodes
    }

    pub fn is_kill(&self) -> bool {
        matches!(self, Self::Kill(_) | Self::PowerOff(_))
    }

    pub fn is_shutdown(&self) -> bool {
        matches!(self, Self::Restart(_) | Self::Leave(_) | Self::Join(_) | Self::Upgrade(_))
    }

    pub fn is_cut(&self) -> bool {
        matches!(self, Self::Split(_) | Self::Cut(..))
    }

    pub fn is_slowdown(&self) -> bool {
        matches!(self, Self::Link(_) | Self::SlowDisk(_))
    }

    /// Returns whether the fault changes a setting of its nodes, which only a running node can confirm.
    pub fn is_setting(&self) -> bool {
        matches!(self, Self::Clock(_) | Self::SlowDisk(_))
    }

    /// Returns whether a declared chain needs listeners for this fault.
    pub fn is_interposed(&self) -> bool {
        self.is_setting() || self.reaction().is_some() || matches!(self, Self::PowerOff(_))
    }

    /// Returns whether the fault suspends its nodes, although some of their processes may keep running.
    pub fn is_partial(&self) -> bool {
        self.reaction().is_some() || matches!(self, Self::OneProcess(..))
    }

    pub fn is_suspension(&self) -> bool {
        self.is_kill() || self.is_shutdown() || self.is_partial() || matches!(self, Self::Pause(_))
    }

    /// Returns how the nodes react, if this fault makes their disks fail.
    pub fn reaction(&self) -> Option<Reaction> {
        match self {
            Self::FullDisk(_, reaction) | Self::FailingDisk(_, reaction) => Some(*reaction),
            _ => None,
        }
    }

    pub fn pauses(&self, node: usize) -> bool {
        matches!(self, Self::Pause(nodes) if nodes.contains(&node))
    }

    pub fn suspends(&self, node: usize) -> bool {
        self.is_suspension() && self.nodes().contains(&node)
    }

    pub fn separates(&self, one: usize, other: usize) -> bool {
        match self {
            Self::Split(side) => side.contains(&one) != side.contains(&other),
            Self::Cut(from, to) => *to == one && from.contains(&other) || *to == other && from.contains(&one),
            _ => false,
        }
    }

    /// Returns the nodes that the fault does not name.
    pub fn others(&self) -> Vec<usize> {
        (0..NODES).filter(|node| !self.nodes().contains(node)).collect()
    }

    pub fn kind(&self) -> FaultKind<usize> {
        match self.clone() {
            Self::Kill(kill) => FaultKind::Kill { kill },
            Self::PowerOff(power_off) => FaultKind::PowerOff { power_off, torn: false },
            Self::Restart(restart) => FaultKind::Restart { restart },
            Self::Leave(leave) => FaultKind::Leave { leave },
            Self::Join(join) => FaultKind::Join { join },
            Self::Upgrade(upgrade) => {
                let to = Box::new(Upgrade { program: Some("new".to_owned()), ..Upgrade::default() });
                FaultKind::Upgrade { upgrade, process: None, to, in_turn: None }
            }
            Self::Pause(pause) => FaultKind::Pause { pause },
            Self::OneProcess(nodes, process, stop) => match stop {
                Stop::Kill => FaultKind::KillOne { kill: nodes, process: process.name() },
                Stop::Pause => FaultKind::PauseOne { pause: nodes, process: process.name() },
                Stop::Restart => FaultKind::RestartOne { restart: nodes, process: process.name() },
            },
            Self::Split(side) => FaultKind::Partition { partition: vec![side, self.others()], rest: None },
            Self::Cut(from, to) => FaultKind::Cut { cut: Cut { from, to: vec![to], one_way: true } },
            Self::Link(from) => {
                let links = Links { latency: Some(Duration::from_millis(50)), ..Links::default() };
                FaultKind::Link { link: LinkChange { from, to: self.others(), one_way: false, links } }
            }
            Self::SlowDisk(disk) => FaultKind::SlowDisk { disk, delay: Duration::from_millis(25) },
            Self::FullDisk(disk, _) => FaultKind::FullDisk { disk, full: true },
            Self::FailingDisk(disk, _) => FaultKind::FailingDisk { disk, errors: DiskErrors::All },
            Self::Clock(clock) => FaultKind::Clock { clock, offset: Offset::millis(30_000) },
        }
    }
}
