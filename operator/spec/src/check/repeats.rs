//! Expands an experiment's faults into their occurrences, and resolves the nodes of each.

use std::time::Duration;

use super::experiment::{LATEST_START, MAX_FAULTS, TestnetContext};
use super::trigger::{FaultInContext, Start};
use super::{NodeSelector, crash_point, fault};
use crate::FaultId;
use crate::crash_point::CrashPhase;
use crate::experiment::FaultKind;
use crate::read::experiment::{Draft, FaultDraft};
use crate::report::Report;
use crate::units::format_duration;
use crate::valid::{AwaitedLine, LiveFault, NodeIndex, Pick, Trigger, ValidFault};

/// The minimum time from the heal of a fault to its next start, in which the heal must be observed.
const HEAL_TIME: Duration = Duration::from_secs(1);
/// If a fault has at most this many selectors, resolving all its repeats stays well within the allowance.
const FEW_SELECTORS: usize = 16;

/// One occurrence of a fault. A repeated fault has several.
pub(super) struct Occurrence {
    /// The index of the fault in the spec.
    pub fault: usize,
    pub id: String,
    /// The start time, which is only an estimate if there is a trigger.
    pub at: Option<Duration>,
    pub trigger: Option<Trigger>,
    pub line: Option<AwaitedLine>,
    /// The node that this occurrence upgrades, in a rolling upgrade or at a halt.
    pub node: Option<NodeIndex>,
    /// Whether this is the [lead-in](crate::CrashPhase::lead_in) of the next occurrence.
    pub is_lead_in: bool,
}

impl Occurrence {
    /// Returns whether `name` refers to this occurrence, or to its whole fault.
    pub fn is_named(&self, name: &str) -> bool {
        self.id == name || FaultId::parse(&self.id).name == name
    }
}

/// The schedule of a fault that occurs several times.
struct Series {
    /// One entry for each occurrence, which in a rolling upgrade names the node to upgrade.
    nodes: Vec<Option<NodeIndex>>,
    /// The time from the heal of one occurrence to the start of the next.
    pause: Duration,
}

impl FaultDraft {
    /// Returns whether an event starts the fault or its repeats.
    fn waits_for_event(&self) -> bool {
        self.has_trigger || self.awaits.is_some()
    }

    /// Returns the pause between the turns of a rolling upgrade.
    pub(super) fn in_turn(&self) -> Option<Duration> {
        match &self.kind {
            Some(FaultKind::Upgrade { in_turn, .. }) => *in_turn,
            _ => None,
        }
    }
}

/// Returns the nodes of an upgrade. Problems in its selectors are reported later, when the fault is resolved.
fn upgraded_nodes(
    path: &str,
    fault: &FaultDraft,
    scope: &str,
    context: Option<&TestnetContext<'_>>,
) -> Option<Vec<NodeIndex>> {
    let Some(FaultKind::Upgrade { upgrade, .. }) = &fault.kind else { return None };
    let table = context?.table;
    let mut selection = NodeSelector::new(table, scope).with(&table.standing);
    fault::selected(&mut Report::reading(""), &format!("{path}.upgrade"), upgrade, &mut selection)
}

/// Returns the occurrences of a fault whose times may not be known in advance. Each occurrence begins after
/// the previous one has been healed.
fn chained(first: &Occurrence, fault: &FaultDraft, Series { nodes, pause }: Series) -> Vec<Occurrence> {
    let every = fault.lasts.unwrap_or_default().saturating_add(pause);
    let occurrence = |(time, node): (u32, Option<NodeIndex>)| Occurrence {
        fault: first.fault,
        node,
        id: FaultId::of_turn(&first.id, time + 1),
        at: first.at.map(|at| at.saturating_add(every.saturating_mul(time))),
        trigger: if time == 0 {
            first.trigger
        } else {
            Some(Trigger::AfterPrevious { pause_ms: pause.as_millis() as u64, awaits: fault.awaits })
        },
        line: first.line.as_ref().filter(|_| time == 0).cloned(),
        is_lead_in: false,
    };
    (0..).zip(nodes).map(occurrence).collect()
}

