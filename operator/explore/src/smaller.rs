//! Generates the smaller cases that shrinking tries, pass by pass. Each case is smaller in one respect and
//! larger in none, so shrinking terminates.

use std::{ops::Range, time::Duration};

use netsplit_spec::{Expectation, Experiment, Fault, FaultId, FaultKind, Rest, Testnet};
use serde::{Deserialize, Serialize};

use crate::{
    Kind,
    case::{Case, follows_previous, last_heal, lists_of},
    generate::{SETTLE, TIME_TO_NOTICE, time_to_measure},
};

/// The gap between two faults is not shortened below this.
const LEAST_GAP: Duration = Duration::from_secs(1);
/// The longest list from which single nodes are removed. Longer lists are only halved, because each candidate
/// costs a run.
const SHORT_LIST: usize = 8;

/// The aspect of a case that is made smaller. The largest gains come first, because the time may run out at
/// any step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Pass {
    Settle,
    HalfOfFaults,
    OneFault,
    Repeats,
    Point,
    Settings,
    Load,
    Nodes,
    Lengths,
    Starts,
}

impl Pass {
    pub const FIRST: Self = Self::Settle;

    pub fn next(self) -> Option<Self> {
        match self {
            Self::Settle => Some(Self::HalfOfFaults),
            Self::HalfOfFaults => Some(Self::OneFault),
            Self::OneFault => Some(Self::Repeats),
            Self::Repeats => Some(Self::Point),
            Self::Point => Some(Self::Settings),
            Self::Settings => Some(Self::Load),
            Self::Load => Some(Self::Nodes),
            Self::Nodes => Some(Self::Lengths),
            Self::Lengths => Some(Self::Starts),
            Self::Starts => None,
        }
    }

    /// Returns the valid candidates that this pass derives from `case`.
    pub fn candidates(self, case: &Case, testnet: &Testnet) -> impl Iterator<Item = Case> {
        let case = pinned(case, testnet);
        let faults = &case.experiment.faults;
        let lists = match self {
            Self::HalfOfFaults if faults.len() > 4 => {
                let half = faults.len() / 2;
                vec![without(faults, half..faults.len()), without(faults, 0..half)]
            }
            Self::Settle | Self::HalfOfFaults | Self::Settings | Self::Load => Vec::new(),
            Self::Point => each_changed(faults, plainer_crash),
            Self::OneFault => (0..faults.len()).map(|n| without(faults, n..n + 1)).collect(),
            Self::Repeats => each_changed(faults, fewer_repeats),
            Self::Nodes if is_storm(faults) => all_with_fewer_nodes(faults),
            Self::Nodes => each_changed(faults, fewer_nodes),
            Self::Lengths => (0..faults.len()).filter_map(|n| shorter(faults, n, testnet)).collect(),
            Self::Starts => (0..faults.len()).filter_map(|n| earlier(faults, n, &case)).collect(),
        };
        let with_same_faults = match self {
            Self::Settle => Vec::from_iter(with_short_settle(&case)),
            Self::Settings => case
                .variation
                .smaller(testnet)
                .into_iter()
                .map(|variation| Case { variation, ..case.clone() })
                .collect(),
            Self::Load if case.load.is_some() && !case.variation.needs_load() => {
                vec![Case { load: None, ..case.clone() }]
            }
            _ => Vec::new(),
        };
        let without_kill = case.disk_failures_without_kill();
        let with_faults = move |faults| {
            let mut candidate = case.clone();
            candidate.experiment.faults = faults;
            candidate
        };
        lists
            .into_iter()
            .map(with_faults)
            .chain(with_same_faults)
            .filter(move |candidate| candidate.disk_failures_without_kill() <= without_kill)
            .map(|candidate| candidate.with_fitting_expectations(testnet))
            // Without an expectation nothing is judged, and an exit fails no run.
            .filter(|candidate| !candidate.experiment.expect.is_empty() && candidate.is_valid(testnet))
    }
}

