//! The proofs of the faults that seccomp listeners apply: power losses, and a declared chain's disk and clock
//! faults.
//!
//! A listener's counts span its whole life, so only their growth since the start of a fault is evidence.
//! Likewise, a cause of an Invalid run counts only against a fault that it concerns.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use anyhow::{Result, bail};
use netsplit_backend::{
    Evidence, NodeState, NodeStatus, Proof, Setting, Settings,
    interposer::{
        Cause, CauseKind,
        model::NameRules,
        protocol::{Lost, Status},
    },
    setting_of,
};
use netsplit_plan::{
    DiskFailure, Effect, Offset,
    experiment::{LostFile, LostKind, PowerLoss, Problem},
};
use netsplit_spec::{DiskErrors, Renames};

use super::{Fault, nodes::is_suspended};
use crate::listeners;

/// What the listeners have shown about one fault. The maps are keyed by node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interposed {
    earlier_power_losses: BTreeMap<String, u32>,
    /// The calls that earlier faults of the same kind have affected.
    earlier_calls: BTreeMap<String, u64>,
    /// The lists of files are shared, because faults are cloned ten times a second.
    pub losses: BTreeMap<String, Arc<PowerLoss>>,
    pub problems: Vec<Problem>,
}

impl Interposed {
    pub(super) fn adopted(earlier_power_losses: BTreeMap<String, u32>) -> Self {
        Self { earlier_power_losses, ..Self::default() }
    }
}

/// Returns whether listeners apply this effect as a setting, if its nodes have no admin socket.
pub(super) fn is_setting(effect: &Effect<String>) -> bool {
    matches!(effect, Effect::Clock(_) | Effect::Disk(_)) || effect.disk_failure().is_some()
}

fn evidence_of<'a>(nodes: &'a [NodeStatus], node: &str) -> Option<&'a Evidence> {
    nodes.iter().find(|status| status.name == node)?.runs.interposed.as_ref()
}

/// Records the counts from before the fault. Fails if a node has no listener that can apply the fault.
pub(super) fn prepare(fault: &mut Fault, nodes: &[NodeStatus]) -> Result<()> {
    let is_clock = fault.effect.clock().is_some();
    let field = if is_clock { "spec.interpose.clock" } else { "spec.interpose.disk" };
    for node in fault.effect.kind().nodes() {
        let evidence = evidence_of(nodes, node);
        if let Some(why) = evidence.and_then(|evidence| evidence.unsupported.as_ref()) {
            bail!("the machine of {node} does not support `{field}`: {why}");
        }
        let can_apply = |evidence: &&Evidence| {
            if is_clock { evidence.status.features.clock } else { evidence.status.features.disk }
        };
        let Some(evidence) = evidence.filter(can_apply) else {
            bail!(
                "{node} reports no listener for this fault: check that it runs, and that the testnet has `{field}: true`"
            );
        };
        fault.interposed.earlier_power_losses.insert(node.clone(), evidence.power_losses);
        fault
            .interposed
            .earlier_calls
            .insert(node.clone(), affected_calls(&fault.effect, &evidence.status).0);
    }
    Ok(())
}

fn concerns(kind: CauseKind, effect: &Effect<String>) -> bool {
    match kind {
        CauseKind::ListenerStopped | CauseKind::ListenerDied => true,
        CauseKind::ClockNotShifted => effect.clock().is_some(),
        CauseKind::UnseenSyncs | CauseKind::TooManyCalls => effect.clock().is_none(),
        CauseKind::DiskBypassed => effect.clock().is_none() && !effect.is_power_off(),
        CauseKind::UntrackedFile
        | CauseKind::UnattachedProcess
        | CauseKind::UndoLogFull
        | CauseKind::SharedFile
        | CauseKind::UndoFailed => effect.is_power_off(),
        CauseKind::RefusedCall | CauseKind::InterruptedCall => false,
    }
}

fn note_causes(fault: &mut Fault, node: &str, causes: &[Cause]) {
    for cause in causes {
        let problem = listeners::problem(node, cause);
        if concerns(cause.kind, &fault.effect) && !fault.interposed.problems.contains(&problem) {
            fault.violate(problem.text.clone());
            fault.interposed.problems.push(problem);
        }
    }
}

