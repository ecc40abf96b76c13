//! The definition of the command line. This file lists the commands, and its modules define their arguments.
//!
//! The doc comments of commands and arguments are their help texts. After you change one, run `make gen` to
//! update docs/reference/command-line.md. A new command also needs a place in `cli/groups.rs`.

mod after_help;
mod documents;
mod faults;
mod groups;
mod images;
mod lifecycle;
mod looking;
mod nodes;
#[cfg(test)]
mod reference;
mod searches;

use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use netsplit_builtin_cli::{files::FilesArgs, stake::StakeArgs, wallet::WalletArgs};

pub use self::{documents::*, faults::*, images::*, lifecycle::*, looking::*, nodes::*, searches::*};
use crate::processes::Process;

#[derive(Debug, Parser)]
#[command(
    name = "netsplit",
    version = netsplit_version::TEXT,
    about = "Start a blockchain test network, inject faults into it, and get a verdict",
    after_help = after_help::NETSPLIT
)]
pub struct Cli {
    #[command(flatten)]
    pub place: PlaceArgs,
    #[command(subcommand)]
    pub command: Command,
}

impl Cli {
    /// Parses the command line of this process. Unlike [`Parser::try_parse`], its help groups the commands.
    pub fn read() -> Result<Self, clap::Error> {
        let mut netsplit = groups::with_grouped_help(Self::command());
        let mut matches = netsplit.try_get_matches_from_mut(std::env::args_os())?;
        Self::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut netsplit))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum TargetKind {
    Machine,
    Kubernetes,
}

/// Where testnets run.
#[derive(Clone, Debug, Args)]
pub struct PlaceArgs {
    /// Where to run testnets: on this machine, or in the cluster of the kubeconfig's current context
    #[arg(long, global = true, value_name = "PLACE", default_value = "machine")]
    pub on: TargetKind,
    /// The namespace to use with `--on kubernetes` [default: the one in the kubeconfig]
    #[arg(long, global = true, value_name = "NAME")]
    pub namespace: Option<String>,
    /// Whether a declared chain on this machine runs in images. `auto` runs those that its files name
    /// [default: NETSPLIT_IMAGES, or else auto]
    #[arg(long, global = true, value_name = "WHEN")]
    pub images: Option<ImageMode>,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    #[command(flatten)]
    Offline(Offline),
    #[command(flatten)]
    OnTarget(OnTarget),
    /// List or print the bundled chains, or check your own Chain
    #[command(
        subcommand,
        after_help = "Examples:\n  netsplit chain list\n  netsplit chain show etcd > mine.yaml\n  netsplit chain check mine.yaml"
    )]
    Chain(ChainCommand),
    #[command(flatten)]
    Process(Process),
}

/// The commands that need neither this machine's testnets nor a cluster.
#[derive(Debug, Subcommand)]
pub enum Offline {
    /// Write a testnet and an experiment to start from
    ///
    /// The command writes quickstart.yaml and split-brain.yaml, both with comments, and their JSON Schema for
    /// editors.
    Init(InitArgs),
    /// List the examples, or write them to a directory
    #[command(
        after_help = "Examples:\n  netsplit examples\n  netsplit examples crashes counter\n  netsplit examples --all --dir examples"
    )]
    Examples(ExamplesArgs),
    /// Check files for errors without starting anything
    ///
    /// Each experiment is also checked against its testnet. The testnet can be defined in the same file, in
    /// another file that you pass, or in a file in the same directory.
    #[command(after_help = after_help::VALIDATE)]
    Validate(ValidateArgs),
    /// Print the JSON Schema of Testnet, Experiment and Chain documents, for editors
    #[command(after_help = "Example:\n  netsplit schema > netsplit.schema.json")]
    Schema,
    /// List, pull, load or remove the container images that this machine has cached
    ///
    /// A testnet that runs in images pulls them by itself. The cache is in `~/.cache/netsplit/images`, unless
    /// `NETSPLIT_IMAGE_CACHE` names another folder.
    #[command(after_help = after_help::IMAGES)]
    Images(ImagesArgs),
    /// Compare the verdicts, recovery, latency, throughput and memory of two reports
    ///
    /// To distinguish a real change from noise, each report needs at least three runs. Use `netsplit run
    /// --repeat` to produce them.
    #[command(after_help = after_help::COMPARE)]
    Compare(CompareArgs),
    /// Print a tab completion script for a shell
    #[command(after_help = "Examples:\n  source <(netsplit completions bash)     # in ~/.bashrc\n  \
                            source <(netsplit completions zsh)      # in ~/.zshrc, after compinit\n  \
                            netsplit completions fish | source      # in ~/.config/fish/config.fish")]
    Completions(CompletionsArgs),
}