/// Shortens a long `settle`, unless a correct chain may need that time to meet an expectation.
fn with_short_settle(case: &Case) -> Option<Case> {
    let holds_in_any_run = |one: &Expectation| {
        matches!(
            one,
            Expectation::Recover { .. }
                | Expectation::Agreement {}
                | Expectation::Validity {}
                | Expectation::Durability {}
                | Expectation::Check(_)
        )
    };
    let own = &case.experiment;
    (own.settle() > Experiment::DEFAULT_SETTLE && own.expect.iter().all(holds_in_any_run))
        .then(|| Case { experiment: Experiment { settle: Some(SETTLE), ..own.clone() }, ..case.clone() })
}

/// Returns the same case with each fault's name and random picks written out, because those depend on the
/// fault's position in the list.
fn pinned(case: &Case, testnet: &Testnet) -> Case {
    let mut case = case.clone();
    let Ok(valid) = netsplit_spec::validate(&case.experiment, &case.testnet(testnet)) else { return case };
    let names =
        |nodes: &mut Vec<usize>| nodes.iter().map(|node| valid.nodes[*node].clone()).collect::<Vec<_>>();
    for (n, fault) in case.experiment.faults.iter_mut().enumerate() {
        let name = fault.id(n);
        fault.name = Some(name.clone());
        let mut occurrences = valid.faults.iter().filter(|one| FaultId::parse(&one.id).name == name);
        let Some(first) = occurrences.next() else { continue };
        if first.live.is_some() || occurrences.any(|other| other.kind != first.kind) {
            continue;
        }
        let lists: Vec<Vec<String>> = lists_of(&mut first.kind.clone()).into_iter().map(names).collect();
        if let FaultKind::Partition { partition, rest } = &mut fault.kind {
            let has_bridge = lists.iter().map(Vec::len).sum::<usize>() < valid.nodes.len();
            *rest = has_bridge.then(|| Rest::Word("bridge".to_owned()));
            *partition = lists;
        } else {
            lists_of(&mut fault.kind).into_iter().zip(lists).for_each(|(list, nodes)| *list = nodes);
        }
    }
    case
}

/// Removes some faults, all of which have names. A fault that waited for a removed one takes over its start.
fn without(faults: &[Fault], removed: Range<usize>) -> Vec<Fault> {
    let mut kept = faults.to_vec();
    for n in removed.rev() {
        let gone = kept.remove(n);
        for next in kept.iter_mut().filter(|next| next.after.is_some() && next.after == gone.name) {
            next.after.clone_from(&gone.after);
            if gone.after.is_none() {
                next.at = next.at.max(gone.at);
                next.height = gone.height;
                next.log.clone_from(&gone.log);
                next.wait = None;
                next.awaits = next.awaits.filter(|_| next.repeat.is_some());
            }
        }
    }
    kept
}

fn nodes_of(fault: &Fault) -> Vec<Vec<String>> {
    lists_of(&mut fault.kind.clone()).into_iter().map(std::mem::take).collect()
}

/// Returns whether several faults follow each other on the same nodes.
fn is_storm(faults: &[Fault]) -> bool {
    faults.len() > 1
        && (1..faults.len())
            .all(|n| follows_previous(faults, n) && nodes_of(&faults[n]) == nodes_of(&faults[0]))
}

/// Removes the same nodes from all faults of a storm, so that each still awaits the nodes that it hits.
fn all_with_fewer_nodes(faults: &[Fault]) -> Vec<Vec<Fault>> {
    let variants: Vec<Vec<Fault>> = faults.iter().map(fewer_nodes).collect();
    (0..variants[0].len()).filter_map(|n| variants.iter().map(|own| own.get(n).cloned()).collect()).collect()
}

/// Returns one list of faults for each variant of each fault, in which that variant replaces the fault.
fn each_changed(faults: &[Fault], variants: fn(&Fault) -> Vec<Fault>) -> Vec<Vec<Fault>> {
    let with = |n: usize, variant: Fault| [&faults[..n], &[variant], &faults[n + 1..]].concat();
    let of_fault = |n: usize| variants(&faults[n]).into_iter().map(move |variant| with(n, variant));
    (0..faults.len()).flat_map(of_fault).collect()
}