/// Records what a `powerOff` has taken back on each node, and what went wrong.
pub(super) fn note_power_losses(fault: &mut Fault, nodes: &[NodeStatus]) {
    if !fault.effect.is_power_off() {
        return;
    }
    for NodeStatus { name: node, runs, .. } in nodes {
        let Some(evidence) = &runs.interposed else { continue };
        let Some(&earlier) = fault.interposed.earlier_power_losses.get(node) else { continue };
        if fault.interposed.losses.contains_key(node) {
            continue;
        }
        note_causes(fault, node, &evidence.status.causes);
        if evidence.power_losses > earlier {
            note_causes(fault, node, &evidence.loss_causes);
            let loss = power_loss(&fault.name, node, evidence);
            fault.interposed.losses.extend(loss.map(|loss| (node.clone(), Arc::new(loss))));
        }
    }
}

impl Fault {
    /// Returns what this fault has taken back on each of its nodes.
    pub fn power_losses(&self) -> impl Iterator<Item = &Arc<PowerLoss>> {
        self.interposed.losses.values()
    }
}

fn power_loss(fault: &str, node: &str, evidence: &Evidence) -> Option<PowerLoss> {
    let loss = evidence.status.loss.as_ref()?;
    let file = |path: &Path, what| LostFile { path: path.display().to_string(), what, bytes: 0, from: None };
    let convert = |lost: &Lost| match lost {
        Lost::Bytes { path, count } => LostFile { bytes: *count, ..file(path, LostKind::Bytes) },
        Lost::FailedSync { path, count } => LostFile { bytes: *count, ..file(path, LostKind::FailedSync) },
        Lost::Creation(path) => file(path, LostKind::Creation),
        Lost::Removal(path) => file(path, LostKind::Removal),
        Lost::Rename { from, to } => {
            LostFile { from: Some(from.display().to_string()), ..file(to, LostKind::Rename) }
        }
    };
    Some(PowerLoss {
        fault: fault.to_owned(),
        node: node.to_owned(),
        renames: match loss.names {
            NameRules::Journal => Renames::Journal,
            NameRules::Strict => Renames::Strict,
        },
        torn_seed: loss.torn_seed,
        files: evidence.lost_files,
        bytes: evidence.lost_bytes,
        lost: loss.lost.iter().map(convert).collect(),
    })
}

/// Withholds the proof of a `powerOff`, whose nodes are down, until each of them has had its power loss.
pub(super) fn require_power_losses(fault: &mut Fault, nodes: &[NodeStatus], proof: Proof) -> Proof {
    if !fault.effect.is_power_off() || !proof.is_proven() {
        return proof;
    }
    let mut texts = Vec::new();
    for node in fault.nodes() {
        let Some((loss, evidence)) = fault.interposed.losses.get(node).zip(evidence_of(nodes, node)) else {
            return Proof::Unproven(format!(
                "{node} is down, but its listener has not reported the power loss"
            ));
        };
        // A node that keeps its data elsewhere would survive any power loss.
        let is_unused =
            evidence.status.counts.writes == 0 && evidence.status.counts.syncs == 0 && loss.files == 0;
        if is_unused && fault.effect.crash_point().is_none() {
            return Proof::Unproven(format!(
                "{node} has never written to its folder, so it had nothing to lose: let it keep its data there"
            ));
        }
        texts.push(loss.to_string());
    }
    fault.measured = texts.join("; ");
    Proof::Proven
}

/// Returns how many calls the disk faults of this kind have affected, and what happened to them.
fn affected_calls(effect: &Effect<String>, status: &Status) -> (u64, &'static str) {
    match effect.disk_failure() {
        Some(DiskFailure::Full) => (status.counts.no_space, "failed with ENOSPC"),
        Some(DiskFailure::Errors(errors)) => {
            let calls = match errors {
                DiskErrors::Writes => status.counts.io_errors.saturating_sub(status.counts.failed_syncs),
                DiskErrors::Syncs => status.counts.failed_syncs,
                DiskErrors::All => status.counts.io_errors,
            };
            (calls, "failed with EIO")
        }
        None => (status.counts.delayed, "delayed"),
    }
}

