//! The target for this machine. Each testnet has a supervisor, which the command line calls over its control
//! socket.

mod client;
mod directory;
mod down;
mod exec;
pub mod images;
mod launch;
mod logs;
mod page;
mod preflight;
mod rebuilt;
mod rules;

use std::{
    cell::OnceCell,
    fs::File,
    path::PathBuf,
    process::ExitCode,
    rc::Rc,
    sync::LazyLock,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _};
use netsplit_backend_local::LocalConfig;
use netsplit_chain_api::Connector;
use netsplit_cli_base::rules::Rules;
use netsplit_control::{options::Observe, progress::RunEvent};
use netsplit_engine::changes::{self, Difference, Takes};
use netsplit_host::{
    lock,
    paths::{self, TestnetDir},
};
use netsplit_proto::control::{
    AddFaultRequest, ChangeRequest, EndExperimentRequest, Fault, GetLinksRequest, GetTestnetRequest,
    HealRequest, LoadProgress, Node, RestartRequest, RunExperimentRequest, RunLoadRequest, Testnet as State,
    TestnetState,
};
use netsplit_spec::{Experiment, Testnet};
use netsplit_supervisor::CeremonyCache;
use tonic::{Response, Streaming};

pub use self::rules::MachineRules;
use self::{client::Client, directory::has_kept_data, images::Images, launch::Prepared};
use crate::targets::{
    DoctorEntry, Found, Handle, Launched, Links, LogEntry, Logged, Need, Page, RequestedExperiment, Target,
    Updates, stays_down,
};
use crate::{
    admission::{Launcher, Purpose, Resolved, Up},
    problem::{self, Usage},
    shutdown::Interrupt,
    tail,
};

/// How long to wait for the first blocks of a testnet that another command is starting.
const OTHERS_START: Duration = Duration::from_mins(1);
const POLL: Duration = Duration::from_millis(100);

/// The testnets of this user on this machine. Clones share what the command has decided and found.
#[derive(Clone)]
pub struct Local {
    rules: Rc<MachineRules>,
    images: Rc<Images>,
    ceremonies: Rc<OnceCell<CeremonyCache>>,
}

impl Local {
    pub fn new(rules: MachineRules) -> Self {
        Self { rules: Rc::new(rules), images: Rc::default(), ceremonies: Rc::default() }
    }

    async fn found(&self, dir: TestnetDir) -> Option<Found> {
        let (client, state) = client::running(&dir).await?;
        let owner = std::fs::read_to_string(dir.ephemeral_file()).unwrap_or_default();
        let belongs_to_run = owner.trim() == launch::RUN;
        let handle = Box::new(Supervised { local: self.clone(), dir, client, started: None });
        Some(Found { state, belongs_to_run, handle })
    }
}

#[async_trait(?Send)]
impl Target for Local {
    fn rules(&self) -> Rc<dyn Rules> {
        self.rules.clone()
    }

    fn place(&self) -> String {
        "here".to_owned()
    }

    fn default_timeout(&self) -> Duration {
        Duration::from_mins(1)
    }

