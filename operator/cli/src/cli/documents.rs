//! The arguments of the commands that need no testnet.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use clap_complete::Shell;
use netsplit_report::compare::Threshold;
use netsplit_spec::{Override, Overrides};

/// Fields that are set from the command line.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Override a field in every document whose kind has that field, for example `spec.links.latency=83ms` or
    /// `spec.nodes[full].count=9`
    #[arg(long, value_name = "PATH=VALUE")]
    set: Vec<Override>,
}

impl SetArgs {
    pub fn overrides(&self) -> Overrides {
        self.set.iter().cloned().collect()
    }

    /// Returns the overrides, followed by `further`.
    pub fn and(&self, further: Override) -> Overrides {
        self.set.iter().cloned().chain([further]).collect()
    }
}

#[derive(Debug, Args)]
pub struct InitArgs {
    /// The directory to write the files to
    #[arg(default_value = ".")]
    pub dir: PathBuf,
    /// Write a Rust crate for a smart contract instead, named after the directory
    #[arg(long)]
    pub contract: bool,
    /// Overwrite existing files
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("written").args(["names", "all"]))]
pub struct ExamplesArgs {
    /// The examples to write, each with the files that it needs. If you name none, the command lists all
    /// examples
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Write all examples
    #[arg(long)]
    pub all: bool,
    /// The directory to write the files to
    #[arg(long, default_value = ".", requires = "written")]
    pub dir: PathBuf,
    /// Overwrite the named examples even if you have edited them
    #[arg(long, requires = "written")]
    pub force: bool,
    /// Print the list as JSON
    #[arg(long, conflicts_with = "written")]
    pub json: bool,
}

#[derive(Debug, clap::Subcommand)]
pub enum ChainCommand {
    /// List the bundled chains
    List(super::JsonArgs),
    /// Print a bundled chain, so that you can copy and edit it
    Show {
        /// The name of the chain, as `netsplit chain list` prints it
        name: String,
    },
    /// Start the nodes of a Chain, and report any problems with its definition
    ///
    /// The command starts the testnet that the file defines, or four validators if the file has no testnet.
    /// It shows each command that it runs, each request that it sends, and each value that it reads.
    #[command(after_help = super::after_help::CHAIN_CHECK)]
    Check(ChainCheckArgs),
}

#[derive(Debug, Args)]
pub struct ChainCheckArgs {
    /// A file that contains a Chain, or the name of a bundled chain
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// How long to wait for final blocks [default: 1m, or 5m on Kubernetes; longer for a chain with slow
    /// finality]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<crate::units::Duration>,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct ValidateArgs {
    /// Files with Testnet, Experiment or Chain documents, or directories of such files. Use `-` for standard
    /// input
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    #[command(flatten)]
    pub set: SetArgs,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The report from before the change: a directory that `netsplit run --report` wrote, or a directory of
    /// such reports
    pub old: PathBuf,
    /// The report from after the change, in the same form as OLD
    pub new: PathBuf,
    /// Fail if NEW has a new failure, or if a figure is worse by more than this percentage. `10%` applies to
    /// all figures, and `recovery=50%` to one of them. The figures are `recovery`, `latency`, `throughput`
    /// and `memory`
    #[arg(long, value_name = "[FIGURE=]PERCENT")]
    pub gate: Vec<Threshold>,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
    /// Print the result as Markdown, for example for a pull request
    #[arg(long, conflicts_with = "json")]
    pub markdown: bool,
}

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// The shell to print the script for
    pub shell: Shell,
}
