//! Patches a node's files after `init`.
//!
//! A patch that appends or removes a value cannot be applied twice, so the launcher keeps the original of each
//! file, and always starts from that. It checks the patches before every start of the node. A launcher that is
//! killed at any point therefore leaves the rest of the work to the next one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use netsplit_shim_protocol::{
    launch::Patch,
    launch_error::LaunchError,
    patcher::{MAX_FILE_BYTES, Patcher},
    records,
};

use crate::folder::{is_private, write_atomically};

/// The file that stores the [`PatchedFiles`].
pub(crate) const RECORD: &str = ".netsplit/patched";

/// The files of a node that have been patched, by their paths.
pub(crate) struct PatchedFiles<'a> {
    folder: &'a Path,
    files: BTreeMap<String, PatchedFile>,
}

#[derive(Default)]
struct PatchedFile {
    original: Vec<u8>,
    /// The edits that the file has received. This is empty while the file is being replaced.
    edits: Vec<u8>,
    /// The patched contents, which are kept only for a private file.
    result: Vec<u8>,
}

impl<'a> PatchedFiles<'a> {
    pub fn read(folder: &'a Path) -> io::Result<Self> {
        let bytes = match fs::read(folder.join(RECORD)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        let mut files = BTreeMap::new();
        for file in records::split(&bytes).ok_or(ErrorKind::InvalidData)?.chunks(4) {
            let [("path", path), ("original", original), ("edits", edits), ("result", result)] = *file else {
                return Err(ErrorKind::InvalidData.into());
            };
            let file = PatchedFile { original: original.into(), edits: edits.into(), result: result.into() };
            files.insert(String::from_utf8_lossy(path).into_owned(), file);
        }
        Ok(Self { folder, files })
    }

    fn save(&self) -> io::Result<()> {
        let mut all = Vec::new();
        for (path, file) in &self.files {
            records::push(&mut all, "path", path.as_bytes());
            records::push(&mut all, "original", &file.original);
            records::push(&mut all, "edits", &file.edits);
            records::push(&mut all, "result", &file.result);
        }
        write_atomically(self.folder, &self.folder.join(RECORD), 0o600, &all)
    }

    /// Forgets a file, whose next contents then count as its original.
    pub fn forget(&mut self, path: &str) -> io::Result<()> {
        if self.files.remove(path).is_some() { self.save() } else { Ok(()) }
    }

    /// Patches each file whose patches have changed, and restores those that no longer have any.
    pub fn update(&mut self, patches: &[Patch], patcher: Patcher) -> Result<(), LaunchError> {
        let paths: BTreeSet<String> =
            patches.iter().map(|patch| &patch.path).chain(self.files.keys()).cloned().collect();
        for path in paths {
            let own: Vec<&Patch> = patches.iter().filter(|patch| patch.path == path).collect();
            self.update_file(&path, &own, patcher)?;
        }
        Ok(())
    }

    fn update_file(&mut self, path: &str, patches: &[&Patch], patcher: Patcher) -> Result<(), LaunchError> {
        let describe = |error: io::Error| match patches.first() {
            Some(patch) => patch.error(error),
            None => format!("cannot undo the patches of {path}: {error}"),
        };
        let failed = |error| LaunchError::from(describe(error));
        let wrong = |message| LaunchError { message, code: LaunchError::WRONG_PATCH };
        let edits: Vec<u8> = patches.iter().flat_map(|patch| &patch.edits).copied().collect();
        let target = self.folder.join(path);
        if patches.is_empty() && !target.exists() {
            return self.forget(path).map_err(failed);
        }
        if !patches.is_empty() && self.files.get(path).is_some_and(|file| file.edits == edits) {
            return Ok(());
        }
        let (current, mode) = read_target(&target).map_err(describe).map_err(wrong)?;
        let unpatched = || PatchedFile { original: current.clone(), ..PatchedFile::default() };
        let file = self.files.entry(path.to_owned()).or_insert_with(unpatched);
        let mut result = file.original.clone();
        for patch in patches {
            let answer = patcher(&patch.edits, &result).map_err(|error| patch.error(error))?;
            result = answer.map_err(|why| wrong(patch.error(why)))?;
        }
        // Going back to the original could make a validator forget what it has signed.
        if is_private(mode) && ![&file.original, &file.result, &result].contains(&&current) {
            let why = "the node has changed this private file: restore its patches, or start a new testnet";
            return Err(wrong(describe(io::Error::other(why))));
        }
        file.edits.clear();
        self.save().and_then(|()| write_atomically(self.folder, &target, mode, &result)).map_err(failed)?;
        if let Some(file) = self.files.remove(path).filter(|_| !patches.is_empty()) {
            let result = if is_private(mode) { result } else { Vec::new() };
            self.files.insert(path.to_owned(), PatchedFile { edits, result, ..file });
        }
        self.save().map_err(failed)
    }
}

/// Returns the contents and the mode of a file to patch.
fn read_target(target: &Path) -> io::Result<(Vec<u8>, u32)> {
    if !target.try_exists()? {
        return Err(io::Error::other("the file does not exist after `init`"));
    }
    let found = fs::metadata(target)?;
    if !found.is_file() || found.len() > MAX_FILE_BYTES as u64 {
        return Err(io::Error::other(format!("it must be a file of at most {} MiB", MAX_FILE_BYTES >> 20)));
    }
    Ok((fs::read(target)?, found.mode() & 0o777))
}

#[cfg(test)]
pub(crate) mod tests {
    use netsplit_shim_protocol::{
        launch::{File, Launch},
        patcher::Patched,
    };
    use tempfile::{TempDir, tempdir};

