//! The protocol in which the container that leads a setup ceremony has its commands run in a user's image.
//!
//! That container connects once. Each of its requests gets one line in reply, which is empty if the command has
//! succeeded. The commands' output goes only to the log of the container that runs them.

use std::path::{Path, PathBuf};

use netsplit_interposer::frame;
use serde::{Deserialize, Serialize};

/// The flag that makes the shim's program serve a ceremony. The path of the socket follows it.
pub const FLAG: &str = "--setup";
/// The flag with which the shim exits at once, in a container that exists only to have its image pulled.
pub const EXIT_FLAG: &str = "--exit";
/// The maximum size of a message, which is more than Linux allows for a command and its environment.
pub const MAX_BYTES: usize = 8 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    #[serde(with = "frame::path")]
    pub folder: PathBuf,
    pub words: Vec<String>,
    pub environment: Vec<(String, String)>,
}

/// Encodes the request to run a command in an absolute folder.
pub fn request(folder: &Path, words: &[String], environment: &[(String, String)]) -> Vec<u8> {
    frame::encode(&Request {
        folder: folder.to_owned(),
        words: words.to_vec(),
        environment: environment.to_vec(),
    })
}
