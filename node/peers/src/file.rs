//! The file that stores the address book. It is replaced atomically but not synced, because addresses that
//! are lost in a power cut can be discovered again.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use bytes::Bytes;
use netsplit_discovery::Stored;
use tokio::fs;
use tracing::warn;

pub(crate) struct BookFile {
    path: PathBuf,
    written: Bytes,
}

impl BookFile {
    pub(crate) fn in_folder(data: &Path) -> Self {
        Self { path: data.join("peers"), written: Bytes::new() }
    }

    /// Reads the stored address book. A damaged file is renamed and ignored, so that it does not keep the
    /// node from starting.
    pub(crate) async fn read(&self) -> anyhow::Result<Stored> {
        let bytes = match fs::read(&self.path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Stored::default()),
            read => read.with_context(|| format!("cannot read {}", self.path.display()))?,
        };
        let stored = Stored::from_bytes(&bytes);
        if let Err(error) = &stored {
            let aside = self.path.with_extension("damaged");
            warn!(%error, kept = %aside.display(), "the address book is damaged: starting from the seeds");
            fs::rename(&self.path, &aside)
                .await
                .with_context(|| format!("cannot write {}", aside.display()))?;
        }
        Ok(stored.unwrap_or_default())
    }

    pub(crate) async fn write(&mut self, stored: &Stored) -> anyhow::Result<()> {
        let bytes = stored.to_bytes();
        if bytes != self.written {
            netsplit_node_runtime::file::replace(&self.path, &bytes).await?;
            self.written = bytes;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_damaged_file_is_kept_and_a_failed_write_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = BookFile::in_folder(folder.path());
        std::fs::write(&file.path, "torn").unwrap();
        let stored = file.read().await.unwrap();
        assert_eq!(std::fs::read(folder.path().join("peers.damaged")).unwrap(), b"torn");
        drop(folder);
        assert!(file.write(&stored).await.is_err());
    }
}
