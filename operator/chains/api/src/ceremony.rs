//! A rendered setup ceremony. It is plain data, so whatever runs it needs neither templates nor a shell.

use std::path::PathBuf;

use crate::{ArtifactFile, FilePatch};

/// A setup ceremony, whose steps run once per testnet and work on the folders of all nodes. The files that
/// they leave in a node's folder replace the node's files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ceremony {
    /// The folder of each node, relative to the ceremony's folder.
    pub folders: Vec<PathBuf>,
    pub steps: Vec<CeremonyStep>,
    /// For each node, the patches to apply to its part of the stored result.
    pub patches: Vec<Vec<FilePatch>>,
}

/// One step. All of its paths are relative to the ceremony's folder, and lie inside it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CeremonyStep {
    Run {
        folder: PathBuf,
        command: Vec<String>,
        environment: Vec<(String, String)>,
    },
    /// Copies a file, or merges the files of a folder into another folder.
    Copy {
        from: PathBuf,
        to: PathBuf,
    },
    Write(ArtifactFile),
    Patch(FilePatch),
}

impl Ceremony {
    /// Returns the commands among the steps.
    pub fn commands(&mut self) -> impl Iterator<Item = &mut Vec<String>> {
        self.steps.iter_mut().filter_map(|step| match step {
            CeremonyStep::Run { command, .. } => Some(command),
            _ => None,
        })
    }
}
