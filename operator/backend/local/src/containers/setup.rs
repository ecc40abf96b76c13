//! Runs the commands of a ceremony in their images. The sandbox does this, because only it may mount.

use std::{
    os::unix::process::ExitStatusExt as _,
    path::PathBuf,
    process::{ExitStatus, Output, Stdio},
};

use netsplit_container::image_root::Root;
use serde::{Deserialize, Serialize};

use super::{Container, Site};
use crate::{
    exec::ProcessGroupGuard,
    namespaces,
    spawn::{Group, confine},
};

/// The number of bytes that are kept from the end of each of a command's outputs.
const KEPT_BYTES: usize = 64 << 10;

/// One command of a ceremony.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SetupCommand {
    pub container: Container,
    /// The folder of the whole ceremony, which is all that the command sees of the host.
    pub root: PathBuf,
    /// The working directory and home of the command, at or below `root`.
    pub folder: PathBuf,
    pub words: Vec<String>,
    pub environment: Vec<(String, String)>,
}

/// The wait status of a command, with the end of its output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ended {
    status: i32,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
}

impl From<Ended> for Output {
    fn from(Ended { status, stdout, stderr }: Ended) -> Self {
        Self { status: ExitStatus::from_raw(status), stdout, stderr }
    }
}

/// The containers of a ceremony. As in a pod, commands with the same image see each other's changes to it, and
/// all share `/tmp`.
#[derive(Debug, Default)]
pub(crate) struct Ceremony {
    roots: Vec<(Container, Root)>,
    mounts: u64,
    /// The number of earlier ceremonies.
    ended: u64,
}

impl Ceremony {
    /// Runs a command in a network without any links. Dropping the future kills it.
    pub(crate) async fn run(&mut self, command: SetupCommand, layers: PathBuf) -> Result<Ended, String> {
        let SetupCommand { container, root, folder, words, environment } = command;
        let known = self.roots.iter().position(|(mounted, _)| *mounted == container);
        let place = known.unwrap_or(self.roots.len());
        if known.is_none() {
            self.mounts += 1;
            let layer = layers.join(self.mounts.to_string());
            let shared = Some(layers.join(format!("shared-{}", self.ended)));
            let mounted = container
                .mount_in_background(Site { layer, folder: root, shared, ..Site::default() })
                .await?;
            self.roots.push((container, mounted));
        }
        let network =
            namespaces::create().map_err(|error| format!("cannot create a network namespace: {error}"))?;
        let entry = self.roots[place].1.entry();
        let command = entry
            .command_after(&words, &environment, &folder, |command| confine(command, network, Group::Own))?;
        let child = tokio::process::Command::from(command)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| format!("cannot start `{}` in its image: {error}", words[0]))?;
        let _group = ProcessGroupGuard(child.id());
        let output =
            child.wait_with_output().await.map_err(|error| format!("cannot wait for it: {error}"))?;
        let end = |bytes: &[u8]| bytes[bytes.len().saturating_sub(KEPT_BYTES)..].to_vec();
        Ok(Ended {
            status: output.status.into_raw(),
            stdout: end(&output.stdout),
            stderr: end(&output.stderr),
        })
    }

    /// Unmounts the containers. Their layers are removed when the testnet stops.
    pub(crate) fn end(&mut self) {
        self.roots.clear();
        self.ended += 1;
    }
}
