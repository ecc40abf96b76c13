//! Encodes a ceremony for the pod that runs it, and its result for the Secrets that store it.
//!
//! Clusters keep results and fingerprints across releases, so neither encoding may change.

use super::{CeremonyCommand, CeremonyError, CeremonyJob, CeremonyStep};
use crate::{ArtifactFile, FilePatch};

impl CeremonyJob {
    pub fn encode(&self) -> Result<Vec<u8>, CeremonyError> {
        Ok(postcard::to_stdvec(self)?)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CeremonyError> {
        Ok(postcard::from_bytes(bytes)?)
    }

    /// Encodes a [result](Self::result). The encoding is never larger than the result's limit.
    pub fn encode_result(result: &[Vec<ArtifactFile>]) -> Result<Vec<u8>, CeremonyError> {
        Ok(postcard::to_stdvec(result)?)
    }

    pub fn decode_result(bytes: &[u8]) -> Result<Vec<Vec<ArtifactFile>>, CeremonyError> {
        Ok(postcard::from_bytes(bytes)?)
    }

    /// Returns a hash of everything that determines the result. It leaves out programs and images, because a
    /// testnet keeps its genesis when it gets a new version.
    pub fn fingerprint(&self) -> Result<String, CeremonyError> {
        let add_patch = |patch: &FilePatch, hasher: blake3::Hasher| {
            postcard::to_io(&("patch", &patch.path, patch.format, &patch.edits), hasher)
        };
        let mut hasher = postcard::to_io(&(&self.nodes, &self.ceremony.folders), blake3::Hasher::new())?;
        for step in &self.ceremony.steps {
            hasher = match step {
                CeremonyStep::Run(CeremonyCommand { folder, words, environment, .. }) => {
                    postcard::to_io(&("run", folder, words.get(1..), environment), hasher)
                }
                CeremonyStep::Fallback(CeremonyCommand { words, .. }) => {
                    postcard::to_io(&("otherwise", words.get(1..)), hasher)
                }
                CeremonyStep::Merge { from, to } => postcard::to_io(&("merge", from, to), hasher),
                CeremonyStep::Replace { file, text, by } => {
                    postcard::to_io(&("replace", file, text, by), hasher)
                }
                CeremonyStep::Copy { from, to } => postcard::to_io(&("copy", from, to), hasher),
                CeremonyStep::Write(file) => postcard::to_io(&("write", file), hasher),
                CeremonyStep::Patch(patch) => add_patch(patch, hasher),
                CeremonyStep::Bech32 { file, prefix_from, key } => {
                    postcard::to_io(&("bech32", file, prefix_from, key), hasher)
                }
                CeremonyStep::EthereumGenesis(settings) => {
                    postcard::to_io(&("ethereumGenesis", settings), hasher)
                }
            }?;
        }
        for patches in &self.ceremony.patches {
            hasher = postcard::to_io("node", hasher)?;
            for patch in patches {
                hasher = add_patch(patch, hasher)?;
            }
        }
        Ok(hasher.finalize().to_string())
    }
}
