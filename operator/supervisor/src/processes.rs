//! Describes the processes of a node with sidecars for the command line.

use netsplit_backend::{NodeStatus, ProcessStatus};
use netsplit_engine::exits;
use netsplit_outcome::Ran;
use netsplit_proto::control;

pub(crate) fn of(node: &NodeStatus, software: &[Ran]) -> Vec<control::Process> {
    let describe = |process: &ProcessStatus| {
        let ran = software.iter().find(|ran| ran.is_of(&node.name, &process.name));
        // A launcher that is paused with its node reports nothing new.
        let state = if node.paused && process.runs { "paused" } else { process.state() };
        control::Process {
            name: process.name.clone(),
            state: state.to_owned(),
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
