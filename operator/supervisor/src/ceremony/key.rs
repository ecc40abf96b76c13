//! Computes the key under which the output of a ceremony is cached.
//!
//! The inherited environment is not part of the key, because all users of a cache inherit it from one command.

use std::{
    collections::BTreeSet,
    fs::{self, Metadata},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};
use blake3::{Hash, Hasher};
use netsplit_backend_local::Container;
use netsplit_ceremony::CeremonyJob;

/// The number of files that the paths in a ceremony may lead to.
const MAX_FILES: usize = 10_000;
/// The size up to which a program is read as a script.
const MAX_SCRIPT_BYTES: u64 = 1 << 20;
/// The characters besides white space that end a path in a script, an option or a configuration file.
const SEPARATORS: &str = ";&|()<>\"'`=:,";

/// Returns a hash of the steps, their folder, the files that they name by absolute paths, and the programs in
/// the folders of `search`. The error says why the ceremony cannot be reused.
pub(super) fn of(job: &CeremonyJob, folder: &Path, search: &[PathBuf]) -> Result<Hash> {
    let (mut hasher, mut named) = hash_steps(job, folder)?;
    let scripts: Vec<String> = named.iter().filter_map(|path| read_script(path)).collect();
    for script in scripts {
        add_paths(&script, &mut named)?;
    }
    let mut seen = 0;
    while let Some(path) = named.pop_first() {
        // The steps cannot read it either. Once they can, it changes the key.
        let Ok(about) = fs::metadata(&path) else { continue };
        seen += 1;
        ensure!(seen <= MAX_FILES, "it names folders with more than {MAX_FILES} files");
        add_version(&mut hasher, &about);
        if about.is_dir() {
            for entry in fs::read_dir(&path).with_context(|| format!("cannot list {}", path.display()))? {
                named.insert(entry?.path());
            }
        }
    }
    // A step may start any of these programs without naming it.
    let entries = search.iter().flat_map(fs::read_dir).flatten().flatten();
    for about in entries.flat_map(|entry| fs::metadata(entry.path())) {
        if about.is_file() && about.mode() & 0o111 != 0 {
            add_version(&mut hasher, &about);
        }
    }
    Ok(hasher.finalize())
}

/// Works like [`of`] for commands that run in these containers, where no other file of the host can affect them.
pub(super) fn in_images(job: &CeremonyJob, folder: &Path, containers: &[Container]) -> Result<Hash> {
    let (mut hasher, mut named) = hash_steps(job, folder)?;
    for Container { digest, user, overlay, .. } in containers {
        let files: Vec<_> = overlay.iter().map(|file| (&file.path, &file.digest)).collect();
        hasher.update(&serde_json::to_vec(&(digest, user, files))?);
    }
    // A script of an overlay may read the clock, too.
    let sources: BTreeSet<&PathBuf> =
        containers.iter().flat_map(|one| &one.overlay).map(|file| &file.source).collect();
    for script in sources.into_iter().filter_map(|source| read_script(source)) {
        add_paths(&script, &mut named)?;
    }
    Ok(hasher.finalize())
}

/// Hashes the steps and their folder. Also returns the absolute paths that the steps name.
fn hash_steps(job: &CeremonyJob, folder: &Path) -> Result<(Hasher, BTreeSet<PathBuf>)> {
    let mut steps = job.clone();
    // These are applied to each run's own copy of the output.
    steps.ceremony.patches.clear();
    let mut hasher = Hasher::new();
    hasher.update(&steps.encode()?);
    hasher.update(folder.as_os_str().as_encoded_bytes());
    let mut named = BTreeSet::new();
    for input in job.inputs() {
        add_paths(&String::from_utf8_lossy(input), &mut named)?;
    }
    Ok((hasher, named))
}

/// Collects the absolute paths in a text. Fails if the text shows that the ceremony reads the clock.
fn add_paths(text: &str, paths: &mut BTreeSet<PathBuf>) -> Result<()> {
    // An argument may be a single path that contains separators.
    for word in text.split(|one: char| one.is_whitespace() || SEPARATORS.contains(one)).chain([text]) {
        let path = Path::new(word);
        ensure!(!path.ends_with("date"), "it calls `date`");
        let is_virtual = ["/dev", "/proc", "/sys"].iter().any(|root| path.starts_with(root));
        if path.is_absolute() && path.file_name().is_some() && !is_virtual {
            paths.insert(path.to_owned());
        }
    }
    Ok(())
}

fn read_script(path: &Path) -> Option<String> {
    fs::metadata(path).ok().filter(|about| about.is_file() && about.len() <= MAX_SCRIPT_BYTES)?;
    let is_shell = path.extension().is_some_and(|extension| extension == "sh");
    fs::read_to_string(path).ok().filter(|text| is_shell || text.starts_with("#!"))
}

/// Hashes what changes whenever a file's contents do, which is much quicker than reading a large program.
fn add_version(hasher: &mut Hasher, about: &Metadata) {
    let changed = [about.ctime(), about.ctime_nsec()].map(i64::cast_unsigned);
    for number in [about.dev(), about.ino(), about.len()].into_iter().chain(changed) {
        hasher.update(&number.to_le_bytes());
    }
}