/// Returns one occurrence for each node of an upgrade at a halt. None of them waits for another.
fn at_halt(first: &Occurrence, nodes: Vec<NodeIndex>) -> Vec<Occurrence> {
    let occurrence = |(number, node): (u32, NodeIndex)| Occurrence {
        id: FaultId::of_turn(&first.id, number),
        line: first.line.clone().map(|line| AwaitedLine { of: vec![node], ..line }),
        node: Some(node),
        ..*first
    };
    (1..).zip(nodes).map(occurrence).collect()
}

/// Puts a lead-in before each occurrence of a crash that needs one. The lead-in takes over the trigger.
fn with_lead_ins(crashes: Vec<Occurrence>, fault: &FaultDraft) -> Vec<Occurrence> {
    let Some((phase, key)) =
        fault.before.as_ref().and_then(|point| Some((point.phase, point.phase.lead_in()?)))
    else {
        return crashes;
    };
    let down = fault.lasts.filter(|_| phase != CrashPhase::Shutdown).unwrap_or_default();
    let pair = |(earlier, crash): (u32, Occurrence)| {
        let at = crash.at.map(|at| at.saturating_add(down.saturating_mul(earlier)));
        let FaultId { name, turn } = FaultId::parse(&crash.id);
        // No user's fault can have this name.
        let id = FaultId { name: &format!("{name}.{key}"), turn }.to_string();
        let lead_in = Occurrence { id, at, line: crash.line, is_lead_in: true, ..crash };
        let trigger = Some(Trigger::Call { earliest_ms: 0 });
        [
            lead_in,
            Occurrence {
                id: crash.id,
                at: at.map(|at| at.saturating_add(down)),
                trigger,
                line: None,
                ..crash
            },
        ]
    };
    (0..).zip(crashes).flat_map(pair).collect()
}

/// Returns all occurrences, in the order of the spec. Expectations refer to a fault by its index in this
/// list.
pub(super) fn occurrences(
    report: &mut Report,
    draft: &Draft,
    ids: &[String],
    context: Option<&TestnetContext<'_>>,
) -> Vec<Occurrence> {
    let mut all = Vec::new();
    // Once there are too many occurrences, further repeats are only counted.
    let mut unlisted = 0;
    for (n, fault) in draft.faults.iter().enumerate() {
        let path = format!("spec.faults[{n}]");
        let Start { trigger, line, estimate } =
            FaultInContext { draft, fault: n, ids, earlier: &all, context }.start(report);
        let at = fault.at.map(|at| at.max(estimate));
        let first =
            Occurrence { fault: n, id: ids[n].clone(), at, trigger, line, node: None, is_lead_in: false };
        let (Some(every), Some(repeat)) = (fault.every, fault.repeat) else {
            let has_turns = fault.in_turn().is_some() || matches!(trigger, Some(Trigger::Halt { .. }));
            let nodes = upgraded_nodes(&path, fault, &draft.experiment.name, context.filter(|_| has_turns));
            all.extend(match (nodes, fault.in_turn()) {
                (Some(nodes), Some(pause)) => {
                    chained(&first, fault, Series { nodes: nodes.into_iter().map(Some).collect(), pause })
                }
                (Some(nodes), None) => at_halt(&first, nodes),
                (None, _) => with_lead_ins(vec![first], fault),
            });
            continue;
        };
        if repeat == 0 || repeat as usize > MAX_FAULTS {
            report.problem(&format!("{path}.repeat"), format!("must be between 1 and {MAX_FAULTS}"));
            continue;
        }
        if let Some(lasts) = fault.lasts.filter(|lasts| every < lasts.saturating_add(HEAL_TIME)) {
            let least = format_duration(lasts.saturating_add(HEAL_TIME));
            let (every, lasts) = (format_duration(every), format_duration(lasts));
            let message = format!(
                "{every} is too short for a fault of {lasts}, whose heal must be observed before it repeats: write {least} or \
                 more"
            );
            report.problem(&format!("{path}.every"), message);
        }
        let start = |time: u32| fault.at.map(|at| at.saturating_add(every.saturating_mul(time)));
        if let Some(last) = start(repeat - 1).filter(|last| *last > LATEST_START) {
            let (last, most) = (format_duration(last), format_duration(LATEST_START));
            let message = format!("the last repeat would start at {last}: at most {most} is allowed");
            report.problem(&format!("{path}.repeat"), message);
        }
        let occurrence = |time: u32| Occurrence {
            fault: n,
            id: FaultId::of_turn(&ids[n], time + 1),
            at: start(time),
            trigger: None,
            line: None,
            node: None,
            is_lead_in: false,
        };
        let listed = if all.len() > MAX_FAULTS { 1 } else { repeat };
        if fault.waits_for_event() {
            let series = Series {
                nodes: vec![None; listed as usize],
                pause: every.saturating_sub(fault.lasts.unwrap_or_default()),
            };
            all.extend(with_lead_ins(chained(&first, fault, series), fault));
        } else {
            all.extend((0..listed).map(occurrence));
        }
        unlisted += (repeat - listed) as usize;
    }
    if all.len() > MAX_FAULTS {
        let total = all.len() + unlisted;
        let message =
            format!("occur {total} times in total, repeats included: at most {MAX_FAULTS} are allowed");
        report.problem("spec.faults", message);
    }
    all
}

