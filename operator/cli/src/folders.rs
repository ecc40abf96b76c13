//! Expands the files and directories on a command line into a list of files.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::Result;
use netsplit_report::{self as report, suite};

use crate::{documents, problem::Usage};

/// The result of expanding a list of paths.
#[derive(Default)]
pub struct Expanded {
    /// The files in the order of the paths, without duplicates. The files of a directory are sorted by name.
    pub files: Vec<PathBuf>,
    /// An error for each directory that cannot be listed or that contains no netsplit file.
    pub problems: Vec<Usage>,
}

/// Expands the paths. A file that is named explicitly is always included. A directory contributes the
/// netsplit files that are directly in it.
pub fn expand(paths: &[PathBuf]) -> Expanded {
    let mut expanded = Expanded::default();
    for path in paths {
        if !documents::is_folder(path) {
            expanded.files.push(path.clone());
            continue;
        }
        match of_folder(path) {
            Ok(files) => expanded.files.extend(files),
            Err(error) => expanded.problems.push(Usage(format!("{error:#}"))),
        }
    }
    // A symbolic link counts as a separate file, because its sibling files differ from those of its target.
    let identity = |file: &PathBuf| {
        let folder = documents::folder(file).canonicalize();
        folder.ok().zip(file.file_name()).map_or_else(|| file.clone(), |(folder, name)| folder.join(name))
    };
    let mut seen = BTreeSet::new();
    expanded.files.retain(|file| seen.insert(identity(file)));
    expanded
}

fn of_folder(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = documents::entries(folder)?;
    let mut files = Vec::new();
    for path in entries.into_iter().filter(|path| !is_hidden(path)) {
        if path.is_dir() {
            let within = documents::entries(&path).unwrap_or_default();
            if within
                .iter()
                .any(|file| documents::has_known_extension(file) && file.is_file() && is_spec(file))
            {
                eprintln!(
                    "note: {} is skipped, because subdirectories are not searched: pass it too",
                    path.display()
                );
            }
        } else if documents::has_known_extension(&path) {
            if is_spec(&path) {
                files.push(path);
            } else if !documents::is_json(&path) {
                eprintln!("note: {} is skipped: it contains no Testnet, Experiment or Chain", path.display());
            }
        }
    }
    anyhow::ensure!(
        !files.is_empty(),
        "{} contains no YAML or JSON \
         file for netsplit: `netsplit init {0}` writes a testnet and an experiment",
        folder.display()
    );
    Ok(files)
}

/// Returns whether the file name starts with a dot, as the names of editors' backup and lock files do.
fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// Returns whether a file contains netsplit documents. A file that cannot be parsed is assumed to, so that a
/// broken experiment is reported instead of skipped. JSON is usually the output of a program, so a broken
/// JSON file counts only if it mentions `apiVersion` and is not one of netsplit's reports.
fn is_spec(path: &Path) -> bool {
    let is_report = path.file_name().is_some_and(|name| name == report::JSON || name == suite::JSON);
    let is_pipe = path.exists() && !path.is_file();
    if is_pipe {
        return false;
    }
    let Ok(text) = documents::text(path) else { return !is_report };
    let seems_ours = || !documents::is_json(path) || !is_report && text.contains("apiVersion");
    netsplit_spec::is_spec(&text).unwrap_or_else(seems_ours)
}
