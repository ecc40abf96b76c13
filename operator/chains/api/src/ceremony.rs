//! A rendered setup ceremony. It is plain data, so whatever runs it needs neither templates nor a shell.

use std::path::PathBuf;

use netsplit_patch::KeyPath;
use serde::{Deserialize, Serialize};

use crate::{ArtifactFile, FilePatch};

/// A setup ceremony, whose steps run once per testnet and work on the folders of all nodes. The files that
/// they leave in a node's folder replace the node's files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ceremony {
    /// The folder of each node, relative to the ceremony's folder.
    pub folders: Vec<PathBuf>,
    pub steps: Vec<CeremonyStep>,
    /// For each node, the patches to apply to its part of the stored result.
    pub patches: Vec<Vec<FilePatch>>,
}

/// One step. All of its paths are relative to the ceremony's folder, and lie inside it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CeremonyStep {
    Run(CeremonyCommand),
    /// Copies a file, or merges the files of a folder into another folder.
    Copy {
        from: PathBuf,
        to: PathBuf,
    },
    Write(ArtifactFile),
    Patch(FilePatch),
    /// Gives each Bech32 address in `file` the prefix of the one at `key` in the JSON file `prefix_from`.
    Bech32 {
        file: PathBuf,
        prefix_from: PathBuf,
        key: KeyPath,
    },
    /// Runs only if the command of the step before it has failed, and then decides in its place.
    Fallback(CeremonyCommand),
    /// Adds the values of one JSON file to another.
    Merge {
        from: PathBuf,
        to: PathBuf,
    },
    Replace {
        file: PathBuf,
        text: String,
        by: String,
    },
    /// Writes an Ethereum genesis into the folder of each node, and keys into those of the validators.
    EthereumGenesis(Box<netsplit_ethereum_settings::Settings>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CeremonyCommand {
    /// The working directory, which is also the command's `HOME`.
    pub folder: PathBuf,
    /// The program and its arguments, which may contain keys.
    pub words: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The beginning of the command's template. It identifies the command without revealing a derived key.
    pub template: String,
    /// The container image. Every command has one if the chain can run in pods.
    pub image: Option<String>,
    /// The index of the node whose image this is, unless the step names its own. The command then sees that
    /// node's `overlay`. Pods have no overlay, so their encoding leaves this out.
    #[serde(skip)]
    pub image_owner: Option<usize>,
    /// The advice to show if the command fails.
    pub hint: Option<String>,
}

/// Names a command by its template, because its words may contain keys and secret parameters.
impl std::fmt::Display for CeremonyCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "`{}`", self.template)?;
        if self.folder.as_os_str().is_empty() {
            return Ok(());
        }
        write!(f, " in the folder {}", self.folder.display())
    }
}

impl Ceremony {
    /// Returns the distinct images of the commands, in the order of their first use.
    pub fn images(&self) -> Vec<&str> {
        let mut images = Vec::new();
        for step in &self.steps {
            if let CeremonyStep::Run(CeremonyCommand { image: Some(image), .. }) = step
                && !images.contains(&image.as_str())
            {
                images.push(image.as_str());
            }
        }
        images
    }

    /// Returns the steps that run a command, including the fallbacks.
    pub fn command_steps(&self) -> impl Iterator<Item = &CeremonyCommand> {
        self.steps.iter().filter_map(|step| match step {
            CeremonyStep::Run(command) | CeremonyStep::Fallback(command) => Some(command),
            _ => None,
        })
    }

    /// Returns the commands among the steps.
    pub fn commands(&mut self) -> impl Iterator<Item = &mut Vec<String>> {
        self.steps.iter_mut().filter_map(|step| match step {
            CeremonyStep::Run(command) | CeremonyStep::Fallback(command) => Some(&mut command.words),
            _ => None,
        })
    }
}