/// Returns whether the order of the faults is known before the run: either all have fixed times, or each one
/// follows the one that is listed before it.
pub(super) fn is_order_known(draft: &Draft, all: &[Occurrence]) -> bool {
    let follows_previous = |n: usize| {
        all[n].fault == all[n - 1].fault
            || matches!(all[n].trigger, Some(Trigger::After { last, .. }) if last == n - 1)
    };
    !draft.faults.iter().any(FaultDraft::waits_for_event) || (1..all.len()).all(follows_previous)
}

/// Collects the faults of one experiment with their nodes.
pub(super) struct Resolver<'a> {
    context: &'a TestnetContext<'a>,
    experiment: &'a str,
    pub faults: Vec<ValidFault>,
    pub picks: Vec<Pick>,
    outages: Vec<Outage>,
}

/// A `powerOff` whose time and nodes are known before the run.
struct Outage {
    id: String,
    from: Duration,
    until: Duration,
    /// The nodes, in ascending order.
    nodes: Vec<NodeIndex>,
}

/// The nodes of one occurrence.
#[derive(Clone)]
struct Resolved {
    kind: FaultKind<NodeIndex>,
    live: Option<LiveFault>,
    /// Whether the next occurrence has to be resolved again.
    differs_next: bool,
}

impl<'a> Resolver<'a> {
    pub fn new(context: &'a TestnetContext<'a>, experiment: &'a str) -> Self {
        Self { context, experiment, faults: Vec::new(), picks: Vec::new(), outages: Vec::new() }
    }

