//! The `join` fault, in which a node stops and then restarts as a new node without its data.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// The name of the marker file that requests the deletion. The data is deleted at the next start, when
/// nothing has it open, and the marker is deleted last.
const MARK: &str = "forget";
const DATA: [&str; 6] = ["db", "files", "wal", "peers", "header", MARK];
/// The delay before the node stops, which leaves time to respond to the call that requested the deletion.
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
