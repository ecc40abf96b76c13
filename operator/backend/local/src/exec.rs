//! Runs a user's command in a node's network.

use std::os::{
    fd::{AsFd as _, OwnedFd},
    unix::process::ExitStatusExt as _,
};

use netsplit_backend::ExecExit;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};

use super::{
    process::Node,
    spawn::{Group, confine},
    wire::Failure,
};

/// Runs a command in the node's network with the given standard streams. Dropping the future kills it.
pub(super) async fn exec(
    node: &Node,
    argv: &[String],
    stdio: [OwnedFd; 3],
    tty: bool,
) -> Result<ExecExit, Failure> {
    let mut command = node.command(argv).map_err(Failure::Invalid)?;
    let [stdin, stdout, stderr] = stdio;
    command.stdin(stdin).stdout(stdout).stderr(stderr);
    let namespace = node.namespace.as_fd().try_clone_to_owned();
    let namespace =
        namespace.map_err(|error| Failure::Failed(format!("cannot share the namespace: {error}")))?;
    confine(&mut command, namespace, if tty { Group::Terminal } else { Group::Own });
    let mut command = tokio::process::Command::from(command);
    let mut child = command
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| Failure::Failed(format!("cannot start {:?}: {error}", argv[0])))?;
    // This closes our copies of the streams, so that the reader at the other end sees the end of the file.
    drop(command);
    let group = ProcessGroupGuard(child.id());
    let status = child
        .wait()
        .await
        .map_err(|error| Failure::Failed(format!("cannot wait for {:?}: {error}", argv[0])))?;
    drop(group);
    Ok(ExecExit { code: status.code(), signal: status.signal() })
}

/// Kills what remains of a command's process group, also when the call is cancelled.
struct ProcessGroupGuard(Option<u32>);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        if let Some(pid) = self.0 {
            // Usually the group is empty.
            killpg(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).ok();
        }
    }
}
