//! The patcher, a container that parses and patches files for the launcher of its pod.
//!
//! It is separate from the agent, because a pod with `faults: off` has no agent, and because the parsers need
//! neither the agent's token nor its capability.

use std::{convert::Infallible, io, path::Path};

use k8s_openapi::api::core::v1::ContainerStateTerminated;
use netsplit_shim_protocol::{launch_error::LaunchError, patcher, sockets};

/// The hidden subcommand of `netsplit` that must call [`serve`].
pub const COMMAND: &str = "__patcher";

/// Answers launchers at a socket in this folder, one at a time. It returns only on an error.
pub fn serve(folder: &Path) -> io::Result<Infallible> {
    let listener = sockets::listen(&folder.join(patcher::SOCKET))?;
    loop {
        let (launcher, _) = listener.accept()?;
        if let Err(error) = patcher::answer(launcher, netsplit_patch::apply_encoded) {
            tracing::warn!(%error, "cannot answer the node's launcher");
        }
    }
}

/// Returns whether a node's container has exited because of a patch that would fail again at every start.
pub fn is_wrong_patch(exit: &ContainerStateTerminated) -> bool {
    exit.exit_code == i32::from(LaunchError::WRONG_PATCH)
}
