//! Defines what faults do to a testnet. Each kind of fault has its own file, which defines its effect, what
//! proves it, and what is seen once it is healed.
//!
//! Backends receive the whole desired state, so a fault is undone by leaving it out. To add a kind of fault,
//! add a file here and a variant of [`Effect`].

mod clock;
mod cut;
mod disk;
mod link;
mod process;

use std::fmt::{self, Display};

use netsplit_spec::{
    CrashPoint, FaultId, FaultKind, NodeFault, NodeIndex, Ramp, Trigger, Upgrade, ValidFault,
};
use serde::{Deserialize, Serialize};

pub use self::{
    clock::ClockFault,
    cut::{CutFault, LinkSet},
    disk::{DiskFailure, DiskFault},
    link::{LinkFault, ramped},
    process::SuspensionFault,
};

/// The effect of a fault. `N` identifies a node, by its index in a plan and by its name in a running testnet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", bound = "N: crate::spans::Index")]
pub enum Effect<N = NodeIndex> {
    Cut(CutFault<N>),
    Link(LinkFault<N>),
    Process(SuspensionFault<N>),
    Clock(ClockFault<N>),
    Disk(DiskFault<N>),
}

/// The phrases that describe a kind of fault in the messages of a run.
#[derive(Clone, Copy, Debug)]
pub struct Words {
    /// What the fault acts on, such as `links`.
    pub targets: &'static str,
    /// The state of the targets after the heal, such as `open`.
    pub healed: &'static str,
    /// What has been observed when the fault counts as proven.
    pub proof: &'static str,
    /// The component that reports the evidence.
    pub witness: &'static str,
}

/// The interface that every kind of fault implements.
pub trait Kind<N> {
    /// Returns the directed links that the fault acts on.
    fn link_sets(&self) -> &[LinkSet<N>] {
        &[]
    }

    /// Returns the nodes that the fault acts on, unless it acts on links.
    fn nodes(&self) -> &[N] {
        &[]
    }

    /// Describes what the fault does to each of its nodes, such as `disk delay 200ms`, unless another part of
    /// a preview shows that.
    fn on_node(&self) -> Option<String> {
        None
    }

    fn words(&self) -> Words;

    /// Returns how much longer than usual the proofs of the fault and of its heal may take.
    fn extra_proof_ms(&self) -> u64 {
        0
    }

    /// Returns how long after its start the fault is fully in force. It cannot be proven before then.
    fn growth_ms(&self) -> u64 {
        0
    }
}

impl<N: Clone + Ord> Effect<N> {
    /// Returns the effect of a fault from the spec. Only a `link` has a `ramp`.
    pub fn of(kind: &FaultKind<N>, ramp: Option<Ramp>) -> Self {
        let process = |what, nodes: &[N]| Self::Process(SuspensionFault::new(what, nodes.to_vec()));
        let one = |what, nodes: &[N], name: &String| {
            Self::Process(SuspensionFault {
                process: Some(name.clone()),
                ..SuspensionFault::new(what, nodes.to_vec())
            })
        };
        match kind {
            FaultKind::Partition { partition, .. } => {
                Self::Cut(CutFault { link_sets: LinkSet::between_sides(partition) })
            }
            FaultKind::Cut { cut } => {
                Self::Cut(CutFault { link_sets: LinkSet::between(&cut.from, &cut.to, cut.one_way) })
            }
            FaultKind::Link { link } => Self::Link(LinkFault {
                link_sets: LinkSet::between(&link.from, &link.to, link.one_way),
                links: link.links,
                ramp,
            }),
            FaultKind::KillOne { kill, process } => one(NodeFault::Kill, kill, process),
            FaultKind::PauseOne { pause, process } => one(NodeFault::Pause, pause, process),
            FaultKind::RestartOne { restart, process } => one(NodeFault::Restart, restart, process),
            FaultKind::Upgrade { upgrade, process, to, .. } => Self::Process(SuspensionFault {
                process: process.clone(),
                to: Some(to.clone()),
                ..SuspensionFault::new(NodeFault::Upgrade, upgrade.clone())
            }),
            FaultKind::Kill { kill } => process(NodeFault::Kill, kill),
            FaultKind::PowerOff { power_off, torn } => Self::Process(SuspensionFault {
                is_torn: *torn,
                ..SuspensionFault::new(NodeFault::PowerOff, power_off.clone())
            }),
            FaultKind::Pause { pause } => process(NodeFault::Pause, pause),
            FaultKind::Restart { restart } => process(NodeFault::Restart, restart),
            FaultKind::Leave { leave } => process(NodeFault::Leave, leave),
            FaultKind::Join { join } => process(NodeFault::Join, join),
            FaultKind::Clock { clock, offset } => {
                Self::Clock(ClockFault { nodes: clock.clone(), offset: *offset })
            }
            FaultKind::SlowDisk { disk, delay } => {
                Self::Disk(DiskFault { nodes: disk.clone(), delay_ms: delay.as_millis() as u32 })
            }
            FaultKind::FullDisk { disk, .. } => process(NodeFault::FullDisk, disk),
            FaultKind::FailingDisk { disk, errors } => Self::failing_disk(disk, DiskFailure::Errors(*errors)),
        }
    }

