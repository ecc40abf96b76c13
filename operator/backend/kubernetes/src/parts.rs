//! Transfers files that are too large for one ConfigMap or Secret, such as a genesis with many accounts. The
//! operator cuts them into parts, with one Secret for each. A pod mounts all parts as one folder, and
//! [`join`]s its files before its node starts.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// The hidden command of `netsplit` that calls [`join`].
pub const COMMAND: &str = "__join";
/// The mode of joined files. The node has the same user and group as the container that joins them.
const MODE: u32 = 0o440;

/// The contents of files, by their keys.
pub(super) type Files<'a> = BTreeMap<String, &'a [u8]>;

/// Splits files into parts of at most `most` bytes. The keys of a file's pieces are `KEY.0000`, `KEY.0001`
/// and so on. A file that fits into a part is never split, so that it changes atomically.
pub(super) fn cut<'a>(files: &Files<'a>, most: usize) -> Vec<Files<'a>> {
    let mut parts = Vec::new();
    let mut part = Files::new();
    let mut bytes = 0;
    for (key, contents) in files {
        let empty = contents.is_empty().then_some(*contents);
        for (number, piece) in contents.chunks(most).chain(empty).enumerate() {
            if bytes + piece.len() > most {
                parts.push(std::mem::take(&mut part));
                bytes = 0;
            }
            bytes += piece.len();
            part.insert(format!("{key}.{number:04}"), piece);
        }
    }
    parts.push(part);
    parts
}

/// Why a pod's files cannot be joined.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what} {}", path.display())]
pub struct JoinError {
    what: &'static str,
    path: PathBuf,
    source: io::Error,
}

fn failed(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> JoinError {
    move |source| JoinError { what, path: path.to_owned(), source }
}

/// Writes the files whose keys begin with `prefix` into the folder `to`, from their pieces in `from`.
pub fn join(from: &Path, to: &Path, prefix: &str) -> Result<(), JoinError> {
    let names = fs::read_dir(from).and_then(|all| all.map(|entry| Ok(entry?.file_name())).collect());
    let mut names: Vec<_> = names.map_err(failed("list", from))?;
    names.sort();
    let mut files = BTreeMap::new();
    // The kubelet's own entries begin with two dots.
    let names = names.iter().filter_map(|name| name.to_str()).filter(|name| !name.starts_with(".."));
    for name in names.filter(|name| name.starts_with(prefix)) {
        let Some((key, _)) = name.rsplit_once('.') else { continue };
        let path = to.join(key);
        let file = match files.entry(key) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(create(&path).map_err(failed("create", &path))?),
        };
        let piece = from.join(name);
        let mut reader = File::open(&piece).map_err(failed("read", &piece))?;
        io::copy(&mut reader, file).map_err(failed("write", &path))?;
    }
    Ok(())
}

/// Creates a file. It first removes the file of an earlier attempt, which is read-only.
fn create(path: &Path) -> io::Result<File> {
    if path.exists() {
        fs::remove_file(path)?;
    }
    let file = File::create(path)?;
    file.set_permissions(Permissions::from_mode(MODE))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_joins_its_own_files_as_they_were_cut() {
        let long: Vec<u8> = (0..=200).collect();
        let files: Files<'_> =
            [("a-1.empty", &[][..]), ("a-1.key", b"1234567"), ("a-1.long", &long), ("a-10.key", b"other")]
                .map(|(key, contents)| (key.to_owned(), contents))
                .into();
        let from = tempfile::tempdir().unwrap();
        let to = tempfile::tempdir().unwrap();
        for part in cut(&files, 10) {
            assert!(part.values().map(|piece| piece.len()).sum::<usize>() <= 10);
            for (key, piece) in part {
                fs::write(from.path().join(key), piece).unwrap();
            }
        }
        // The second round simulates a restart of the pod.
        for _ in 0..2 {
            join(from.path(), to.path(), "a-1.").unwrap();
            assert_eq!(fs::read_dir(to.path()).unwrap().count(), 3);
            for (key, contents) in files.iter().take(3) {
                assert_eq!(fs::read(to.path().join(key)).unwrap(), *contents, "{key}");
            }
        }
    }
}
