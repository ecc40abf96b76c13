//! Faults that kill or pause one process of a node with sidecars: the requests to the backend, and their
//! proof. The node may keep answering, so only the state of the process counts, as its parent and the kernel
//! report it.

use netsplit_backend::{CutState, NodeStatus, ProcessFault, ProcessStatus, ProcessSuspension, Proof};
use netsplit_plan::NodeFault;

use super::{Fault, evidence::evidence};

/// Returns the process that a fault targets, and how it is suspended.
fn target(fault: &Fault) -> Option<(&String, ProcessFault)> {
    let suspension = fault.effect.process()?;
    Some((
        suspension.process.as_ref()?,
        if suspension.what == NodeFault::Pause { ProcessFault::Paused } else { ProcessFault::Killed },
    ))
}

/// Returns the suspensions of single processes that the active faults require.
pub(super) fn suspensions(active: &[Fault]) -> Vec<ProcessSuspension> {
    let mut suspensions = Vec::new();
    for fault in active {
        let Some((process, process_fault)) = target(fault) else { continue };
        suspensions.extend(fault.nodes().iter().map(|node| ProcessSuspension {
            node: node.clone(),
            process: process.clone(),
            fault: process_fault,
        }));
    }
    suspensions
}

/// Judges a fault of a single process that is not over yet. `wanted` lists the suspensions of all active
/// faults.
pub(super) fn take(fault: &mut Fault, nodes: &[NodeStatus], wanted: &[ProcessSuspension]) {
    let Some((process, process_fault)) = target(fault) else { return };
    let is_healed = fault.healed_at_ms.is_some();
    let judge = |node: &String| match nodes.iter().find(|status| status.name == *node) {
        None => Proof::Unproven(format!("{node} is not observed")),
        // Another fault has suspended all of the node's processes.
        Some(status) if status.suspension.is_some() => Proof::Proven,
        Some(status) if is_healed => judge_resumed(status, wanted),
        Some(status) => judge_suspended(status, process, process_fault),
    };
    let proof = fault.nodes().iter().map(judge).find(|proof| !proof.is_proven()).unwrap_or(Proof::Proven);
    if is_healed {
        let state = if proof.is_proven() { CutState::Open } else { CutState::Healing };
        fault.evidence = Some(evidence(fault, state, proof));
        return;
    }
    let seen =
        if process_fault == ProcessFault::Paused { "stopped, as the kernel reports" } else { "no process" };
    fault.measured = format!("`{process}` of {}: {seen}", fault.nodes().join(", "));
    for status in nodes.iter().filter(|status| fault.effect.kind().nodes().contains(&status.name)) {
        let others = status.runs.processes.iter().filter(|other| !other.runs && other.suspension.is_none());
        fault
            .measured
            .extend(others.map(|other| format!("; `{}` of {} has exited, too", other.name, status.name)));
    }
    fault.take(evidence(fault, CutState::Active, proof));
}

fn judge_suspended(status: &NodeStatus, name: &str, process_fault: ProcessFault) -> Proof {
    let node = &status.name;
    let Some(process) = status.runs.processes.iter().find(|process| process.name == name) else {
        return Proof::Unproven(format!("{node} reports no process `{name}`"));
    };
    match process.suspension {
        _ if process.has_lapsed => {
            Proof::Violated(format!("its lease ended before it was renewed: `{name}` of {node} was released"))
        }
        Some(ProcessFault::Killed) if !process.runs => Proof::Proven,
        Some(ProcessFault::Paused) if process_fault == ProcessFault::Paused && process.paused => {
            Proof::Proven
        }
        _ => Proof::Unproven(format!("`{name}` of {node} has not been killed or paused yet")),
    }
}

/// Checks whether all of the node's processes are running again, including those that exited because they
/// depend on the suspended one.
fn judge_resumed(status: &NodeStatus, wanted: &[ProcessSuspension]) -> Proof {
    let processes = &status.runs.processes;
    let others = || wanted.iter().filter(|suspension| suspension.node == status.name);
    // No process starts while another fault keeps one killed.
    let must_wait = others().any(|suspension| suspension.fault == ProcessFault::Killed);
    let is_back = |process: &ProcessStatus| {
        let is_free = process.suspension.is_none() && !process.paused && (process.runs || must_wait);
        is_free || others().any(|suspension| suspension.process == process.name)
    };
    if !processes.is_empty() && processes.iter().all(is_back) {
        return Proof::Proven;
    }
    Proof::Unproven(format!("not all processes of {} are running again yet", status.name))
}
