//! Takes a testnet down by stopping its supervisor and then removing its directory.

use std::{
    fs::File,
    io::ErrorKind,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use netsplit_backend_local::remove_layers;
use netsplit_host::{
    lock,
    paths::{self, TestnetDir},
};
use netsplit_proto::control::DownRequest;

use super::{client, launch};
use crate::problem;

/// How long to wait for a supervisor to stop its nodes. The time for sidecars and for a longer `gracePeriod`
/// is added to this.
const STOP_DEADLINE: Duration = Duration::from_secs(30);
/// How long to retry removing a directory that nodes still write to. If the supervisor was killed, the kernel
/// kills its nodes promptly, but one after another.
const LAST_WRITES: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(5);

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
    // Another command may have started the testnet again in the meantime.
    if lock::is_free(&dir.lock_file())? { remove(dir) } else { Ok(()) }
}

/// Marks the directory to be removed when its testnet stops.
pub fn mark_ephemeral(dir: &TestnetDir) -> Result<()> {
    let path = dir.ephemeral_file();
    // Do not truncate the file, which may name the command that owns the testnet.
    match File::options().create(true).append(true).open(&path) {
        Err(error) => Err(paths::not_ours(&path, error)),
        Ok(_) => Ok(()),
    }
}

/// Removes the mark of [`mark_ephemeral`], so that the nodes' data is kept.
fn mark_kept(dir: &TestnetDir) -> Result<()> {
    let path = dir.ephemeral_file();
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(paths::not_ours(&path, error)),
        _ => Ok(()),
    }
}

/// Asks the supervisor to shut down, if one is running, and waits until it has exited.
pub async fn end(dir: &TestnetDir) -> Result<()> {
    if let Some((mut client, _)) = client::running(dir).await {
        // The caller removes the files. A lost connection is not an error, because the supervisor may already
        // be exiting. Its lock shows when it is gone.
        match client.down(DownRequest { keep_data: true }).await {
            Err(status) if !problem::supervisor_is_gone(&status) => return Err(problem::from_status(status)),
            _ => {}
        }
    }
    // A testnet has to be stopped even if its spec cannot be read.
    let extra = launch::kept_spec(dir).map_or_default(|spec| spec.extra_shutdown_time());
    let deadline = Instant::now() + STOP_DEADLINE + extra;
    // The namespaces and nodes end with the supervisor, however it exits. Its lock is free after that.
    while !lock::is_free(&dir.lock_file())? {
        if Instant::now() >= deadline {
            bail!("the supervisor of `{}` does not stop: see {}", dir.name, dir.log_file().display());
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

/// Removes a testnet's directory. Nothing else needs cleanup, because the testnet's processes die with their
/// supervisor.
pub fn remove(dir: &TestnetDir) -> Result<()> {
    let deadline = Instant::now() + LAST_WRITES;
    loop {
        // A container may have made folders that their owner has to unlock first.
        let layers = if dir.layers().exists() { remove_layers(&dir.layers()) } else { Ok(()) };
        match layers.and_then(|()| std::fs::remove_dir_all(&dir.root)) {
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
