//! Previews what a run would do, as stretches of time in which no fault begins or ends.
//!
//! A run of 1,000 nodes has up to 200 stretches of a million links each. A stretch therefore keeps only the
//! rules of its faults, and computes its links on demand.

mod links;

use std::collections::BTreeSet;
use std::sync::Arc;

use netsplit_spec::{NodeFault, NodeIndex, Offset, ValidExperiment, ValidFault};

pub use self::links::{Ends, LinkDoes, LinkGroup, LinkRule, LinksInForce};
use crate::faults::Effect;
use crate::links::Base;

/// The faults of one stretch of time, and their effect.
#[derive(Clone, Debug)]
pub struct Stretch {
    /// The start of the stretch, in milliseconds since the run's start. It assumes that the baseline takes no
    /// longer than configured, and that faults are applied at once.
    pub from_ms: u64,
    pub to_ms: u64,
    /// Ids of the faults that are in force, in the order of the spec.
    pub faults: Vec<String>,
    pub links: LinksInForce,
    /// The suspended nodes. If several faults suspend a node, the strongest one counts.
    pub nodes: Vec<(NodeIndex, NodeFault)>,
    /// The shifted clocks, each with the sum of its faults' offsets.
    pub clocks: Vec<(NodeIndex, Offset)>,
    /// What all other faults do to nodes.
    pub others: Vec<OnNodes>,
}

/// What one fault does to each of its nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnNodes {
    /// The nodes, in ascending order.
    pub nodes: Arc<[NodeIndex]>,
    /// The effect in words, such as `disk delay 200ms`.
    pub does: String,
}

/// A fault with its times on the run's clock. All stretches of the fault share it.
struct Timed<'a> {
    id: &'a str,
    at_ms: u64,
    heals_at_ms: u64,
    acts_on: Subject,
}

enum Subject {
    Links(Arc<LinkRule>),
    Nodes { effect: Effect, other: Option<OnNodes> },
}

impl<'a> Timed<'a> {
    fn of(fault: &'a ValidFault, nodes: usize) -> Self {
        let acts_on = if let Some(rule) = LinkRule::of(fault, nodes) {
            Subject::Links(Arc::new(rule))
        } else {
            let effect = Effect::of_valid(fault, &fault.kind);
            let other =
                effect.kind().on_node().map(|does| OnNodes { nodes: effect.kind().nodes().into(), does });
            Subject::Nodes { effect, other }
        };
        let at_ms = fault.at.as_millis() as u64;
        Self {
            id: &fault.id,
            at_ms,
            heals_at_ms: at_ms.saturating_add(fault.lasts.as_millis() as u64),
            acts_on,
        }
    }
}

/// Returns the stretches of a run in order, from its start to the end of `settle`. The first stretch is the
/// baseline, if there is one.
pub fn preview(experiment: &ValidExperiment, base: &Base) -> Vec<Stretch> {
    let nodes = experiment.nodes.len();
    let faults: Vec<Timed<'_>> = experiment.faults.iter().map(|fault| Timed::of(fault, nodes)).collect();
    let baseline_ms = experiment.baseline.as_millis() as u64;
    let healed_ms = faults.iter().map(|fault| fault.heals_at_ms).max().unwrap_or(baseline_ms);
    let end_ms = healed_ms.saturating_add(experiment.settle.as_millis() as u64);
    let mut times: BTreeSet<u64> = faults.iter().flat_map(|fault| [fault.at_ms, fault.heals_at_ms]).collect();
    times.extend([0, baseline_ms, end_ms]);
    let times: Vec<u64> = times.into_iter().collect();
    let untouched = LinksInForce::without_faults(base.clone(), nodes);
    let stretch = |&[from_ms, to_ms]: &[u64; 2]| {
        let active = faults.iter().filter(|fault| fault.at_ms <= from_ms && fault.heals_at_ms > from_ms);
        stretch(nodes, untouched.clone(), active, [from_ms, to_ms])
    };
    times.array_windows().map(stretch).collect()
}

fn stretch<'a>(
    nodes: usize,
    mut links: LinksInForce,
    active: impl Iterator<Item = &'a Timed<'a>>,
    [from_ms, to_ms]: [u64; 2],
) -> Stretch {
    let mut faults = Vec::new();
    let mut suspensions: Vec<Option<NodeFault>> = vec![None; nodes];
    let mut offsets_ms = vec![0; nodes];
    let mut others = Vec::new();
    for fault in active {
        faults.push(fault.id.to_owned());
        let (effect, other) = match &fault.acts_on {
            Subject::Links(rule) => {
                links.add(Arc::clone(rule));
                continue;
            }
            Subject::Nodes { effect, other } => (effect, other),
        };
        others.extend(other.clone());
        if let Some(process) = effect.process().filter(|_| other.is_none()) {
            process
                .nodes
                .iter()
                .for_each(|node| suspensions[*node] = suspensions[*node].max(Some(process.what)));
        }
        if let Some(clock) = effect.clock() {
            let offset_ms = clock.offset.as_millis();
            clock.nodes.iter().for_each(|node| offsets_ms[*node] += offset_ms);
        }
    }
    let skewed = offsets_ms.into_iter().enumerate().filter(|(_, ms)| *ms != 0);
    Stretch {
        from_ms,
        to_ms,
        faults,
        links,
        nodes: suspensions.into_iter().enumerate().filter_map(|(node, what)| Some((node, what?))).collect(),
        clocks: skewed.map(|(node, ms)| (node, Offset::millis(ms))).collect(),
        others,
    }
}
