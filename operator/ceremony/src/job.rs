//! Runs a ceremony in a folder and collects its result.

use std::convert::Infallible;
use std::{
    fs,
    io::{self, ErrorKind, Write as _},
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use netsplit_chain_api::{
    ArtifactFile, ArtifactsError, Ceremony, CeremonyCommand, CeremonyStep, NodeArtifacts,
};
use serde::{Deserialize, Serialize};

use super::{addresses, ethereum};

const COMMAND_LIMIT: Duration = Duration::from_mins(5);
/// The maximum size of one node's part of the result.
const MAX_NODE_BYTES: usize = 64 << 20;
/// The bytes that each file counts in addition to its path and contents, so that empty files are limited too.
const FILE_OVERHEAD: usize = 128;
/// The bit of a mode that marks a folder in the result. It is `S_IFDIR`.
const FOLDER: u32 = 0o40000;

/// A ceremony together with the files from which it starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CeremonyJob {
    pub ceremony: Ceremony,
    /// The name and the files of each node.
    pub(super) nodes: Vec<(String, Vec<ArtifactFile>)>,
}

/// Starts the commands of a ceremony.
#[async_trait]
pub trait CommandRunner: Send {
    /// Runs a command in this absolute folder. The error says how the command ended.
    async fn run(&mut self, command: &CeremonyCommand, folder: &Path) -> io::Result<()>;
}

