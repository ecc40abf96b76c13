//! Stores and applies the additions that a node [gets for a `join`](netsplit_shim_protocol::join).

use std::{fs, io, path::Path};

use netsplit_shim_protocol::{join, launch::Launch};

use crate::folder::write_atomically;

/// The stored additions, in the node's folder.
const RECORD: &str = ".netsplit/joined";

/// Stores the offer, if there is one, for a node that is about to lose its data.
pub(crate) fn accept_offer(shared: &Path, folder: &Path) -> io::Result<()> {
    let offer = join::read_offer(shared)?;
    if offer.is_empty() { Ok(()) } else { write_atomically(folder, &folder.join(RECORD), 0o600, &offer) }
}

/// Applies the stored additions, if the node has ever joined.
pub(crate) fn add_stored(launch: &mut Launch, folder: &Path) -> io::Result<()> {
    let bytes = match fs::read(folder.join(RECORD)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let Launch { mut files, environment, patches, command, .. } =
        Launch::decode(&bytes).ok_or(io::ErrorKind::InvalidData)?;
    launch.files.retain(|file| files.iter().all(|other| other.path != file.path));
    // The marker of a ceremony's result has to stay the last file.
    files.append(&mut launch.files);
    launch.files = files;
    launch.environment.extend(environment);
    launch.patches.extend(patches);
    launch.command.extend(command);
    Ok(())
}

#[cfg(test)]
mod tests {
    use netsplit_shim_protocol::launch::{File, Patch};

    use super::*;
    use crate::{
        folder::{forget, prepare, take_join},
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
            take_join(&mut launch, Some(shared.path()), folder.path()).unwrap();
            prepare(&launch, folder.path(), append).unwrap();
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
            join::offer(shared.path(), &additions.encode()).unwrap();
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
