//! File locks between processes. The kernel releases a lock when its process exits, even if the process
//! crashes.

use std::{
    fs::{File, TryLockError},
    io::{self, ErrorKind, Seek as _, Write as _},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};

use crate::paths;

const POLL: Duration = Duration::from_millis(10);
/// How long [`take`] retries. A process that only tests whether a lock is free holds it for microseconds.
const TESTED_WITHIN: Duration = Duration::from_secs(1);
/// The longest time to wait for another command that is starting or removing a testnet.
const DIRECTORY_DEADLINE: Duration = Duration::from_mins(1);

/// Takes the lock that a testnet's supervisor holds while it runs, and writes this process's ID into the
/// file. Returns `None` if another process holds the lock.
pub fn take(path: &Path) -> Result<Option<File>> {
    let until = Instant::now() + TESTED_WITHIN;
    let mut file = open(path)?;
    loop {
        match file.try_lock() {
            Ok(()) => break,
            Err(TryLockError::WouldBlock) if Instant::now() >= until => return Ok(None),
            Err(TryLockError::WouldBlock) => std::thread::sleep(POLL),
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("cannot lock {}", path.display()));
            }
        }
    }
    write(&mut file, &std::process::id().to_string())
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(Some(file))
}

/// Returns the ID of the process that last took the lock, whether or not it still holds the lock.
pub fn holder(path: &Path) -> Result<Option<u32>> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text.trim().parse().ok()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// Writes one word to a file, and locks the file until the returned handle is dropped.
pub fn mark(path: &Path, word: &str) -> Result<File> {
    let mut file = open(path)?;
    let marked = write(&mut file, word).and_then(|()| file.lock());
    marked.with_context(|| format!("cannot lock {}", path.display()))?;
    Ok(file)
}

fn write(file: &mut File, word: &str) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    writeln!(file, "{word}")
}

/// Returns whether no process holds the lock. A missing file counts as free.
pub fn is_free(path: &Path) -> Result<bool> {
    let file = match File::options().read(true).write(true).open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(error).with_context(|| format!("cannot open {}", path.display())),
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => {
            Err(error).with_context(|| format!("cannot test the lock {}", path.display()))
        }
    }
}

/// The exclusive right to start or remove a testnet in a directory. The directory itself is locked, so no
/// lock file is left behind.
#[derive(Debug)]
pub struct DirectoryLock {
    _locked: Option<File>,
}

/// Waits until it can lock the directory. If the file system cannot lock directories, as with some NFS
/// mounts, every process succeeds without a lock.
pub async fn lock_directory(directory: &Path) -> Result<DirectoryLock> {
    let file = File::open(directory).map_err(|error| paths::not_ours(directory, error))?;
    let until = Instant::now() + DIRECTORY_DEADLINE;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(DirectoryLock { _locked: Some(file) }),
            Err(TryLockError::WouldBlock) if Instant::now() >= until => {
                bail!(
                    "another netsplit has been starting or removing a testnet in {} for a minute",
                    directory.display()
                )
            }
            Err(TryLockError::WouldBlock) => tokio::time::sleep(POLL).await,
            Err(TryLockError::Error(error))
                if matches!(error.raw_os_error(), Some(libc::EBADF | libc::ENOLCK | libc::EOPNOTSUPP)) =>
            {
                return Ok(DirectoryLock { _locked: None });
            }
            Err(TryLockError::Error(error)) => {
                return Err(error).with_context(|| format!("cannot lock {}", directory.display()));
            }
        }
    }
}

fn open(path: &Path) -> Result<File> {
    let opened = File::options().create(true).truncate(false).read(true).write(true).open(path);
    opened.with_context(|| format!("cannot open {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_without_a_holder_is_free_and_testing_it_makes_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        assert!(is_free(&path).unwrap() && !path.exists());
        let held = take(&path).unwrap().unwrap();
        assert!(!is_free(&path).unwrap());
        assert_eq!(holder(&path).unwrap(), Some(std::process::id()));
        drop(held);
        assert!(is_free(&path).unwrap());
        let marked = mark(&path, "run").unwrap();
        assert!(!is_free(&path).unwrap());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "run\n");
        drop(marked);
        assert!(is_free(&path).unwrap());
    }

    #[test]
    fn testing_a_lock_does_not_keep_others_from_taking_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let tester = open(&path).unwrap();
        tester.lock_shared().unwrap();
        let taker = std::thread::spawn(move || take(&path).unwrap().is_some());
        std::thread::sleep(3 * POLL);
        drop(tester);
        assert!(taker.join().unwrap());
    }

    #[tokio::test]
    async fn one_process_at_a_time_locks_a_directory_and_no_file_is_left() {
        let directory = tempfile::tempdir().unwrap();
        let first = lock_directory(directory.path()).await.unwrap();
        let second = lock_directory(directory.path());
        assert!(tokio::time::timeout(5 * POLL, second).await.is_err());
        drop(first);
        lock_directory(directory.path()).await.unwrap();
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
