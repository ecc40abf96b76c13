//! Where testnets run. Each command is written once, against [`Target`] and [`Handle`], with the types of the
//! control protocol. This machine and Kubernetes implement the two.

mod cluster;
mod local;

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Result;
use async_trait::async_trait;
use futures::stream::BoxStream;
use jiff::Timestamp;
use netsplit_backend_local::Check;
use netsplit_chain_api::Connector;
use netsplit_engine::changes::Difference;
use netsplit_proto::control::{
    AddFaultRequest, ExperimentEvent, Fault, HealRequest, Link, LoadProgress, Node, RestartRequest,
    RunLoadRequest, Testnet as State,
};
use netsplit_spec::{Experiment, Testnet};
use netsplit_supervisor::options::Observe;
use serde::Serialize;

use crate::{problem::Usage, shutdown::Interrupt};

pub use self::{cluster::Kubernetes, local::Local};

/// States or events as they happen. Dropping the stream ends what it reports, if only the caller needs that.
pub type Updates<T> = BoxStream<'static, Result<T>>;

/// A place that runs testnets: this machine, or a namespace of a cluster.
#[async_trait(?Send)]
pub trait Target {
    /// The place as the end of a sentence, such as `here`.
    fn place(&self) -> String;

    /// Which of the two it is.
    fn kind(&self) -> crate::cli::Place;

    /// How a command about this place begins, for advice: the same name may be another testnet elsewhere.
    fn command(&self) -> String {
        "netsplit".to_owned()
    }

    /// Longest wait for a testnet's first final block, unless said otherwise.
    fn patience(&self) -> Duration;

    /// Whether testnets can run here, and what to do if not.
    async fn doctor(&self) -> Result<Vec<Check>>;

    /// The testnet of that name, if it runs; also one that has failed and can still report why.
    async fn get(&self, name: &str) -> Result<Option<Found>>;

    /// All testnets that run.
    async fn all(&self) -> Result<Vec<Found>>;

    /// The names of all that [`Self::take_down`] would find, running or not.
    async fn names(&self) -> Result<Vec<String>>;

    /// The names of those that were stopped, and can go on.
    async fn stopped(&self) -> Result<Vec<String>>;

    /// Refuses what [`Self::launch`] would refuse of this testnet, and starts nothing.
    async fn check(&self, testnet: &Testnet) -> Result<()>;

    /// Starts a testnet for one run; under another name, which is printed, if its own is in use. With `own`
    /// it ends when the returned states are dropped, if the target supports that.
    ///
    /// A signal fails it with [`Interrupted`](crate::shutdown::Interrupted) only while nothing is started. A
    /// later one is left to the caller, who gets the testnet and can end it. The same holds for
    /// [`Self::up`] and [`Self::resume`].
    async fn launch(&self, testnet: &Testnet, own: bool, interrupt: &Interrupt) -> Result<Launched>;

    /// Starts a testnet for its user. A stopped one resumes with its data, unless `fresh`.
    async fn up(
        &self,
        testnet: &Testnet,
        own: bool,
        fresh: bool,
        observe: Observe,
        interrupt: &Interrupt,
    ) -> Result<Launched>;

    /// Refuses options that cannot work here, before anything is started or removed.
    fn check_observe(&self, observe: Observe) -> Result<()>;

    /// Resumes a stopped testnet.
    async fn resume(&self, name: &str, interrupt: &Interrupt) -> Result<Launched>;

    /// Cleans up after a testnet that did not start; returns where to look for the reason, unless that is a
    /// user's signal.
    async fn give_up(&self, launched: &Launched, is_interrupted: bool) -> Result<String>;

    /// Stops a testnet, and removes its data unless `keep_data`. It may not exist.
    async fn take_down(&self, name: &str, keep_data: bool) -> Result<()>;

    /// The nodes that have a log; none if there is no such testnet.
    async fn logged(&self, testnet: &str) -> Result<Logged>;

    /// A node's log, or only its last `lines`; then [`LogEntry::UpToDate`], then what is added.
    fn log(&self, testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry>;

    /// At most `most` bytes of the end of a node's log.
    async fn end_of_log(&self, testnet: &str, node: &str, most: u64) -> Result<Vec<u8>>;
}

/// An existing testnet.
#[async_trait(?Send)]
pub trait Handle {
    /// Why the testnet does not start, as far as the target reports it.
    async fn diagnosis(&self) -> String;

    /// Ends the testnet that this command has started, and no other of the same name. Its data is removed,
    /// unless it was there before or `stop` was called.
    async fn end(&self) -> Result<()>;

    /// The spec that was applied last.
    async fn current_spec(&self) -> Result<Testnet>;

    /// The options that it was started with.
    fn observed(&self) -> Result<Observe> {
        Ok(Observe::default())
    }

    async fn page(&self) -> Result<Page>;

    /// Reaches a node's API, which listens on `port` in the testnet.
    fn connector(&self, node: &Node, port: u16) -> Connector;

