//! Writes small files whose contents the node can recover if they are lost.

use std::path::Path;

use anyhow::Context as _;
use tokio::fs;

/// Replaces a file atomically. The file is not synced to disk.
pub async fn replace(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let next = path.with_extension("next");
    let failed = || format!("cannot write {}", path.display());
    fs::write(&next, bytes).await.with_context(failed)?;
    fs::rename(&next, path).await.with_context(failed)
}
