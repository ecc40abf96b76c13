//! Runs a chain's setup ceremony on this machine, and gives each node its part of the result.

use std::{fs, io, path::Path, process::Stdio};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use netsplit_backend_local::{ISOLATED_COMMAND, LocalConfig};
use netsplit_chain_api::{Ceremony, CeremonyCommand, CeremonyJob, CommandRunner, NodeArtifacts};

/// The name of the ceremony's output directory inside the testnet's directory. The output gets this name only
/// after the ceremony has succeeded. It is kept for later starts, because its keys may be random.
pub const RESULT: &str = "setup";
const UNFINISHED: &str = "setup.new";

/// Replaces the files of each node by the patched result of the ceremony, which runs unless it already has.
pub async fn complete(ceremony: &Ceremony, nodes: &mut [NodeArtifacts], config: &LocalConfig) -> Result<()> {
    let job = CeremonyJob::new(ceremony.clone(), nodes);
    let result = config.state_dir.join(RESULT);
    if !result.exists() {
        let unfinished = std::path::absolute(config.state_dir.join(UNFINISHED))?;
        job.run(&unfinished, &mut Isolated { netsplit: &config.exe }).await?;
        fs::rename(&unfinished, &result).with_context(|| format!("cannot make {}", result.display()))?;
    }
    for (node, files) in nodes.iter_mut().zip(job.result(&result, usize::MAX)?) {
        node.files = files;
    }
    Ok(())
}

/// Runs each command in its own network namespace, which has no route to the outside.
struct Isolated<'a> {
    netsplit: &'a Path,
}

#[async_trait]
impl CommandRunner for Isolated<'_> {
    fn describe(&self, command: &CeremonyCommand) -> String {
        format!("`{}`", command.words.join(" "))
    }

    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()> {
        let ended = tokio::process::Command::new(self.netsplit)
            .args([ISOLATED_COMMAND, "--"])
            .args(&command.words)
            .current_dir(folder)
            .env("HOME", folder)
            .envs(command.environment.iter().cloned())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await?;
        if ended.status.success() {
            return Ok(());
        }
        let said =
            String::from_utf8_lossy(if ended.stderr.is_empty() { &ended.stdout } else { &ended.stderr });
        let lines: Vec<&str> = said.lines().collect();
        let last_lines = lines[lines.len().saturating_sub(10)..].join("\n");
        Err(io::Error::other(format!("{}: {last_lines}", ended.status)))
    }
}
