//! Describes the processes of a node with sidecars for the command line.

use netsplit_backend::{NodeStatus, ProcessStatus};
use netsplit_engine::exits;
use netsplit_outcome::Ran;
use netsplit_proto::control::{self, ProcessState};

pub(crate) fn of(node: &NodeStatus, software: &[Ran]) -> Vec<control::Process> {
    let describe = |process: &ProcessStatus| {
        let ran = software.iter().find(|ran| ran.is_of(&node.name, &process.name));
        let state = match process {
            ProcessStatus { runs: false, pid: None, .. } => ProcessState::Waiting,
            ProcessStatus { runs: false, .. } => ProcessState::Exited,
            // A launcher that is paused with its node reports nothing new.
            _ if process.paused || node.paused => ProcessState::Paused,
            ProcessStatus { is_starting: true, .. } => ProcessState::Starting,
            _ => ProcessState::Running,
        };
        control::Process {
            name: process.name.clone(),
            state: state.into(),
            restarts: process.restarts,
            memory_bytes: process.resident_bytes,
            last_exit: node
                .runs
                .last_exit(&process.name)
                .map_or_default(|exit| exits::convert(exit).status.to_string()),
            version: ran.map_or_default(|ran| ran.version.clone()),
            program: process.software.program.clone(),
            image: process.software.image.clone(),
            digest: process.software.digest.clone(),
            overlay: process.software.overlay.clone().into_iter().collect(),
        }
    };
    node.runs.processes.iter().map(describe).collect()
}
