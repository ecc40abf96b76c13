//! Writes small files whose contents the node can recover if they are lost.

use std::path::Path;

use anyhow::Context as _;
use tokio::fs::{self, File};

/// Replaces a file atomically. After a power loss, the file has either its old or its new contents.
pub async fn replace(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let next = path.with_extension("next");
    let failed = || format!("cannot write {}", path.display());
    fs::write(&next, bytes).await.with_context(failed)?;
    // The rename could otherwise reach the disk before the contents, and leave an empty file.
    File::open(&next).await.with_context(failed)?.sync_data().await.with_context(failed)?;
    fs::rename(&next, path).await.with_context(failed)
}
