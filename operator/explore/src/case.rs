//! An experiment with the load that it runs under.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use netsplit_spec::{
    CrashPhase, Expectation, Experiment, Fault, FaultKind, Load, Milestone, Testnet, format_duration,
};
use serde::{Deserialize, Serialize};

use crate::{Family, Kind, Variation};

/// Everything that a search varies. The rest of the testnet stays as the user wrote it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Case {
    pub experiment: Experiment,
    /// The load in transfers per second, which replaces the testnet's own rate.
    pub load: Option<u32>,
    #[serde(default, skip_serializing_if = "Variation::is_empty")]
    pub variation: Variation,
}

impl Case {
    /// Returns the case that runs an experiment on the testnet as it is written.
    pub fn of(experiment: Experiment) -> Self {
        Self { experiment, load: None, variation: Variation::default() }
    }

    /// Returns the testnet that this case runs on.
    pub fn testnet(&self, own: &Testnet) -> Testnet {
        let mut testnet = own.started_for(&self.experiment);
        if let Some(rate) = self.load {
            testnet = with_rate(testnet, rate);
        }
        self.variation.apply(&mut testnet);
        testnet
    }

    /// Returns the last fault that begins at a crash point.
    pub fn crash(&self) -> Option<&Fault> {
        self.experiment.faults.iter().rfind(|fault| fault.before.is_some())
    }

    /// Returns how long a run takes if the chain recovers immediately.
    pub fn planned(&self) -> Duration {
        let mut heals: BTreeMap<String, Duration> = BTreeMap::new();
        for (n, fault) in self.experiment.faults.iter().enumerate() {
            let earlier = fault.after.as_ref().and_then(|name| heals.get(name)).copied().unwrap_or_default();
            let delay = (earlier + fault.wait.unwrap_or_default()).saturating_sub(fault.at);
            heals.insert(fault.id(n), last_heal(fault) + delay);
        }
        heals.into_values().max().unwrap_or(self.experiment.baseline()) + self.experiment.settle()
    }

    /// Returns the time limit of each `recover`.
    pub(crate) fn recovery_limits(&self) -> impl Iterator<Item = Duration> {
        self.experiment.expect.iter().filter_map(|one| match one {
            Expectation::Recover { within, .. } => Some(*within),
            _ => None,
        })
    }

    /// Returns the number of faults that wait for nodes to come back.
    pub(crate) fn waits(&self) -> u32 {
        self.experiment.faults.iter().filter(|fault| fault.awaits.is_some()).count() as u32
    }

    /// Counts the disk failures that are not followed by [a kill](kill_after_disk_failure).
    pub(crate) fn disk_failures_without_kill(&self) -> usize {
        let failures = self.experiment.faults.iter().filter(|fault| kill_after_disk_failure(fault).is_some());
        failures.filter(|failure| self.kill_after(failure).is_none()).count()
    }

    /// Returns [the kill](kill_after_disk_failure) of a disk failure's nodes, unless their disk fails again first.
    pub(crate) fn kill_after(&self, failure: &Fault) -> Option<&Fault> {
        let kill = kill_after_disk_failure(failure)?;
        let later = self.experiment.faults.iter().filter(|other| {
            other.at >= last_heal(failure)
                && (other.kind == kill || kill_after_disk_failure(other).as_ref() == Some(&kill))
        });
        later.min_by_key(|other| other.at).filter(|next| next.kind == kill)
    }

    /// Returns the kind of the case's only fault, if that is a fault of nodes.
    pub(crate) fn sole_kind(&self) -> Option<Kind> {
        match &self.experiment.faults[..] {
            [only] => Kind::of(only),
            [disk, _] if self.kill_after(disk).is_some() => Kind::of(disk),
            _ => None,
        }
    }

    pub fn families(&self) -> BTreeSet<Family> {
        // A power loss at a crash point is also a kill at that point.
        let of_crash = self.crash().map(|_| Family::Down);
        self.experiment.faults.iter().map(|fault| Family::of(&fault.kind)).chain(of_crash).collect()
    }

    pub fn has_kind(&self, kind: Kind) -> bool {
        self.experiment.faults.iter().any(|fault| Kind::of(fault) == Some(kind))
    }

    /// Describes the case, with one line for each fault and one for the load.
    pub fn lines(&self) -> Vec<String> {
        let load = self.load.map(|rate| format!("a load of {rate}/s"));
        let faults = &self.experiment.faults;
        let line = |n: usize| describe(&faults[n], follows_previous(faults, n));
        (0..faults.len()).map(line).chain(load).collect()
    }

    /// Works like [`Self::lines`], and adds the settings that the search has given the testnet.
    pub fn lines_with_settings(&self) -> Vec<String> {
        [self.lines(), self.variation.lines()].concat()
    }

    pub(crate) fn is_valid(&self, own: &Testnet) -> bool {
        netsplit_spec::validate(&self.experiment, &self.testnet(own)).is_ok()
    }

    /// Removes the expectations that need a fault, a load or a feature that this case does not have.
    pub(crate) fn with_fitting_expectations(mut self, own: &Testnet) -> Self {
        let mut alone = self.clone();
        self.experiment.expect.retain(|expectation| {
            alone.experiment.expect = vec![expectation.clone()];
            alone.is_valid(own)
        });
        self
    }
}

/// Returns the testnet with a load of this many transfers per second.
pub(crate) fn with_rate(testnet: Testnet, transfers_per_second: u32) -> Testnet {
    let plain = Load { transfers_per_second, accounts: Load::DEFAULT_ACCOUNTS, mix: None, offers: None };
    Testnet { load: Some(Load { transfers_per_second, ..testnet.load.unwrap_or(plain) }), ..testnet }
}

