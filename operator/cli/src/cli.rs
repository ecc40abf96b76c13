//! What a person types.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use netsplit_controller::OperatorArgs;

use crate::{
    observe::Observe,
    units::{Bits, Duration, Rate, Share},
};

#[derive(Debug, Parser)]
#[command(
    name = "netsplit",
    version = netsplit_version::TEXT,
    about = "Launch a blockchain test network, break its links on purpose, get a verdict",
    after_help = "Exit codes: 0 passed or done, 1 the chain failed, 2 a mistake or something missing, found before \
                  anything was started, 3 invalid, aborted or not done.\n\n\
                  Start here:\n  netsplit init\n  netsplit run split-brain.yaml"
)]
pub struct Cli {
    #[command(flatten)]
    pub place: PlaceArgs,
    #[command(subcommand)]
    pub command: Command,
}

/// Where testnets run.
#[derive(Clone, Debug, Args)]
pub struct PlaceArgs {
    /// Where testnets run: on this machine, or in the cluster of the kubeconfig's current context
    #[arg(long, global = true, value_name = "PLACE", default_value = "machine")]
    pub on: Place,
    /// The namespace, instead of the kubeconfig's
    #[arg(long, global = true, value_name = "NAME")]
    pub namespace: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Place {
    Machine,
    Kubernetes,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Write a commented quickstart.yaml and split-brain.yaml
    Init(InitArgs),
    /// Check that testnets can run here; say what to enable where they cannot
    Doctor(JsonArgs),
    /// Launch a testnet: in the foreground until Ctrl-C, or detached
    ///
    /// A stopped testnet resumes with its chain. A running one gets the links and the load of the file; for
    /// other differences netsplit prints the command that applies them.
    #[command(
        after_help = "Examples:\n  netsplit up -f quickstart.yaml --detach\n  netsplit up --detach --observe"
    )]
    Up(UpArgs),
    /// Stop a testnet and keep its data
    #[command(after_help = "Example:\n  netsplit stop quickstart")]
    Stop(StopArgs),
    /// Resume a stopped testnet: the same chain, keys, addresses and ports
    #[command(after_help = "Example:\n  netsplit start quickstart")]
    Start(StartArgs),
    /// Show a testnet's nodes and active faults
    Status(StatusArgs),
    /// Watch a testnet in the terminal: nodes, heights, peers, CPU, memory, faults, events
    ///
    /// Without a terminal it prints once.
    #[command(after_help = "Examples:\n  netsplit top\n  netsplit top --sort cpu --filter validator | head")]
    Top(TopArgs),
    /// Print the addresses of a testnet's live page, Prometheus and Grafana
    #[command(after_help = "Example:\n  netsplit page -t quickstart")]
    Page(StatusArgs),
    /// Run an experiment and return its verdict
    #[command(
        after_help = "Exit codes: 0 passed, 1 the chain failed, 2 a mistake or something missing, found before \
                            anything was started, 3 invalid (the run proves nothing) or aborted.\n\n\
                            Ctrl-C or SIGTERM heals, reports and takes down; a second Ctrl-C ends at once.\n\n\
                            Examples:\n  netsplit run split-brain.yaml --json > verdict.json\n  \
                            netsplit run split-brain.yaml --report out\n  netsplit run crashes.yaml --dry-run"
    )]
    Run(RunArgs),
    /// Split the network into groups that cannot reach each other
    #[command(
        after_help = "Example:\n  netsplit split validator-0,validator-1,full-0 validator-2,validator-3,full-1 --for 20s"
    )]
    Split(SplitArgs),
    /// Cut the links between nodes
    #[command(after_help = "Example:\n  netsplit cut validator-0 validator-1,full-0 --one-way --for 20s")]
    Cut(CutArgs),
    /// Change what the links between nodes do to packets
    #[command(
        after_help = "Examples:\n  netsplit link validator-0 validator-1,full-0 --latency 80ms --loss 2% --for 30s\n  \
                            netsplit heal validator-0 validator-1,full-0"
    )]
    Link(LinkArgs),
    /// Stop the processes of nodes, as if they hung
    #[command(after_help = "Examples:\n  netsplit pause validator-0 --for 20s\n  netsplit heal validator-0")]
    Pause(HoldArgs),
    /// Kill nodes and keep them down; they start again with their data when healed
    #[command(
        after_help = "Examples:\n  netsplit kill validator-0,full-1 --for 20s\n  netsplit heal validator-0,full-1"
    )]
    Kill(HoldArgs),
    /// Show what each directed link is configured to do, and what was measured
    #[command(after_help = "Example:\n  netsplit links --json")]
    Links(StatusArgs),
    /// End faults: all of them, or the one made with the same arguments
    #[command(after_help = "Examples:\n  netsplit heal\n  netsplit heal validator-0 validator-1")]
    Heal(HealArgs),
    /// Send signed transfers at a set rate
    #[command(after_help = "Example:\n  netsplit load --rate 500/s --for 10s")]
    Load(LoadArgs),
    /// Run a command in a node's network
    #[command(
        after_help = "Example:\n  netsplit exec full-0 -- ip address\n\nOn Kubernetes it is a program of the \
                            node's image: netsplit's own holds /netsplit-node and no shell."
    )]
    Exec(ExecArgs),
    /// End a node if it runs, and start it again with its data
    #[command(after_help = "Example:\n  netsplit restart validator-2 --kill")]
    Restart(RestartArgs),
    /// Change the number of full or light nodes of a running testnet
    ///
    /// With `discovery` the other nodes keep running. With a topology, those that get other neighbours restart.
    #[command(
        after_help = "Examples:\n  netsplit scale full=10\n  netsplit scale east=0 west=6 -t discovery"
    )]
    Scale(ScaleArgs),
    /// Show the stakes of a testnet with `dpos`, or change one
    #[command(
        after_help = "Examples:\n  netsplit stake\n  netsplit stake bond spare-0 2000000 --delegator\n  netsplit stake unbond validator-1 500000"
    )]
    Stake(StakeArgs),
    /// Use the chain: accounts, transfers, tokens, contracts, the market, swaps
    Wallet(Box<crate::commands::wallet::WalletArgs>),
    /// Share files between the nodes
    Files(crate::commands::files::FilesArgs),
    /// Print a node's log
    Logs(LogsArgs),
    /// Stop a testnet and remove what it left
    Down(DownArgs),
    /// Run testnets and experiments that are objects of a Kubernetes cluster (the chart starts it there)
    Operator(OperatorArgs),
    /// The supervisor: the process that holds a testnet (started by `up` and `run`)
    #[command(name = "__outer", hide = true)]
    Supervisor { dir: PathBuf },
    /// The sandbox: the process that holds a testnet's namespaces (started by `__outer`)
    #[command(name = "__inner", hide = true)]
    Sandbox,
    /// The link agent (started by `__inner`)
    #[command(hide = true)]
    Agent,
    /// Resumes paused nodes when the sandbox hangs (started by `__inner`)
    #[command(name = netsplit_backend::local::WATCHDOG_COMMAND, hide = true)]
    Watchdog,
    /// The link agent of a pod (started by Kubernetes)
    #[command(name = netsplit_backend::kubernetes::agent::COMMAND, hide = true)]
    PodAgent(crate::pod_agent::PodAgentArgs),
    /// Echoes UDP at a pod's address, or asks for the echo of another pod (started by `doctor`)
    #[command(name = netsplit_backend::kubernetes::echo::COMMAND, hide = true)]
    PodEcho {
        address: std::net::IpAddr,
        #[arg(long)]
        ask: bool,
    },
    /// Joins the files of a pod that come in parts (started by Kubernetes)
    #[command(name = netsplit_backend::kubernetes::parts::COMMAND, hide = true)]
    JoinFiles { from: PathBuf, to: PathBuf, prefix: Option<String> },
}