/// Returns whether a disk or clock fault has affected each of its nodes or, after its heal, whether it is gone.
/// The text describes what was observed. Returns `None` for any other fault.
pub(super) fn judge_setting(
    fault: &mut Fault,
    sent: &Settings,
    nodes: &[NodeStatus],
) -> Option<(Proof, String)> {
    if !is_setting(&fault.effect) {
        return None;
    }
    let names = fault.nodes().to_vec();
    let mut doubt = None;
    for node in &names {
        let status = nodes.iter().find(|status| status.name == *node);
        doubt = doubt.or(see_node(fault, node, status, sent.get(node).copied().unwrap_or_default()).err());
    }
    if fault.healed_at_ms.is_some() {
        let may_exit = !fault.aftermath.is_over();
        doubt = doubt.or_else(|| may_exit.then(|| "its nodes may still exit".to_owned()));
    } else {
        // A fault that another operator has proven needs no new call, which an exited node could not make.
        let unaffected =
            names.iter().find(|node| !fault.was_proven && !fault.measured_by_node.contains_key(*node));
        fault.awaits_node = doubt.is_none() && unaffected.is_some();
        doubt = doubt.or_else(|| unaffected.map(|node| format!("{node} {}", missing_call(&fault.effect))));
    }
    let text = |node: &String| {
        fault
            .measured_by_node
            .get(node)
            .cloned()
            .unwrap_or_else(|| format!("{node}: proven before another operator took over"))
    };
    Some((
        doubt.map_or(Proof::Proven, Proof::Unproven),
        names.iter().map(text).collect::<Vec<_>>().join("; "),
    ))
}

fn missing_call(effect: &Effect<String>) -> &'static str {
    match effect.disk_failure() {
        Some(DiskFailure::Full) => {
            "has not needed a new file or disk block in its folder: add load, make the fault longer, or use `errors`"
        }
        Some(DiskFailure::Errors(_)) => {
            "has made no call in its folder that this fault fails: add load, or make the fault longer"
        }
        None if effect.clock().is_some() => "has not read the shifted wall clock",
        None => "has not synced a file in its folder: add load, or make the fault longer",
    }
}

/// Records the fault's effect on one node. Returns what is wrong unless the node's listeners have the setting
/// that was sent.
fn see_node(fault: &mut Fault, node: &str, status: Option<&NodeStatus>, sent: Setting) -> Result<(), String> {
    let status = status.ok_or_else(|| format!("{node} is not observed"))?;
    let evidence =
        status.runs.interposed.as_ref().ok_or_else(|| format!("the listener of {node} does not report"))?;
    let is_healed = fault.healed_at_ms.is_some();
    // The launcher applies a `join`, so no listener reports it.
    let is_current = setting_of(&evidence.status) == Setting { forget: false, ..sent };
    // Older evidence may have the causes and readings of an earlier fault.
    if is_current || is_healed {
        note_causes(fault, node, &evidence.status.causes);
    }
    if !is_current {
        // An upgrade of the image replaces the listener together with its container.
        let is_excused = evidence.is_closed && is_suspended(status);
        return if is_excused {
            Ok(())
        } else {
            Err(format!("the listener of {node} does not have its setting yet"))
        };
    }
    if is_healed {
        let must_start = fault.effect.disk_failure().is_some()
            && !fault.aftermath.has_survived(node)
            && status.state != NodeState::Running
            && !is_suspended(status);
        return if must_start { Err(format!("{node} has not started again yet")) } else { Ok(()) };
    }
    let measured = if fault.effect.clock().is_some() {
        let has_read = evidence.status.readings.iter().any(|reading| reading.offset_ms == sent.offset_ms);
        has_read
            .then(|| format!("{node}: read its clock with an offset of {}", Offset::millis(sent.offset_ms)))
    } else {
        let (calls, what) = affected_calls(&fault.effect, &evidence.status);
        let earlier = fault.interposed.earlier_calls.entry(node.to_owned()).or_insert(calls);
        // The listener of a sidecar's new container counts from zero.
        *earlier = calls.min(*earlier);
        let noun = if fault.effect.disk_failure().is_some() { "call" } else { "sync" };
        let plural = if calls == *earlier + 1 { "" } else { "s" };
        let scope = if status.runs.processes.len() > 1 { " in the node or its sidecars" } else { "" };
        let files = fault.effect.disk_failure().map_or_default(|_| failed_files(&evidence.status));
        (calls > *earlier)
            .then(|| format!("{node}: {} {noun}{plural} {what}{scope}{files}", calls - *earlier))
    };
    fault.measured_by_node.extend(measured.map(|text| (node.to_owned(), text)));
    Ok(())
}

fn failed_files(status: &Status) -> String {
    // The node chooses the names, so they may contain control characters.
    let names: Vec<String> =
        status.failed_files.iter().map(|path| path.to_string_lossy().escape_debug().to_string()).collect();
    if names.is_empty() { String::new() } else { format!(", for {}", names.join(", ")) }
}

#[cfg(test)]
mod tests;