    /// Returns the effect of a validated fault. `kind` is the fault's own, or what its live selectors resolve
    /// to. A full disk is certain to end only the built-in node.
    pub fn of_valid(fault: &ValidFault, kind: &FaultKind<N>) -> Self {
        match kind {
            FaultKind::FullDisk { disk, .. } if fault.is_interposed => {
                Self::failing_disk(disk, DiskFailure::Full)
            }
            FaultKind::Restart { restart } => Self::Process(SuspensionFault {
                kill_after_ms: fault.kill_after.map(|after| after.as_millis() as u64),
                ..SuspensionFault::new(NodeFault::Restart, restart.clone())
            }),
            _ => match Self::of(kind, fault.ramp) {
                Self::Process(process) => {
                    Self::Process(SuspensionFault { before: fault.before.clone().map(Box::new), ..process })
                }
                other => other,
            },
        }
    }

    /// Returns the fault's nodes, or the ends of its links. A node may occur several times.
    pub(crate) fn touched(&self) -> impl Iterator<Item = N> {
        let kind = self.kind();
        let ends = kind.link_sets().iter().flat_map(|link_set| link_set.from.iter().chain(&link_set.to));
        kind.nodes().iter().chain(ends).cloned()
    }

    fn failing_disk(nodes: &[N], failure: DiskFailure) -> Self {
        Self::Process(SuspensionFault {
            failure: Some(failure),
            ..SuspensionFault::new(NodeFault::FailingDisk, nodes.to_vec())
        })
    }
}

impl<N> Effect<N> {
    pub fn affects_disk_or_clock(&self) -> bool {
        match self {
            Self::Disk(_) | Self::Clock(_) => true,
            Self::Process(process) => {
                matches!(process.what, NodeFault::FullDisk | NodeFault::FailingDisk | NodeFault::PowerOff)
            }
            Self::Cut(_) | Self::Link(_) => false,
        }
    }

    pub fn kind(&self) -> &dyn Kind<N> {
        match self {
            Self::Cut(cut) => cut,
            Self::Link(link) => link,
            Self::Process(process) => process,
            Self::Clock(clock) => clock,
            Self::Disk(disk) => disk,
        }
    }

    /// Returns one word for the kind of fault, from a fixed set of words.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Cut(_) => "cut",
            Self::Link(_) => "link",
            Self::Disk(_)
            | Self::Process(SuspensionFault { what: NodeFault::FullDisk | NodeFault::FailingDisk, .. }) => {
                "disk"
            }
            Self::Process(process) => process.what.as_str(),
            Self::Clock(_) => "clock",
        }
    }

    /// Returns the same effect with its nodes identified in another way. `rename` may leave out nodes that
    /// have no such identifier.
    pub fn rename<M>(&self, rename: impl Fn(&[N]) -> Vec<M>) -> Effect<M> {
        let link_sets = |link_sets: &[LinkSet<N>]| -> Vec<LinkSet<M>> {
            link_sets
                .iter()
                .map(|link_set| LinkSet { from: rename(&link_set.from), to: rename(&link_set.to) })
                .collect()
        };
        match self {
            Self::Cut(cut) => Effect::Cut(CutFault { link_sets: link_sets(&cut.link_sets) }),
            Self::Link(link) => Effect::Link(LinkFault {
                link_sets: link_sets(&link.link_sets),
                links: link.links,
                ramp: link.ramp,
            }),
            Self::Process(process) => Effect::Process(SuspensionFault {
                what: process.what,
                nodes: rename(&process.nodes),
                process: process.process.clone(),
                to: process.to.clone(),
                is_at_halt: process.is_at_halt,
                is_torn: process.is_torn,
                failure: process.failure,
                kill_after_ms: process.kill_after_ms,
                before: process.before.clone(),
            }),
            Self::Clock(clock) => {
                Effect::Clock(ClockFault { nodes: rename(&clock.nodes), offset: clock.offset })
            }
            Self::Disk(disk) => {
                Effect::Disk(DiskFault { nodes: rename(&disk.nodes), delay_ms: disk.delay_ms })
            }
        }
    }

    /// Returns whether the fault counts as applied only once its nodes are down, because that can take a while.
    pub fn begins_when_down(&self) -> bool {
        self.is_shutdown() || self.is_power_off()
    }

    /// Returns whether the fault asks nodes to shut down.
    pub fn is_shutdown(&self) -> bool {
        self.process().is_some_and(|process| process.what.is_shutdown())
    }

    /// See [`SuspensionFault::is_at_halt`].
    pub fn is_at_halt(&self) -> bool {
        self.process().is_some_and(|process| process.is_at_halt)
    }

    pub fn is_power_off(&self) -> bool {
        self.process().is_some_and(|process| process.what == NodeFault::PowerOff)
    }

    /// See [`SuspensionFault::before`].
    pub fn crash_point(&self) -> Option<&CrashPoint> {
        self.process()?.before.as_deref()
    }

    /// See [`SuspensionFault::failure`].
    pub fn disk_failure(&self) -> Option<DiskFailure> {
        self.process()?.failure
    }

    pub fn cut(&self) -> Option<&CutFault<N>> {
        if let Self::Cut(cut) = self { Some(cut) } else { None }
    }

    pub fn link(&self) -> Option<&LinkFault<N>> {
        if let Self::Link(link) = self { Some(link) } else { None }
    }

    pub fn process(&self) -> Option<&SuspensionFault<N>> {
        if let Self::Process(process) = self { Some(process) } else { None }
    }

    /// Returns what the nodes run afterwards, if this is an upgrade.
    pub fn upgrade(&self) -> Option<&Upgrade> {
        self.process()?.to.as_deref()
    }

    /// Returns the name of the only process that the fault acts on, if it spares the node's other processes.
    pub fn single_process(&self) -> Option<&str> {
        self.process()?.process.as_deref()
    }

    pub fn clock(&self) -> Option<&ClockFault<N>> {
        if let Self::Clock(clock) = self { Some(clock) } else { None }
    }
}