    use super::*;
    use crate::folder::forget;

    /// A patcher that appends its edits, so that a repeated patch shows.
    pub fn append(edits: &[u8], file: &[u8]) -> io::Result<Patched> {
        match edits {
            b"unanswered" => Err(ErrorKind::TimedOut.into()),
            [b'+', ..] => Ok(Ok([file, edits].concat())),
            _ => Ok(Err("no such key".to_owned())),
        }
    }

    /// Prepares a node whose file `given` has this text, and returns the patched file.
    fn start(folder: &TempDir, given: &str, path: &str, edits: &[&str]) -> Result<String, LaunchError> {
        let patch =
            |edits: &&str| Patch { place: (*edits).into(), path: path.into(), edits: (*edits).into() };
        let init = "umask 022; printf init >>made; umask 077; printf key >private";
        let launch = Launch {
            files: vec![File { path: "given".to_owned(), mode: 0o644, contents: given.into() }],
            init: vec![["sh", "-c", init].map(str::to_owned).to_vec()],
            patches: edits.iter().map(patch).collect(),
            ..Launch::default()
        };
        let launch = Launch::decode(&launch.encode()).unwrap();
        crate::folder::prepare(&launch, folder.path(), append)?;
        Ok(fs::read_to_string(folder.path().join(path)).unwrap())
    }

    #[test]
    fn a_file_is_patched_again_only_if_its_patches_change_or_its_data_is_lost() {
        let folder = tempdir().unwrap();
        let start = |edits: &[&str]| start(&folder, "", "made", edits).unwrap();
        assert_eq!(start(&["+a", "+b"]), "init+a+b");
        fs::write(folder.path().join("made"), "of the node").unwrap();
        assert_eq!(start(&["+a", "+b"]), "of the node");
        assert_eq!(start(&["+c"]), "init+c");
        forget(folder.path()).unwrap();
        assert_eq!(start(&["+c"]), "init+c");
        assert_eq!(start(&[]), "init");
    }

    #[test]
    fn a_file_that_is_given_anew_is_patched_anew() {
        let folder = tempdir().unwrap();
        for given in ["1", "1", "2"] {
            assert_eq!(start(&folder, given, "given", &["+a"]).unwrap(), format!("{given}+a"));
        }
    }

    #[test]
    fn a_node_does_not_start_until_its_patches_have_succeeded() {
        let folder = tempdir().unwrap();
        for _ in 0..2 {
            let error = start(&folder, "", "made", &["+a", "second"]).unwrap_err();
            assert_eq!(error.message, "second: cannot patch made: no such key");
        }
        let error = start(&folder, "", "absent", &["+a"]).unwrap_err();
        assert!(error.message.ends_with("does not exist after `init`"));
        assert_eq!(start(&folder, "", "made", &["+a"]).unwrap(), "init+a");
    }

    #[test]
    fn a_wrong_patch_has_another_exit_code_than_a_patcher_that_does_not_answer() {
        let folder = tempdir().unwrap();
        let code = |path, edits| start(&folder, "", path, &[edits]).unwrap_err().code;
        assert_eq!([code("made", "wrong"), code("absent", "+a")], [LaunchError::WRONG_PATCH; 2]);
        assert_eq!(code("made", "unanswered"), LaunchError::NOT_STARTED);
    }

    #[test]
    fn a_patch_that_was_written_but_not_recorded_is_not_applied_twice() {
        let folder = tempdir().unwrap();
        start(&folder, "", "private", &["+a"]).unwrap();
        let mut patched = PatchedFiles::read(folder.path()).unwrap();
        let file = patched.files.get_mut("private").unwrap();
        file.edits.clear();
        file.result.clear();
        patched.save().unwrap();
        assert_eq!(start(&folder, "", "private", &["+a"]).unwrap(), "key+a");
    }

    #[test]
    fn what_a_node_has_written_into_a_private_file_is_never_lost() {
        let folder = tempdir().unwrap();
        let start = |edits| start(&folder, "", "private", &[edits]);
        assert_eq!([start("+a").unwrap(), start("+b").unwrap()], ["key+a", "key+b"]);
        fs::write(folder.path().join("private"), "signed").unwrap();
        assert!(start("+c").unwrap_err().message.contains("the node has changed this private file"));
        assert_eq!(start("+b").unwrap(), "signed");
    }
}
