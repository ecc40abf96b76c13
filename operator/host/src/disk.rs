//! Helpers for writing to disk. If the disk is full, the error message names the disk and the folder, and
//! says what to do.

use std::{
    io::{self, Error, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use nix::{sys::statvfs::statvfs, unistd::geteuid};

/// Replaces a file atomically, so that a reader sees either the old contents or the new ones.
pub fn replace(file: &Path, text: &[u8]) -> io::Result<()> {
    // The folder may be shared with a user's files, so the temporary file gets a name that none of them has.
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let next = file.with_file_name(format!(".{name}.netsplit-new"));
    let replaced = std::fs::write(&next, text).and_then(|()| std::fs::rename(&next, file));
    if replaced.is_err() {
        // The first error is the one to report, and the temporary file may not even exist.
        std::fs::remove_file(&next).ok();
    }
    replaced
}

/// Checks that a folder is writable by creating and removing a file in it. Creates the folder if it is
/// missing.
pub fn writable(folder: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(folder)
        .with_context(|| format!("cannot create the folder {}", folder.display()))?;
    let trial: PathBuf = folder.join(format!(".netsplit-{}", std::process::id()));
    let made = std::fs::File::create(&trial).and_then(|_| std::fs::remove_file(&trial));
    made.with_context(|| format!("cannot write into {}", folder.display()))
}

/// Returns a sentence that explains why a file could not be written.
pub fn cannot_write(file: &Path, error: &Error) -> String {
    let folder = file.parent().unwrap_or(file).display();
    match error.kind() {
        ErrorKind::StorageFull => {
            let mount = mount_of(file);
            format!(
                "the disk mounted at {} is full, so nothing can be written in {folder}: free some space there",
                mount.display()
            )
        }
        ErrorKind::QuotaExceeded => {
            format!(
                "this user's disk quota is used up, so nothing can be written in {folder}: free some space there"
            )
        }
        _ => format!("cannot write {}: {error}", file.display()),
    }
}

/// Returns the number of bytes that this user may still write to the file system of `path`, or `None` if that
/// is unknown. The path does not have to exist yet.
pub fn free(path: &Path) -> Option<u64> {
    let found = statvfs(existing(path)?).ok()?;
    // Some file systems reserve space for root.
    let blocks = if geteuid().is_root() { found.blocks_free() } else { found.blocks_available() };
    Some(blocks.saturating_mul(found.fragment_size()))
}

/// Returns the mount point of the file system that contains `path`.
pub fn mount_of(path: &Path) -> PathBuf {
    let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
    let Some(start) = existing(path) else { return path.to_owned() };
    let same = start.ancestors().take_while(|above| device(above) == device(start));
    same.last().unwrap_or(start).to_owned()
}

/// Returns the longest prefix of `path` that exists.
fn existing(path: &Path) -> Option<&Path> {
    path.ancestors().find(|path| path.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_that_cannot_be_written_is_named() {
        let dir = tempfile::tempdir().unwrap();
        writable(&dir.path().join("a/b")).unwrap();
        assert_eq!(std::fs::read_dir(dir.path().join("a/b")).unwrap().count(), 0, "nothing stays");
        std::fs::write(dir.path().join("file"), "").unwrap();
        let error = format!("{:#}", writable(&dir.path().join("file/out")).unwrap_err());
        assert!(error.starts_with("cannot create the folder /") && error.contains("file/out"), "{error}");
    }

    #[test]
    fn a_full_disk_is_reported_with_its_mount_and_folder() {
        // Every Linux system has `/proc`, and a process may always read its own entry.
        let file = Path::new("/proc/self/net/nothing.json");
        let full = cannot_write(file, &Error::from(ErrorKind::StorageFull));
        assert_eq!(
            full,
            "the disk mounted at /proc is full, so nothing can be written in /proc/self/net: free some space there"
        );
        let other = cannot_write(file, &Error::from(ErrorKind::PermissionDenied));
        assert_eq!(other, "cannot write /proc/self/net/nothing.json: permission denied");
        assert!(free(&std::env::temp_dir().join("not/there/yet")).is_some());
    }
}
