//! Limits the size of the nodes' logs.
//!
//! A node's launcher writes directly into the file, so the log does not depend on this process. A file
//! that is too large is copied to `NAME.log.1` and truncated, and the launcher continues to append. Lines written
//! between the end of the copy and the truncation are lost. That window lasts a few microseconds, and occurs
//! once per [`LIMIT`] bytes.

use std::{
    fs::{File, TryLockError},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tracing::warn;

/// The size in bytes above which a log is rotated. A node has up to two such files.
pub(super) const LIMIT: u64 = 8 << 20;
/// The factor by which the limit is raised while a check [follows](super::follow) the log.
const FOLLOWED_TIMES: u64 = 32;
/// The interval at which sizes are checked. A log can exceed its limit by what the node writes in this time.
const EVERY: Duration = Duration::from_secs(5);

/// Rotates these logs when they are too large. Runs forever.
pub(super) async fn rotate_periodically(logs: Vec<PathBuf>) {
    let logs = Arc::new(logs);
    let mut every = tokio::time::interval(EVERY);
    every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        every.tick().await;
        let all = Arc::clone(&logs);
        // The rotation runs on another thread, since this one serves requests.
        let rotated = tokio::task::spawn_blocking(move || {
            for log in all.iter() {
                if let Err(error) = rotate(log, LIMIT) {
                    warn!(%error, log = %log.display(), "cannot rotate a log, which keeps growing");
                }
            }
        });
        if let Err(error) = rotated.await {
            warn!(%error, "the task that rotates logs failed");
        }
    }
}

/// Returns the path to which a log is rotated.
pub(super) fn rotated_path(log: &Path) -> PathBuf {
    log.with_added_extension("1")
}

/// Rotates a log if it is larger than `limit`; returns whether it did.
pub(super) fn rotate(log: &Path, limit: u64) -> io::Result<bool> {
    let mut file = match File::options().read(true).write(true).open(log) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    if file.metadata()?.len() <= limit {
        return Ok(false);
    }
    let is_followed = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    if is_followed && file.metadata()?.len() <= FOLLOWED_TIMES * limit {
        return Ok(false);
    }
    let mut copy = File::create(rotated_path(log))?;
    // The copy is repeated until nothing is left, since the node may write during it.
    while io::copy(&mut file, &mut copy)? > 0 {}
    file.set_len(0)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write as _};

    use super::*;

    #[test]
    fn a_large_log_is_rotated_while_its_node_writes() {
        let dir = tempfile::tempdir().unwrap();
        let (log, rotated_path) = (dir.path().join("n.log"), dir.path().join("n.log.1"));
        assert!(!rotate(&log, 10).unwrap(), "there is no log yet");
        let mut writer = File::options().create(true).append(true).open(&log).unwrap();
        for round in 0..3 {
            writer.write_all(format!("round {round}").as_bytes()).unwrap();
            assert!(!rotate(&log, 10).unwrap(), "small enough");
            writer.write_all(b" and more").unwrap();
            assert!(rotate(&log, 10).unwrap());
            assert_eq!(fs::read_to_string(&log).unwrap(), "");
            assert_eq!(fs::read_to_string(&rotated_path).unwrap(), format!("round {round} and more"));
        }
    }
}
