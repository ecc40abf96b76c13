//! The files of a suite's report.

use std::path::Path;

use anyhow::Result;
use netsplit_host::Usage;
use serde_json::Value;

use super::{Suite, index};
use crate::{JUNIT, STYLES, folder, html};

/// The name of the overview page.
pub const INDEX: &str = "index.html";
/// The name of the file with the suite's data.
pub const JSON: &str = "suite.json";
pub(crate) const MARKDOWN: &str = "summary.md";
/// The folder that contains the report of each run, under `EXPERIMENT/NUMBER`.
pub(crate) const RUNS: &str = "runs";

/// [Withdraws](crate::withdraw) an earlier report, and fails if the report of a suite cannot be written into
/// the folder.
pub fn check(dir: &Path) -> Result<(), Usage> {
    folder::open(dir)?;
    folder::ensure_vacant(dir, &[JSON, INDEX, MARKDOWN, JUNIT, STYLES])
}

/// Prepares the folder before the first run, and removes all that is left of an earlier report.
pub fn prepare(dir: &Path) -> Result<(), Usage> {
    check(dir)?;
    folder::remove_specs(dir)
}

impl Suite {
    /// Writes everything except the reports of the runs into a folder that was [prepared](prepare). Each file
    /// is replaced atomically, so it is complete even if the process is killed.
    pub fn write(&self, dir: &Path) -> Result<()> {
        let files = [
            (JSON, self.json().to_string()),
            (JUNIT, self.junit()?),
            (MARKDOWN, self.markdown()),
            (STYLES, html::STYLE.to_owned()),
            (INDEX, index::render(self)),
        ];
        folder::replace_all(dir, &files)
    }
}

/// Returns whether this is the JSON of a suite.
pub fn is_ours(json: &Value) -> bool {
    json["experiments"].is_array() && json["version"].as_str().is_some_and(|it| it.starts_with("netsplit "))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use netsplit_outcome::sample;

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
            crate::prepare(&folder, &[]).unwrap();
            crate::write_in_suite(&folder, &sample::passed(), &about(), &[]).unwrap();
            assert!(folder.join("report.html").exists() && !folder.join(JUNIT).exists());
        }
        suite.write(dir.path()).unwrap();
        let own = dir.path().join("runs/split@a.yaml/2");
        fs::write(own.join("notes.txt"), "mine").unwrap();
        crate::prepare(dir.path(), &[]).unwrap();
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
