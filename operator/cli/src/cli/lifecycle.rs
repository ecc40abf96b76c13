//! The arguments of the commands that start and end testnets.

use std::path::{Path, PathBuf};

use clap::Args;
use netsplit_supervisor::options::Observe;

use super::{NameArg, SetArgs};
use crate::units::Duration;

#[derive(Debug, Args)]
pub struct UpArgs {
    /// The file that holds the testnet; `-` reads standard input
    #[arg(value_name = "FILE", default_value = "quickstart.yaml")]
    path: PathBuf,
    /// The same, as `run` takes the file of a testnet
    #[arg(short, long, value_name = "FILE", conflicts_with = "path")]
    file: Option<PathBuf>,
    /// Which testnet of the file, when it holds several
    #[arg(short = 't', long = "testnet", value_name = "NAME")]
    pub testnet: Option<String>,
    #[command(flatten)]
    pub set: SetArgs,
    /// Return when the first block is final, leave the testnet running
    #[arg(short, long)]
    pub detach: bool,
    /// Give up when no block is final within this time (1m; on Kubernetes, which may have to pull images, 5m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Start a new chain: take down the testnet of this name, and delete its kept data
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
    /// Give up when no new block is final within this time (1m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Files that hold experiments, or folders of such files; `-` reads standard input
    #[arg(required = true, value_name = "EXPERIMENT")]
    pub paths: Vec<PathBuf>,
    /// The file that holds its testnet, if it is neither in the same file nor beside it nor running
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Only the experiment of this name
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    #[command(flatten)]
    pub set: SetArgs,
    /// Run each experiment so many times, each time on a new testnet, and tell how often it passed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub repeat: Option<u16>,
    /// Print the verdict as JSON on standard output, the timeline on standard error
    #[arg(long)]
    pub json: bool,
    /// Write report.html, report.json and junit.xml into this directory, and the nodes' logs if the run does
    /// not pass; of a suite index.html, suite.json, summary.md, one junit.xml, and a folder for each run
    #[arg(long, value_name = "DIR")]
    pub report: Option<PathBuf>,
    /// Give up when the testnet has no final block within this time (1m; on Kubernetes, which may have to
    /// pull images, 5m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Leave the testnet running that this command started
    #[arg(long)]
    pub keep: bool,
    /// Print what each phase does to which link and node, and start nothing; with --json for programs
    #[arg(long, conflicts_with_all = ["report", "keep"])]
    pub dry_run: bool,
}

impl RunArgs {
    /// How often each experiment runs.
    pub fn repeats(&self) -> usize {
        self.repeat.map_or(1, usize::from)
    }
}

#[derive(Debug, Args)]
pub struct DownArgs {
    #[command(flatten)]
    pub name: NameArg,
    /// All testnets of this user
    #[arg(long, conflicts_with = "name")]
    pub all: bool,
    /// Keep the nodes' data and logs, as `stop` does
    #[arg(long)]
    pub keep_data: bool,
}