    /// Adds the occurrences of the fault at `path`, up to the first one with a problem.
    pub fn add<'o>(
        &mut self,
        report: &mut Report,
        path: &str,
        fault: &FaultDraft,
        id: &str,
        occurrences: impl Iterator<Item = &'o Occurrence>,
    ) {
        let Some(written) = &fault.kind else { return };
        let Some(mut resolved) = self.resolve(report, path, written, self.experiment, id) else { return };
        let Some(lasts) = fault.lasts else { return };
        if let Some(point) = &fault.before
            && !crash_point::check_nodes(
                report,
                path,
                point,
                (&resolved.kind, resolved.live.is_some()),
                self.context,
            )
        {
            return;
        }
        for (turn, Occurrence { id, at, trigger, line, node, is_lead_in, .. }) in occurrences.enumerate() {
            if node.is_some() && resolved.live.is_some() {
                let field = if fault.in_turn().is_some() { "inTurn" } else { "halt" };
                let message =
                    "needs nodes that are known before the run: name them without `stake:` and `leader:`";
                report.problem(&format!("{path}.{field}"), message);
                return;
            }
            if turn > 0 && resolved.differs_next {
                let scope = format!("{}/{turn}", self.experiment);
                let Some(next) = self.resolve(report, path, written, &scope, id) else { return };
                resolved = next;
            }
            if let Resolved { kind: FaultKind::PowerOff { power_off, .. }, live: None, .. } = &resolved
                && let Some(from) = at.filter(|_| trigger.is_none())
            {
                let until = from.saturating_add(lasts);
                if let Err(message) =
                    self.add_outage(Outage { id: id.clone(), from, until, nodes: power_off.clone() })
                {
                    report.problem(&format!("{path}.powerOff"), message);
                    return;
                }
            }
            if let Some(at) = at.filter(|_| !self.context.is_check_only) {
                let Resolved { mut kind, live, .. } = resolved.clone();
                if let (FaultKind::Upgrade { upgrade, .. }, Some(node)) = (&mut kind, node) {
                    *upgrade = vec![*node];
                }
                let lead_in =
                    fault.before.as_ref().filter(|_| *is_lead_in).and_then(|it| it.phase.lead_in_of(&kind));
                self.faults.push(ValidFault {
                    id: id.clone(),
                    at,
                    trigger: *trigger,
                    line: line.clone(),
                    before: fault.before.clone().filter(|_| !is_lead_in),
                    lasts,
                    ramp: fault.ramp,
                    kill_after: fault.kill_after,
                    kind: lead_in.unwrap_or(kind),
                    live,
                    is_interposed: !is_lead_in && self.context.chain.interpose_for(written.key()).is_on(),
                });
            }
        }
    }

    /// Refuses a power loss of a node that has no power, because it could not be proven.
    fn add_outage(&mut self, new: Outage) -> Result<(), String> {
        for old in self.outages.iter().filter(|old| old.from <= new.until && new.from <= old.until) {
            if let Some(node) = old.nodes.iter().find(|node| new.nodes.binary_search(node).is_ok()) {
                return Err(format!(
                    "`{}` also powers off `{}`, from {} to {}: leave the node time to start between the two faults",
                    old.id,
                    self.context.table.name(*node),
                    format_duration(old.from),
                    format_duration(old.until)
                ));
            }
        }
        self.outages.push(new);
        Ok(())
    }

    fn resolve(
        &mut self,
        report: &mut Report,
        path: &str,
        written: &FaultKind,
        scope: &str,
        id: &str,
    ) -> Option<Resolved> {
        let TestnetContext { table, chain, is_check_only, .. } = *self.context;
        let mut selection = NodeSelector::new(table, scope).with(&table.standing);
        let kind = fault::check(report, path, written, chain, &mut selection)?;
        let picks = selection.picks.len();
        let differs_next = match written {
            FaultKind::Leave { .. } | FaultKind::Join { .. } if !is_check_only => picks > 0,
            // Validate each repeat only if another random choice could be invalid. That can happen to a later
            // pick, or to a validator that would join.
            FaultKind::Leave { leave: selectors } | FaultKind::Join { join: selectors } => {
                let may_be_refused =
                    matches!(written, FaultKind::Join { .. }) && selection.could_pick_validator;
                picks > 1 || may_be_refused || (picks == 1 && selectors.len() > FEW_SELECTORS)
            }
            _ => false,
        };
        let live = selection.is_live.then(|| LiveFault {
            scope: scope.to_owned(),
            path: path.to_owned(),
            kind: written.clone(),
        });
        if !is_check_only {
            let pick = |(selector, nodes)| Pick { fault: id.to_owned(), selector, nodes };
            self.picks.extend(selection.picks.into_iter().map(pick));
        }
        Some(Resolved { kind, live, differs_next })
    }
}
