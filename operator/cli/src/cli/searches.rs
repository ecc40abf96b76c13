//! The arguments of the commands that choose their own runs.

use std::{path::PathBuf, str::FromStr};

use clap::Args;
use netsplit_explore::{Kind, sweep::Range};

use super::SetArgs;
use crate::units::{Duration, Rate};

#[derive(Debug, Args)]
pub struct ExploreArgs {
    /// The file that holds the testnet; `-` reads standard input
    #[arg(value_name = "TESTNET")]
    pub path: PathBuf,
    /// The testnet of this name, if the file holds several
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// The whole time; repeats and shrinking take at most half of it
    #[arg(long = "for", value_name = "DURATION", default_value = "10m")]
    pub lasts: Duration,
    /// Decides the experiments (default: the testnet's seed)
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,
    /// Only these faults: halves, minority, bridge, one-way, flap, loss, latency, kill, pause, restart, join,
    /// clock, slow-disk, full-disk (default: all that the testnet allows)
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    pub kinds: Vec<Kind>,
    /// How long a fault lasts, such as `2s..10s` (default: from two block times or 1s, to three times that)
    #[arg(long, value_name = "SHORTEST..LONGEST")]
    pub lengths: Option<Lengths>,
    /// The time that each node has for a new block after the last heal (default: from the testnet, at least 10s)
    #[arg(long, value_name = "DURATION")]
    pub recover: Option<Duration>,
    /// The load of storms, such as `2000/s` (default: the highest that the chain is measured to bear)
    #[arg(long, value_name = "RATE")]
    pub load: Option<Rate>,
    /// Run so many testnets at a time; fewer while the host is overloaded
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u8).range(1..=64))]
    pub jobs: u8,
    /// The folder for findings, index.html, explore.json and junit.xml
    #[arg(long, value_name = "DIR", default_value = "explore-report")]
    pub report: PathBuf,
    /// Print the first experiments as YAML, and start nothing
    #[arg(long, value_name = "COUNT", num_args = 0..=1, require_equals = true, default_missing_value = "10")]
    #[arg(conflicts_with = "json", value_parser = clap::value_parser!(u32).range(1..=100))]
    pub dry_run: Option<u32>,
    #[command(flatten)]
    pub common: SearchArgs,
}

#[derive(Debug, Args)]
pub struct ShrinkArgs {
    #[command(flatten)]
    pub experiment: ExperimentArgs,
    /// The most time
    #[arg(long = "for", value_name = "DURATION", default_value = "30m")]
    pub lasts: Duration,
    /// The folder for the smallest experiment, index.html, explore.json and junit.xml
    #[arg(long, value_name = "DIR", default_value = "shrink-report")]
    pub report: PathBuf,
    #[command(flatten)]
    pub common: SearchArgs,
}

#[derive(Debug, Args)]
pub struct SweepArgs {
    #[command(flatten)]
    pub experiment: ExperimentArgs,
    /// A field as for --set, and its lowest and highest value: numbers, durations, shares or rates
    #[arg(long, value_name = "PATH=LOW..HIGH")]
    pub vary: Range,
    /// The runs on each side of the edge
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u32).range(1..=20))]
    pub repeat: u32,
    /// Write index.html with a plot, sweep.json, junit.xml and the report of each run into this folder
    #[arg(long, value_name = "DIR")]
    pub report: Option<PathBuf>,
    #[command(flatten)]
    pub common: SearchArgs,
}

/// One experiment, for new testnets.
#[derive(Debug, Args)]
pub struct ExperimentArgs {
    /// The file that holds the experiment; `-` reads standard input
    #[arg(value_name = "EXPERIMENT")]
    pub path: PathBuf,
    /// The file that holds its testnet, if it is neither in the same file nor beside it
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The experiment of this name, if the file holds several
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

#[derive(Debug, Args)]
pub struct SearchArgs {
    #[command(flatten)]
    pub set: SetArgs,
    /// Give a testnet up when it has no final block within this time (1m; on Kubernetes 5m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print the result as JSON on standard output; progress is on standard error
    #[arg(long)]
    pub json: bool,
}

/// `2s..10s`, or one length.
#[derive(Clone, Copy, Debug)]
pub struct Lengths {
    pub shortest: Duration,
    pub longest: Duration,
}

impl FromStr for Lengths {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (shortest, longest) = text.split_once("..").unwrap_or((text, text));
        Ok(Self { shortest: shortest.parse()?, longest: longest.parse()? })
    }
}
