//! What a node gets in addition to its launch file, from a `join` until the next one.
//!
//! The backend *offers* the additions while the node is down. The launcher that deletes the node's data stores them
//! with the new data, so that they outlive the offer, the pod and the operator.

use std::{fs, io, path::Path};

use crate::{
    launch::{Launch, write_atomically},
    processes,
};

/// The offer, in the folder that the launcher shares with its backend.
const OFFER: &str = "join";
/// The stored additions, in the node's folder.
const RECORD: &str = ".netsplit/joined";
/// The maximum size of an offer.
pub const MAX_BYTES: usize = processes::MAX_BYTES as usize;

/// Replaces the offer by an [encoded](Launch::encode) launch, whose `command` has the additional arguments.
pub fn offer(shared: &Path, additions: &[u8]) -> io::Result<()> {
    processes::replace_bytes(shared, OFFER, additions)
}

/// Stores the offer, if there is one, for a node that is about to lose its data.
pub(crate) fn accept_offer(shared: &Path, folder: &Path) -> io::Result<()> {
    let offer = processes::read_bytes(shared, OFFER)?;
    if offer.is_empty() { Ok(()) } else { write_atomically(folder, &folder.join(RECORD), 0o600, &offer) }
}

impl Launch {
    /// Applies the stored additions, if the node has ever joined.
    pub(crate) fn add_join(&mut self, folder: &Path) -> io::Result<()> {
        let bytes = match fs::read(folder.join(RECORD)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => read?,
        };
        let Self { mut files, environment, patches, command, .. } =
            Self::decode(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        self.files.retain(|file| files.iter().all(|other| other.path != file.path));
        // The marker of a ceremony's result has to stay the last file.
        files.append(&mut self.files);
        self.files = files;
        self.environment.extend(environment);
        self.patches.extend(patches);
        self.command.extend(command);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        launch::{File, Patch, forget},
        patches::tests::append,
    };

    #[test]
    fn additions_apply_from_the_loss_of_the_data_until_the_next() {
        let [shared, folder] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let start = |accepts_join| {
            let files = vec![File { path: "config".to_owned(), mode: 0o644, contents: "own".into() }];
            let launch =
                Launch { files, command: vec!["node".to_owned()], accepts_join, ..Launch::default() };
            let mut launch = Launch::decode(&launch.encode()).unwrap();
            launch.take_join(Some(shared.path()), folder.path()).unwrap();
            launch.prepare(folder.path(), append).unwrap();
            format!(
                "{} {}",
                launch.command.join(" "),
                fs::read_to_string(folder.path().join("config")).unwrap()
            )
        };
        let offer = |word: &str| {
            let patch =
                Patch { path: "config".to_owned(), edits: format!("+{word}").into(), ..Patch::default() };
            let additions =
                Launch { command: vec![word.to_owned()], patches: vec![patch], ..Launch::default() };
            offer(shared.path(), &additions.encode()).unwrap();
        };
        offer("a");
        assert_eq!(start(true), "node own");
        forget(folder.path()).unwrap();
        assert_eq!(start(true), "node a own+a");
        offer("b");
        assert_eq!(start(true), "node a own+a");
        forget(folder.path()).unwrap();
        assert_eq!(start(true), "node b own+b");
        assert_eq!(start(false), "node own", "the node's Chain has changed");
    }
}
