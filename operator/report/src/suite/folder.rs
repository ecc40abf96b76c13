//! The files of a suite's report.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use netsplit_host::Usage;
use serde_json::Value;

use super::{Suite, index};
use crate::{JUNIT, STYLES, about, html, logs};

/// The page.
pub const INDEX: &str = "index.html";
/// The data. It also shows that the files beside it are netsplit's.
pub const JSON: &str = "suite.json";
const MARKDOWN: &str = "summary.md";
/// Holds `EXPERIMENT/NUMBER`, the report of each run.
pub(super) const RUNS: &str = "runs";

/// As [`crate::prepare`]. The names of a suite's files are common ones, so those of others are not replaced.
pub fn prepare(dir: &Path) -> Result<(), Usage> {
    crate::prepare(dir)?;
    crate::ensure_free(dir, &[JSON, INDEX, MARKDOWN])
}

impl Suite {
    /// Writes all but the reports of the runs, into a folder that was [prepared](prepare). A reader finds each
    /// file whole, also if the process is killed.
    pub fn write(&self, dir: &Path) -> Result<()> {
        let files = [
            (JSON, self.json().to_string()),
            (JUNIT, self.junit()),
            (MARKDOWN, self.markdown()),
            (STYLES, html::STYLE.to_owned()),
            (INDEX, index::render(self)),
        ];
        crate::replace_all(dir, files)
    }
}

/// Whether this is the JSON of a suite.
pub fn is_ours(json: &Value) -> bool {
    json["experiments"].is_array() && json["version"].as_str().is_some_and(|it| it.starts_with("netsplit "))
}

/// Removes the report of a suite, if the folder holds one. Files of others stay, with their folders.
pub fn clear(dir: &Path) -> Result<()> {
    let json = fs::read(dir.join(JSON)).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
    if !json.is_some_and(|json| is_ours(&json)) {
        return Ok(());
    }
    let runs = dir.join(RUNS);
    folders_in(&runs)?.iter().try_for_each(|experiment| clear_runs(experiment))?;
    remove_empty(&runs)?;
    // The data last: until then, a second try knows the folder.
    crate::remove([INDEX, MARKDOWN, JSON].map(|name| dir.join(name)))
}

/// Removes a folder that holds reports of runs, but for the files of others.
pub(crate) fn clear_runs(dir: &Path) -> Result<()> {
    for run in folders_in(dir)? {
        crate::clear(&run)?;
        [run.join(about::FOLDER), run.join(logs::FOLDER), run].iter().try_for_each(|it| remove_empty(it))?;
    }
    remove_empty(dir)
}

/// Links are not followed.
fn folders_in(dir: &Path) -> Result<Vec<PathBuf>> {
    if !dir.symlink_metadata().is_ok_and(|it| it.is_dir()) {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.with_context(|| format!("cannot list {}", dir.display()))?;
    let folders = entries.iter().filter(|entry| entry.file_type().is_ok_and(|it| it.is_dir()));
    Ok(folders.map(fs::DirEntry::path).collect())
}

fn remove_empty(dir: &Path) -> Result<()> {
    use io::ErrorKind::{DirectoryNotEmpty, NotADirectory, NotFound};
    match fs::remove_dir(dir) {
        Err(error) if !matches!(error.kind(), DirectoryNotEmpty | NotADirectory | NotFound) => {
            Err(error).with_context(|| format!("cannot remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use netsplit_engine::outcome::sample;

    use super::{super::tests::interrupted, *};
    use crate::about::tests::about;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }

    #[test]
    fn any_later_run_removes_all_of_a_suite_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let suite = interrupted(&sample::failed());
        for turn in suite.turns() {
            let folder = dir.path().join(suite.folder(turn));
            crate::prepare(&folder).unwrap();
            crate::write_in_suite(&folder, &sample::passed(), &about(), &[]).unwrap();
            assert!(folder.join("report.html").exists() && !folder.join(JUNIT).exists());
        }
        suite.write(dir.path()).unwrap();
        let own = dir.path().join("runs/split@a.yaml/2");
        fs::write(own.join("notes.txt"), "mine").unwrap();
        crate::prepare(dir.path()).unwrap();
        assert_eq!(names(dir.path()), ["runs"]);
        assert_eq!(names(&dir.path().join("runs")), ["split@a.yaml"]);
        assert_eq!(names(&own), ["notes.txt"]);
    }

    #[test]
    fn a_page_of_the_user_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(INDEX), "mine").unwrap();
        assert!(prepare(dir.path()).unwrap_err().0.contains("name another folder"));
        assert_eq!(fs::read_to_string(dir.path().join(INDEX)).unwrap(), "mine");
    }
}
