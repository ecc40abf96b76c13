//! Remembers that a container was stopped with unsynced changes, as in an upgrade of its image. Its undo log has
//! ended with it, so the next power loss cannot take those changes back.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::files::existing;
use crate::{Cause, CauseKind, model::WRITE_BACK_AGE};

/// A file next to the listeners' sockets, which lasts as long as the pod. It names one of the unsynced files.
pub struct Abandoned(PathBuf);

impl Abandoned {
    pub fn next_to(socket: &Path) -> Self {
        Self(socket.with_file_name("abandoned-changes"))
    }

    pub fn record(&self, file: &Path) -> io::Result<()> {
        fs::write(&self.0, file.display().to_string())
    }

    /// Forgets the changes, and returns a cause unless Linux would have written them back by now.
    pub fn take(&self) -> Option<Cause> {
        let detail = match existing(self.take_recent_name()) {
            Ok(file) => format!(
                "{}: it was unsynced when its container was replaced; wait 30 s between a new image and a power loss",
                file.flatten()?
            ),
            Err(error) => format!("{}: {error}", self.0.display()),
        };
        Some(Cause::new(CauseKind::UntrackedFile, detail))
    }

    fn take_recent_name(&self) -> io::Result<Option<String>> {
        let age = self.0.metadata()?.modified()?.elapsed().unwrap_or_default();
        let name = fs::read_to_string(&self.0)?;
        fs::remove_file(&self.0)?;
        Ok((age < WRITE_BACK_AGE).then_some(name))
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn abandoned_changes_count_once_and_only_until_they_are_written_back() {
        let folder = tempfile::tempdir().unwrap();
        let abandoned = Abandoned::next_to(&folder.path().join("socket"));
        abandoned.record(Path::new("wal")).unwrap();
        assert!(abandoned.take().unwrap().detail.starts_with("wal: "));
        assert_eq!(abandoned.take(), None);

        abandoned.record(Path::new("wal")).unwrap();
        fs::File::open(&abandoned.0).unwrap().set_modified(SystemTime::now() - WRITE_BACK_AGE).unwrap();
        assert_eq!(abandoned.take(), None);
    }
}
