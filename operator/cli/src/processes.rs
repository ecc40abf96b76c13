//! The processes that netsplit or Kubernetes starts from this program. All except the operator are hidden commands.

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context as _, Result};
use clap::Subcommand;
use netsplit_backend_kubernetes::echo;
use netsplit_cli_kubernetes::{pod_agent, pod_setup};
use netsplit_controller::OperatorArgs;
use tracing_subscriber::EnvFilter;

use crate::{chains, runtime};

pub const SUPERVISOR_COMMAND: &str = "__supervisor";

#[derive(Debug, Subcommand)]
pub enum Process {
    /// Run the Kubernetes operator, which the Helm chart normally starts for you
    Operator(OperatorArgs),
    /// Run the supervisor of a testnet (started by `up` and `run`)
    #[command(name = SUPERVISOR_COMMAND, hide = true)]
    Supervisor { dir: PathBuf },
    /// Run the sandbox, which owns a testnet's namespaces (started by the supervisor)
    #[command(name = netsplit_backend_local::SANDBOX_COMMAND, hide = true)]
    Sandbox,
    /// Run the link agent (started by the sandbox)
    #[command(hide = true)]
    Agent,
    /// Resume paused nodes if the sandbox hangs (started by the sandbox)
    #[command(name = netsplit_backend_local::WATCHDOG_COMMAND, hide = true)]
    Watchdog,
    /// Evaluate templates and expressions with limited memory (started by any command that reads a Chain)
    #[command(name = netsplit_declared::WORKER_COMMAND, hide = true)]
    Evaluator,
    /// Kill the processes that nodes leave behind when the sandbox exits (started by the sandbox)
    #[command(name = netsplit_backend_local::ORPHAN_KILLER_COMMAND, hide = true)]
    OrphanKiller,
    /// Run a user's script, and then kill its remaining processes (started by the supervisor)
    #[command(name = netsplit_backend_local::SCRIPT_COMMAND, hide = true)]
    Script {
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Patch the files that a node's `init` has written (runs in the node's pod)
    #[command(name = netsplit_backend_kubernetes::patcher::COMMAND, hide = true)]
    Patcher { folder: PathBuf },
    /// Write a node's files, run its `init` and supervise its processes (started by the sandbox)
    #[command(name = netsplit_backend_local::LAUNCH_COMMAND, hide = true)]
    Launch {
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Answer a node's system calls, for power losses, disk faults and clock faults (started by the sandbox)
    #[command(name = netsplit_backend_local::LISTENER_COMMAND, hide = true)]
    Listener {
        #[arg(last = true)]
        words: Vec<std::ffi::OsString>,
    },
    /// Run a `setup` command without network access (started by the supervisor)
    #[command(name = netsplit_backend_local::ISOLATED_COMMAND, hide = true)]
    Isolated {
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Copy the launcher into a pod that has no link agent (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::INSTALL_COMMAND, hide = true)]
    InstallShim { folder: PathBuf },
    /// Run the link agent of a pod (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::agent::COMMAND, hide = true)]
    PodAgent(pod_agent::PodAgentArgs),
    /// Echo UDP packets at a pod's address, or request an echo from another pod (started by `doctor`)
    #[command(name = echo::COMMAND, hide = true)]
    PodEcho {
        address: std::net::IpAddr,
        #[arg(long)]
        ask: bool,
    },
    /// Lead a setup ceremony in its pod (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::setup::in_pod::COMMAND, hide = true)]
    PodSetup { address: std::net::IpAddr, max_bytes: usize },
    /// Reassemble the files that a pod receives in parts (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::parts::COMMAND, hide = true)]
    JoinFiles { from: PathBuf, to: PathBuf, prefix: Option<String> },
}

impl Process {
    pub fn run(self) -> Result<ExitCode> {
        match self {
            // Namespaces can only be entered before the first thread starts.
            Self::Sandbox => netsplit_backend_local::run_sandbox().context("the sandbox failed")?,
            Self::Agent => netsplit_backend_local::run_agent().context("the link agent failed")?,
            Self::Watchdog => netsplit_backend_local::run_watchdog().context("the watchdog failed")?,
            Self::Evaluator => netsplit_declared::run_worker().context("the evaluator failed")?,
            Self::OrphanKiller => {
                netsplit_backend_local::run_orphan_killer().context("the orphan killer failed")?;
            }
            Self::Script { words } => netsplit_backend_local::run_subreaper(&words)?,
            Self::Launch { words } => return Ok(netsplit_backend_local::run_launcher(&words)?.into()),
            Self::Listener { words } => return Ok(netsplit_backend_local::run_listener(words)?),
            Self::Isolated { words } => return Err(netsplit_backend_local::run_isolated(&words).into()),
            Self::InstallShim { folder } => pod_agent::install_shim(&folder)?,
            Self::Operator(args) => {
                log_to_stderr();
                if let Some(bytes) = args.memory_limit {
                    netsplit_declared::fit_into_memory(bytes);
                }
                runtime()?.block_on(netsplit_controller::run(args, chains::of))?;
            }
            Self::Supervisor { dir } => {
                log_to_stderr();
                runtime()?.block_on(netsplit_supervisor::run(&dir, chains::of))?;
            }
            Self::Patcher { folder } => {
                log_to_stderr();
                runtime()?.block_on(pod_agent::run_patcher(folder))?;
            }
            Self::PodAgent(args) => {
                log_to_stderr();
                runtime()?.block_on(pod_agent::run(args))?;
            }
            Self::PodEcho { address, ask: false } => runtime()?.block_on(echo::serve(address))?,
            Self::PodEcho { address, ask: true } => runtime()?.block_on(echo::ask(address))?,
            Self::PodSetup { address, max_bytes } => {
                runtime()?.block_on(pod_setup::run(address, max_bytes))?;
            }
            Self::JoinFiles { from, to, prefix } => {
                netsplit_backend_kubernetes::parts::join(&from, &to, &prefix.unwrap_or_default())?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Sends the log of the supervisor, operator or pod agent to standard error. `NETSPLIT_LOG` or `RUST_LOG`
/// sets the filter.
fn log_to_stderr() {
    let filter = ["NETSPLIT_LOG", "RUST_LOG"].iter().find_map(|name| EnvFilter::try_from_env(name).ok());
    let filter = filter.unwrap_or_else(|| EnvFilter::new("info"));
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false);
    // Otherwise a failed write would be reported to standard error as well, which would panic.
    log.log_internal_errors(false).init();
}
