//! The backend that runs a testnet on one Linux machine. Each node is a process in its own network namespace.
//! [`LocalBackend`] implements [`Backend`](netsplit_backend::Backend).
//!
//! A testnet has these processes:
//! - The *supervisor* owns the [`LocalBackend`] and stays in the host's network.
//! - The *sandbox* ([`run_sandbox`]) runs in the hub's namespace and owns the namespaces and processes of
//!   nodes. Without root it is the first process of a user namespace.
//! - A *launcher* ([`run_launcher`]) is the child of the sandbox that starts and shuts down one node.
//! - The *link agent* ([`run_agent`]) is a child of the sandbox, which restarts it when it dies.
//! - The *watchdog* ([`run_watchdog`]), another child, starts when a node is first paused. It resumes paused
//!   nodes when the sandbox hangs.
//! - A *listener* ([`run_listener`]), also a child, answers the system calls of one node if the testnet enables
//!   power losses, disk faults or clock faults.
//! - The *orphan killer* ([`run_orphan_killer`]) outlives the sandbox by a moment, and kills what is left in
//!   the nodes' namespaces.
//!
//! Namespaces have no name and no mount, so they end with the sandbox. Each process ends with its parent, by
//! the parent-death signal, and with its control socket. Killing any of them, in any order, leaves no process
//! and no namespace.
//!
//! The program must call these functions for its hidden subcommands, such as [`SANDBOX_COMMAND`], before it
//! starts any thread. Each has its control socket as standard input.
//!
//! # Where to change what
//!
//! * `suspensions.rs` suspends nodes, which means that it kills or pauses them.
//! * `listener.rs` runs a node's listener, and `process/interposed.rs` cuts the node's power.
//! * `software.rs` and `named_files.rs` handle what a group runs, and its upgrades.
//! * `containers.rs` runs nodes in their images.
//! * `follow.rs` follows the nodes' logs.
//! * `script.rs` runs a user's script.
//! * `memory.rs` measures a node's memory.

mod agents;
mod backend;
mod client;
mod config;
mod containers;
mod cpu_waits;
mod doctor;
mod exec;
mod families;
mod files;
mod follow;
mod limits;
mod listener;
mod logs;
mod memory;
mod named_files;
mod namespaces;
mod network;
mod orphan_killer;
mod parts;
mod preflight;
mod process;
mod refusal;
mod rights;
mod sandbox;
mod script;
mod settings;
mod software;
mod spawn;
mod suspensions;
mod topology;
mod trials;
mod uplink;
mod watchdog;
mod wire;

use std::os::fd::{AsFd, OwnedFd};

use netsplit_links::frame;

pub use backend::LocalBackend;
pub use config::LocalConfig;
pub use containers::{
    Container, Images, OverlayFile,
    setup::SetupCommand,
    trial::{TrialFailure, TriedProgram, try_container},
};
pub use doctor::doctor;
pub use files::is_program;
pub use limits::raise_open_files;
pub use listener::run_listener;
pub use netsplit_container::image_root::remove_layers;
pub use network::MAX_NODES;
pub use orphan_killer::run_orphan_killer;
pub use preflight::{Demand, preflight};
pub use sandbox::run_sandbox;
pub use software::digest;
pub use watchdog::run_watchdog;

/// The hidden subcommand that must call [`run_sandbox`].
pub const SANDBOX_COMMAND: &str = "__sandbox";
/// The hidden subcommand that must call [`run_agent`].
pub const AGENT_COMMAND: &str = "agent";
/// The hidden subcommand that must call [`run_watchdog`].
pub const WATCHDOG_COMMAND: &str = "__watchdog";
/// The hidden subcommand that must call [`run_orphan_killer`].
pub const ORPHAN_KILLER_COMMAND: &str = "__orphan-killer";
/// The hidden subcommand that must call [`run_subreaper`] with the arguments after `--`.
pub const SCRIPT_COMMAND: &str = "__script";
/// The hidden subcommand that must call [`run_launcher`] with the arguments after `--`, if there are any.
pub const LAUNCH_COMMAND: &str = "__launch";
/// The hidden subcommand that must call [`run_isolated`] with the arguments after `--`.
pub const ISOLATED_COMMAND: &str = "__isolated";
/// The hidden subcommand that must call [`run_listener`] with the arguments after `--`.
pub const LISTENER_COMMAND: &str = "__listener";

/// The error with which a helper process, such as the sandbox, the link agent or the watchdog, exits.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    #[error("cannot {what}")]
    System {
        what: &'static str,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot decode the parent's message")]
    Message(#[source] std::io::Error),
    #[error("{0}")]
    Launch(String),
    #[error(transparent)]
    Agent(#[from] netsplit_links::agent::AgentError),
}

impl LocalError {
    fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |source| Self::System { what, source }
    }
}

/// Runs the link agent on standard input until the sandbox is gone.
pub fn run_agent() -> Result<(), LocalError> {
    let control = control_socket()?;
    nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)
        .map_err(|errno| LocalError::system("request the parent-death signal")(errno.into()))?;
    let options = frame::receive(&control).map_err(LocalError::system("read the control socket"))?;
    let Some(options) = options else { return Ok(()) };
    let options = frame::decode(&options.bytes).map_err(LocalError::Message)?;
    Ok(netsplit_links::agent::run(&control, options)?)
}

/// Runs the script that arrives on standard input, and then kills all its processes.
pub fn run_subreaper(arguments: &[String]) -> Result<(), LocalError> {
    netsplit_launcher::subreaper::run(arguments).map_err(LocalError::system("run a script"))
}

/// Runs a node until it exits, and returns its exit code. If `command` is empty, the launch file in the
/// current directory is used.
pub fn run_launcher(command: &[String]) -> Result<u8, LocalError> {
    if command.is_empty() {
        let patch = |edits: &[u8], file: &[u8]| Ok(netsplit_patch::apply_encoded(edits, file));
        let ended = netsplit_launcher::run(netsplit_backend::LAUNCH_FILE.as_ref(), patch);
        return ended.map_err(|error| LocalError::Launch(error.message));
    }
    // The sandbox recognizes a program that cannot start by this code.
    Ok(netsplit_launcher::run_command(command).unwrap_or_else(|error| {
        netsplit_shim_protocol::node_log::say(&error.message);
        error.code
    }))
}

/// Replaces this process with a command that runs in a network without any links. Returns only if that fails.
pub fn run_isolated(words: &[String]) -> LocalError {
    let Some((program, arguments)) = words.split_first() else {
        return LocalError::Launch("no command".to_owned());
    };
    if let Err(refusal) = namespaces::enter_hub() {
        return LocalError::Launch(refusal.to_string());
    }
    let error = std::os::unix::process::CommandExt::exec(std::process::Command::new(program).args(arguments));
    LocalError::Launch(format!("cannot start `{program}`: {error}"))
}

fn control_socket() -> Result<OwnedFd, LocalError> {
    std::io::stdin()
        .as_fd()
        .try_clone_to_owned()
        .map_err(LocalError::system("take the control socket from standard input"))
}
