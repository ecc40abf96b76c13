//! Tracks what the nodes on this machine run: their upgrades, the digests of their programs, and their
//! individual processes. Upgrades and process states are exchanged through files in each node's records
//! folder.

mod process_upgrades;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs,
    io::{self, ErrorKind, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use netsplit_backend::{
    BackendError, Evidence, NodeArtifacts, NodeState, NodeStatus, ProcessStatus, ProcessSuspension, Runs,
    Upgrade, decode_exits,
};
use netsplit_shim_protocol::{
    exits, files, interposition,
    launch::{MAIN_PROCESS, RECORDS},
    processes,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{client::io_error, files::Stamp, named_files};

const UPGRADE_FILE: &str = "upgrade.json";

/// The stored form of an upgrade. It is kept with the node's data, which the upgrade may have changed.
#[derive(Serialize, Deserialize)]
struct Record {
    /// What the upgrade replaced, as [`Placed::configuration`] describes it. If the node is configured with
    /// something else, the upgrade is dropped.
    over: String,
    to: Upgrade,
}

#[derive(Debug, Default)]
pub(super) struct Software {
    nodes: Mutex<BTreeMap<String, Placed>>,
    /// The stored upgrade of each node, and those of its single processes.
    upgrades: Mutex<BTreeMap<String, (Upgrade, Vec<Upgrade>)>>,
    suspensions: Mutex<Suspensions>,
    /// The cached digests. They stay locked while a file is read, so that each file is read only once.
    digests: tokio::sync::Mutex<Digests>,
}

#[derive(Debug, Clone)]
struct Placed {
    directory: PathBuf,
    program: String,
    /// The node's own command without an upgrade, and then those of its sidecars.
    commands: Arc<[Vec<String>]>,
    /// The names of the sidecars, in the same order.
    sidecars: Arc<[String]>,
    /// The configuration of each container, by the name of its process. It is empty without images.
    images: Arc<BTreeMap<String, String>>,
    is_interposed: bool,
}

impl Placed {
    /// Describes what a process with this program is configured to run.
    fn configuration(&self, process: &str, program: &str) -> String {
        let image = self.images.get(process).or_else(|| self.images.get(MAIN_PROCESS));
        image.map_or_else(|| program.to_owned(), |image| format!("{program} in {image}"))
    }

    /// Describes one process as if it were a node without sidecars.
    fn only(&self, process: &str) -> Option<Self> {
        let names = [MAIN_PROCESS].into_iter().chain(self.sidecars.iter().map(String::as_str));
        let (_, command) = names.zip(self.commands.iter()).find(|(name, _)| *name == process)?;
        Some(Self {
            directory: self.directory.clone(),
            program: command.first()?.clone(),
            commands: [command.clone()].into(),
            sidecars: Arc::default(),
            images: Arc::clone(&self.images),
            is_interposed: self.is_interposed,
        })
    }

    fn has_sidecars(&self) -> bool {
        self.commands.len() > 1
    }

    /// Returns the programs and scripts that the node runs in addition to its own program.
    fn other_files(&self, runs: &Runs) -> BTreeSet<PathBuf> {
        let mut commands = self.commands.to_vec();
        commands.push(vec![String::new(), runs.options.clone()]);
        let search: Vec<PathBuf> =
            std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect();
        let mut files = named_files::find(&commands, &self.directory, &search);
        // An upgrade replaces the program in the sidecars, too.
        files.retain(|file| file != Path::new(&self.program) && file != Path::new(&runs.program));
        files
    }
}

#[derive(Debug, Default)]
struct Suspensions {
    all: Vec<ProcessSuspension>,
    lease: Duration,
}

#[derive(Debug, Default)]
struct Digests {
    of_files: BTreeMap<Stamp, String>,
    /// The digests by `NODE`, and by `NODE/PROCESS` for single processes.
    of_nodes: BTreeMap<String, Started>,
}

/// The digests at the start of a node's process. They are kept because the files may be replaced while it
/// runs.
#[derive(Debug, Clone)]
struct Started {
    pid: u32,
    program: String,
    files: BTreeMap<String, String>,
}

impl Software {
    /// Registers a node, and returns its stored upgrade and those of its single processes. This must be called
    /// before the node is started.
    pub(super) fn place(
        &self,
        artifacts: &NodeArtifacts,
        directory: &Path,
        program: &str,
        commands: Arc<[Vec<String>]>,
        sidecars: Arc<[String]>,
        images: BTreeMap<String, String>,
    ) -> Result<(Upgrade, Vec<Upgrade>), BackendError> {
        let node = artifacts.node.as_str();
        let placed = Placed {
            directory: directory.to_owned(),
            program: program.to_owned(),
            commands,
            sidecars,
            images: Arc::new(images),
            is_interposed: artifacts.interposition.is_some(),
        };
        let configured = placed.configuration(MAIN_PROCESS, program);
        let of_processes = process_upgrades::update(&placed, None)
            .map_err(io_error(format!("read the upgrades of the processes of {node}")))?;
        // An earlier supervisor may have left suspensions behind.
        write_suspensions(node, &placed, &self.suspensions.lock())?;
        self.nodes.lock().insert(node.to_owned(), placed);
        let file = directory.join(RECORDS).join(UPGRADE_FILE);
        let read = || -> io::Result<Upgrade> {
            let record: Record = match fs::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Upgrade::default()),
                bytes => serde_json::from_slice(&bytes?)?,
            };
            if record.over == configured {
                Ok(record.to)
            } else {
                fs::remove_file(&file).map(|()| Upgrade::default())
            }
        };
        let stored = (read().map_err(io_error(format!("read {}", file.display())))?, of_processes);
        self.upgrades.lock().insert(node.to_owned(), stored.clone());
        Ok(stored)
    }

    pub(super) fn record(&self, node: &str, to: &Upgrade) -> Result<(), BackendError> {
        let placed = self.nodes.lock().get(node).cloned();
        let placed = placed.ok_or_else(|| BackendError::UnknownNode(node.to_owned()))?;
        let folder = placed.directory.join(RECORDS);
        let write = || -> io::Result<()> {
            let mut upgrades = self.upgrades.lock();
            let (whole, of_processes) = upgrades.entry(node.to_owned()).or_default();
            *of_processes = process_upgrades::update(&placed, Some(to))?;
            if to.process.is_some() {
                return Ok(());
            }
            whole.clone_from(to);
            let over = placed.configuration(MAIN_PROCESS, &placed.program);
            let text = serde_json::to_string(&Record { over, to: to.clone() })?;
            fs::create_dir_all(&folder)?;
            files::replace(&folder, UPGRADE_FILE, &text)
        };
        write().map_err(io_error(format!("record the upgrade of {node}")))
    }

    pub(super) fn upgraded_nodes(&self) -> BTreeSet<String> {
        let upgrades = self.upgrades.lock();
        upgrades
            .iter()
            .filter(|(_, (whole, of_processes))| {
                of_processes.iter().chain([whole]).any(Upgrade::overrides_group)
            })
            .map(|(node, _)| node.clone())
            .collect()
    }

    pub(super) fn offer_join(&self, node: &str, additions: &[u8]) -> Result<(), BackendError> {
        let folder = self.nodes.lock().get(node).map(|placed| placed.directory.join(RECORDS));
        let folder = folder.ok_or_else(|| BackendError::UnknownNode(node.to_owned()))?;
        netsplit_shim_protocol::join::offer(&folder, additions)
            .map_err(io_error(format!("prepare the join of {node}")))
    }

    /// Replaces the set of suspended processes, with a lease that starts now.
    pub(super) fn set_suspensions(
        &self,
        all: Vec<ProcessSuspension>,
        lease: Duration,
    ) -> Result<(), BackendError> {
        let mut suspensions = self.suspensions.lock();
        let before = std::mem::replace(&mut *suspensions, Suspensions { all, lease });
        self.write(&suspensions, before.all.iter().chain(&suspensions.all))
    }

    pub(super) fn renew(&self) -> Result<(), BackendError> {
        let suspensions = self.suspensions.lock();
        self.write(&suspensions, suspensions.all.iter())
    }

    fn write<'a>(
        &self,
        suspensions: &Suspensions,
        concerned: impl Iterator<Item = &'a ProcessSuspension>,
    ) -> Result<(), BackendError> {
        let nodes = self.nodes.lock();
        let concerned: BTreeSet<&String> = concerned.map(|suspension| &suspension.node).collect();
        concerned.into_iter().try_for_each(|node| {
            write_suspensions(
                node,
                nodes.get(node).ok_or_else(|| BackendError::UnknownNode(node.clone()))?,
                suspensions,
            )
        })
    }

    /// Adds the digests of each node's programs and scripts, its processes, their exits, and its listener's
    /// evidence. The commands of a node in an image name no files of the host, so nothing is hashed for it.
    pub(super) async fn describe(&self, nodes: &mut [NodeStatus]) {
        let mut digests = self.digests.lock().await;
        for status in nodes {
            let placed = self.nodes.lock().get(&status.name).cloned();
            let Some((placed, pid)) = placed.zip(status.pid) else { continue };
            let is_on_host = placed.images.is_empty();
            if is_on_host {
                digests.describe_node(status, pid, &placed).await;
            }
            match exits::read(&placed.directory.join(RECORDS)) {
                Ok(text) => status.runs.exits = decode_exits(&text),
                Err(error) => tracing::debug!(node = status.name, %error, "cannot read the node's exits"),
            }
            if placed.is_interposed {
                match interposition::read_evidence(&placed.directory.join(RECORDS)) {
                    Ok(bytes) => status.runs.interposed = Evidence::decode(&bytes),
                    Err(error) => tracing::debug!(node = status.name, %error, "cannot read the evidence"),
                }
            }
            if placed.has_sidecars() && status.state == NodeState::Running {
                match processes::read_states(&placed.directory.join(RECORDS)) {
                    Ok(text) => status.runs.processes = ProcessStatus::all(&text, status.pid),
                    Err(error) => {
                        tracing::debug!(node = status.name, %error, "cannot read the node's processes");
                    }
                }
                if is_on_host {
                    digests.describe_processes(status, &placed).await;
                }
            }
        }
    }
}

