//! The arguments of the commands that act on the nodes of a running testnet.

use clap::{Args, Subcommand};

use super::{NameArg, TestnetArg};
use crate::units::{Duration, Rate};

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// Transfers a second, such as 500/s
    #[arg(long, value_name = "RATE", default_value = "100/s")]
    pub rate: Rate,
    /// How long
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
    /// The node whose network the command sees
    pub node: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Args)]
pub struct RestartArgs {
    /// The node
    pub node: String,
    /// End it as a crash would (SIGKILL), not in order
    #[arg(long)]
    pub kill: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
}

#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// Groups of the testnet, each with its new count
    #[arg(required = true, value_name = "GROUP=N", value_parser = crate::commands::scale::parse)]
    pub counts: Vec<(String, u32)>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Stop waiting for the nodes to catch up after this time (1m; on Kubernetes 5m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print the testnet's status as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct StakeArgs {
    #[command(subcommand)]
    pub change: Option<StakeChange>,
    /// Act as the testnet's delegator, and not as the validator itself
    #[arg(long, global = true)]
    pub delegator: bool,
    /// Name of the testnet; not needed when one runs
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum StakeChange {
    /// Add 100 or more to a validator's stake. Its own bond also brings back one that was set aside
    Bond {
        node: String,
        #[arg(value_parser = clap::value_parser!(u64).range(100..))]
        amount: u64,
    },
    /// Take stake back; it is free after the unbonding time
    Unbond { node: String, amount: u64 },
    /// Move what is free to the account
    Withdraw { node: String },
}
