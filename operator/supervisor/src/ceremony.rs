//! Runs a chain's setup ceremony on this machine, and gives each node its part of the result.

mod cache;
mod key;
mod runners;
#[cfg(test)]
mod tests;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use blake3::Hash;
use netsplit_backend_local::{Container, LocalConfig};
use netsplit_ceremony::{CeremonyJob, CommandRunner};
use netsplit_chain_api::{ArtifactFile, Ceremony, NodeArtifacts};
use netsplit_host::paths::TestnetDir;

use self::runners::{InImages, Isolated};
pub use self::{cache::CeremonyCache, runners::SetupImages};

/// The name of the ceremony's output directory inside the testnet's directory. The output gets this name only
/// after the ceremony has succeeded. It is kept for later starts, because its keys may be random.
pub const RESULT: &str = "setup";
const UNFINISHED: &str = "setup.new";

/// Replaces the files of each node by the patched result of the ceremony, which runs unless it already has.
/// Without `images`, it runs the host's programs.
pub async fn complete(
    ceremony: &Ceremony,
    nodes: &mut [NodeArtifacts],
    config: &LocalConfig,
    cache: Option<&CeremonyCache>,
    images: Option<&SetupImages<'_>>,
) -> Result<()> {
    let setup = Setup {
        job: CeremonyJob::new(ceremony.clone(), nodes),
        dir: TestnetDir::at(&std::path::absolute(&config.state_dir)?)?,
        search: std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect(),
        containers: images.iter().flat_map(|images| &images.containers).map(|(_, one)| one.clone()).collect(),
    };
    let result = match images {
        Some(images) => {
            setup.result(cache, &mut InImages { images, root: setup.dir.root.join(UNFINISHED) }).await?
        }
        None => setup.result(cache, &mut Isolated { netsplit: &config.exe }).await?,
    };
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
    /// The container of each command. It is empty if the commands run on the host.
    containers: Vec<Container>,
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
        if self.containers.is_empty() {
            key::of(&self.job, &self.dir.root, &self.search)
        } else {
            key::in_images(&self.job, &self.dir.root, &self.containers)
        }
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
