//! What a person types after `netsplit files`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::units::Duration;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  ID=$(netsplit files add film.mkv)\n  netsplit files get $ID --nodes full-3 --output copy.mkv\n  netsplit files rm $ID"
)]
pub struct FilesArgs {
    #[command(subcommand)]
    pub command: Command,
    /// Comma-separated nodes, groups, role:R or region:R [default: all that answer; for `get` the honest ones, for `add` the first]
    #[arg(long, alias = "node", global = true)]
    pub nodes: Option<String>,
    /// Name of the testnet; not needed when one runs
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Copy a file to a node, and print its id: its BLAKE3 hash
    Add {
        /// `-` reads standard input
        file: PathBuf,
    },
    /// Have nodes fetch a file from their peers. They go on after Ctrl-C and after a restart, until `rm`
    Get {
        /// Its first digits will do
        id: String,
        /// Also copy it to this new file; `-` is standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Stop waiting when nothing has arrived for this time
        #[arg(long, value_name = "DURATION", default_value = "1m")]
        timeout: Duration,
    },
    /// Show who has how much of which file
    List,
    /// Delete a file from nodes, or end its download
    Rm { id: String },
}
