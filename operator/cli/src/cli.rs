//! What a person types: the commands here, their arguments in the modules.

mod documents;
mod faults;
mod lifecycle;
mod looking;
mod nodes;
mod searches;

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use netsplit_controller::OperatorArgs;

pub use self::{documents::*, faults::*, lifecycle::*, looking::*, nodes::*, searches::*};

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
    /// Write a commented quickstart.yaml and split-brain.yaml, and their schema for editors
    Init(InitArgs),
    /// List the examples, or write some into a folder
    #[command(
        after_help = "Examples:\n  netsplit examples\n  netsplit examples crashes counter\n  netsplit examples --all --dir examples"
    )]
    Examples(ExamplesArgs),
    /// List the chains that come with netsplit, print one, or try your own
    #[command(
        subcommand,
        after_help = "Examples:\n  netsplit chain list\n  netsplit chain show etcd > mine.yaml\n  netsplit chain check mine.yaml"
    )]
    Chain(ChainCommand),
    /// Check files for mistakes, and start nothing
    ///
    /// An experiment is also checked against its testnet: that of the same file, of another one that is given,
    /// or of a file beside it.
    #[command(
        after_help = "Exit codes: 0 all are valid, 2 not.\n\nExample:\n  netsplit validate quickstart.yaml split-brain.yaml"
    )]
    Validate(ValidateArgs),
    /// Print the JSON Schema of testnets, experiments and chains, for editors
    #[command(after_help = "Example:\n  netsplit schema > netsplit.schema.json")]
    Schema,
    /// Check that testnets can run here; say what to enable where they cannot
    Doctor(JsonArgs),
    /// Launch a testnet: in the foreground until Ctrl-C, or detached
    ///
    /// A stopped testnet resumes with its chain. A running one gets the links and the load of the file. For
    /// other differences netsplit restarts it with its data, or prints the command that applies them.
    #[command(
        after_help = "Examples:\n  netsplit up quickstart.yaml --detach\n  netsplit up --detach --observe"
    )]
    Up(UpArgs),
    /// Stop a testnet and keep its data
    #[command(after_help = "Example:\n  netsplit stop quickstart")]
    Stop(StopArgs),
    /// Resume a stopped testnet: the same chain, keys, addresses and ports
    #[command(after_help = "Example:\n  netsplit start quickstart")]
    Start(StartArgs),
    /// List the testnets, running or stopped
    #[command(after_help = "Example:\n  netsplit list --json")]
    List(JsonArgs),
    /// Show a testnet's nodes and active faults
    Status(StatusArgs),
    /// Watch a testnet in the terminal: nodes, heights, peers, CPU, memory, faults, events
    ///
    /// Without a terminal it prints once.
    #[command(after_help = "Examples:\n  netsplit top\n  netsplit top --sort cpu --filter validator | head")]
    Top(TopArgs),
    /// Print the addresses of a testnet's live page, Prometheus and Grafana
    #[command(after_help = "Example:\n  netsplit page quickstart")]
    Page(StatusArgs),
    /// Run an experiment, or a suite of them, and return the verdict
    ///
    /// A folder, several files, a file with several experiments, or --repeat make a suite. All its files are
    /// checked first. It fails if any run does, and passes only if all do.
    #[command(
        after_help = "Exit codes: 0 passed, 1 the chain failed, 2 a mistake or something missing, found before \
                            anything was started, 3 invalid (the run proves nothing) or aborted.\n\n\
                            Ctrl-C or SIGTERM heals, reports and takes down; a second Ctrl-C ends at once.\n\n\
                            Examples:\n  netsplit run split-brain.yaml --json > verdict.json\n  \
                            netsplit run split-brain.yaml --report out\n  netsplit run split-brain.yaml --dry-run\n  \
                            netsplit run experiments --repeat 5 --report out\n  \
                            netsplit run split-brain.yaml --set spec.links.latency=83ms --set 'spec.faults[0].for=30s'"
    )]
    Run(RunArgs),
    /// Draw experiments at random to find failures, and shrink each one
    ///
    /// Each run has a new testnet, and expects no fork, no crash, nothing final lost, recovery after the last
    /// heal, and the `log`, `metric`, `query` and `script` checks of the experiments in the file.
    #[command(
        after_help = "Exit codes: 0 nothing was found, 1 a finding, 2 a mistake or something missing, 3 most runs \
                      were invalid, or it was ended early.\n\n\
                      Ctrl-C keeps all that was found, and the same command goes on.\n\n\
                      Examples:\n  netsplit explore quickstart.yaml --for 30m --report out\n  \
                      netsplit explore quickstart.yaml --kinds kill,halves --lengths 2s..10s --recover 30s\n  \
                      netsplit explore quickstart.yaml --dry-run"
    )]
    Explore(ExploreArgs),
    /// Repeat a failing experiment, and find a smaller one that fails in the same way
    #[command(
        after_help = "Exit codes: 0 it passed five times, 1 it fails, 2 a mistake or something missing, 3 most runs \
                      were invalid, or it was ended early.\n\n\
                      Example:\n  netsplit shrink failing.yaml --report out"
    )]
    Shrink(ShrinkArgs),
    /// Find the value of a field at which the verdict of an experiment turns
    #[command(
        after_help = "Exit codes: 0 it has an answer, also if that is no single edge; 2 a mistake or something \
                      missing, 3 some values had no verdict, or it was ended early.\n\n\
                      Example:\n  netsplit sweep split-brain.yaml --vary spec.links.latency=10ms..2s --report out"
    )]
    Sweep(SweepArgs),
    /// Put two reports side by side: verdicts, recovery, latency, throughput, memory
    ///
    /// It takes three runs on each side to tell a change from chance: `netsplit run --repeat`.
    #[command(
        after_help = "Exit codes: 0 compared, 2 a report cannot be read. With --gate also 1 a regression, 3 the runs are \
                      too few to tell, or NEW lacks an experiment or a figure of OLD.\n\n\
                      Examples:\n  netsplit compare old new\n  \
                      netsplit compare old new --gate 10% --gate recovery=50% --markdown"
    )]
    Compare(CompareArgs),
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
    /// Print the log of a node, or those of several, merged by time
    #[command(
        after_help = "Examples:\n  netsplit logs validator-0\n  netsplit logs validator full-0 -n 20 --follow"
    )]
    Logs(LogsArgs),
    /// Stop a testnet and remove what it left
    Down(DownArgs),
    /// Print the script with which a shell completes commands and options
    #[command(after_help = "Examples:\n  source <(netsplit completions bash)     # in ~/.bashrc\n  \
                            source <(netsplit completions zsh)      # in ~/.zshrc, after compinit\n  \
                            netsplit completions fish | source      # in ~/.config/fish/config.fish")]
    Completions(CompletionsArgs),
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
    #[command(name = netsplit_backend_local::WATCHDOG_COMMAND, hide = true)]
    Watchdog,
    /// Ends what the nodes have left when the sandbox is gone (started by `__inner`)
    #[command(name = netsplit_backend_local::ORPHAN_KILLER_COMMAND, hide = true)]
    OrphanKiller,
    /// Runs a user's script, and ends all its processes (started by `__outer`)
    #[command(name = netsplit_backend_local::SCRIPT_COMMAND, hide = true)]
    Script {
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Writes a node's files, runs its `init` and supervises its processes (started by `__inner`)
    #[command(name = netsplit_backend_local::LAUNCH_COMMAND, hide = true)]
    Launch {
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Runs a command of `setup` without a network (started by `__outer`)
    #[command(name = netsplit_backend_local::ISOLATED_COMMAND, hide = true)]
    Isolated {
        #[arg(last = true)]
        words: Vec<String>,
    },
    /// Copies the launcher into a pod without a link agent (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::INSTALL_COMMAND, hide = true)]
    InstallShim { folder: PathBuf },
    /// The link agent of a pod (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::agent::COMMAND, hide = true)]
    PodAgent(crate::pod_agent::PodAgentArgs),
    /// Echoes UDP at a pod's address, or asks for the echo of another pod (started by `doctor`)
    #[command(name = netsplit_backend_kubernetes::echo::COMMAND, hide = true)]
    PodEcho {
        address: std::net::IpAddr,
        #[arg(long)]
        ask: bool,
    },
    /// Joins the files of a pod that come in parts (started by Kubernetes)
    #[command(name = netsplit_backend_kubernetes::parts::COMMAND, hide = true)]
    JoinFiles { from: PathBuf, to: PathBuf, prefix: Option<String> },
}

/// Which testnet is meant.
#[derive(Clone, Debug, Args)]
pub struct TestnetArg {
    /// Name of the testnet; not needed when one runs
    #[arg(short = 't', long = "testnet", value_name = "NAME")]
    pub testnet: Option<String>,
}

/// Which testnet is meant, for a command without other positional arguments.
#[derive(Clone, Debug, Args)]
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

impl From<TestnetArg> for NameArg {
    fn from(TestnetArg { testnet }: TestnetArg) -> Self {
        Self { name: None, testnet }
    }
}

#[derive(Debug, Args)]
pub struct JsonArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}
