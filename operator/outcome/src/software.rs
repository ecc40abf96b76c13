//! What the nodes ran, by version and digest.

use std::collections::BTreeMap;

use netsplit_spec::MAIN_PROCESS;
use serde::{Deserialize, Serialize};

/// The number of characters of a digest that are displayed.
const SHOWN: usize = "sha256:".len() + 12;

/// The software that some nodes ran. A string is empty if its value is not known. The JSON keys are stable:
/// you may add keys, but never rename one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Ran {
    pub nodes: Vec<String>,
    /// The sidecar that ran this software, or `None` for the nodes' own process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sidecar: Option<String>,
    /// The milliseconds from the start of the run until the first of these nodes started this software, or 0
    /// if it did so before the run.
    pub from_ms: u64,
    /// The version that the nodes report.
    pub version: String,
    pub program: String,
    pub image: String,
    /// The variables and arguments that an upgrade has added.
    pub options: String,
    /// The digest of the image, or else of the program.
    pub digest: String,
    /// The digests of the files that `overlay` has put into the image, by their path in it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub overlay: BTreeMap<String, String>,
}

impl Ran {
    /// Returns whether this process of this node ran the software.
    pub fn is_of(&self, node: &str, process: &str) -> bool {
        self.process() == process && self.nodes.iter().any(|name| name == node)
    }

    fn process(&self) -> &str {
        self.sidecar.as_deref().unwrap_or(MAIN_PROCESS)
    }

    /// Returns everything except the nodes and the time.
    pub fn identity(&self) -> ([&str; 6], &BTreeMap<String, String>) {
        (
            [self.process(), &self.version, &self.program, &self.image, &self.options, &self.digest],
            &self.overlay,
        )
    }
}

/// Shortens a digest to the form `sha256:0123456789ab`.
pub fn short_digest(digest: &str) -> &str {
    digest.get(..SHOWN).unwrap_or(digest)
}

/// Describes an image as `my-image:1`, or as `my-image:1 with overlay /bin/node (sha256:0123456789ab)`.
pub fn with_overlay<'a>(image: &str, overlay: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let mut files: Vec<String> =
        overlay.into_iter().map(|(path, digest)| format!("{path} ({})", short_digest(digest))).collect();
    files.sort_unstable();
    if files.is_empty() { image.to_owned() } else { format!("{image} with overlay {}", files.join(", ")) }
}
