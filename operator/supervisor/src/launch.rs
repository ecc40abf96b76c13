//! Prepares the files and commands that local nodes start with. They come from the chain, and are completed
//! with the paths of this machine's programs and the output of the chain's setup ceremony.

use std::{
    fs,
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use netsplit_backend::NodePlace;
use netsplit_backend_local::{ISOLATED_COMMAND, LocalConfig};
use netsplit_chain_api::{ArtifactFile, Ceremony, CeremonyStep, Chain, NodeArtifacts, NodeHost};
use netsplit_engine::for_backend;
use netsplit_plan::TestnetPlan;

use crate::programs;

/// The name of the ceremony's output directory inside the testnet's directory. The output gets this name only
/// after the ceremony has succeeded. It is kept for later starts, because its keys may be random.
const RESULT: &str = "setup";
const UNFINISHED: &str = "setup.new";
const STEP_LIMIT: Duration = Duration::from_mins(5);
/// The maximum size of one node's directory after the ceremony.
const MAX_BYTES: u64 = 64 << 20;

/// Returns the files and commands of each node, after running the ceremony if necessary. The `state_dir` of
/// `config` must be the testnet's directory.
pub async fn artifacts(
    chain: &dyn Chain,
    plan: &TestnetPlan,
    places: &[NodePlace],
    config: &LocalConfig,
) -> Result<Vec<netsplit_backend::NodeArtifacts>> {
    let hosts: Vec<_> =
        places.iter().map(|place| NodeHost::local(place.address, place.directory.clone())).collect();
    let mut nodes = chain.build(plan, &hosts)?;
    let mut ceremony = chain.ceremony(plan, &hosts)?;
    for program in chain.programs(plan)? {
        let found = programs::find(&program, config)?;
        let found = found.to_str().with_context(|| format!("{} is not UTF-8", found.display()))?;
        let steps =
            ceremony.iter_mut().flat_map(|ceremony| &mut ceremony.steps).map(|step| &mut step.command);
        let firsts = nodes
            .iter_mut()
            .flat_map(NodeArtifacts::commands)
            .chain(steps)
            .filter_map(|words| words.first_mut());
        firsts.filter(|first| **first == program.name).for_each(|first| found.clone_into(first));
    }
    if let Some(ceremony) = ceremony {
        let result = config.state_dir.join(RESULT);
        if !result.exists() {
            let unfinished = std::path::absolute(config.state_dir.join(UNFINISHED))?;
            run_ceremony(&ceremony, &nodes, &unfinished, &config.exe).await?;
            fs::rename(&unfinished, &result).with_context(|| format!("cannot make {}", result.display()))?;
        }
        for (node, folder) in nodes.iter_mut().zip(&ceremony.folders) {
            let folder = result.join(folder);
            node.files.clear();
            let read = collect(&folder, Path::new(""), &mut node.files);
            read.with_context(|| format!("cannot take {} from `setup` for {}", folder.display(), node.node))?;
            ensure!(
                !node.files.is_empty(),
                "`setup` has left nothing in {} for {}: see `setup.folder`",
                folder.display(),
                node.node
            );
        }
    }
    Ok(nodes.into_iter().map(for_backend).collect())
}

async fn run_ceremony(
    ceremony: &Ceremony,
    nodes: &[NodeArtifacts],
    root: &Path,
    netsplit: &Path,
) -> Result<()> {
    let lay_out = || -> std::io::Result<()> {
        if root.exists() {
            fs::remove_dir_all(root)?;
        }
        for (node, folder) in nodes.iter().zip(&ceremony.folders) {
            fs::create_dir_all(root.join(folder))?;
            for file in &node.files {
                let path = root.join(folder).join(&file.path);
                fs::create_dir_all(path.parent().unwrap_or(root))?;
                let mut opened =
                    fs::File::options().write(true).create_new(true).mode(file.mode).open(path)?;
                std::io::Write::write_all(&mut opened, &file.bytes)?;
            }
        }
        Ok(())
    };
    lay_out().with_context(|| format!("cannot prepare {}", root.display()))?;
    for step in &ceremony.steps {
        run(step, root, netsplit)
            .await
            .with_context(|| format!("`{}` of `setup` has failed", step.command.join(" ")))?;
    }
    Ok(())
}

/// Runs one step of the ceremony in its own network namespace, which has no route to the outside.
async fn run(step: &CeremonyStep, root: &Path, netsplit: &Path) -> Result<()> {
    let folder = root.join(&step.folder);
    let mut command = tokio::process::Command::new(netsplit);
    command.args([ISOLATED_COMMAND, "--"]).args(&step.command).current_dir(&folder).env("HOME", &folder);
    command
        .envs(step.environment.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let ended = tokio::time::timeout(STEP_LIMIT, command.output()).await;
    let ended = ended.with_context(|| format!("it did not end within {STEP_LIMIT:?}"))??;
    if !ended.status.success() {
        let said =
            String::from_utf8_lossy(if ended.stderr.is_empty() { &ended.stdout } else { &ended.stderr });
        let lines: Vec<&str> = said.lines().collect();
        bail!("{}: {}", ended.status, lines[lines.len().saturating_sub(10)..].join("\n"));
    }
    Ok(())
}

fn collect(root: &Path, below: &Path, files: &mut Vec<ArtifactFile>) -> Result<()> {
    let mut entries = fs::read_dir(root.join(below))?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = below.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            collect(root, &path, files)?;
            continue;
        }
        let found = fs::metadata(entry.path())?;
        let bytes = found.len() + files.iter().map(|file| file.bytes.len() as u64).sum::<u64>();
        ensure!(found.is_file(), "{} is neither a file nor a folder", path.display());
        ensure!(bytes <= MAX_BYTES, "it has more than {} MiB", MAX_BYTES >> 20);
        files.push(ArtifactFile {
            path,
            bytes: fs::read(entry.path())?.into(),
            mode: found.permissions().mode() & 0o777,
        });
    }
    Ok(())
}
