//! Taking a testnet down: its supervisor, then its directory.

use std::{
    fs::File,
    io::ErrorKind,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use netsplit_host::{
    lock,
    paths::{self, TestnetDir},
};
use netsplit_proto::control::DownRequest;

use super::{client, launch};
use crate::problem;

/// Longest wait for a supervisor to stop its nodes, apart from sidecars and a longer `gracePeriod`.
const STOP_DEADLINE: Duration = Duration::from_secs(30);
/// And for nodes whose supervisor was killed: the kernel ends them at once, one after the other.
const LAST_WRITES: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// Stops the supervisor if one runs, then removes the directory unless its data is to be kept.
pub async fn take_down(dir: &TestnetDir, keep_data: bool) -> Result<()> {
    if !dir.root.exists() {
        return Ok(());
    }
    if keep_data {
        mark_kept(dir)?;
    } else {
        mark_ephemeral(dir)?;
    }
    end(dir).await?;
    if keep_data {
        return Ok(());
    }
    let _locked = lock::lock_directory(&paths::make_root()?).await?;
    // Another command may have started it again meanwhile.
    if lock::is_free(&dir.lock_file())? { remove(dir) } else { Ok(()) }
}

/// Marks the directory for removal with its testnet.
pub fn mark_ephemeral(dir: &TestnetDir) -> Result<()> {
    let path = dir.ephemeral_file();
    // Its text is left alone: it may name the command that the testnet ends with.
    match File::options().create(true).append(true).open(&path) {
        Err(error) => Err(paths::not_ours(&path, error)),
        Ok(_) => Ok(()),
    }
}

/// Removes that mark, so that the nodes' data is kept.
fn mark_kept(dir: &TestnetDir) -> Result<()> {
    let path = dir.ephemeral_file();
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(paths::not_ours(&path, error)),
        _ => Ok(()),
    }
}

/// Has the supervisor end, if one runs, and waits for it.
pub async fn end(dir: &TestnetDir) -> Result<()> {
    if let Some((mut client, _)) = client::running(dir).await {
        // The caller removes the files. The supervisor may be ending already: only its lock counts.
        match client.down(DownRequest { keep_data: true }).await {
            Err(status) if !problem::supervisor_is_gone(&status) => return Err(problem::from_status(status)),
            _ => {}
        }
    }
    // A testnet whose spec cannot be read has to be stopped all the same.
    let extra = launch::kept_spec(dir).map(|spec| spec.extra_shutdown_time()).unwrap_or_default();
    let deadline = Instant::now() + STOP_DEADLINE + extra;
    // Its namespaces and nodes end with the supervisor, however it ended. Then its lock is free.
    while !lock::is_free(&dir.lock_file())? {
        if Instant::now() >= deadline {
            bail!("the supervisor of `{}` does not stop: see {}", dir.name, dir.log_file().display());
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Removes what a testnet has left: nothing but files, since its processes die with their supervisor.
pub fn remove(dir: &TestnetDir) -> Result<()> {
    let deadline = Instant::now() + LAST_WRITES;
    loop {
        match std::fs::remove_dir_all(&dir.root) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty && Instant::now() < deadline => {
                std::thread::sleep(POLL);
            }
            Err(error) => {
                return Err(paths::not_ours(&dir.root, error))
                    .with_context(|| format!("cannot remove {}", dir.root.display()));
            }
        }
    }
}