    /// Applies these differences of a file. If they cannot be applied, changes nothing and fails with the
    /// command to use.
    async fn change(&self, file: &str, wanted: &Testnet, differences: &[Difference]) -> Result<()>;

    /// Applies a spec with other counts. Returns when its nodes run; the caller sets the deadline.
    async fn scale(&self, wanted: &Testnet) -> Result<()>;

    /// Runs an experiment to its verdict, which is the last event. `begins_with_testnet`: the testnet was started for it.
    async fn run(
        &self,
        requested: &RequestedExperiment,
        begins_with_testnet: bool,
    ) -> Result<Updates<ExperimentEvent>>;

    /// Requests the run's end; returns whether its events will still end with a verdict.
    async fn end_run(&self, _reason: &str) -> Result<bool> {
        Ok(false)
    }

    /// Ends the run without a verdict and heals its faults. Call it if the events were dropped early.
    async fn abort(&self, requested: &RequestedExperiment) -> Result<()>;

    /// Applies a fault, and returns when it is proven.
    async fn add_fault(&self, request: AddFaultRequest) -> Result<Fault>;

    /// The directed links: what is configured and what was measured.
    async fn links(&self) -> Result<Links>;

    /// Ends faults made by hand, and returns when their links are seen open.
    async fn heal(&self, request: HealRequest) -> Result<Vec<Fault>>;

    async fn load(&self, request: RunLoadRequest) -> Result<Updates<LoadProgress>>;

    async fn restart(&self, request: RestartRequest) -> Result<()>;

    /// Runs a command on the caller's own terminal; gives its exit code.
    async fn exec(&self, node: &str, command: &[String]) -> Result<ExitCode>;
}

/// Where a testnet can be watched. The keys are those of `netsplit page --json`: add, never rename.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Page {
    pub url: String,
    /// Allows changes; `None` if the caller may not read it.
    pub token: Option<String>,
    /// The testnet's id in the page's API.
    pub testnet: String,
    /// The command that makes `url` reachable.
    pub forward: Option<String>,
    /// For `file_sd_configs`.
    pub targets_file: Option<String>,
    pub prometheus: Option<String>,
    pub grafana: Option<String>,
    /// Starts that Grafana.
    pub grafana_command: Option<String>,
    /// Reaches the page's server without `forward`.
    #[serde(skip)]
    pub connect: Connector,
}

impl Page {
    fn new(url: String, token: Option<String>, testnet: String, connect: Connector) -> Self {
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

/// The directed links of a testnet: all of them, or the worst of very many.
#[derive(Debug, Default)]
pub struct Links {
    pub total: u64,
    /// Links that are not cut and have latency, loss or a rate configured, or had shortly before.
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

/// A testnet that runs, as it was found.
pub struct Found {
    pub state: State,
    /// It ends with the `run` that has started it, so no other command may rely on it.
    pub belongs_to_run: bool,
    pub handle: Box<dyn Handle>,
}

impl Found {
    pub fn name(&self) -> &str {
        &self.state.name
    }

    /// Neither failed nor on its way down.
    pub fn is_alive(&self) -> bool {
        !matches!(self.state.state.as_str(), "failed" | "stopping")
    }
}

/// A testnet that this command has started.
pub struct Launched {
    /// The name under which it runs.
    pub name: String,
    /// It resumes with kept data.
    pub resumes: bool,
    pub handle: Box<dyn Handle>,
    /// States as they change.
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

/// What selectors of logs are resolved by.
#[derive(Debug, Default)]
pub struct Logged {
    pub nodes: Vec<String>,
    /// `None` if it cannot be read. Logs are needed most when something is broken, so that is no error.
    pub spec: Option<Testnet>,
}

/// What reading a log gives.
#[derive(Debug)]
pub enum LogEntry {
    /// Without its line feed.
    Line { at: Timestamp, text: String },
    /// All that was written so far is read.
    UpToDate,
}

/// The testnet that is meant: the named one, else the only one that runs.
pub async fn find(target: &dyn Target, name: Option<&str>) -> Result<Found> {
    let place = target.place();
    if let Some(name) = name {
        if let Some(found) = target.get(name).await? {
            return Ok(found);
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
        1 => return Ok(all.remove(0)),
        0 => match target.stopped().await?.as_slice() {
            [] => {
                format!("no testnet runs {place}: start one with `netsplit up -f quickstart.yaml --detach`")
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

/// The error of a command that would start a testnet a second time.
pub fn runs_already(command: &str, name: &str) -> String {
    format!(
        "testnet `{name}` runs already: `{command} status -t {name}` shows it, `{command} down -t {name}` deletes it with its data"
    )
}

fn names(all: &[Found]) -> String {
    if all.is_empty() {
        return "none runs".to_owned();
    }
    let names: Vec<&str> = all.iter().map(Found::name).collect();
    format!("running: {}", names.join(", "))
}
