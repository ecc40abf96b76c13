//! Encodes a ceremony for the pod that runs it, and its result for the Secrets that store it.
//!
//! Clusters keep results and fingerprints across releases, so neither encoding may change.

use netsplit_chain_api::{ArtifactFile, CeremonyCommand, CeremonyStep, FilePatch};

use super::{CeremonyError, CeremonyJob};

impl CeremonyJob {
    pub fn encode(&self) -> Result<Vec<u8>, CeremonyError> {
        Ok(postcard::to_vec(self)?)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CeremonyError> {
        Ok(postcard::from_bytes(bytes)?)
    }

    /// Encodes a [result](Self::result). The encoding is never larger than the result's limit.
    pub fn encode_result(result: &[Vec<ArtifactFile>]) -> Result<Vec<u8>, CeremonyError> {
        Ok(postcard::to_vec(result)?)
    }

    pub fn decode_result(bytes: &[u8]) -> Result<Vec<Vec<ArtifactFile>>, CeremonyError> {
        Ok(postcard::from_bytes(bytes)?)
    }

    /// Returns a hash of everything that determines the result. It leaves out programs and images, because a
    /// testnet keeps its genesis when it gets a new version.
    pub fn fingerprint(&self) -> Result<String, CeremonyError> {
        let encode_patch =
            |patch: &FilePatch| postcard::to_vec(&("patch", &patch.path, patch.format, &patch.edits));
        let mut hasher = blake3::Hasher::new();
        hasher.update(&postcard::to_vec(&(&self.nodes, &self.ceremony.folders))?);
        for step in &self.ceremony.steps {
            hasher.update(&match step {
                CeremonyStep::Run(CeremonyCommand { folder, words, environment, .. }) => {
                    postcard::to_vec(&("run", folder, words.get(1..), environment))
                }
                CeremonyStep::Fallback(CeremonyCommand { words, .. }) => {
                    postcard::to_vec(&("otherwise", words.get(1..)))
                }
                CeremonyStep::Merge { from, to } => postcard::to_vec(&("merge", from, to)),
                CeremonyStep::Replace { file, text, by } => postcard::to_vec(&("replace", file, text, by)),
                CeremonyStep::Copy { from, to } => postcard::to_vec(&("copy", from, to)),
                CeremonyStep::Write(file) => postcard::to_vec(&("write", file)),
                CeremonyStep::Patch(patch) => encode_patch(patch),
                CeremonyStep::Bech32 { file, prefix_from, key } => {
                    postcard::to_vec(&("bech32", file, prefix_from, key))
                }
                CeremonyStep::EthereumGenesis(settings) => postcard::to_vec(&("ethereumGenesis", settings)),
            }?);
        }
        for patches in &self.ceremony.patches {
            hasher.update(&postcard::to_vec("node")?);
            for patch in patches {
                hasher.update(&encode_patch(patch)?);
            }
        }
        Ok(hasher.finalize().to_string())
    }
}
