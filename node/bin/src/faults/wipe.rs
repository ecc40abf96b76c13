//! The fault `join`: a node stops, and starts again as a newcomer.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// Its data is deleted at the next start, when nothing has it open, and the mark last.
const MARK: &str = "forget";
const DATA: [&str; 6] = ["db", "files", "wal", "peers", "header", MARK];
/// For the answer to the call that has asked for it.
const LINGER: Duration = Duration::from_millis(200);

pub(crate) struct Forget {
    pub data: PathBuf,
    pub stop: CancellationToken,
}

impl Forget {
    pub(crate) fn begin(&self) -> anyhow::Result<()> {
        let mark = self.data.join(MARK);
        let stop = self.stop.clone();
        fs::write(&mark, "").with_context(|| format!("cannot write {}", mark.display()))?;
        tokio::spawn(async move {
            tokio::time::sleep(LINGER).await;
            stop.cancel();
        });
        Ok(())
    }
}

pub(crate) fn finish(data: &Path) -> anyhow::Result<()> {
    if data.join(MARK).exists() {
        warn!("a test has made this node a newcomer: deleting its chain and its address book");
        for path in DATA.map(|name| data.join(name)).iter().filter(|path| path.exists()) {
            let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.with_context(|| format!("cannot delete {}", path.display()))?;
        }
    }
    Ok(())
}
