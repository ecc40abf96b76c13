//! The arguments of the commands that need no testnet.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use clap_complete::Shell;
use netsplit_report::compare::Threshold;
use netsplit_spec::{Override, Overrides};

/// Fields that are set from the command line.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Set a field in each document whose kind has it: `spec.links.latency=83ms`, `spec.nodes[full].count=9`
    #[arg(long, value_name = "PATH=VALUE")]
    set: Vec<Override>,
}

impl SetArgs {
    pub fn overrides(&self) -> Overrides {
        self.set.iter().cloned().collect()
    }

    /// With one more, which comes last.
    pub fn and(&self, further: Override) -> Overrides {
        self.set.iter().cloned().chain([further]).collect()
    }
}

#[derive(Debug, Args)]
pub struct InitArgs {
    /// Where to write the files
    #[arg(default_value = ".")]
    pub dir: PathBuf,
    /// Write a crate for a contract instead, named like the folder
    #[arg(long)]
    pub contract: bool,
    /// Overwrite files that are there
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("written").args(["names", "all"]))]
pub struct ExamplesArgs {
    /// The examples to write, each with the files that it needs; without any, all are listed
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Write all of them
    #[arg(long)]
    pub all: bool,
    /// Where to write the files
    #[arg(long, default_value = ".", requires = "written")]
    pub dir: PathBuf,
    /// Overwrite the named examples where they were edited
    #[arg(long, requires = "written")]
    pub force: bool,
    /// Print the list as JSON
    #[arg(long, conflicts_with = "written")]
    pub json: bool,
}

#[derive(Debug, clap::Subcommand)]
pub enum ChainCommand {
    /// List the chains that come with netsplit
    List(super::JsonArgs),
    /// Print one of them, to be copied and edited
    Show { name: String },
    /// Start a chain's nodes, show each command, request and value, and say what is wrong
    ///
    /// It starts the testnet of the file, or four validators if the file has none.
    #[command(
        after_help = "Exit codes: 0 the chain works, 1 it does not, 2 a mistake that was found before the start.\n\n\
                      Examples:\n  netsplit chain check mine.yaml\n  netsplit chain check etcd"
    )]
    Check(ChainCheckArgs),
}

#[derive(Debug, Args)]
pub struct ChainCheckArgs {
    /// A file with a Chain, or the name of a chain that comes with netsplit
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// How long to wait for final blocks
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<crate::units::Duration>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct ValidateArgs {
    /// Files of testnets, experiments and chains, or folders of them; `-` reads standard input
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    #[command(flatten)]
    pub set: SetArgs,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The folder that `netsplit run --report` wrote before the change, or a folder of such folders
    pub old: PathBuf,
    /// The same after the change
    pub new: PathBuf,
    /// Fail on a new failure, and on a figure that is worse by more than this: `10%` for all, or for one of
    /// recovery, latency, throughput and memory, such as `recovery=50%`
    #[arg(long, value_name = "[FIGURE=]PERCENT")]
    pub gate: Vec<Threshold>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Print Markdown, for a pull request
    #[arg(long, conflicts_with = "json")]
    pub markdown: bool,
}

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// The shell
    pub shell: Shell,
}
