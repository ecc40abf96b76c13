//! Identifies a file of the host that is put into an image.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    files::{ELF, SHEBANG, Stamp, begins_with, is_program},
    software::digest,
};

/// The digests that this process has computed. All nodes of a group have the same files, which may be large.
static DIGESTS: Mutex<BTreeMap<Stamp, String>> = Mutex::new(BTreeMap::new());

/// One version of a file of the host, with its place in the image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverlayFile {
    /// The absolute path in the image.
    pub path: String,
    /// The absolute path on the host.
    pub source: PathBuf,
    pub digest: String,
    pub(super) change: Change,
    stamp: Stamp,
}

/// What a file of the overlay does to its image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Change {
    Adds,
    Replaces,
    /// The image has a file with the same contents at that path.
    Nothing,
}

impl OverlayFile {
    /// Reads the file as it is now. `original` is what the image has at its path. This blocks.
    pub fn read(path: &str, source: &Path, original: Option<fs::File>) -> io::Result<Self> {
        let read = || -> io::Result<Self> {
            // Opening a named pipe would block.
            if !fs::metadata(source)?.is_file() {
                return Err(io::Error::other("it is not a regular file"));
            }
            let file = fs::File::open(source)?;
            let about = file.metadata()?;
            let digest = cached_digest(file)?;
            let is_equal = |original: fs::File| -> io::Result<bool> {
                let other = original.metadata()?;
                Ok(other.is_file() && other.len() == about.len() && cached_digest(original)? == digest)
            };
            let change = match original.map(is_equal).transpose()? {
                None => Change::Adds,
                Some(false) => Change::Replaces,
                Some(true) => Change::Nothing,
            };
            Ok(Self {
                path: path.to_owned(),
                source: source.to_owned(),
                digest,
                change,
                stamp: Stamp::of(&about),
            })
        };
        read().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot read {}: {error}", source.display()))
        })
    }

    /// Returns whether the file is a binary or a script. The mode alone does not say that, because on some file
    /// systems every file is executable.
    pub(super) fn is_program(&self) -> bool {
        is_program(&self.source) && [ELF, SHEBANG].iter().any(|start| begins_with(&self.source, start))
    }

    /// Fails if the file has changed since it was read. A copy would then not have the reported digest.
    pub(super) fn ensure_unchanged(&self) -> io::Result<()> {
        if Stamp::of(&fs::metadata(&self.source)?) == self.stamp {
            return Ok(());
        }
        let source = self.source.display();
        Err(io::Error::other(format!(
            "{source} changed while it was copied: wait for its build, and try again"
        )))
    }
}

fn cached_digest(file: fs::File) -> io::Result<String> {
    let stamp = Stamp::of(&file.metadata()?);
    let mut digests = DIGESTS.lock();
    let digest = digests.get(&stamp).cloned().map_or_else(|| digest(file), Ok)?;
    digests.insert(stamp, digest.clone());
    Ok(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_replaced_gets_another_digest_and_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let [source, new] = ["node", "new"].map(|name| folder.path().join(name));
        fs::write(&source, "old").unwrap();
        let first = OverlayFile::read("/bin/node", &source, None).unwrap();
        first.ensure_unchanged().unwrap();
        fs::write(&new, "new").unwrap();
        fs::rename(&new, &source).unwrap();
        first.ensure_unchanged().unwrap_err();
        assert_ne!(OverlayFile::read("/bin/node", &source, None).unwrap().digest, first.digest);
        OverlayFile::read("/bin/node", folder.path(), None).unwrap_err();
    }

    #[test]
    fn a_file_is_compared_with_the_one_in_the_image() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            fs::write(folder.path().join(name), text).unwrap();
            folder.path().join(name)
        };
        let source = file("node", "new");
        let originals =
            [None, Some(file("a", "old")), Some(folder.path().to_owned()), Some(file("b", "new"))];
        let changes = originals.map(|original| {
            let original = original.map(|path| fs::File::open(path).unwrap());
            OverlayFile::read("/bin/node", &source, original).unwrap().change
        });
        assert_eq!(changes, [Change::Adds, Change::Replaces, Change::Replaces, Change::Nothing]);
    }
}
