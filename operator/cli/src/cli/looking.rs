//! The arguments of the commands that show a testnet.

use clap::{Args, ValueEnum};

use super::{NameArg, TestnetArg};

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct TopArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// Sort the nodes by this column, with the worst node first
    #[arg(long, value_name = "COLUMN", default_value = "node")]
    pub sort: Sort,
    /// Show only the nodes whose name, role, region or state contains this text
    #[arg(long, value_name = "TEXT")]
    pub filter: Option<String>,
    /// Print all data once as JSON, and exit
    #[arg(long, conflicts_with_all = ["sort", "filter"])]
    pub json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Sort {
    Node,
    State,
    Height,
    Peers,
    Cpu,
    Memory,
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Node names, group names, `role:ROLE` or `region:REGION`, separated by spaces or commas [default: all
    /// nodes]
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Keep printing new lines as the nodes log them
    #[arg(short, long)]
    pub follow: bool,
    /// Print only the last N lines of each node's log
    #[arg(short = 'n', long, value_name = "N")]
    pub lines: Option<usize>,
    /// Print only the lines of this sidecar, or with `node`, those of the nodes' own process
    #[arg(long, value_name = "NAME")]
    pub process: Option<String>,
}
