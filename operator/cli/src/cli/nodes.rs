//! The arguments of the commands that act on the nodes of a running testnet.

use clap::Args;

use super::{NameArg, TestnetArg};
use crate::units::{Duration, Rate};

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// The number of transfers to send per second, such as `500/s`
    #[arg(long, value_name = "RATE", default_value = "100/s")]
    pub rate: Rate,
    /// How long to send transfers
    #[arg(long = "for", value_name = "DURATION", default_value = "10s")]
    pub duration: Duration,
    #[command(flatten)]
    pub name: NameArg,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct ExecArgs {
    /// The node in whose network namespace the command runs
    pub node: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// The command to run, and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Args)]
pub struct RestartArgs {
    /// The node to restart
    pub node: String,
    /// Kill the node with SIGKILL to simulate a crash, instead of shutting it down gracefully
    #[arg(long)]
    pub kill: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
}

#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// The groups to scale, each with its new number of nodes
    #[arg(required = true, value_name = "GROUP=N", value_parser = crate::commands::scale::parse)]
    pub counts: Vec<(String, u32)>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// How long to wait for the nodes to catch up [default: 1m, or 5m on Kubernetes]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print the testnet's status as JSON
    #[arg(long)]
    pub json: bool,
}