fn write_suspensions(node: &str, placed: &Placed, suspensions: &Suspensions) -> Result<(), BackendError> {
    if !placed.has_sidecars() {
        return Ok(());
    }
    let until = SystemTime::now() + suspensions.lease;
    let own = ProcessSuspension::of_node(&suspensions.all, node).into_iter();
    let own: Vec<_> = own.map(|(process, fault)| processes::Suspension { process, fault, until }).collect();
    processes::write_suspensions(&placed.directory.join(RECORDS), &own)
        .map_err(io_error(format!("suspend a process of {node}")))
}

impl Digests {
    async fn describe_node(&mut self, status: &mut NodeStatus, pid: u32, placed: &Placed) {
        match self.of_node(&status.name, pid, placed, &status.runs).await {
            Ok(Started { program, files, .. }) => {
                status.runs.digest = program;
                status.runs.files = files;
            }
            // The launcher may not have written the program's file yet.
            Err(error) => tracing::debug!(node = status.name, %error, "cannot read the node's program"),
        }
    }

    /// Adds the digests of each process. They also update those of the node, since a process that was restarted
    /// alone may run newer files than the node started with.
    async fn describe_processes(&mut self, status: &mut NodeStatus, placed: &Placed) {
        let runs = &mut status.runs;
        let mut in_use: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for ProcessStatus { name, pid, software, .. } in &mut runs.processes {
            let Some((alone, pid)) = placed.only(name).zip(*pid) else { continue };
            let process = format!("{}/{name}", status.name);
            match self.of_node(&process, pid, &alone, software).await {
                Ok(Started { program, files, .. }) => {
                    let is_other = software.program.starts_with('/') && software.program != runs.program;
                    for (path, digest) in
                        files.iter().chain(is_other.then_some((&software.program, &program)))
                    {
                        in_use.entry(path.clone()).or_default().push(digest.clone());
                    }
                    software.digest = program;
                    software.files = files;
                }
                Err(error) => tracing::debug!(process, %error, "cannot read the program of a process"),
            }
        }
        for (path, digests) in in_use {
            // A file counts as outdated for as long as any process runs its old version.
            if runs.files.get(&path).is_none_or(|old| !digests.contains(old)) {
                runs.files.insert(path, digests[0].clone());
            }
        }
        runs.show_main_upgrade();
    }

