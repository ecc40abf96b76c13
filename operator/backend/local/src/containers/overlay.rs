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
    stamp: Stamp,
}

impl OverlayFile {
    /// Reads the file as it is now. This blocks.
    pub fn read(path: &str, source: &Path) -> io::Result<Self> {
        let read = || -> io::Result<Self> {
            // Opening a named pipe would block.
            if !fs::metadata(source)?.is_file() {
                return Err(io::Error::other("it is not a regular file"));
            }
            let file = fs::File::open(source)?;
            let stamp = Stamp::of(&file.metadata()?);
            let mut digests = DIGESTS.lock();
            let digest = digests.get(&stamp).cloned().map_or_else(|| digest(file), Ok)?;
            digests.insert(stamp, digest.clone());
            Ok(Self { path: path.to_owned(), source: source.to_owned(), digest, stamp })
        };
        read().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot read {}: {error}", source.display()))
        })
    }

    /// Returns whether the file is a binary or a script. The mode alone does not say that, because on some file
    /// systems every file is executable.
    pub fn is_program(&self) -> bool {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_replaced_gets_another_digest_and_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let [source, new] = ["node", "new"].map(|name| folder.path().join(name));
        fs::write(&source, "old").unwrap();
        let first = OverlayFile::read("/bin/node", &source).unwrap();
        first.ensure_unchanged().unwrap();
        fs::write(&new, "new").unwrap();
        fs::rename(&new, &source).unwrap();
        first.ensure_unchanged().unwrap_err();
        assert_ne!(OverlayFile::read("/bin/node", &source).unwrap().digest, first.digest);
        OverlayFile::read("/bin/node", folder.path()).unwrap_err();
    }
}
