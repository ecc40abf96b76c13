//! What the nodes of this machine run: their upgrades, the digests of their programs, and their single processes.
//! All of it goes by files in the folder of each node's records.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs,
    io::{self, ErrorKind, Read as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, SystemTime},
};

use netsplit_node_shim::{exits, launch::RECORDS, processes};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::client::{io_error, locked};
use crate::{
    backend::{BackendError, NodeState, NodeStatus},
    software::{ProcessHold, ProcessStatus, Upgrade, decode_exits},
};

const UPGRADE_FILE: &str = "upgrade.json";

/// An upgrade stays with the data that it may have changed.
#[derive(Serialize, Deserialize)]
struct Record {
    /// The program that it has replaced. A node that is given another one drops the upgrade.
    over: String,
    to: Upgrade,
}

#[derive(Debug, Default)]
pub(super) struct Software {
    nodes: Mutex<BTreeMap<String, Placed>>,
    holds: Mutex<Holds>,
    /// Locked while a file is read, so that each is read once.
    digests: tokio::sync::Mutex<Digests>,
}

#[derive(Debug, Clone)]
struct Placed {
    directory: PathBuf,
    program: String,
    has_sidecars: bool,
}

#[derive(Debug, Default)]
struct Holds {
    all: Vec<ProcessHold>,
    lease: Duration,
}

#[derive(Debug, Default)]
struct Digests {
    of_files: BTreeMap<Stamp, String>,
    /// By node, with the id of its process: the file may be replaced while that runs.
    of_nodes: BTreeMap<String, (u32, String)>,
}

/// Changes with a file's contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Stamp {
    device: u64,
    inode: u64,
    changed: (i64, i64),
}

impl Software {
    /// To be called before a node is started. Returns the upgrade that it has had.
    pub(super) fn place(
        &self,
        node: &str,
        directory: &Path,
        program: &str,
        has_sidecars: bool,
    ) -> Result<Upgrade, BackendError> {
        let placed = Placed { directory: directory.to_owned(), program: program.to_owned(), has_sidecars };
        // An earlier supervisor may have left some.
        write_holds(node, &placed, &locked(&self.holds))?;
        locked(&self.nodes).insert(node.to_owned(), placed);
        let file = directory.join(RECORDS).join(UPGRADE_FILE);
        let read = || -> io::Result<Upgrade> {
            let record: Record = match fs::read(&file) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Upgrade::default()),
                bytes => serde_json::from_slice(&bytes?)?,
            };
            if record.over == program {
                Ok(record.to)
            } else {
                fs::remove_file(&file).map(|()| Upgrade::default())
            }
        };
        read().map_err(io_error(format!("read {}", file.display())))
    }

    pub(super) fn record(&self, node: &str, to: &Upgrade) -> Result<(), BackendError> {
        let placed = locked(&self.nodes).get(node).cloned();
        let placed = placed.ok_or_else(|| BackendError::UnknownNode(node.to_owned()))?;
        let folder = placed.directory.join(RECORDS);
        let write = || -> io::Result<()> {
            let text = serde_json::to_string(&Record { over: placed.program, to: to.clone() })?;
            fs::create_dir_all(&folder)?;
            processes::replace(&folder, UPGRADE_FILE, &text)
        };
        write().map_err(io_error(format!("record the upgrade of {node}")))
    }

    /// Holds exactly these processes, for a lease from now on.
    pub(super) fn hold(&self, all: Vec<ProcessHold>, lease: Duration) -> Result<(), BackendError> {
        let mut holds = locked(&self.holds);
        let before = std::mem::replace(&mut *holds, Holds { all, lease });
        self.write(&holds, before.all.iter().chain(&holds.all))
    }

    pub(super) fn renew(&self) -> Result<(), BackendError> {
        let holds = locked(&self.holds);
        self.write(&holds, holds.all.iter())
    }

    fn write<'a>(
        &self,
        holds: &Holds,
        concerned: impl Iterator<Item = &'a ProcessHold>,
    ) -> Result<(), BackendError> {
        let nodes = locked(&self.nodes);
        let concerned: BTreeSet<&String> = concerned.map(|held| &held.node).collect();
        concerned.into_iter().try_for_each(|node| {
            write_holds(node, nodes.get(node).ok_or_else(|| BackendError::UnknownNode(node.clone()))?, holds)
        })
    }

    /// Adds the digest of each node's program, its processes and their exits.
    pub(super) async fn describe(&self, nodes: &mut [NodeStatus]) {
        let mut digests = self.digests.lock().await;
        for status in nodes {
            let placed = locked(&self.nodes).get(&status.name).cloned();
            let Some((placed, pid)) = placed.zip(status.pid) else { continue };
            match digests.of(&status.name, pid, &placed.directory.join(&status.runs.program)).await {
                Ok(digest) => status.runs.digest = digest,
                // The launcher may not have written it yet.
                Err(error) => tracing::debug!(node = status.name, %error, "cannot read the node's program"),
            }
            match exits::read(&placed.directory.join(RECORDS)) {
                Ok(text) => status.runs.exits = decode_exits(&text),
                Err(error) => tracing::debug!(node = status.name, %error, "cannot read the node's exits"),
            }
            if placed.has_sidecars && status.state == NodeState::Running {
                match processes::read_states(&placed.directory.join(RECORDS)) {
                    Ok(text) => status.runs.processes = ProcessStatus::all(&text, status.pid),
                    Err(error) => {
                        tracing::debug!(node = status.name, %error, "cannot read the node's processes");
                    }
                }
            }
        }
    }
}

fn write_holds(node: &str, placed: &Placed, holds: &Holds) -> Result<(), BackendError> {
    if !placed.has_sidecars {
        return Ok(());
    }
    let until = SystemTime::now() + holds.lease;
    let own = ProcessHold::of_node(&holds.all, node).into_iter();
    let own: Vec<_> =
        own.map(|(process, hold)| processes::Held { process, hold: hold.into(), until }).collect();
    processes::write_holds(&placed.directory.join(RECORDS), &own)
        .map_err(io_error(format!("hold a process of {node}")))
}

impl Digests {
    async fn of(&mut self, node: &str, pid: u32, program: &Path) -> io::Result<String> {
        if let Some((_, digest)) = self.of_nodes.get(node).filter(|(known, _)| *known == pid) {
            return Ok(digest.clone());
        }
        let file = fs::File::open(program)?;
        let about = file.metadata()?;
        let stamp =
            Stamp { device: about.dev(), inode: about.ino(), changed: (about.ctime(), about.ctime_nsec()) };
        let digest = match self.of_files.get(&stamp) {
            Some(known) => known.clone(),
            None => tokio::task::spawn_blocking(move || digest(file)).await??,
        };
        self.of_files.insert(stamp, digest.clone());
        self.of_nodes.insert(node.to_owned(), (pid, digest.clone()));
        Ok(digest)
    }
}

/// As `sha256sum` prints it, after `sha256:`.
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
