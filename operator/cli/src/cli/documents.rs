//! The arguments of the commands that need no testnet.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use clap_complete::Shell;

#[derive(Debug, Args)]
pub struct InitArgs {
    /// Where to write the files
    #[arg(default_value = ".")]
    pub dir: PathBuf,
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

#[derive(Debug, Args)]
pub struct ValidateArgs {
    /// Files of testnets and experiments; `-` reads standard input
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// The shell
    pub shell: Shell,
}