impl<N: Display> Display for Effect<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cut(cut) => cut.fmt(f),
            Self::Link(link) => link.fmt(f),
            Self::Process(process) => process.fmt(f),
            Self::Clock(clock) => clock.fmt(f),
            Self::Disk(disk) => disk.fmt(f),
        }
    }
}

/// A fault of an experiment, on the run's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFault {
    pub id: String,
    /// The fault's start. If the fault has a `trigger`, this is an estimate until the fault begins.
    pub at_ms: u64,
    pub trigger: Option<Trigger>,
    pub lasts_ms: u64,
    pub effect: Effect,
}

impl PlannedFault {
    pub fn of(fault: &ValidFault) -> Self {
        let mut effect = Effect::of_valid(fault, &fault.kind);
        if let Effect::Process(process) = &mut effect {
            process.is_at_halt = matches!(fault.trigger, Some(Trigger::Halt { .. }));
        }
        Self {
            id: fault.id.clone(),
            at_ms: fault.at.as_millis() as u64,
            trigger: fault.trigger,
            lasts_ms: fault.lasts.as_millis() as u64,
            effect,
        }
    }

    /// Returns whether both are occurrences of the same fault, such as `name/2` and `name/1`.
    pub(crate) fn is_repeat_of(&self, other: &Self) -> bool {
        FaultId::parse(&self.id).is_repeat_of(FaultId::parse(&other.id))
    }

    /// Returns when the fault is to be healed, assuming that it is applied without delay.
    pub fn heals_at_ms(&self) -> u64 {
        self.at_ms.saturating_add(self.lasts_ms)
    }
}

fn joined<N: Display>(nodes: &[N], separator: &str) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netsplit_spec::{Cut, LinkChange, Links, Offset};

    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    /// `status`, reports and the status of an Experiment show these words.
    #[test]
    fn each_effect_is_described_by_its_nodes() {
        let said = |kind: FaultKind, ramp| Effect::of(&kind, ramp).to_string();
        let (ab, c) = (names(&["a", "b"]), names(&["c"]));

        let halves = FaultKind::Partition { partition: vec![ab.clone(), c.clone()], rest: None };
        assert_eq!(said(halves, None), "a,b -> c; c -> a,b");
        let thirds =
            FaultKind::Partition { partition: vec![ab.clone(), c.clone(), names(&["d"])], rest: None };
        assert_eq!(said(thirds, None), "a,b | c | d");
        let cut = FaultKind::Cut { cut: Cut { from: ab.clone(), to: c.clone(), one_way: true } };
        assert_eq!(said(cut, None), "a,b -> c");

        let links = Links { latency: Some(Duration::from_millis(80)), ..Links::default() };
        let link = FaultKind::Link { link: LinkChange { from: ab.clone(), to: c, one_way: true, links } };
        assert_eq!(said(link.clone(), None), format!("a,b -> c: {links}"));
        let ramp = Ramp { over: Duration::from_secs(10), latency: None, loss: None };
        assert_eq!(said(link, Some(ramp)), format!("a,b -> c: {links}, over 10s"));

        assert_eq!(said(FaultKind::Restart { restart: ab.clone() }, None), "restart a, b");
        let clock = FaultKind::Clock { clock: ab, offset: Offset::millis(-500) };
        assert_eq!(said(clock, None), "clock a, b -500ms");
    }

    #[test]
    fn nodes_without_a_name_are_left_out() {
        let effect = Effect::of(&FaultKind::Kill { kill: vec![0_usize, 1, 7] }, None);
        let known = ["a", "b"];
        let named = effect.rename(|nodes| nodes.iter().filter_map(|node| known.get(*node)).collect());
        assert_eq!(named.to_string(), "kill a, b");
    }
}
