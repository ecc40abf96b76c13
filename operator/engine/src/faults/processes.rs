//! Faults that kill, pause or shut down one process of a node with sidecars: the requests to the backend, and
//! their proof. The node may keep answering, so only the state of the process counts, as its parent and the
//! kernel report it.

use netsplit_backend::{
    CutState, ExitCause, NodeStatus, ProcessFault, ProcessStatus, ProcessSuspension, Proof,
};

use super::{Fault, evidence::evidence, nodes};

/// Returns the process that a fault targets, and how it is suspended.
fn target(fault: &Fault) -> Option<(&String, ProcessFault)> {
    let suspension = fault.effect.process()?;
    Some((suspension.process.as_ref()?, nodes::process_fault(suspension.what)))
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
/// faults. An upgrade has its own proof.
pub(super) fn take(fault: &mut Fault, nodes: &[NodeStatus], wanted: &[ProcessSuspension]) {
    let Some((process, process_fault)) = target(fault).filter(|_| fault.effect.upgrade().is_none()) else {
        return;
    };
    let is_healed = fault.healed_at_ms.is_some();
    let judge = |node: &String| match nodes.iter().find(|status| status.name == *node) {
        None => Proof::Unproven(format!("{node} is not observed")),
        // Another fault has suspended all of the node's processes.
        Some(status) if nodes::is_suspended(status) => Proof::Proven,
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
    let Some(process) = status.runs.process(name) else {
        return Proof::Unproven(format!("{node} reports no process `{name}`"));
    };
    let was_down = status.runs.last_exit(name).is_some_and(|exit| exit.cause == ExitCause::Dependency);
    match process.suspension {
        _ if process.has_lapsed => {
            Proof::Violated(format!("its lease ended before it was renewed: `{name}` of {node} was released"))
        }
        _ if process_fault == ProcessFault::Ended && process.is_kept_down() && was_down => Proof::Unproven(
            format!("`{name}` of {node} was not running, and so did not shut down gracefully"),
        ),
        Some(applied) if applied >= process_fault && process.is_kept_down() => Proof::Proven,
        Some(ProcessFault::Paused) if process_fault == ProcessFault::Paused && process.paused => {
            Proof::Proven
        }
        _ => Proof::Unproven(format!("`{name}` of {node} has not exited or been paused yet")),
    }
}

/// Checks whether all of the node's processes are running and listening again, including those that exited
/// because they depend on the suspended one.
fn judge_resumed(status: &NodeStatus, wanted: &[ProcessSuspension]) -> Proof {
    let processes = &status.runs.processes;
    let others = || wanted.iter().filter(|suspension| suspension.node == status.name);
    // No process starts while another fault keeps one down.
    let must_wait = others().any(|suspension| suspension.fault.is_down());
    let is_back = |process: &ProcessStatus| {
        let is_up = process.runs && !process.is_starting;
        let is_free = process.suspension.is_none() && !process.paused && (is_up || must_wait);
        is_free || others().any(|suspension| suspension.process == process.name)
    };
    if !processes.is_empty() && processes.iter().all(is_back) {
        return Proof::Proven;
    }
    Proof::Unproven(format!("not all processes of {} are running again yet", status.name))
}

#[cfg(test)]
mod tests {
    use netsplit_backend::{NodeState, Runs, decode_exits};

    use super::*;

    fn node_with(app: ProcessStatus, exits: &str) -> NodeStatus {
        let processes = vec![ProcessStatus { name: "app".to_owned(), ..app }];
        NodeStatus {
            name: "a-0".to_owned(),
            state: NodeState::Running,
            pid: None,
            address: std::net::Ipv4Addr::LOCALHOST.into(),
            restarts: 0,
            paused: false,
            suspension: None,
            runs: Runs { processes, exits: decode_exits(exits), ..Runs::default() },
        }
    }

    #[test]
    fn a_sidecar_is_back_once_it_listens() {
        for is_starting in [true, false] {
            let node = node_with(ProcessStatus { runs: true, is_starting, ..ProcessStatus::default() }, "");
            assert_eq!(judge_resumed(&node, &[]).is_proven(), !is_starting);
        }
    }

    #[test]
    fn a_restart_is_proven_once_the_process_has_shut_down() {
        let is_proven = |runs, exits: &str| {
            let app =
                ProcessStatus { runs, suspension: Some(ProcessFault::Ended), ..ProcessStatus::default() };
            judge_suspended(&node_with(app, exits), "app", ProcessFault::Ended).is_proven()
        };
        assert!(is_proven(false, "exit 16\n7 0 shutdown app"));
        assert!(!is_proven(true, ""));
        assert!(!is_proven(false, "exit 18\n7 0 dependency app"));
    }
}