    async fn of_node(&mut self, node: &str, pid: u32, placed: &Placed, runs: &Runs) -> io::Result<Started> {
        if let Some(started) = self.of_nodes.get(node).filter(|started| started.pid == pid) {
            return Ok(started.clone());
        }
        let program = self.of_file(&placed.directory.join(&runs.program)).await?;
        let mut files = BTreeMap::new();
        for path in placed.other_files(runs) {
            match self.of_file(&path).await {
                Ok(digest) => {
                    files.insert(path.to_string_lossy().into_owned(), digest);
                }
                // A program may be executable without being readable.
                Err(error) => {
                    tracing::debug!(node, path = %path.display(), %error, "cannot read a file of the node");
                }
            }
        }
        let started = Started { pid, program, files };
        self.of_nodes.insert(node.to_owned(), started.clone());
        Ok(started)
    }

    async fn of_file(&mut self, path: &Path) -> io::Result<String> {
        let file = fs::File::open(path)?;
        let stamp = Stamp::of(&file.metadata()?);
        let digest = match self.of_files.get(&stamp) {
            Some(known) => known.clone(),
            None => tokio::task::spawn_blocking(move || digest(file)).await??,
        };
        self.of_files.insert(stamp, digest.clone());
        Ok(digest)
    }
}

/// Returns a file's digest as `sha256sum` prints it, with the prefix `sha256:`.
pub fn digest(mut file: fs::File) -> io::Result<String> {
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 1 << 18];
    loop {
        match file.read(&mut buffer)? {
            0 => break,
            read => hasher.update(&buffer[..read]),
        }
    }
    Ok(hasher.finalize().iter().fold("sha256:".to_owned(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a String succeeds");
        text
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_files_of_a_node_are_read_when_its_process_starts() {
        let folder = tempfile::tempdir().unwrap();
        let [program, script, sidecar] =
            ["node", "app.py", "sidecar"].map(|name| folder.path().join(name).display().to_string());
        for file in [&program, &script, &sidecar] {
            fs::write(file, "old").unwrap();
        }
        let commands = [vec![program.clone(), script.clone()], vec![sidecar.clone()]].into();
        let runs = Runs { program: program.clone(), ..Runs::default() };
        let placed = Placed {
            directory: folder.path().join("own"),
            program,
            commands,
            sidecars: ["app".to_owned()].into(),
            images: Arc::default(),
            is_interposed: false,
        };
        let mut digests = Digests::default();
        let first = digests.of_node("a", 7, &placed, &runs).await.unwrap().files;
        assert_eq!(first.keys().collect::<Vec<_>>(), [&script, &sidecar]);

        let new = folder.path().join("new");
        fs::write(&new, "new").unwrap();
        fs::rename(&new, &script).unwrap();
        assert_eq!(digests.of_node("a", 7, &placed, &runs).await.unwrap().files, first);
        let second = digests.of_node("a", 8, &placed, &runs).await.unwrap().files;
        assert!(second[&script] != first[&script] && second[&sidecar] == first[&sidecar]);
    }
}