    async fn doctor(&self) -> Result<Vec<DoctorEntry>> {
        let scratch = std::env::temp_dir().join(format!("netsplit-doctor-{}", std::process::id()));
        let config = LocalConfig::new(scratch.clone())?;
        let machine = netsplit_backend_local::doctor(config.clone()).await;
        let mut checks: Vec<_> = machine.into_iter().map(DoctorEntry::from).collect();
        checks.extend(crate::chains::checks(&config)?);
        match std::fs::remove_dir_all(&scratch) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(checks),
        }
    }

    async fn get(&self, name: &str) -> Result<Option<Found>> {
        // Another release's run may have this name. That must not refuse a new run, which then takes another name.
        let checked = |found: Found| if found.belongs_to_run { Ok(found) } else { found.controllable() };
        self.found(TestnetDir::of(name)?).await.map(checked).transpose()
    }

    async fn all(&self) -> Result<Vec<Found>> {
        let mut all = Vec::new();
        for dir in paths::all()? {
            all.extend(self.found(dir).await);
        }
        Ok(all)
    }

    async fn names(&self) -> Result<Vec<String>> {
        Ok(paths::all()?.into_iter().map(|dir| dir.name).collect())
    }

    async fn stopped(&self) -> Result<Vec<String>> {
        let mut stopped = Vec::new();
        for dir in paths::all()? {
            if directory::contents(&dir)? == directory::Contents::Kept {
                stopped.push(dir.name);
            }
        }
        Ok(stopped)
    }

    fn kept_spec(&self, name: &str) -> Option<Testnet> {
        // The launch reads it again under the directory's lock, and reports any error.
        launch::kept_spec(&TestnetDir::of(name).ok().filter(has_kept_data)?).ok()
    }

    async fn prepare(&self, resolved: Resolved, purpose: Purpose<'_>) -> Result<Box<dyn Launcher>> {
        Ok(Box::new(Prepared::new(self, resolved, purpose).await?))
    }

    fn reuse_ceremonies(&self) -> Result<()> {
        let cache = CeremonyCache::new().context("cannot create the cache of `setup`: pass --fresh-setup")?;
        self.ceremonies.get_or_init(|| cache);
        Ok(())
    }

    fn frees_names_at_once(&self) -> bool {
        true
    }

    fn node_folder(&self, testnet: &str, node: &str) -> Result<Option<PathBuf>> {
        Ok(Some(TestnetDir::of(testnet)?.nodes().join(node)))
    }

    fn check_observe(&self, observe: Observe) -> Result<()> {
        netsplit_supervisor::check_prometheus(observe)
    }

    async fn resume(&self, name: &str, interrupt: &Interrupt) -> Result<Launched> {
        interrupt.unless_signalled(launch::resume(self, name)).await??.begin().await
    }

    async fn give_up(&self, launched: &Launched, _is_interrupted: bool) -> Result<Option<String>> {
        let dir = TestnetDir::of(&launched.name)?;
        down::take_down(&dir, true).await?;
        if !launched.resumes {
            // Keep a testnet that never started only for its logs, and do not let it be resumed.
            down::mark_ephemeral(&dir)?;
        }
        // No node has run if the setup ceremony has failed.
        let has_logs = !logs::logged(&dir)?.nodes.is_empty();
        Ok(has_logs.then(|| format!("logs are kept: `netsplit logs -t {} NODE`", dir.name)))
    }

    async fn take_down(&self, name: &str, keep_data: bool) -> Result<()> {
        down::take_down(&TestnetDir::of(name)?, keep_data).await
    }

    async fn logged(&self, testnet: &str) -> Result<Logged> {
        logs::logged(&TestnetDir::of(testnet)?)
    }

    fn log(&self, testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry> {
        logs::read(testnet, node, lines)
    }

    async fn end_of_log(&self, testnet: &str, node: &str, most: u64) -> Result<Vec<u8>> {
        let dir = TestnetDir::of(testnet)?;
        let read = tail::read(&dir.node_log_before(node), &dir.node_log(node), most);
        read.with_context(|| format!("cannot read {}", dir.node_log(node).display()))
    }
}

/// The random ID by which the supervisor knows this command's run. A testnet has one such run at a time.
static RUN: LazyLock<String> = LazyLock::new(|| format!("{:016x}", rand::random::<u64>()));

/// A testnet whose supervisor answers.
struct Supervised {
    local: Local,
    dir: TestnetDir,
    client: Client,
    /// The details of the launch, if this command started the testnet.
    started: Option<Started>,
}

#[derive(Debug)]
struct Started {
    /// The supervisor's process ID.
    pid: u32,
    /// The marker file of an ephemeral testnet, which stays locked while this command owns the testnet.
    _ephemeral_mark: Option<File>,
}

