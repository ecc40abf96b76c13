//! The arguments of the commands that show a testnet.

use clap::{Args, ValueEnum};

use super::{NameArg, TestnetArg};

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct TopArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// The column to sort by, the worst node first
    #[arg(long, value_name = "COLUMN", default_value = "node")]
    pub sort: Sort,
    /// Only nodes with this text in their name, role, region or state
    #[arg(long, value_name = "TEXT")]
    pub filter: Option<String>,
    /// Print everything once, as JSON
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
    /// Nodes, groups, role:R or region:R, also comma-separated; without any, all nodes
    pub nodes: Vec<String>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Go on printing what is added
    #[arg(short, long)]
    pub follow: bool,
    /// Only the last lines of each node
    #[arg(short = 'n', long, value_name = "N")]
    pub lines: Option<usize>,
}
