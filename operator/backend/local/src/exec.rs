//! Runs a user's command in a node's network.

use std::os::{
    fd::{AsFd as _, OwnedFd},
    unix::process::ExitStatusExt as _,
};

use netsplit_backend::{ExecExit, LAUNCH_FILE};
use netsplit_launcher::subreaper::{WITH_LAUNCH_FILE, WITH_PROGRAM};
use netsplit_shim_protocol::upgrade;
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};

use super::{
    SCRIPT_COMMAND,
    process::Node,
    script::start_subreaper,
    spawn::{Group, confine},
    wire::Failure,
};

/// Runs a command in the node's network and image, with the given standard streams. Dropping the future kills it.
pub(super) async fn exec(
    node: &Node,
    argv: &[String],
    stdio: [OwnedFd; 3],
    tty: bool,
) -> Result<ExecExit, Failure> {
    let namespace = node.namespace.as_fd().try_clone_to_owned();
    let namespace =
        namespace.map_err(|error| Failure::Failed(format!("cannot share the namespace: {error}")))?;
    let group = if tty { Group::Terminal } else { Group::Own };
    let mut command = if node.is_in_image() {
        let built = node.command_in_image(argv, tty, |command| confine(command, namespace, group)).await;
        built.map_err(Failure::Failed)?
    } else {
        let mut command = node.command(argv).map_err(Failure::Invalid)?;
        confine(&mut command, namespace, group);
        command
    };
    let [stdin, stdout, stderr] = stdio;
    command.stdin(stdin).stdout(stdout).stderr(stderr);
    let power = node.keep_power().await;
    let mut command = tokio::process::Command::from(node.attach(command).await.map_err(Failure::Failed)?);
    let mut child = command
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| Failure::Failed(format!("cannot start {:?}: {error}", argv[0])))?;
    // This closes our copies of the streams, so that the reader at the other end sees the end of the file.
    drop(command);
    drop(power);
    let group = ProcessGroupGuard(child.id());
    let status = child
        .wait()
        .await
        .map_err(|error| Failure::Failed(format!("cannot wait for {:?}: {error}", argv[0])))?;
    drop(group);
    Ok(ExecExit { code: status.code(), signal: status.signal() })
}

/// Starts the parent of a script inside the node. `fds` contains the socket that it serves.
pub(super) async fn subreaper(node: &Node, mut fds: Vec<OwnedFd>) -> Result<(), String> {
    let socket = fds.pop().ok_or("a script needs a socket")?;
    let startup = node.startup();
    let [kind, value] = if startup.command.is_none() {
        [WITH_LAUNCH_FILE, LAUNCH_FILE]
    } else {
        [WITH_PROGRAM, &startup.program]
    };
    let mut command =
        node.command(&["/proc/self/exe", SCRIPT_COMMAND, "--", kind, value].map(str::to_owned))?;
    command.env(upgrade::VARIABLE, startup.upgrade.of_command().encode());
    let _power = node.keep_power().await;
    node.pass_listener(&mut command);
    let started = node.namespace.try_clone().and_then(|namespace| {
        confine(&mut command, namespace, Group::Own);
        start_subreaper(command, socket)
    });
    started.map(drop).map_err(|error| format!("cannot start the script's parent process: {error}"))
}

/// Kills what remains of a command's process group, also when the call is cancelled.
pub(super) struct ProcessGroupGuard(pub(super) Option<u32>);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        if let Some(pid) = self.0 {
            // Usually the group is empty.
            killpg(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).ok();
        }
    }
}