/// Returns the fault that restarts the nodes of a full or failing disk. A correct node may halt after an error
/// without exiting, and leave the restart to its operator.
pub(crate) fn kill_after_disk_failure(fault: &Fault) -> Option<FaultKind> {
    let (FaultKind::FullDisk { disk, .. } | FaultKind::FailingDisk { disk, .. }) = &fault.kind else {
        return None;
    };
    Some(FaultKind::Kill { kill: disk.clone() })
}

/// Returns whether fault `n` waits for the one that is listed before it.
pub(crate) fn follows_previous(faults: &[Fault], n: usize) -> bool {
    n > 0 && faults[n].after == Some(faults[n - 1].id(n - 1))
}

/// Returns when the last occurrence of a fault ends.
pub(crate) fn last_heal(fault: &Fault) -> Duration {
    let further = fault.repeat.map_or(0, |repeat| repeat.saturating_sub(1));
    fault.at + fault.every.unwrap_or_default() * further + fault.lasts
}

/// Returns the lists of nodes in a fault, in the order in which they are written.
pub(crate) fn lists_of<N>(kind: &mut FaultKind<N>) -> Vec<&mut Vec<N>> {
    match kind {
        FaultKind::Partition { partition, .. } => partition.iter_mut().collect(),
        FaultKind::Cut { cut } => vec![&mut cut.from, &mut cut.to],
        FaultKind::Link { link } => vec![&mut link.from, &mut link.to],
        FaultKind::Kill { kill: nodes }
        | FaultKind::KillOne { kill: nodes, .. }
        | FaultKind::Pause { pause: nodes }
        | FaultKind::PauseOne { pause: nodes, .. }
        | FaultKind::Restart { restart: nodes }
        | FaultKind::RestartOne { restart: nodes, .. }
        | FaultKind::Leave { leave: nodes }
        | FaultKind::Join { join: nodes }
        | FaultKind::Upgrade { upgrade: nodes, .. }
        | FaultKind::Clock { clock: nodes, .. }
        | FaultKind::SlowDisk { disk: nodes, .. }
        | FaultKind::PowerOff { power_off: nodes, .. }
        | FaultKind::FailingDisk { disk: nodes, .. }
        | FaultKind::FullDisk { disk: nodes, .. } => vec![nodes],
    }
}

/// Describes a fault in one line, such as `kill member-0 at 1s for 2s, 10 times`.
fn describe(fault: &Fault, follows_previous: bool) -> String {
    /// The maximum number of nodes that are named per list. The rest are only counted.
    const NAMED: usize = 4;
    let names = |nodes: &mut Vec<String>| match nodes.split_at_checked(NAMED) {
        Some((named, others)) if !others.is_empty() => {
            format!("{} and {} more", named.join(","), others.len())
        }
        _ => nodes.join(","),
    };
    let lists: Vec<String> = lists_of(&mut fault.kind.clone()).into_iter().map(names).collect();
    let between = |is_one_way| lists.join(if is_one_way { " -> " } else { " <-> " });
    let nodes = lists.join(" | ");
    let what = match &fault.kind {
        FaultKind::Partition { .. } => format!("partition {nodes}"),
        FaultKind::Cut { cut } => format!("cut {}", between(cut.one_way)),
        FaultKind::Link { link } => {
            let fields: Vec<String> =
                link.links.fields().map(|(name, value)| format!("{name} {value}")).collect();
            format!("{} on {}", fields.join(", "), between(link.one_way))
        }
        FaultKind::KillOne { process, .. } => format!("kill {process} of {nodes}"),
        FaultKind::PauseOne { process, .. } => format!("pause {process} of {nodes}"),
        FaultKind::RestartOne { process, .. } => format!("restart {process} of {nodes}"),
        FaultKind::Upgrade { process: Some(process), .. } => format!("upgrade {process} of {nodes}"),
        FaultKind::Clock { offset, .. } => format!("clock of {nodes} shifted by {offset}"),
        FaultKind::SlowDisk { delay, .. } => format!("disk of {nodes} slower by {}", format_duration(*delay)),
        FaultKind::FailingDisk { errors, .. } => format!("disk errors ({}) of {nodes}", errors.as_str()),
        FaultKind::PowerOff { torn: true, .. } => format!("power off {nodes} with torn writes"),
        other => format!("{} {nodes}", other.of_nodes().map_or("fault", |(fault, _)| fault.as_str())),
    };
    let start = match fault {
        Fault { height: Some(height), .. } => format!("at height {height}"),
        Fault { log: Some(log), .. } => format!("at the line `{}`", log.seen),
        Fault { after: Some(other), .. } => {
            let wait = fault.wait.map_or_default(|wait| format!("{} ", format_duration(wait)));
            let other = if follows_previous { "the previous fault" } else { other };
            match fault.awaits {
                Some(Milestone::Progress) => format!("{wait}after the first new block since {other}"),
                Some(Milestone::Answer) => format!("{wait}after the first answer since {other}"),
                None => format!("{wait}after {other}"),
            }
        }
        Fault { halt: Some(halt), .. } => format!("at the halt before height {}", halt.height),
        _ => format!("at {}", format_duration(fault.at)),
    };
    let times = fault.repeat.map_or_default(|repeat| format!(", {repeat} times"));
    let kill =
        fault.kill_after.map(|time| format!(", with a kill {} into the shutdown", format_duration(time)));
    let kill = kill.unwrap_or_default();
    let start = match &fault.before {
        Some(point) if point.phase == CrashPhase::FirstStart => format!("before {point}"),
        Some(point) => format!("before {point}, armed {start},"),
        None => start,
    };
    format!("{what} {start} for {}{kill}{times}", format_duration(fault.lasts))
}
