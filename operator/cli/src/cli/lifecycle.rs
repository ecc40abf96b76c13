//! The arguments of the commands that start and end testnets.

use std::path::{Path, PathBuf};

use clap::Args;
use netsplit_control::options::Observe;

use super::{NameArg, SetArgs};
use crate::units::Duration;

#[derive(Debug, Args)]
pub struct UpArgs {
    /// The file that defines the testnet. Use `-` for standard input
    #[arg(value_name = "FILE", default_value = "quickstart.yaml")]
    path: PathBuf,
    /// The file that defines the testnet, as an alternative to the FILE argument
    #[arg(short, long, value_name = "FILE", conflicts_with = "path")]
    file: Option<PathBuf>,
    /// The testnet to start, if the file defines several
    #[arg(short = 't', long = "testnet", value_name = "NAME")]
    pub testnet: Option<String>,
    #[command(flatten)]
    pub set: SetArgs,
    /// Return once the first block is final, and leave the testnet running in the background
    #[arg(short, long)]
    pub detach: bool,
    /// How long to wait for the first final block [default: 1m, or 5m on Kubernetes; longer for a chain with
    /// slow finality]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Start a new chain, after removing any testnet with the same name and deleting its data
    #[arg(long)]
    pub fresh: bool,
    #[command(flatten)]
    pub observe: Observe,
}

impl UpArgs {
    pub fn file(&self) -> &Path {
        self.file.as_deref().unwrap_or(&self.path)
    }
}

#[derive(Debug, Args)]
pub struct StopArgs {
    #[command(flatten)]
    pub name: NameArg,
}

#[derive(Debug, Args)]
pub struct StartArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// How long to wait for a new final block [default: 1m]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Files that contain experiments, or directories of such files. Use `-` for standard input
    #[arg(required = true, value_name = "EXPERIMENT")]
    pub paths: Vec<PathBuf>,
    /// The file that defines the testnet. You can omit it if the testnet is already running, or is defined in
    /// the experiment's file or directory
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Run only the experiment with this name
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    #[command(flatten)]
    pub set: SetArgs,
    /// Run each experiment N times, each time on a fresh testnet, and report how often it passed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub repeat: Option<u16>,
    /// Print the verdict as JSON on standard output, and the timeline on standard error
    #[arg(long)]
    pub json: bool,
    /// Write report.html, report.json and junit.xml to this directory, and also the nodes' logs if the run
    /// does not pass. For a suite, write index.html, suite.json, summary.md, junit.xml and a subdirectory for
    /// each run. Without this option, a run that does not pass leaves its report in the state directory
    #[arg(long, value_name = "DIR")]
    pub report: Option<PathBuf>,
    /// How long to wait for the testnet's first final block [default: 1m, or 5m on Kubernetes; longer for a
    /// chain with slow finality]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// If this command started the testnet, leave it running afterwards
    #[arg(long)]
    pub keep: bool,
    /// Print what each phase would do to the links and nodes, without starting anything. Add `--json` for
    /// machine-readable output
    #[arg(long, conflicts_with_all = ["report", "keep"])]
    pub dry_run: bool,
}

impl RunArgs {
    /// Returns how many times each experiment runs.
    pub fn repeats(&self) -> usize {
        self.repeat.map_or(1, usize::from)
    }
}

#[derive(Debug, Args)]
pub struct DownArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// Remove all of your testnets on this machine, or all testnets in the Kubernetes namespace
    #[arg(long, conflicts_with = "name")]
    pub all: bool,
    /// Keep the nodes' data and logs, as `netsplit stop` does
    #[arg(long)]
    pub keep_data: bool,
}
