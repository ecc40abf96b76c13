//! A rendered patch of one file.

use std::path::PathBuf;

use netsplit_patch::{Edit, Format};

use crate::{ArtifactFile, ArtifactsError};

#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FilePatch {
    /// Where the user wrote the patch. Error messages begin with this.
    pub place: String,
    pub path: PathBuf,
    pub format: Format,
    pub edits: Vec<Edit>,
}

impl FilePatch {
    /// Returns the patched contents of the file.
    pub fn apply(&self, contents: &[u8]) -> Result<String, ArtifactsError> {
        netsplit_patch::apply(self.format, contents, &self.edits).map_err(|error| self.error(error))
    }

    /// Returns the format and the edits as a node's launch file contains them.
    pub fn encoded_edits(&self) -> Vec<u8> {
        netsplit_patch::encode(self.format, &self.edits)
    }

    /// Patches the file among those of a node.
    pub fn apply_among(&self, files: &mut [ArtifactFile]) -> Result<(), ArtifactsError> {
        let file = self.find(files)?;
        file.bytes = self.apply(&file.bytes)?.into();
        Ok(())
    }

    /// Returns the file to patch among those of a node.
    pub fn find<'a>(&self, files: &'a mut [ArtifactFile]) -> Result<&'a mut ArtifactFile, ArtifactsError> {
        let file = files.iter_mut().find(|file| file.path == self.path);
        file.ok_or_else(|| self.error("neither `files` nor `setup` creates it"))
    }

    pub fn error(&self, why: impl std::fmt::Display) -> ArtifactsError {
        let problem = format!("cannot patch {}: {why}", self.path.display());
        ArtifactsError::Declared { place: self.place.clone(), problem }
    }
}