/// Which testnet is meant.
#[derive(Clone, Debug, Args)]
pub struct TestnetArg {
    /// Name of the testnet; not needed when one runs
    #[arg(short = 't', long = "testnet", value_name = "NAME")]
    pub testnet: Option<String>,
}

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
pub struct JsonArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct UpArgs {
    /// The file that holds the testnet; `-` reads standard input
    #[arg(short, long, value_name = "FILE", default_value = "quickstart.yaml")]
    pub file: PathBuf,
    /// Which testnet of the file, when it holds several
    #[arg(short = 't', long = "testnet", value_name = "NAME")]
    pub testnet: Option<String>,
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

/// Which testnet is to be stopped or started.
#[derive(Debug, Args)]
pub struct NameArg {
    /// Name of the testnet; not needed when there is one
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// The same, as other commands take it
    #[arg(short = 't', long = "testnet", value_name = "NAME", conflicts_with = "name")]
    testnet: Option<String>,
}

impl NameArg {
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref().or(self.testnet.as_deref())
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
pub struct StatusArgs {
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct TopArgs {
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// The column to sort by, the worst node first
    #[arg(long, value_name = "COLUMN", default_value = "node")]
    pub sort: Sort,
    /// Only nodes with this text in their name, role, region or state
    #[arg(long, value_name = "TEXT")]
    pub filter: Option<String>,
    /// Print everything once, as JSON
    #[arg(long, conflicts_with_all = ["sort", "filter"])]
    pub json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Sort {
    Node,
    State,
    Height,
    Peers,
    Cpu,
    Memory,
}

#[derive(Debug, Args)]
pub struct RunArgs {
    /// The file that holds the experiment; `-` reads standard input
    pub experiment: PathBuf,
    /// The file that holds its testnet, if it is neither in the same file nor beside it nor running
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Which experiment of the file, when it holds several
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Print the verdict as JSON on standard output, the timeline on standard error
    #[arg(long)]
    pub json: bool,
    /// Write report.html, report.json and junit.xml into this directory, and the nodes' logs if the run does
    /// not pass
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

#[derive(Debug, Args)]
pub struct SplitArgs {
    /// Two or more sides: comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    #[arg(required = true, num_args = 2.., value_name = "GROUP")]
    pub groups: Vec<String>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct CutArgs {
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub from: String,
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub to: String,
    /// Cut only what FROM sends to TO. TCP then stops both ways, since its acknowledgements are cut; UDP goes
    /// on from TO to FROM
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct LinkArgs {
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    #[arg(requires = "QualityArgs")]
    pub from: String,
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub to: String,
    #[command(flatten)]
    pub quality: QualityArgs,
    /// Change only what FROM sends to TO
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

#[derive(Debug, Args)]
pub struct HoldArgs {
    /// Comma-separated nodes, groups, role:R, region:R or GROUP/random:N
    pub nodes: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time; without it until `heal`
    #[arg(long = "for", value_name = "DURATION")]
    pub duration: Option<Duration>,
}

/// What links do to packets; what is left out stays as the testnet has it.
#[derive(Clone, Copy, Debug, Args)]
pub struct QualityArgs {
    /// One way, such as 80ms
    #[arg(long, value_name = "DURATION")]
    pub latency: Option<Duration>,
    /// Largest deviation from the latency, both ways
    #[arg(long, value_name = "DURATION")]
    pub jitter: Option<Duration>,
    /// Packets that are lost, such as 2%
    #[arg(long, value_name = "SHARE")]
    pub loss: Option<Share>,
    /// Bits a second, such as 10mbit
    #[arg(long, value_name = "RATE")]
    pub rate: Option<Bits>,
    /// Packets that come twice
    #[arg(long, value_name = "SHARE")]
    pub duplicate: Option<Share>,
    /// Packets that skip the latency
    #[arg(long, value_name = "SHARE")]
    pub reorder: Option<Share>,
    /// Packets in which a bit is flipped
    #[arg(long, value_name = "SHARE")]
    pub corrupt: Option<Share>,
}

/// So that a line can be repeated with `heal` in place of its verb.
const MADE_WITH: &str = "Options of the fault that make no difference here";

#[derive(Debug, Args)]
pub struct HealArgs {
    /// The arguments of the command that made the fault; without any, all faults made by hand
    pub groups: Vec<String>,
    /// The fault was made one-way
    #[arg(long)]
    pub one_way: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Heal by itself after this time
    #[arg(long = "for", value_name = "DURATION", help_heading = MADE_WITH)]
    pub duration: Option<Duration>,
    #[command(flatten, next_help_heading = MADE_WITH)]
    pub quality: QualityArgs,
}

#[derive(Debug, Args)]
pub struct LoadArgs {
    /// Transfers a second, such as 500/s
    #[arg(long, value_name = "RATE", default_value = "100/s")]
    pub rate: Rate,
    /// How long
    #[arg(long = "for", value_name = "DURATION", default_value = "10s")]
    pub duration: Duration,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Print the result as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct ExecArgs {
    /// The node whose network the command sees
    pub node: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    pub command: Vec<String>,
}

#[derive(Debug, Args)]
pub struct RestartArgs {
    /// The node
    pub node: String,
    /// End it as a crash would (SIGKILL), not in order
    #[arg(long)]
    pub kill: bool,
    #[command(flatten)]
    pub testnet: TestnetArg,
}

#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// Groups of the testnet, each with its new count
    #[arg(required = true, value_name = "GROUP=N", value_parser = crate::commands::scale::parse)]
    pub counts: Vec<(String, u32)>,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Stop waiting for the nodes to catch up after this time (1m; on Kubernetes 5m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Duration>,
    /// Print the testnet's status as JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct StakeArgs {
    #[command(subcommand)]
    pub change: Option<StakeChange>,
    /// Act as the testnet's delegator, and not as the validator itself
    #[arg(long, global = true)]
    pub delegator: bool,
    /// Name of the testnet; not needed when one runs
    #[arg(short = 't', long, global = true, value_name = "NAME")]
    pub testnet: Option<String>,
    /// Print JSON
    #[arg(long, global = true)]
    pub json: bool,
}

#[derive(Debug, Subcommand)]
pub enum StakeChange {
    /// Add 100 or more to a validator's stake. Its own bond also brings back one that was set aside
    Bond {
        node: String,
        #[arg(value_parser = clap::value_parser!(u64).range(100..))]
        amount: u64,
    },
    /// Take stake back; it is free after the unbonding time
    Unbond { node: String, amount: u64 },
    /// Move what is free to the account
    Withdraw { node: String },
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    /// The node
    pub node: String,
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// Go on printing what is added
    #[arg(short, long)]
    pub follow: bool,
    /// Only the last lines
    #[arg(short = 'n', long, value_name = "N")]
    pub lines: Option<usize>,
}

#[derive(Debug, Args)]
pub struct DownArgs {
    #[command(flatten)]
    pub testnet: TestnetArg,
    /// All testnets of this user
    #[arg(long)]
    pub all: bool,
    /// Keep the nodes' data and logs, as `stop` does
    #[arg(long)]
    pub keep_data: bool,
}
