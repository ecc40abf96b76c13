//! The arguments of the commands that choose their own runs.

use std::{path::PathBuf, str::FromStr};

use clap::Args;
use netsplit_explore::{Kind, sweep::Range};
use netsplit_spec::CrashPhase;

use super::SetArgs;
use crate::units::{Duration, Rate};

#[derive(Debug, Args)]
pub struct ExploreArgs {
    /// The file that defines the testnet. Use `-` for standard input
    #[arg(value_name = "TESTNET")]
    pub path: PathBuf,
    /// The testnet to explore, if the file defines several
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// The total time of the search. At most half of it is spent on repeating and shrinking findings
    #[arg(long = "for", value_name = "DURATION", default_value = "10m")]
    pub lasts: Duration,
    /// The seed from which the experiments are generated [default: the testnet's seed]
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,
    /// Inject only these kinds of faults, separated by commas: `halves`, `minority`, `bridge`, `one-way`,
    /// `flap`, `loss`, `latency`, `kill`, `pause`, `restart`, `join`, `clock`, `slow-disk`, `full-disk`,
    /// `disk-errors`, `power-off`, `torn-writes`, `kill-process`, `pause-process`, `restart-process`, `upgrade`,
    /// `kill-points` or `power-off-points` [default: all kinds that the testnet supports, except `torn-writes`]
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    pub kinds: Vec<Kind>,
    /// Keep the testnet as it is written. By default, the nodes get different values of the parameters in the Chain's
    /// `vary`, a full node joins, and the mixed load and the background calls are on
    #[arg(long)]
    pub no_vary: bool,
    /// Leave out these checks of the Chain, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub skip_checks: Vec<String>,
    /// A file with the findings that you have accepted. They are listed, but do not fail the search. Begin with a copy
    /// of a report's `findings/known.yaml`
    #[arg(long, value_name = "FILE")]
    pub known: Option<PathBuf>,
    /// The shortest and the longest duration of a fault, such as `2s..10s`. By default, they follow the
    /// chain's measured block time and time to finality
    #[arg(long, value_name = "SHORTEST..LONGEST")]
    pub lengths: Option<Lengths>,
    /// How long each node may take to finalize a new block after the last heal [default: derived from the
    /// chain's measured pace, and at least 10s]
    #[arg(long, value_name = "DURATION")]
    pub recover: Option<Duration>,
    /// The load during storms, such as `2000/s`. A storm is a run that repeats one fault under high load. By
    /// default, netsplit measures the highest load that the chain can sustain
    #[arg(long, value_name = "RATE")]
    pub load: Option<Rate>,
    /// Run up to N testnets in parallel. netsplit runs fewer while the host is overloaded
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u8).range(1..=64))]
    pub jobs: u8,
    /// The directory for the findings, index.html, explore.json and junit.xml
    #[arg(long, value_name = "DIR", default_value = "explore-report")]
    pub report: PathBuf,
    /// Print the first COUNT experiments as YAML, without starting anything. If you omit COUNT, ten are
    /// printed. The maximum is 100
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
    /// The maximum time to spend on shrinking
    #[arg(long = "for", value_name = "DURATION", default_value = "30m")]
    pub lasts: Duration,
    /// The directory for the smallest experiment, index.html, explore.json and junit.xml
    #[arg(long, value_name = "DIR", default_value = "shrink-report")]
    pub report: PathBuf,
    #[command(flatten)]
    pub common: SearchArgs,
}

#[derive(Debug, Args)]
pub struct SweepArgs {
    #[command(flatten)]
    pub experiment: ExperimentArgs,
    /// The field to vary, written as for `--set`, and its lowest and highest value. The values can be
    /// integers, durations, percentages or rates
    #[arg(long, value_name = "PATH=LOW..HIGH")]
    pub vary: Range,
    /// The number of runs on each side of the value at which the verdict changes
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u32).range(1..=20))]
    pub repeat: u32,
    /// Write index.html with a plot, sweep.json, junit.xml and the report of each run to this directory
    #[arg(long, value_name = "DIR")]
    pub report: Option<PathBuf>,
    #[command(flatten)]
    pub common: SearchArgs,
}

#[derive(Debug, Args)]
pub struct CrashPointsArgs {
    /// The file that defines the testnet
    #[arg(value_name = "FILE")]
    pub path: PathBuf,
    /// The testnet to run, if the file contains several
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// How long the nodes run before their restart. Rare work, such as pruning, needs more time
    #[arg(long = "for", value_name = "DURATION", default_value = "15s")]
    pub lasts: Duration,
    /// List only the points of this phase
    #[arg(long, value_name = "PHASE", value_parser = CrashPhase::ALL.map(CrashPhase::as_str))]
    pub phase: Option<String>,
    #[command(flatten)]
    pub set: SetArgs,
    /// How long to wait for the first final block of a Chain with `start` [default: as for `run`]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print the points as JSON
    #[arg(long)]
    pub json: bool,
}

/// Selects one experiment, which is run on fresh testnets.
#[derive(Debug, Args)]
pub struct ExperimentArgs {
    /// The file that contains the experiment. Use `-` for standard input
    #[arg(value_name = "EXPERIMENT")]
    pub path: PathBuf,
    /// The file that defines the testnet. You can omit it if the testnet is defined in the experiment's file
    /// or directory
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// The experiment to run, if the file contains several
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
}

#[derive(Debug, Args)]
pub struct SearchArgs {
    #[command(flatten)]
    pub set: SetArgs,
    /// How long to wait for each testnet's first final block [default: 1m, or 5m on Kubernetes; longer for a
    /// chain with slow finality]
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Run the Chain's setup ceremony for every testnet, instead of reusing the output of an equal one
    #[arg(long)]
    pub fresh_setup: bool,
    /// Print the result as JSON on standard output, and progress on standard error
    #[arg(long)]
    pub json: bool,
}

/// A range of fault durations such as `2s..10s`, or a single duration.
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
