//! Checks that a testnet can start on this machine, before anything is started. The backend checks the
//! required kernel features separately.

use std::path::Path;

use anyhow::{Context as _, Result};
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::Program;
use netsplit_host::{
    disk,
    paths::{self, TestnetDir},
};
use netsplit_spec::{Runtime, Testnet};
use netsplit_supervisor::programs;

use super::MachineRules;
use crate::{checks, problem::Usage};

/// The disk space that a node needs before its first block is final, for its database, vote log and
/// configuration.
const NODE_BYTES: u64 = 4 << 20;

/// Runs all checks, and returns an error that lists every problem.
pub fn check(rules: &MachineRules, testnet: &Testnet) -> Result<(), Usage> {
    let dir = TestnetDir::of(&testnet.name).map_err(|error| refused(testnet, &[format!("{error:#}")]))?;
    let state = dir.root.parent().unwrap_or(&dir.root);
    let nodes = netsplit_spec::node_names(testnet).len();
    // Create the state directory before checking it, so that a new one gets the owner of its parent
    // directory.
    let state_is_ours = paths::make_root().and_then(|root| disk::writable(&root));
    let script = checks::load_script_problem(rules, testnet)
        .map_or(Ok(()), |problem| Err(anyhow::anyhow!("{problem}")));
    let checks = [programs(testnet), script, state_is_ours, room(state, nodes)];
    let problems: Vec<String> =
        checks.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    if problems.is_empty() { Ok(()) } else { Err(refused(testnet, &problems)) }
}

fn refused(testnet: &Testnet, problems: &[String]) -> Usage {
    Usage(format!("testnet `{}` cannot start: {}", testnet.name, problems.join("\n  and ")))
}

fn programs(testnet: &Testnet) -> Result<()> {
    // The programs of images are checked once those have been looked up.
    if testnet.in_images {
        return Ok(());
    }
    let config = LocalConfig::new(".".into()).context("cannot find netsplit's own executable")?;
    netsplit_spec::fits(Runtime::OneMachine, testnet, None)?;
    let wanted = crate::chains::programs(testnet)?;
    wanted.iter().try_for_each(|program| {
        let found = programs::find_and_try(program, &config).map(drop);
        found.map_err(|error| with_source(testnet, program, error))
    })
}

/// Adds to an error the file and line, or the option, that names the program. There is no such source if a
/// bundled chain names the program, or if its path comes from an environment variable.
fn with_source(testnet: &Testnet, program: &Program, error: anyhow::Error) -> anyhow::Error {
    if crate::chains::has_path_in_environment(program) {
        return error;
    }
    let name = program.name.as_str();
    for (index, group) in testnet.nodes.iter().enumerate() {
        if group.software.programs().any(|own| own == name) {
            let field = if group.software.program.as_deref() == Some(name) { "program" } else { "sidecars" };
            let document = format!("Testnet/{}", testnet.name);
            let path = format!("spec.nodes[{index}].{field}");
            return anyhow::anyhow!("{}", testnet.origin.problem(&document, &path, format!("{error:#}")));
        }
    }
    match testnet.chain_copies().find(|chain| chain.command.split_whitespace().next() == Some(name)) {
        Some(chain) if program.path.is_some() => error.context(chain.place_of("command")),
        _ => error,
    }
}

/// Checks that there is enough disk space for the nodes. Passes if the free space is unknown.
fn room(state: &Path, nodes: usize) -> Result<()> {
    let wanted = NODE_BYTES * nodes as u64;
    let free = disk::free(state).unwrap_or(u64::MAX);
    anyhow::ensure!(
        free >= wanted,
        "{} MiB are free on the disk mounted at {}, and {nodes} nodes need {} MiB to start: free some space, or set \
         NETSPLIT_STATE_DIR to a folder on another disk",
        free >> 20,
        disk::mount_of(state).display(),
        wanted >> 20
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_little_room_is_reported_with_the_room_needed() {
        let dir = tempfile::tempdir().unwrap();
        room(dir.path(), 1).unwrap();
        let error = room(dir.path(), usize::MAX >> 24).unwrap_err().to_string();
        assert!(error.contains("free on the disk mounted at /"), "{error}");
    }
}
