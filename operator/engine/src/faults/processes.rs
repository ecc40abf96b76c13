//! Faults that kill or pause one process of nodes with sidecars: the requests to the backend, and their proof.
//! The node may go on answering, so only the process's state counts, as its parent and the kernel report it.

use netsplit_backend::{CutState, NodeStatus, ProcessFault, ProcessHold, ProcessStatus, Proof};
use netsplit_plan::NodeFault;

use super::{Fault, evidence::evidence};

/// The process that a fault hits, and its hold.
fn target(fault: &Fault) -> Option<(&String, ProcessFault)> {
    let held = fault.effect.process()?;
    Some((
        held.process.as_ref()?,
        if held.what == NodeFault::Pause { ProcessFault::Paused } else { ProcessFault::Killed },
    ))
}

/// The whole desired state.
pub(super) fn holds(active: &[Fault]) -> Vec<ProcessHold> {
    let mut holds = Vec::new();
    for fault in active {
        let Some((process, hold)) = target(fault) else { continue };
        holds.extend(fault.nodes().iter().map(|node| ProcessHold {
            node: node.clone(),
            process: process.clone(),
            hold,
        }));
    }
    holds
}

/// Judges such a fault that is not over. `wanted` are the holds of all active faults.
pub(super) fn take(fault: &mut Fault, nodes: &[NodeStatus], wanted: &[ProcessHold]) {
    let Some((process, hold)) = target(fault) else { return };
    let is_healed = fault.healed_at_ms.is_some();
    let judge = |node: &String| match nodes.iter().find(|status| status.name == *node) {
        None => Proof::Unproven(format!("{node} is not observed")),
        // Another fault holds all of its processes.
        Some(status) if status.held.is_some() => Proof::Proven,
        Some(status) if is_healed => judge_free(status, wanted),
        Some(status) => judge_held(status, process, hold),
    };
    let proof = fault.nodes().iter().map(judge).find(|proof| !proof.is_proven()).unwrap_or(Proof::Proven);
    if is_healed {
        let state = if proof.is_proven() { CutState::Open } else { CutState::Healing };
        fault.evidence = Some(evidence(fault, state, proof));
        return;
    }
    let seen = if hold == ProcessFault::Paused { "stopped, as the kernel reports" } else { "no process" };
    fault.measured = format!("`{process}` of {}: {seen}", fault.nodes().join(", "));
    for status in nodes.iter().filter(|status| fault.effect.kind().nodes().contains(&status.name)) {
        let others = status.runs.processes.iter().filter(|other| !other.runs && other.held.is_none());
        fault
            .measured
            .extend(others.map(|other| format!("; `{}` of {} has ended, too", other.name, status.name)));
    }
    fault.take(evidence(fault, CutState::Active, proof));
}

fn judge_held(status: &NodeStatus, name: &str, hold: ProcessFault) -> Proof {
    let node = &status.name;
    let Some(process) = status.runs.processes.iter().find(|process| process.name == name) else {
        return Proof::Unproven(format!("{node} reports no process `{name}`"));
    };
    match process.held {
        _ if process.has_lapsed => {
            Proof::Violated(format!("its lease ended before it was renewed: `{name}` of {node} was released"))
        }
        Some(ProcessFault::Killed) if !process.runs => Proof::Proven,
        Some(ProcessFault::Paused) if hold == ProcessFault::Paused && process.paused => Proof::Proven,
        _ => Proof::Unproven(format!("`{name}` of {node} is not held yet")),
    }
}

/// All processes must run again, also those that have ended for want of this one.
fn judge_free(status: &NodeStatus, wanted: &[ProcessHold]) -> Proof {
    let processes = &status.runs.processes;
    let others = || wanted.iter().filter(|held| held.node == status.name);
    // No process starts while another fault keeps one killed.
    let must_wait = others().any(|held| held.hold == ProcessFault::Killed);
    let is_back = |process: &ProcessStatus| {
        let is_free = process.held.is_none() && !process.paused && (process.runs || must_wait);
        is_free || others().any(|held| held.process == process.name)
    };
    if !processes.is_empty() && processes.iter().all(is_back) {
        return Proof::Proven;
    }
    Proof::Unproven(format!("the processes of {} do not all run again yet", status.name))
}