/// The commands that work on the testnets of this machine or of a cluster.
#[derive(Debug, Subcommand)]
pub enum OnTarget {
    /// Check that testnets can run here, and explain how to fix any problem
    Doctor(JsonArgs),
    /// Start a testnet, or apply changes to a running one
    ///
    /// The testnet runs in the foreground until you press Ctrl-C, unless you pass `--detach`. If the testnet
    /// was stopped earlier, it resumes with its existing chain.
    ///
    /// If the testnet is already running, netsplit applies changes to its links and its load immediately. For
    /// other changes, netsplit either restarts the testnet with its data, or prints the command that applies
    /// them.
    #[command(
        after_help = "Examples:\n  netsplit up quickstart.yaml --detach\n  netsplit up --detach --observe"
    )]
    Up(UpArgs),
    /// Stop a testnet and keep its data
    #[command(after_help = "Example:\n  netsplit stop quickstart")]
    Stop(StopArgs),
    /// Resume a stopped testnet with the same chain, keys, addresses and ports
    ///
    /// If another program has taken one of the ports, netsplit uses a free port instead, and prints both.
    #[command(after_help = "Example:\n  netsplit start quickstart")]
    Start(StartArgs),
    /// List the running and stopped testnets
    #[command(after_help = "Example:\n  netsplit list --json")]
    List(JsonArgs),
    /// Show a testnet's nodes and active faults
    Status(StatusArgs),
    /// Watch a testnet in the terminal
    ///
    /// The display shows each node's height, peers, CPU and memory use, as well as the active faults and
    /// recent events. If the output is not a terminal, the command prints the display once and exits.
    #[command(after_help = "Examples:\n  netsplit top\n  netsplit top --sort cpu --filter validator | head")]
    Top(TopArgs),
    /// Print the addresses of a testnet's live page, Prometheus and Grafana
    #[command(after_help = "Example:\n  netsplit page quickstart")]
    Page(StatusArgs),
    /// Run an experiment or a suite of experiments, and print the verdict
    ///
    /// The command runs a suite if you pass a directory, several files, a file with several experiments, or
    /// `--repeat`. It validates all files of a suite before it starts the first run. A suite fails if any run
    /// fails, and passes only if every run passes.
    #[command(after_help = after_help::RUN)]
    Run(RunArgs),
    /// Search for failures with random experiments, and shrink each failure
    ///
    /// Each run starts a fresh copy of the testnet. The run expects that the chain does not fork or lose
    /// final blocks, that no node crashes, and that the chain recovers after the last heal. It also applies
    /// the `log`, `metric`, `query` and `script` checks of the experiments in the file.
    #[command(after_help = after_help::EXPLORE)]
    Explore(ExploreArgs),
    /// Reduce a failing experiment to a smaller one that fails in the same way
    #[command(after_help = after_help::SHRINK)]
    Shrink(ShrinkArgs),
    /// Vary one field to find the value at which an experiment's verdict changes
    #[command(after_help = after_help::SWEEP)]
    Sweep(SweepArgs),
    /// List the disk calls before which a fault can crash the nodes of a testnet
    ///
    /// Starts a fresh copy of the testnet, lets it run, restarts all nodes, and lets the full nodes join again.
    /// Each point is printed with its phase and its number of calls, in a form that you can paste into a `kill`
    /// or a `powerOff`.
    #[command(after_help = after_help::CRASH_POINTS)]
    CrashPoints(CrashPointsArgs),
    /// Partition the network into sides that cannot reach each other
    #[command(
        after_help = "Example:\n  netsplit split validator-0,validator-1,full-0 validator-2,validator-3,full-1 --for 20s"
    )]
    Split(SplitArgs),
    /// Cut the links between nodes
    #[command(after_help = "Example:\n  netsplit cut validator-0 validator-1,full-0 --one-way --for 20s")]
    Cut(CutArgs),
    /// Degrade the links between nodes, for example with latency or packet loss
    #[command(
        after_help = "Examples:\n  netsplit link validator-0 validator-1,full-0 --latency 80ms --loss 2% --for 30s\n  \
                            netsplit heal validator-0 validator-1,full-0"
    )]
    Link(LinkArgs),
    /// Pause the processes of nodes, to simulate a hang
    #[command(after_help = "Examples:\n  netsplit pause validator-0 --for 20s\n  netsplit heal validator-0")]
    Pause(SuspendArgs),
    /// Kill nodes, and restart them with their data when the fault is healed
    #[command(
        after_help = "Examples:\n  netsplit kill validator-0,full-1 --for 20s\n  netsplit heal validator-0,full-1"
    )]
    Kill(SuspendArgs),
    /// Kill nodes, and discard what they have not synced to disk
    ///
    /// The nodes restart when the fault is healed. The testnet must have `interpose: {disk: true}` in its spec.
    #[command(
        after_help = "Examples:\n  netsplit power-off validator-0 --for 5s\n  netsplit power-off validator --torn"
    )]
    PowerOff(PowerOffArgs),
    /// Show the configured and the measured quality of each link
    #[command(after_help = "Example:\n  netsplit links --json")]
    Links(StatusArgs),
    /// End one manual fault, or all of them
    #[command(after_help = "Examples:\n  netsplit heal\n  netsplit heal validator-0 validator-1")]
    Heal(HealArgs),
    /// Send transfers to a testnet's nodes at a fixed rate
    #[command(after_help = "Example:\n  netsplit load --rate 500/s --for 10s")]
    Load(LoadArgs),
    /// Run a command in a node's network namespace
    #[command(after_help = after_help::EXEC)]
    Exec(ExecArgs),
    /// Restart a node with its data, or start it if it is not running
    #[command(after_help = "Example:\n  netsplit restart validator-2 --kill")]
    Restart(RestartArgs),
    /// Change the number of nodes in a group that has no validators
    ///
    /// If the testnet uses `discovery`, the other nodes keep running. If it uses a topology, netsplit
    /// restarts the nodes whose neighbours change.
    #[command(
        after_help = "Examples:\n  netsplit scale full=10\n  netsplit scale east=0 west=6 -t discovery"
    )]
    Scale(ScaleArgs),
    /// Show or change the stakes in a testnet that uses `dpos` consensus
    #[command(
        after_help = "Examples:\n  netsplit stake\n  netsplit stake bond spare-0 2000000 --delegator\n  netsplit stake unbond validator-1 500000"
    )]
    Stake(StakeArgs),
    /// Use accounts, tokens, contracts, the market and swaps on the built-in chain
    Wallet(Box<WalletArgs>),
    /// Share files between the nodes of the built-in chain
    Files(FilesArgs),
    /// Print the logs of one or more nodes, merged by time
    #[command(
        after_help = "Examples:\n  netsplit logs validator-0\n  netsplit logs validator full-0 -n 20 --follow"
    )]
    Logs(LogsArgs),
    /// Stop a testnet and delete its data
    Down(DownArgs),
}

/// Selects a running testnet.
#[derive(Clone, Debug, Args)]
pub struct TestnetArg {
    /// The name of the testnet, which you can omit if only one is running
    #[arg(short = 't', long = "testnet", value_name = "NAME")]
    pub testnet: Option<String>,
}

/// Selects a testnet, for a command that has no other positional arguments.
#[derive(Clone, Debug, Args)]
pub struct NameArg {
    /// The name of the testnet, which you can omit if there is only one
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// The name of the testnet, as an alternative to the NAME argument
    #[arg(short = 't', long = "testnet", value_name = "NAME", conflicts_with = "name")]
    testnet: Option<String>,
}

impl NameArg {
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref().or(self.testnet.as_deref())
    }
}

impl From<TestnetArg> for NameArg {
    fn from(TestnetArg { testnet }: TestnetArg) -> Self {
        Self { name: None, testnet }
    }
}

#[derive(Debug, Args)]
pub struct JsonArgs {
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}
