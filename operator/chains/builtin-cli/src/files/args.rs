//! The subcommands and arguments of `netsplit files`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use netsplit_cli_base::units::Duration;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  ID=$(netsplit files add film.mkv)\n  netsplit files get $ID --nodes full-3 --output copy.mkv\n  netsplit files rm $ID"
)]
pub struct FilesArgs {
    #[command(subcommand)]
    pub command: Command,
    /// The nodes to use, as a comma-separated list of node names, group names, `role:ROLE` or
    /// `region:REGION`. By default, `add` uses the first honest node that responds, `get` uses all honest
    /// nodes, and the other commands use all nodes that respond
    #[arg(long, global = true)]
    pub nodes: Option<String>,
    /// The name of the testnet, which you can omit if only one is running
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Print the result as JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Copy a file to a node, and print the file's ID, which is its BLAKE3 hash
    Add {
        /// The file to add. Use `-` for standard input
        file: PathBuf,
    },
    /// Make nodes download a file from their peers
    ///
    /// The download continues after you press Ctrl-C, and after a node restarts. To cancel it, run `netsplit
    /// files rm`.
    Get {
        /// The file's ID, or its first digits
        id: String,
        /// Also save a copy to this file, which must not exist yet. Use `-` for standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Stop waiting if no data has arrived for this long
        #[arg(long, value_name = "DURATION", default_value = "1m")]
        timeout: Duration,
    },
    /// Show how much of each file each node has
    List,
    /// Delete a file from nodes, or cancel its download
    Rm {
        /// The file's ID, or its first digits
        id: String,
    },
}
