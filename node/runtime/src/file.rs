//! Small files whose contents can be found again.

use std::path::Path;

use anyhow::Context as _;
use tokio::fs;

/// Whole or not at all; not synced.
pub async fn replace(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let next = path.with_extension("next");
    let failed = || format!("cannot write {}", path.display());
    fs::write(&next, bytes).await.with_context(failed)?;
    fs::rename(&next, path).await.with_context(failed)
}
