//! Runs a chain's setup ceremony on this machine, and gives each node its part of the result.

mod cache;
mod key;
#[cfg(test)]
mod tests;

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use blake3::Hash;
use netsplit_backend_local::{ISOLATED_COMMAND, LocalConfig};
use netsplit_chain_api::{
    ArtifactFile, Ceremony, CeremonyCommand, CeremonyJob, CommandRunner, NodeArtifacts,
};
use netsplit_host::paths::TestnetDir;

pub use self::cache::CeremonyCache;

/// The name of the ceremony's output directory inside the testnet's directory. The output gets this name only
/// after the ceremony has succeeded. It is kept for later starts, because its keys may be random.
pub const RESULT: &str = "setup";
const UNFINISHED: &str = "setup.new";

/// Replaces the files of each node by the patched result of the ceremony, which runs unless it already has.
pub async fn complete(
    ceremony: &Ceremony,
    nodes: &mut [NodeArtifacts],
    config: &LocalConfig,
    cache: Option<&CeremonyCache>,
) -> Result<()> {
    let setup = Setup {
        job: CeremonyJob::new(ceremony.clone(), nodes),
        dir: TestnetDir::at(&std::path::absolute(&config.state_dir)?)?,
        search: std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect(),
    };
    let result = setup.result(cache, &mut Isolated { netsplit: &config.exe }).await?;
    for (node, files) in nodes.iter_mut().zip(result) {
        node.files = files;
    }
    Ok(())
}

/// The ceremony of one testnet.
struct Setup {
    job: CeremonyJob,
    dir: TestnetDir,
    /// The folders of the `PATH`.
    search: Vec<PathBuf>,
}

impl Setup {
    async fn result(
        &self,
        cache: Option<&CeremonyCache>,
        runner: &mut dyn CommandRunner,
    ) -> Result<Vec<Vec<ArtifactFile>>> {
        let output = self.dir.root.join(RESULT);
        if output.exists() {
            return Ok(self.job.result(&output, usize::MAX)?);
        }
        let unfinished = self.dir.root.join(UNFINISHED);
        let mut entry = cache.and_then(|cache| Some((cache, self.key().inspect_err(log_no_reuse).ok()?)));
        let cached = entry.map_or(Ok(None), |(cache, key)| cache.get(key));
        if let Some(packed) = cached.context("cannot read the cache of `setup`: pass --fresh-setup")? {
            tracing::info!("reusing the output of `setup` from an earlier run");
            CeremonyJob::unpack(&packed, &unfinished)?;
            entry = None;
        } else {
            self.job.run(&unfinished, runner).await?;
        }
        fs::rename(&unfinished, &output).with_context(|| format!("cannot make {}", output.display()))?;
        let result = self.job.result(&output, usize::MAX)?;
        if let Some((cache, key)) = entry
            && let Err(why) = self.keep(cache, key, &output)
        {
            log_no_reuse(&why);
        }
        Ok(result)
    }

    fn key(&self) -> Result<Hash> {
        ensure!(!self.dir.genesis_file().exists(), "the chain has a genesis time");
        key::of(&self.job, &self.dir.root, &self.search)
    }

    /// Caches the output, unless the steps had an effect outside it, which a later run would lack.
    fn keep(&self, cache: &CeremonyCache, key: Hash, output: &Path) -> Result<()> {
        ensure!(!self.dir.has_nodes(), "it writes directly into the nodes' folders");
        ensure!(self.key()? == key, "a file outside its folder has changed while it ran");
        Ok(cache.insert(key, &CeremonyJob::pack(output, cache::MAX_ENTRY_BYTES)?)?)
    }
}

fn log_no_reuse(why: &anyhow::Error) {
    tracing::info!("later runs will repeat `setup`: {why:#}");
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