/// Replaces a power loss at a crash point with a kill.
fn plainer_crash(fault: &Fault) -> Vec<Fault> {
    match &fault.kind {
        FaultKind::PowerOff { power_off, .. } if fault.before.is_some() => {
            vec![Fault { kind: FaultKind::Kill { kill: power_off.clone() }, ..fault.clone() }]
        }
        _ => Vec::new(),
    }
}

fn fewer_repeats(fault: &Fault) -> Vec<Fault> {
    let Some(repeat) = fault.repeat else { return Vec::new() };
    let awaits = fault.awaits.filter(|_| fault.after.is_some());
    let once = Fault { every: None, repeat: None, awaits, ..fault.clone() };
    let half = (repeat > 2).then(|| Fault { repeat: Some(repeat.div_ceil(2)), ..fault.clone() });
    [once].into_iter().chain(half).collect()
}

/// Returns the variants of a fault that keep either half of a list of nodes, or all but one node. Nodes that
/// are removed from a side of a partition join its largest side.
fn fewer_nodes(fault: &Fault) -> Vec<Fault> {
    let lengths: Vec<usize> = nodes_of(fault).iter().map(Vec::len).collect();
    let is_partition = matches!(fault.kind, FaultKind::Partition { .. });
    let largest = (0..lengths.len()).max_by_key(|side| lengths[*side]).filter(|_| is_partition);
    let mut variants = Vec::new();
    for (side, length) in lengths.into_iter().enumerate() {
        if length < 2 || Some(side) == largest {
            continue;
        }
        let halves = [length / 2..length, 0..length / 2];
        let singles =
            (0..length).map(|n| n..n + 1).filter(|one| length <= SHORT_LIST && !halves.contains(one));
        for dropped in halves.clone().into_iter().chain(singles) {
            let mut variant = fault.clone();
            let mut lists = lists_of(&mut variant.kind);
            let moved: Vec<String> = lists[side].drain(dropped).collect();
            if let Some(largest) = largest {
                lists[largest].extend(moved);
            }
            variants.push(variant);
        }
    }
    variants
}

/// Halves the duration of fault `n`, in whole seconds. Faults that begin at or after its heal move with it,
/// so that they follow it as closely as before.
fn shorter(faults: &[Fault], n: usize, testnet: &Testnet) -> Option<Vec<Fault>> {
    let own = &faults[n];
    let least = match own.kind {
        // A shorter link fault could not be proven, so the finding would be Invalid once the node's bug is
        // fixed.
        FaultKind::Link { .. } => time_to_measure(Kind::Loss, netsplit_spec::node_names(testnet).len()),
        FaultKind::KillOne { .. } | FaultKind::RestartOne { .. } => TIME_TO_NOTICE,
        _ => Fault::SHORTEST,
    };
    let lasts = Duration::from_secs(own.lasts.as_secs().div_ceil(2)).max(least);
    let gain = own.lasts.checked_sub(lasts).filter(|gain| !gain.is_zero())?;
    let mut changed = faults.to_vec();
    changed[n].lasts = lasts;
    for later in
        changed.iter_mut().filter(|other| !own.has_trigger() && other.at + LEAST_GAP / 2 >= last_heal(own))
    {
        later.at = later.at.saturating_sub(gain);
    }
    Some(changed)
}

/// Removes the idle time before fault `n`. All later faults move with it, so that they overlap as before.
fn earlier(faults: &[Fault], n: usize, case: &Case) -> Option<Vec<Fault>> {
    if faults.iter().any(Fault::has_trigger) {
        return None;
    }
    let start = faults[n].at;
    let busy_until = faults.iter().filter(|fault| fault.at < start).map(last_heal).max();
    let earliest =
        (busy_until.unwrap_or_default() + LEAST_GAP).max(case.experiment.baseline.unwrap_or_default());
    let gain = start.checked_sub(earliest).filter(|gain| *gain >= LEAST_GAP / 2)?;
    let moved = |fault: &Fault| {
        let at = if fault.at < start { fault.at } else { fault.at.saturating_sub(gain) };
        Fault { at, ..fault.clone() }
    };
    Some(faults.iter().map(moved).collect())
}
