//! The listener as the first process of a container. If the machine does not allow the mechanism, the
//! container runs without it, and the evidence says why.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, ExitCode},
};

use netsplit_interposer::{Config, Unsupported, check_kernel, probe_running};
use netsplit_shim_protocol::{
    files::remove,
    interposition::{MEMORY_VARIABLE, SOCKET_VARIABLE, UNSUPPORTED_EXTENSION, own_listener},
    node_log::say,
};

/// The flag that makes the shim's program call [`trial`].
pub const TRIAL_FLAG: &str = "--trial";
/// The end of the message about a denied write to the node's folder.
pub const VOLUME_HINT: &str =
    ". In a pod, use a storage class that applies `fsGroup`, or set the Chain's `user` to the volume's owner";

/// Runs the listener above the container's shim, and returns the exit code of that shim.
pub fn serve(arguments: impl Iterator<Item = OsString>) -> io::Result<ExitCode> {
    let mut config = Config::from_args(arguments)?;
    if let Ok(limit) = std::env::var(MEMORY_VARIABLE) {
        let malformed = |error| io::Error::other(format!("{MEMORY_VARIABLE} is not a number: {error}"));
        config.limits.memory = config.limits.memory.min(limit.parse::<u64>().map_err(malformed)? / 4);
    }
    remove(&config.socket.with_extension(UNSUPPORTED_EXTENSION))?;
    match (check_kernel(), config.owner.split_first()) {
        (Err(why), Some((shim, arguments))) => {
            record_refusal(&config.socket, &why)?;
            Err(Command::new(shim).args(arguments).env(SOCKET_VARIABLE, &config.socket).exec())
        }
        _ => netsplit_interposer::serve(&config).map_err(with_volume_hint),
    }
}

/// The listener is the first process that writes to the node's volume.
fn with_volume_hint(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::PermissionDenied => io::Error::new(error.kind(), format!("{error}{VOLUME_HINT}")),
        _ => error,
    }
}

/// Tries the container's listener, if there is one. A shim calls this before it starts anything.
pub fn probe() -> io::Result<()> {
    let Some(listener) = own_listener() else { return Ok(()) };
    let mut trial = Command::new("/proc/self/exe");
    trial.arg(TRIAL_FLAG);
    probe_running(&listener, trial).or_else(|why| record_refusal(&listener.socket, &why))
}

/// Makes a call for which the listener has to read this process's memory.
pub fn trial() -> io::Result<()> {
    fs::write("/dev/null", "")
}

fn record_refusal(socket: &Path, why: &Unsupported) -> io::Result<()> {
    say(&why.to_string());
    fs::write(socket.with_extension(UNSUPPORTED_EXTENSION), why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denied_access_gets_the_hint_about_the_volume() {
        let has_hint = |kind: io::ErrorKind| with_volume_hint(kind.into()).to_string().contains("`fsGroup`");
        assert_eq!([io::ErrorKind::PermissionDenied, io::ErrorKind::NotFound].map(has_hint), [true, false]);
    }
}