impl Supervised {
    /// Waits for the first blocks if another command is still starting the testnet. If the start fails, the
    /// next call to the supervisor reports the failure.
    async fn wait_for_start(&self, needs_blocks: bool) -> Result<()> {
        let deadline = Instant::now() + OTHERS_START;
        loop {
            let state = answered(self.client.clone().get_testnet(GetTestnetRequest {}).await)?;
            let is_starting = state.state() == TestnetState::Starting
                || needs_blocks
                    && state.state() == TestnetState::Running
                    && state.nodes.iter().any(|node| node.final_height <= state.resumed_height)
                    && !state.nodes.iter().any(stays_down);
            if !is_starting || Instant::now() >= deadline {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Restarts the testnet with the `wanted` spec and its nodes' data.
    async fn restart_with(&self, wanted: &Testnet) -> Result<Launched> {
        let name = &self.dir.name;
        let state = answered(self.client.clone().get_testnet(GetTestnetRequest {}).await)?;
        anyhow::ensure!(
            state.experiment.is_empty(),
            "experiment `{}` runs on testnet `{name}`: change it afterwards",
            state.experiment
        );
        // A program or an image that cannot be used must not cost the user a running testnet.
        let resolved = Resolved::new(&*self.local.rules, wanted.clone(), Some(self.current_spec().await?))?;
        let purpose = Purpose::Up(Up { fresh: false, observe: self.observed()? });
        let prepared = Prepared::new(&self.local, resolved, purpose).await?;
        eprintln!("restarting testnet `{name}` with its data");
        down::take_down(&self.dir, true).await?;
        prepared.reserve(false).await?.begin().await
    }
}

#[async_trait(?Send)]
impl Handle for Supervised {
    async fn diagnosis(&self) -> String {
        launch::log_tail(&self.dir)
    }

    async fn end(&self) -> Result<()> {
        let started = self.started.as_ref().context("another command has started this testnet")?;
        // The testnet may already have stopped, and another one may be running under its name.
        if lock::holder(&self.dir.lock_file())? != Some(started.pid) {
            return Ok(());
        }
        // The marker file is gone if `stop` was called in the meantime, and was never created if the testnet
        // resumed with existing data.
        let keep_data = !self.dir.ephemeral_file().exists();
        down::take_down(&self.dir, keep_data).await
    }

    async fn current_spec(&self) -> Result<Testnet> {
        let file = self.dir.spec_file();
        let text = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        Testnet::from_stored(&text).with_context(|| format!("{} is malformed", file.display()))
    }

    fn observed(&self) -> Result<Observe> {
        Observe::read(&self.dir)
    }

    fn moved_addresses(&self) -> Result<Vec<String>> {
        netsplit_supervisor::moved_addresses(&self.dir)
    }

    async fn page(&self) -> Result<Page> {
        page::find(&self.dir, self.client.clone()).await
    }

    fn connector(&self, node: &Node, _: u16) -> Connector {
        client::loopback(node.api.clone())
    }

    async fn ensure_same_software(
        &self,
        state: &State,
        testnet: &Testnet,
        experiment: &Experiment,
    ) -> Result<()> {
        rebuilt::ensure_programs_unchanged(experiment, testnet, &state.nodes)?;
        if testnet.in_images {
            self.local.images.ensure_unchanged(state, testnet, experiment).await
        } else {
            rebuilt::ensure_same_lookup(&self.dir.name, testnet)
        }
    }

    async fn fetch_images(&self, testnet: &Testnet, need: Need<'_>) -> Result<()> {
        self.local.images.pin(&self.dir, testnet, need).await
    }

    async fn change(
        &self,
        file: &str,
        wanted: &Testnet,
        differences: &[Difference],
    ) -> Result<Option<Launched>> {
        let name = &self.dir.name;
        launch::check_edit(&self.current_spec().await?, wanted)?;
        let takes = differences.iter().map(|difference| difference.takes).max();
        let remedy = match takes {
            None | Some(Takes::Nothing) => {
                self.wait_for_start(true).await?;
                let testnet = serde_json::to_string(wanted).context("cannot write the testnet as JSON")?;
                return answered(self.client.clone().change(ChangeRequest { testnet }).await).map(|_| None);
            }
            // An ephemeral testnet is not restarted, because the foreground command that owns it would lose
            // it.
            Some(Takes::Restart) if !self.dir.ephemeral_file().exists() => {
                return self.restart_with(wanted).await.map(Some);
            }
            Some(Takes::Restart) => {
                format!("`netsplit stop {name}`, then `netsplit up -f {file} -t {name}`, resumes its chain")
            }
            Some(Takes::Genesis) => {
                format!(
                    "`netsplit up -f {file} -t {name} --fresh` deletes it with its data and starts a new chain"
                )
            }
        };
        let obstacles = differences.iter().filter(|difference| difference.takes != Takes::Nothing);
        let obstacles = changes::list(obstacles);
        let text = format!(
            "testnet `{name}` is running, and these changes in {file} cannot be applied while it \
             runs: {obstacles}. {remedy}"
        );
        Err(Usage(text).into())
    }

    async fn scale(&self, wanted: &Testnet) -> Result<()> {
        launch::check(&self.local, wanted).await?;
        launch::check_edit(&self.current_spec().await?, wanted)?;
        let testnet = serde_json::to_string(wanted).context("cannot write the testnet as JSON")?;
        answered(self.client.clone().scale(ChangeRequest { testnet }).await).map(drop)
    }

    async fn run(
        &self,
        requested: &RequestedExperiment,
        begins_with_testnet: bool,
    ) -> Result<Updates<RunEvent>> {
        // The caller has waited for its own testnet, whose first blocks may have to wait for the experiment.
        self.wait_for_start(!begins_with_testnet).await?;
        let request = RunExperimentRequest {
            document: requested.document.clone(),
            file: requested.file.clone(),
            name: requested.experiment.name.clone(),
            run: RUN.clone(),
            folder: requested.experiment.folder.clone().unwrap_or_default().display().to_string(),
            begins_with_testnet,
        };
        let events = updates(self.client.clone().run_experiment(request).await)?;
        Ok(events
            .map(|event| serde_json::from_str(&event?.json).context("an event of the run is malformed"))
            .boxed())
    }

    async fn end_run(&self, reason: &str) -> Result<bool> {
        let request = EndExperimentRequest { run: RUN.clone(), reason: reason.to_owned() };
        answered(self.client.clone().end_experiment(request).await).map(|_| true)
    }

    async fn abort(&self, _: &RequestedExperiment) -> Result<()> {
        // Dropping the events has made the supervisor heal the run's faults.
        Ok(())
    }

    async fn add_fault(&self, request: AddFaultRequest) -> Result<Fault> {
        answered(self.client.clone().add_fault(request).await)
    }

    async fn links(&self) -> Result<Links> {
        let answer = answered(self.client.clone().get_links(GetLinksRequest {}).await)?;
        Ok(Links::all(answer.links))
    }

    async fn heal(&self, request: HealRequest) -> Result<Vec<Fault>> {
        answered(self.client.clone().heal(request).await).map(|answer| answer.healed)
    }

    async fn load(&self, request: RunLoadRequest) -> Result<Updates<LoadProgress>> {
        updates(self.client.clone().run_load(request).await)
    }

    async fn restart(&self, request: RestartRequest) -> Result<()> {
        answered(self.client.clone().restart(request).await).map(drop)
    }

    async fn exec(&self, node: &str, command: &[String]) -> Result<ExitCode> {
        exec::run(&self.dir, node, command).await
    }
}

fn answered<T>(answer: Result<Response<T>, tonic::Status>) -> Result<T> {
    answer.map(Response::into_inner).map_err(problem::from_status)
}

fn updates<T: Send + 'static>(answer: Result<Response<Streaming<T>>, tonic::Status>) -> Result<Updates<T>> {
    Ok(answered(answer)?.map_err(problem::from_status).boxed())
}