/// The reason why a ceremony has no result. It never quotes a file.
#[derive(Debug, thiserror::Error)]
pub enum CeremonyError {
    #[error("{command} of `setup` has failed: {why}")]
    Command { command: String, why: String },
    #[error("`setup` cannot {what}")]
    Io { what: String, source: io::Error },
    #[error(transparent)]
    Patch(#[from] ArtifactsError),
    #[error("`setup` has left nothing in {} for {node}: see `setup.folder`", folder.display())]
    Empty { node: String, folder: PathBuf },
    #[error(
        "`setup` has left more than {} MiB for {nodes}: keep the files that a node does not need outside its folder",
        limit >> 20
    )]
    TooLarge { nodes: String, limit: usize },
    #[error("the data of `setup` cannot be encoded")]
    Encoding(#[from] postcard::SerializerError<Infallible, Infallible>),
    #[error("the data of `setup` cannot be decoded")]
    Decoding(#[from] postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>),
}

fn cannot(what: String) -> impl FnOnce(io::Error) -> CeremonyError {
    move |source| CeremonyError::Io { what, source }
}

impl CeremonyJob {
    pub fn new(ceremony: Ceremony, nodes: &[NodeArtifacts]) -> Self {
        Self { ceremony, nodes: nodes.iter().map(|node| (node.node.clone(), node.files.clone())).collect() }
    }

    /// Runs all steps in the folder `root`, which it empties first.
    pub async fn run(&self, root: &Path, runner: &mut dyn CommandRunner) -> Result<(), CeremonyError> {
        self.lay_out(root).map_err(cannot(format!("prepare {}", root.display())))?;
        for (n, step) in self.ceremony.steps.iter().enumerate() {
            match step {
                CeremonyStep::Run(command) => {
                    let fallback = match self.ceremony.steps.get(n + 1) {
                        Some(CeremonyStep::Fallback(fallback)) => Some(fallback),
                        _ => None,
                    };
                    run_step(command, fallback, root, runner).await?;
                }
                CeremonyStep::Fallback(_) => {}
                CeremonyStep::Merge { from, to } => merge(&root.join(from), &root.join(to))
                    .map_err(cannot(format!("merge {} into {}", from.display(), to.display())))?,
                CeremonyStep::Replace { file, text, by } => {
                    let path = root.join(file);
                    fs::read_to_string(&path)
                        .and_then(|contents| fs::write(&path, contents.replace(text, by)))
                        .map_err(cannot(format!("replace a text in {}", file.display())))?;
                }
                CeremonyStep::Copy { from, to } => copy(&root.join(from), &root.join(to))
                    .map_err(cannot(format!("copy {} to {}", from.display(), to.display())))?,
                CeremonyStep::Write(file) => {
                    write(root, file).map_err(cannot(format!("write {}", file.path.display())))?;
                }
                CeremonyStep::Bech32 { file, prefix_from, key } => {
                    let prefix = addresses::read_prefix(&root.join(prefix_from), key)
                        .map_err(cannot(format!("read an address from {}", prefix_from.display())))?;
                    addresses::set_prefix(&root.join(file), prefix)
                        .map_err(cannot(format!("change the addresses in {}", file.display())))?;
                }
                CeremonyStep::EthereumGenesis(settings) => {
                    let folders = self.ceremony.folders.iter().map(|folder| root.join(folder)).collect();
                    ethereum::write_genesis((**settings).clone(), folders)
                        .await
                        .map_err(cannot("make the Ethereum genesis".to_owned()))?;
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

    /// Encodes the whole folder in which a ceremony has run, unless it is larger than `max_bytes`.
    pub fn pack(root: &Path, mut max_bytes: usize) -> Result<Vec<u8>, CeremonyError> {
        let mut files = Vec::new();
        collect(root, Path::new(""), &mut files, &mut max_bytes)
            .map_err(cannot(format!("read {}", root.display())))?;
        Ok(postcard::to_vec(&files)?)
    }

    /// Creates the folder `root`, which must not exist, from the output of [`Self::pack`].
    pub fn unpack(packed: &[u8], root: &Path) -> Result<(), CeremonyError> {
        let files: Vec<ArtifactFile> = postcard::from_bytes(packed)?;
        let restore = |file: &ArtifactFile| {
            let path = root.join(&file.path);
            if file.mode & FOLDER == 0 { write(root, file) } else { fs::create_dir(&path) }?;
            // The umask may have removed a permission that a step has set.
            fs::set_permissions(path, fs::Permissions::from_mode(file.mode & !FOLDER))
        };
        fs::create_dir(root)
            .and_then(|()| files.iter().try_for_each(restore))
            .map_err(cannot(format!("restore {}", root.display())))
    }

    /// Returns the contents of everything that the commands are given: arguments, variables and files.
    pub fn inputs(&self) -> Vec<&[u8]> {
        let mut inputs: Vec<&[u8]> =
            self.nodes.iter().flat_map(|(_, files)| files).map(|file| &file.bytes[..]).collect();
        for step in &self.ceremony.steps {
            match step {
                CeremonyStep::Run(CeremonyCommand { words, environment, .. })
                | CeremonyStep::Fallback(CeremonyCommand { words, environment, .. }) => {
                    let values = environment.iter().map(|(_, value)| value);
                    inputs.extend(words.iter().chain(values).map(String::as_bytes));
                }
                CeremonyStep::Write(file) => inputs.push(&file.bytes[..]),
                CeremonyStep::Replace { by, .. } => inputs.push(by.as_bytes()),
                CeremonyStep::Copy { .. }
                | CeremonyStep::Merge { .. }
                | CeremonyStep::Patch(_)
                | CeremonyStep::EthereumGenesis(_)
                | CeremonyStep::Bech32 { .. } => {}
            }
        }
        inputs
    }

    fn lay_out(&self, root: &Path) -> io::Result<()> {
        if root.exists() {
            fs::remove_dir_all(root)?;
        }
        for ((_, files), folder) in self.nodes.iter().zip(&self.ceremony.folders) {
            let folder = root.join(folder);
            fs::create_dir_all(&folder)?;
            files.iter().try_for_each(|file| write(&folder, file))?;
        }
        Ok(())
    }

    /// Returns the patched files of each node, from the folder in which the ceremony has run. `max_bytes`
    /// limits those of all nodes together.
    pub fn result(&self, root: &Path, max_bytes: usize) -> Result<Vec<Vec<ArtifactFile>>, CeremonyError> {
        let Ceremony { folders, patches, .. } = &self.ceremony;
        let too_large =
            || CeremonyError::TooLarge { nodes: "all nodes together".to_owned(), limit: max_bytes };
        let mut room = max_bytes;
        let mut result = Vec::new();
        for (((node, _), folder), patches) in self.nodes.iter().zip(folders).zip(patches) {
            let folder = root.join(folder);
            let mut files = Vec::new();
            let read = collect(&folder, Path::new(""), &mut files, &mut room.min(MAX_NODE_BYTES));
            read.map_err(|error| match error.kind() {
                ErrorKind::FileTooLarge if room < MAX_NODE_BYTES => too_large(),
                ErrorKind::FileTooLarge => {
                    CeremonyError::TooLarge { nodes: node.clone(), limit: MAX_NODE_BYTES }
                }
                _ => cannot(format!("give {} to {node}", folder.display()))(error),
            })?;
            if files.iter().all(|file| file.mode & FOLDER != 0) {
                return Err(CeremonyError::Empty { node: node.clone(), folder });
            }
            // The sort is stable, so a folder still precedes those inside it.
            files.sort_by_key(|file| file.mode & FOLDER);
            let regular = files.partition_point(|file| file.mode & FOLDER == 0);
            for patch in patches {
                patch.apply_among(&mut files[..regular])?;
            }
            let bytes = files.iter().map(|file| counted_size(&file.path, file.bytes.len())).sum();
            room = room.checked_sub(bytes).ok_or_else(too_large)?;
            result.push(files);
        }
        Ok(result)
    }
}

async fn run_step(
    command: &CeremonyCommand,
    fallback: Option<&CeremonyCommand>,
    root: &Path,
    runner: &mut dyn CommandRunner,
) -> Result<(), CeremonyError> {
    let Err(mut why) = run_command(command, root, runner).await else { return Ok(()) };
    if let Some(fallback) = fallback {
        let Err(second) = run_command(fallback, root, runner).await else { return Ok(()) };
        why = format!("{why}\nits alternative {fallback} has failed too: {second}");
    }
    let hint = command.hint.as_ref().map_or_default(|hint| format!("\nhint: {hint}"));
    Err(CeremonyError::Command { command: command.to_string(), why: why + &hint })
}

/// Runs one command. The error says how it has ended.
async fn run_command(
    command: &CeremonyCommand,
    root: &Path,
    runner: &mut dyn CommandRunner,
) -> Result<(), String> {
    match tokio::time::timeout(COMMAND_LIMIT, runner.run(command, &root.join(&command.folder))).await {
        Ok(ended) => ended.map_err(|error| error.to_string()),
        Err(_) => Err(format!("it did not end within {COMMAND_LIMIT:?}")),
    }
}

fn merge(from: &Path, to: &Path) -> io::Result<()> {
    fs::write(to, netsplit_patch::merge_json(&fs::read(to)?, &fs::read(from)?).map_err(io::Error::other)?)
}

/// Writes a file below `folder`. A file that already exists keeps its permissions.
pub(super) fn write(folder: &Path, file: &ArtifactFile) -> io::Result<()> {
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
    fs::DirBuilder::new().recursive(true).mode(folder_mode(from)?).create(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// Returns the permissions for the copy of a folder, whose owner must be able to fill it.
fn folder_mode(folder: &Path) -> io::Result<u32> {
    Ok((fs::metadata(folder)?.permissions().mode() & 0o777) | 0o700)
}

fn counted_size(path: &Path, bytes: usize) -> usize {
    bytes.saturating_add(path.as_os_str().len() + FILE_OVERHEAD)
}

/// Reads everything below a folder. Fails with [`ErrorKind::FileTooLarge`] before they exceed `room`.
fn collect(root: &Path, below: &Path, files: &mut Vec<ArtifactFile>, room: &mut usize) -> io::Result<()> {
    let mut entries = fs::read_dir(root.join(below))?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = below.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            *room = room.checked_sub(counted_size(&path, 0)).ok_or(ErrorKind::FileTooLarge)?;
            let mode = FOLDER | folder_mode(&entry.path())?;
            files.push(ArtifactFile { path: path.clone(), bytes: Vec::<u8>::new().into(), mode });
            collect(root, &path, files, room)?;
            continue;
        }
        let found = fs::metadata(entry.path())?;
        if !found.is_file() {
            return Err(io::Error::other(format!("{} is neither a file nor a folder", path.display())));
        }
        *room = room.checked_sub(counted_size(&path, found.len() as usize)).ok_or(ErrorKind::FileTooLarge)?;
        files.push(ArtifactFile {
            path,
            bytes: fs::read(entry.path())?.into(),
            mode: found.permissions().mode() & 0o777,
        });
    }
    Ok(())
}
