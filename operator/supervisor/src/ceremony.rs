//! Runs a chain's setup ceremony on this machine, and gives each node its part of the result.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
    process::Stdio,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use netsplit_backend_local::{ISOLATED_COMMAND, LocalConfig};
use netsplit_chain_api::{ArtifactFile, Ceremony, CeremonyStep, NodeArtifacts};

/// The name of the ceremony's output directory inside the testnet's directory. The output gets this name only
/// after the ceremony has succeeded. It is kept for later starts, because its keys may be random.
const RESULT: &str = "setup";
const UNFINISHED: &str = "setup.new";
const STEP_LIMIT: Duration = Duration::from_mins(5);
/// The maximum size of one node's directory after the ceremony.
const MAX_BYTES: u64 = 64 << 20;

/// Replaces the files of each node by the patched result of the ceremony, which runs unless it already has.
pub async fn complete(ceremony: &Ceremony, nodes: &mut [NodeArtifacts], config: &LocalConfig) -> Result<()> {
    let result = config.state_dir.join(RESULT);
    if !result.exists() {
        let unfinished = std::path::absolute(config.state_dir.join(UNFINISHED))?;
        run(ceremony, nodes, &unfinished, &config.exe).await?;
        fs::rename(&unfinished, &result).with_context(|| format!("cannot make {}", result.display()))?;
    }
    for ((node, folder), patches) in nodes.iter_mut().zip(&ceremony.folders).zip(&ceremony.patches) {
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
        for patch in patches {
            patch.apply_among(&mut node.files)?;
        }
    }
    Ok(())
}

async fn run(ceremony: &Ceremony, nodes: &[NodeArtifacts], root: &Path, netsplit: &Path) -> Result<()> {
    let lay_out = || -> io::Result<()> {
        if root.exists() {
            fs::remove_dir_all(root)?;
        }
        for (node, folder) in nodes.iter().zip(&ceremony.folders) {
            let folder = root.join(folder);
            fs::create_dir_all(&folder)?;
            node.files.iter().try_for_each(|file| write(&folder, file))?;
        }
        Ok(())
    };
    lay_out().with_context(|| format!("cannot prepare {}", root.display()))?;
    for step in &ceremony.steps {
        match step {
            CeremonyStep::Run { folder, command, environment } => {
                let ended = run_command(command, environment, &root.join(folder), netsplit).await;
                ended.with_context(|| format!("`{}` of `setup` has failed", command.join(" ")))?;
            }
            CeremonyStep::Copy { from, to } => copy(&root.join(from), &root.join(to))
                .with_context(|| format!("`setup` cannot copy {} to {}", from.display(), to.display()))?,
            CeremonyStep::Write(file) => {
                write(root, file).with_context(|| format!("`setup` cannot write {}", file.path.display()))?;
            }
            CeremonyStep::Patch(patch) => {
                let file = root.join(&patch.path);
                let contents = fs::read(&file).map_err(|error| patch.error(error))?;
                fs::write(&file, patch.apply(&contents)?).map_err(|error| patch.error(error))?;
            }
        }
    }
    Ok(())
}

/// Writes a file below `folder`. A file that already exists keeps its permissions.
fn write(folder: &Path, file: &ArtifactFile) -> io::Result<()> {
    let path = folder.join(&file.path);
    fs::create_dir_all(path.parent().unwrap_or(folder))?;
    fs::File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(file.mode)
        .open(path)?
        .write_all(&file.bytes)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(from)?.is_dir() {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// Runs one command of the ceremony in its own network namespace, which has no route to the outside.
async fn run_command(
    words: &[String],
    environment: &[(String, String)],
    folder: &Path,
    netsplit: &Path,
) -> Result<()> {
    let mut command = tokio::process::Command::new(netsplit);
    command.args([ISOLATED_COMMAND, "--"]).args(words).current_dir(folder).env("HOME", folder);
    command
        .envs(environment.iter().map(|(name, value)| (name, value)))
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
