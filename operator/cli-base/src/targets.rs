//! The places where testnets run. Each command is written once against [`Target`] and [`Handle`], using the
//! types of the control protocol. Both traits are implemented for this machine and for Kubernetes.

use std::{
    path::PathBuf,
    process::ExitCode,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::Result;
use async_trait::async_trait;
use futures::stream::BoxStream;
use jiff::Timestamp;
pub use netsplit_backend::{Check, CheckStatus};
use netsplit_chain_api::Connector;
use netsplit_control::{PROTOCOL, options::Observe, progress::RunEvent};
use netsplit_engine::changes::Difference;
use netsplit_host::Usage;
use netsplit_proto::control::{
    AddFaultRequest, Fault, HealRequest, Link, LoadProgress, Node, NodeState, RestartRequest, RunLoadRequest,
    Testnet as State, TestnetState,
};
use netsplit_spec::{Experiment, Testnet};
use serde::Serialize;

use crate::{
    admission::{Launcher, Purpose, Resolved},
    rules::Rules,
    shutdown::Interrupt,
};

/// A stream of states or events. Dropping the stream stops the activity that it reports on, if only the
/// caller needed that activity.
pub type Updates<T> = BoxStream<'static, Result<T>>;

/// A place that runs testnets: this machine, or a namespace of a cluster.
#[async_trait(?Send)]
pub trait Target {
    /// Returns the place as a phrase that can end a sentence, such as `here`.
    fn place(&self) -> String;

    fn rules(&self) -> Rc<dyn Rules>;

    /// Returns the start of a command line for this target, for use in hints. It includes the options that
    /// select the target, because the same name may refer to a different testnet elsewhere.
    fn command(&self) -> String {
        "netsplit".to_owned()
    }

    /// Returns the default timeout for a testnet's first final block.
    fn default_timeout(&self) -> Duration;

    /// Checks whether testnets can run here. Each failed check says what to do.
    async fn doctor(&self) -> Result<Vec<DoctorEntry>>;

    /// Returns the testnet with this name if it is running, or if it has failed and can still report why.
    async fn get(&self, name: &str) -> Result<Option<Found>>;

    /// Returns all running testnets.
    async fn all(&self) -> Result<Vec<Found>>;

    /// Returns the names of all testnets that [`Self::take_down`] would find, whether they are running or
    /// not.
    async fn names(&self) -> Result<Vec<String>>;

    /// Returns the names of the stopped testnets that can be resumed.
    async fn stopped(&self) -> Result<Vec<String>>;

    /// Returns the spec with which the data of this testnet would resume, if the target keeps any.
    fn kept_spec(&self, _name: &str) -> Option<Testnet> {
        None
    }

    /// The target's part of [`admit`](crate::admission::admit), which commands call instead. Fails if the testnet or
    /// an upgrade of its experiments cannot start here.
    async fn prepare(&self, resolved: Resolved, purpose: Purpose<'_>) -> Result<Box<dyn Launcher>>;

    /// Lets later launches reuse the output of equal setup ceremonies, if the target can.
    fn reuse_ceremonies(&self) -> Result<()> {
        Ok(())
    }

    /// Returns whether a testnet's name can be used again as soon as it has been taken down.
    fn frees_names_at_once(&self) -> bool;

    /// Returns the folder with a node's data, if that is on this machine.
    fn node_folder(&self, _testnet: &str, _node: &str) -> Result<Option<PathBuf>> {
        Ok(None)
    }

    /// Rejects options that cannot work here, before anything is started or removed.
    fn check_observe(&self, observe: Observe) -> Result<()>;

    /// Resumes a stopped testnet. Signals act as in [`Admitted::launch`](crate::admission::Admitted::launch).
    async fn resume(&self, name: &str, interrupt: &Interrupt) -> Result<Launched>;

    /// Cleans up after a testnet that did not start, and returns a hint for the user. Unless a signal
    /// interrupted the start, the hint says where to look for the reason. There is none if nothing was kept.
    async fn give_up(&self, launched: &Launched, is_interrupted: bool) -> Result<Option<String>>;

    /// Stops a testnet, and removes its data unless `keep_data` is set. The testnet does not have to exist.
    async fn take_down(&self, name: &str, keep_data: bool) -> Result<()>;

    /// Returns the nodes that have a log. The list is empty if there is no such testnet.
    async fn logged(&self, testnet: &str) -> Result<Logged>;

    /// Returns a node's log, or only its last `lines`, followed by [`LogEntry::UpToDate`] and then by new
    /// lines as they are written.
    fn log(&self, testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry>;

    /// Returns at most `most` bytes from the end of a node's log.
    async fn end_of_log(&self, testnet: &str, node: &str, most: u64) -> Result<Vec<u8>>;
}

/// An existing testnet.
#[async_trait(?Send)]
pub trait Handle {
    /// Explains why the testnet does not start, as far as the target knows.
    async fn diagnosis(&self) -> String;

    /// Stops the testnet that this command started, and never another one with the same name. Its data is
    /// removed, unless the data existed before or `stop` was called.
    async fn end(&self) -> Result<()>;

    /// Returns the most recently applied spec.
    async fn current_spec(&self) -> Result<Testnet>;

    /// Returns the metrics options that the testnet was started with.
    fn observed(&self) -> Result<Observe> {
        Ok(Observe::default())
    }

    /// Returns a sentence for each address that has moved since the testnet was stopped.
    fn moved_addresses(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn page(&self) -> Result<Page>;

    /// Returns a connector for a node's API, which listens on `port` inside the testnet.
    fn connector(&self, node: &Node, port: u16) -> Connector;

    /// Fails if a program, a script or an image of a run is no longer the one that the nodes in `state` run.
    async fn ensure_same_software(
        &self,
        _state: &State,
        _testnet: &Testnet,
        _experiment: &Experiment,
    ) -> Result<()> {
        Ok(())
    }

    /// Makes the images available that the testnet will need, if the target does not pull them by itself.
    async fn fetch_images(&self, _testnet: &Testnet, _need: Need<'_>) -> Result<()> {
        Ok(())
    }

    /// Applies these differences between a file and the running testnet. If they cannot be applied, changes
    /// nothing and returns an error that names the command to use instead. Returns the testnet if it was restarted.
    async fn change(
        &self,
        file: &str,
        wanted: &Testnet,
        differences: &[Difference],
    ) -> Result<Option<Launched>>;

    /// Applies a spec with different node counts, and returns once its nodes are running. The caller is
    /// responsible for the timeout.
    async fn scale(&self, wanted: &Testnet) -> Result<()>;

    /// Runs an experiment and returns its events, the last of which is the verdict. `begins_with_testnet`
    /// says whether the testnet was started for this run.
    async fn run(
        &self,
        requested: &RequestedExperiment,
        begins_with_testnet: bool,
    ) -> Result<Updates<RunEvent>>;

    /// Asks the run to end early. Returns whether its events will still end with a verdict.
    async fn end_run(&self, _reason: &str) -> Result<bool> {
        Ok(false)
    }

    /// Ends the run without a verdict and heals its faults. Call it if the events were dropped early.
    async fn abort(&self, requested: &RequestedExperiment) -> Result<()>;

    /// Applies a fault, and returns when it is proven.
    async fn add_fault(&self, request: AddFaultRequest) -> Result<Fault>;

    /// Returns the configured and the measured quality of the directed links.
    async fn links(&self) -> Result<Links>;

    /// Heals manual faults, and returns once their links are confirmed to be open.
    async fn heal(&self, request: HealRequest) -> Result<Vec<Fault>>;

    async fn load(&self, request: RunLoadRequest) -> Result<Updates<LoadProgress>>;

    async fn restart(&self, request: RestartRequest) -> Result<()>;

    /// Runs a command for a node, attached to the caller's terminal, and returns its exit code.
    async fn exec(&self, node: &str, command: &[String]) -> Result<ExitCode>;
}

/// What needs images.
#[derive(Clone, Copy, Debug)]
pub enum Need<'a> {
    /// The nodes, their sidecars and the ceremony.
    Testnet,
    /// The upgrades of this experiment.
    Upgrades(&'a Experiment),
}

/// An entry of `netsplit doctor --json`.
#[derive(Debug, Serialize)]
pub struct DoctorEntry {
    #[serde(flatten)]
    pub check: Check,
    /// The name of a bundled chain, if the check is about a program of that chain which is not installed.
    #[serde(skip)]
    pub absent_for: Option<&'static str>,
}

impl From<Check> for DoctorEntry {
    fn from(check: Check) -> Self {
        Self { check, absent_for: None }
    }
}

/// The addresses at which a testnet can be watched. The field names are the keys of `netsplit page --json`,
/// so do not rename them.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
#[allow(missing_debug_implementations, reason = "a connector is a closure")]
pub struct Page {
    pub url: String,
    /// The token that authorizes changes, or `None` if the caller may not read it.
    pub token: Option<String>,
    /// The testnet's id in the page's API.
    pub testnet: String,
    /// The command that makes `url` reachable.
    pub forward: Option<String>,
    /// The path of the file for Prometheus's `file_sd_configs`.
    pub targets_file: Option<String>,
    pub prometheus: Option<String>,
    pub grafana: Option<String>,
    /// The command that starts Grafana at the address in `grafana`.
    pub grafana_command: Option<String>,
    /// A connector that reaches the page's server without running `forward`.
    #[serde(skip)]
    pub connect: Connector,
}

impl Page {
    pub fn new(url: String, token: Option<String>, testnet: String, connect: Connector) -> Self {
        Self {
            url,
            token,
            testnet,
            forward: None,
            targets_file: None,
            prometheus: None,
            grafana: None,
            grafana_command: None,
            connect,
        }
    }
}

/// The directed links of a testnet. If there are very many, only the worst ones are listed.
#[derive(Debug, Default)]
pub struct Links {
    pub total: u64,
    /// The number of links that are not cut, and that have, or recently had, a latency, loss or rate
    /// configured.
    pub measured: u64,
    pub as_asked: u64,
    pub cut: u64,
    pub listed: Vec<Link>,
}

impl Links {
    pub fn all(listed: Vec<Link>) -> Self {
        let measured = || listed.iter().filter(|link| link.measured.is_some() && !link.cut);
        Self {
            total: listed.len() as u64,
            measured: measured().count() as u64,
            as_asked: measured().filter(|link| link.problem.is_empty()).count() as u64,
            cut: listed.iter().filter(|link| link.cut).count() as u64,
            listed,
        }
    }
}

/// A running testnet, with its state at the time it was found.
#[allow(missing_debug_implementations, reason = "a handle has nothing to show")]
pub struct Found {
    pub state: State,
    /// Whether the testnet stops with the `netsplit run` that started it, in which case no other command may
    /// rely on it.
    pub belongs_to_run: bool,
    pub handle: Box<dyn Handle>,
}

impl Found {
    pub fn name(&self) -> &str {
        &self.state.name
    }

    /// Fails if the testnet's supervisor speaks another version of the protocol. It would also judge by other rules.
    pub fn controllable(self) -> Result<Self> {
        let name = self.name();
        if self.state.protocol == PROTOCOL {
            return Ok(self);
        }
        Err(Usage(format!(
            "testnet `{name}` runs under another release of netsplit: `netsplit stop {name}` and `netsplit start {name}` \
             resume it with its data under this one"
        ))
        .into())
    }

    /// Returns whether the testnet has neither failed nor begun to shut down.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state.state(), TestnetState::Failed | TestnetState::Stopping)
    }
}

/// A testnet that this command has started.
#[allow(missing_debug_implementations, reason = "a handle and a stream have nothing to show")]
pub struct Launched {
    /// The name under which the testnet runs.
    pub name: String,
    /// Whether the testnet resumes with existing data.
    pub resumes: bool,
    pub handle: Box<dyn Handle>,
    /// A stream of the testnet's states as they change.
    pub states: Updates<State>,
    pub since: Instant,
}

/// An experiment, and the text it was read from.
#[derive(Debug)]
pub struct RequestedExperiment {
    pub experiment: Experiment,
    pub document: String,
    pub file: String,
}

/// The information that is needed to resolve the node selectors of `netsplit logs`.
#[derive(Debug, Default)]
pub struct Logged {
    pub nodes: Vec<String>,
    /// The testnet's spec, or `None` if it cannot be read. That is not an error, because logs are needed most
    /// when something is broken.
    pub spec: Option<Testnet>,
}

/// An item in the stream of a log.
#[derive(Debug)]
pub enum LogEntry {
    /// One line, without its line feed.
    Line { at: Timestamp, text: String },
    /// A marker which says that all lines written so far have been read.
    UpToDate,
}

/// Returns the testnet with this name, or the only running testnet if `name` is `None`.
pub async fn find(target: &dyn Target, name: Option<&str>) -> Result<Found> {
    let place = target.place();
    if let Some(name) = name {
        if let Some(found) = target.get(name).await? {
            return found.controllable();
        }
        if target.stopped().await?.iter().any(|stopped| stopped == name) {
            let wrong = format!("testnet `{name}` is stopped: `netsplit start {name}` resumes it");
            return Err(Usage(wrong).into());
        }
        let running = names(&target.all().await?);
        return Err(Usage(format!("no testnet `{name}` runs {place}; {running}")).into());
    }
    let mut all = target.all().await?;
    let wrong = match all.len() {
        1 => return all.remove(0).controllable(),
        0 => match target.stopped().await?.as_slice() {
            [] => {
                format!(
                    "no testnet runs {place}: start one with `{} up -f quickstart.yaml --detach`",
                    target.command()
                )
            }
            stopped => format!(
                "no testnet runs {place}: resume a stopped one with `netsplit start NAME`; {}",
                stopped.join(", ")
            ),
        },
        _ => format!("several testnets run {place}: say which with `-t NAME`; {}", names(&all)),
    };
    Err(Usage(wrong).into())
}

/// Returns the error message for a command that would start a testnet a second time.
pub fn runs_already(command: &str, name: &str) -> String {
    format!(
        "testnet `{name}` runs already: `{command} status -t {name}` shows it, `{command} down -t {name}` deletes it with its data"
    )
}

/// Returns whether a local node has exited. A node in a pod, whose `pid` is 0 here, is restarted by Kubernetes.
pub fn stays_down(node: &Node) -> bool {
    node.pid != 0 && node.state() == NodeState::Ended
}

fn names(all: &[Found]) -> String {
    if all.is_empty() {
        return "none runs".to_owned();
    }
    let names: Vec<&str> = all.iter().map(Found::name).collect();
    format!("running: {}", names.join(", "))
}
