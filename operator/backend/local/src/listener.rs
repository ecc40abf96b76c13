//! The seccomp listener of a node. As a child of the sandbox, it has the capabilities of the sandbox's user
//! namespace, which let it inspect a node that is not its descendant.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, ExitCode},
};

use netsplit_backend::{
    Interposition, Refusal,
    interposer::{self, Cause, Config, Listener},
};
use netsplit_launcher::listeners::Listeners;
use netsplit_shim_protocol::{
    interposition::{STATE, TIMEOUT},
    launch::{MAIN_PROCESS, RECORDS},
};
use nix::sys::{prctl::set_pdeathsig, signal::Signal};

use super::{LISTENER_COMMAND, LocalError};

/// Runs a listener until the sandbox is gone. Without arguments it exits at once, as the program of a trial.
pub fn run_listener(arguments: Vec<OsString>) -> Result<ExitCode, LocalError> {
    if arguments.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    // A stopped listener would not notice that its standard input has closed.
    set_pdeathsig(Signal::SIGKILL)
        .map_err(|errno| LocalError::system("request the parent-death signal")(errno.into()))?;
    Config::from_args(arguments.into_iter())
        .and_then(|config| interposer::serve(&config))
        .map_err(LocalError::system("run the seccomp listener"))
}

fn command() -> Command {
    let mut command = Command::new("/proc/self/exe");
    // It gets its own process group, because the node could not write if Ctrl-Z stopped the listener.
    command.arg0("netsplit").args([LISTENER_COMMAND, "--"]).process_group(0);
    command
}

/// Tries a listener on one process. The sandbox calls this, because the result depends on its rights.
pub(super) fn trial() -> Result<(), Refusal> {
    let scratch = tempfile::tempdir().map_err(|error| {
        Refusal::new(
            format!("netsplit cannot try a seccomp listener ({error})"),
            "set TMPDIR to a writable folder",
        )
    })?;
    interposer::probe(command(), command(), scratch.path()).map_err(|unsupported| {
        Refusal::new(
            format!("`spec.interpose` does not work here ({unsupported})"),
            "leave out that field, `powerOff`, and a declared chain's `disk` and `clock`",
        )
    })
}

/// A listener's process, and the thread that writes its evidence.
#[derive(Debug)]
pub(super) struct NodeListener {
    /// This is dropped first, so that it does not report the end of the process as a loss.
    pub(super) watcher: Listeners,
    pub(super) process: Listener,
}

impl NodeListener {
    /// Starts the listener of the node in this directory. The listener is killed when the calling thread ends.
    pub(super) fn start(
        interposition: Interposition,
        directory: &Path,
        on_lost: impl FnOnce(Cause) + Send + 'static,
    ) -> io::Result<Self> {
        let records = directory.join(RECORDS);
        fs::create_dir_all(&records)?;
        let config = interposition.config(&records, MAIN_PROCESS, directory, directory.join(STATE));
        let process = Listener::start(command(), &config, TIMEOUT)?;
        Ok(Self { watcher: Listeners::watch(&records, on_lost)?, process })
    }
}
