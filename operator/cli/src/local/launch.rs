//! Starts a testnet's supervisor, in a directory that no other testnet uses.

use std::{
    fs::File,
    io::{ErrorKind, Read as _, Seek as _},
    os::unix::fs::DirBuilderExt as _,
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use netsplit_backend_local::Demand;
use netsplit_cli_base::rules::Rules as _;
use netsplit_control::options::Observe;
use netsplit_engine::{
    changes::{self, Takes},
    family,
};
use netsplit_host::{
    lock::{self, DirectoryLock},
    paths::{self, TestnetDir},
};
use netsplit_proto::control::WatchTestnetRequest;
use netsplit_spec::{Testnet, node_names};
use netsplit_supervisor::{CeremonyCache, images::Pins};
use tokio::process::{Child, Command};

use super::{
    Local, Started, Supervised, client,
    directory::{self, Contents},
    down,
    images::needed,
    preflight, updates,
};
use crate::{
    admission::{Launcher, Purpose, Resolved, Up},
    problem::Usage,
    shutdown::Interrupt,
    targets::{Launched, Need, runs_already},
};

/// How long to wait for the supervisor's socket, which normally appears within milliseconds.
const SOCKET_DEADLINE: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);
/// How long to wait for a command that still uses the directory of a testnet that has stopped.
const LEFT_DEADLINE: Duration = Duration::from_secs(30);

/// The names of the commands that can own a testnet, as they are written to its directory.
pub const RUN: &str = "run";
const UP: &str = "up";

/// A testnet that can start on this machine. Its checks take no lock, because that would block the commands of all
/// testnets while an image is pulled.
pub struct Prepared {
    local: Local,
    resolved: Resolved,
    /// The options of `netsplit up`, or `None` for a run.
    up: Option<Up>,
    pins: Option<Pins>,
}

#[async_trait(?Send)]
impl Launcher for Prepared {
    async fn launch(self: Box<Self>, own: bool, interrupt: &Interrupt) -> Result<Launched> {
        interrupt.unless_signalled(Box::pin(self.reserve(own))).await??.begin().await
    }
}

impl Prepared {
    pub async fn new(local: &Local, resolved: Resolved, purpose: Purpose<'_>) -> Result<Self> {
        let testnet = &resolved.testnet;
        check(local, testnet).await?;
        let up = match purpose {
            Purpose::Run(_) => None,
            Purpose::Up(up) => Some(up),
        };
        up.map_or(Ok(()), |up| check_ports(up.observe, testnet))?;
        let pins = if resolved.kept.is_some() {
            local.images.prepare_resume(&TestnetDir::of(&testnet.name)?, testnet).await?
        } else {
            check_new(testnet)?;
            local.images.prepare(testnet, Need::Testnet, None).await?
        };
        for experiment in purpose.experiments() {
            local.images.prepare(testnet, Need::Upgrades(experiment), None).await?;
        }
        Ok(Self { local: local.clone(), resolved, up, pins })
    }

    /// Takes a directory for the testnet. If `own` is set, the testnet stops when the stream of its states is dropped.
    pub async fn reserve(self, own: bool) -> Result<Start> {
        match self.up {
            None => self.for_run(own).await,
            Some(up) => self.for_up(own, up).await,
        }
    }

    /// Uses another name if the testnet's own is in use.
    async fn for_run(self, own: bool) -> Result<Start> {
        let lock = lock::lock_directory(&paths::make_root()?).await?;
        let (dir, why) = directory::for_run(&self.resolved.testnet.name)?;
        if let Some(why) = why {
            eprintln!("{why}: this run starts its own testnet `{}`", dir.name);
        }
        down::remove(&dir)?;
        Ok(self.start(dir, lock, own.then_some(RUN), Observe::default()))
    }

    async fn for_up(mut self, own: bool, Up { fresh, observe }: Up) -> Result<Start> {
        let dir = TestnetDir::of(&self.resolved.testnet.name)?;
        loop {
            let (lock, contents) = unused_directory(&self.local, &dir).await?;
            check_ports(observe, &self.resolved.testnet)?;
            let kept = (contents == Contents::Kept && !fresh).then(|| kept_spec(&dir)).transpose()?;
            if kept != self.resolved.kept {
                // Another command has changed the directory before this one got the lock.
                drop(lock);
                let resolved = Resolved::new(&*self.local.rules, self.resolved.document, kept)?;
                self = Self::new(&self.local, resolved, Purpose::Up(Up { fresh, observe })).await?;
                continue;
            }
            if let Some(kept) = &kept {
                ensure_same_chain(&dir, kept, &self.resolved.document)?;
                check_edit(kept, &self.resolved.document)?;
            } else {
                down::remove(&dir)?;
            }
            return Ok(self.start(dir, lock, own.then_some(UP), observe));
        }
    }

    fn start(
        self,
        dir: TestnetDir,
        lock: DirectoryLock,
        owner: Option<&'static str>,
        observe: Observe,
    ) -> Start {
        let Self { local, resolved: Resolved { testnet, kept, .. }, pins, .. } = self;
        Start { local, dir, testnet, lock, resumes: kept.is_some(), owner, observe, pins }
    }
}

/// Prepares a stopped testnet to resume as it was.
pub async fn resume(local: &Local, name: &str) -> Result<Start> {
    let dir = TestnetDir::of(name)?;
    loop {
        let (lock, kept) = lock_stopped(local, &dir).await?;
        drop(lock);
        let observe = Observe::read(&dir)?;
        netsplit_supervisor::check_prometheus(observe)?;
        let testnet = local.rules.resolve_unchanged(kept.clone())?;
        let resolved = Resolved { document: kept.clone(), kept: Some(kept), testnet };
        let prepared = Prepared::new(local, resolved, Purpose::Up(Up { fresh: false, observe })).await?;
        let (lock, latest) = lock_stopped(local, &dir).await?;
        if Some(latest) == prepared.resolved.kept && Observe::read(&dir)? == observe {
            check_ports(observe, &prepared.resolved.testnet)?;
            return Ok(prepared.start(dir, lock, None, observe));
        }
    }
}

/// Locks the directory of a stopped testnet, and reads its spec.
async fn lock_stopped(local: &Local, dir: &TestnetDir) -> Result<(DirectoryLock, Testnet)> {
    let (lock, contents) = unused_directory(local, dir).await?;
    if contents != Contents::Kept {
        let why = format!("there is no stopped testnet `{}`: `netsplit up` creates a testnet", dir.name);
        return Err(Usage(why).into());
    }
    Ok((lock, kept_spec(dir)?))
}

/// Waits until nothing runs in a directory; returns its lock and its contents.
async fn unused_directory(local: &Local, dir: &TestnetDir) -> Result<(DirectoryLock, Contents)> {
    let deadline = Instant::now() + LEFT_DEADLINE;
    loop {
        let lock = lock::lock_directory(&paths::make_root()?).await?;
        match directory::contents(dir)? {
            Contents::Foreign(what) => return Err(Usage(what).into()),
            Contents::Unrelated => return Err(Usage(dir.unrelated_text()).into()),
            Contents::Taken => {}
            contents => return Ok((lock, contents)),
        }
        drop(lock);
        if local.found(dir.clone()).await.is_some_and(|found| found.is_alive()) {
            bail!(runs_already("netsplit", &dir.name));
        }
        if Instant::now() >= deadline {
            bail!(
                "testnet `{}` has stopped, but the command that started it is still running: stop that \
                 command",
                dir.name
            );
        }
        // A failed testnet lingers so that its error can be read. Stop it instead of waiting.
        down::end(dir).await?;
        tokio::time::sleep(POLL).await;
    }
}

/// Reads the spec that is stored in a testnet's directory.
pub fn kept_spec(dir: &TestnetDir) -> Result<Testnet> {
    let file = dir.spec_file();
    let read = std::fs::read(&file).map_err(|error| paths::not_ours(&file, error))?;
    Testnet::from_stored(&read).with_context(|| {
        format!(
            "{} is malformed: `netsplit up --fresh` deletes the testnet's data and starts a new chain",
            file.display()
        )
    })
}

/// Checks that the stopped chain can resume with the `wanted` spec, and prints the differences if it can.
fn ensure_same_chain(dir: &TestnetDir, kept: &Testnet, wanted: &Testnet) -> Result<()> {
    let differences = crate::chains::differences(kept, wanted)?;
    let others: Vec<_> = differences.iter().filter(|one| one.takes == Takes::Genesis).collect();
    if !others.is_empty() {
        return Err(Usage(format!(
            "testnet `{0}` is stopped, and its kept chain differs from the file's: {1}. `netsplit start {0}` resumes it; \
             `netsplit up --fresh` deletes it and starts a new one",
            dir.name,
            changes::list(others)
        ))
        .into());
    }
    if !differences.is_empty() {
        eprintln!("changed since testnet `{}` last started: {}", dir.name, changes::list(&differences));
    }
    Ok(())
}

/// A testnet that is ready to start. No other command uses its directory, and none of its processes is
/// running yet.
pub struct Start {
    local: Local,
    dir: TestnetDir,
    testnet: Testnet,
    /// The lock on the state directory, which is kept until the supervisor has acquired its own lock.
    lock: DirectoryLock,
    /// Whether the nodes resume with existing data.
    resumes: bool,
    /// The command that owns the testnet, or `None` if the testnet outlives the command.
    owner: Option<&'static str>,
    observe: Observe,
    /// The testnet's images, if it runs in them.
    pins: Option<Pins>,
}

impl Start {
    /// Starts the supervisor. Do not cancel this future, because that could leave a supervisor without an
    /// owner.
    pub async fn begin(self) -> Result<Launched> {
        let (dir, since) = (self.dir, Instant::now());
        self.local.rules.warn(&self.testnet);
        std::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&dir.root)
            .map_err(|error| paths::not_ours(&dir.root, error))?;
        // Data that existed before this command is always kept afterwards.
        let ephemeral_mark = self.owner.filter(|_| !self.resumes);
        let ephemeral_mark =
            ephemeral_mark.map(|command| lock::mark(&dir.ephemeral_file(), command)).transpose()?;
        let testnet = self.testnet.or_rules(Some(Testnet::NEWEST_RULES));
        let spec = serde_json::to_vec_pretty(&testnet).context("cannot write the testnet as JSON")?;
        std::fs::write(dir.spec_file(), spec)
            .with_context(|| format!("cannot write {}", dir.spec_file().display()))?;
        self.observe.write(&dir)?;
        self.pins.iter().try_for_each(|pins| pins.store(&dir).and_then(|()| needed::register(pins)))?;
        for socket in [dir.control_socket(), dir.exec_socket()] {
            match std::fs::remove_file(&socket) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(error).with_context(|| format!("cannot remove {}", socket.display()));
                }
                _ => {}
            }
        }
        let mut supervisor = spawn(&dir, self.local.ceremonies.get())?;
        let mut client = connect(&dir, &mut supervisor).await?;
        drop(self.lock);
        // Dropping this stream stops a testnet that the command owns.
        let own = self.owner.is_some();
        let states = updates(client.watch_testnet(WatchTestnetRequest { own }).await)?;
        let name = dir.name.clone();
        let pid = supervisor.id().context("the testnet's supervisor has ended")?;
        let started = Some(Started { pid, _ephemeral_mark: ephemeral_mark });
        let handle = Box::new(Supervised { local: self.local, dir, client, started });
        Ok(Launched { name, handle, states, since, resumes: self.resumes })
    }
}

/// Runs all checks that are possible before anything is started or removed.
pub async fn check(local: &Local, testnet: &Testnet) -> Result<()> {
    let demand = Demand {
        nodes: node_names(testnet).len(),
        family: testnet.ip_family.map_or_default(family),
        links: testnet.links.is_some(),
        listeners: testnet.interpose.is_on(),
    };
    // The kernel's features are tested in another process, which has to start before this thread blocks.
    let (of_kernel, of_testnet) = futures::future::join(netsplit_backend_local::preflight(demand), async {
        preflight::check(&local.rules, testnet)
    })
    .await;
    of_testnet?;
    Ok(of_kernel?)
}

/// Fails if a port of `--metrics-port` is in use, unless by the running testnet that this one replaces.
fn check_ports(observe: Observe, testnet: &Testnet) -> Result<()> {
    let dir = TestnetDir::of(&testnet.name)?;
    let freed = if observe.metrics_port.is_none() || lock::is_free(&dir.lock_file())? {
        0..0
    } else {
        Observe::read(&dir)?.ports(node_names(&kept_spec(&dir)?).len())
    };
    Ok(observe.check_ports(node_names(testnet).len(), &freed)?)
}

/// Runs the additional checks for a testnet that does not resume from stored data.
fn check_new(testnet: &Testnet) -> Result<(), Usage> {
    crate::chains::validate(testnet)
        .map_err(|mistake| Usage(format!("testnet `{}` cannot start: {mistake}", testnet.name)))
}

/// Checks an edited testnet like a new one if its topology or the nodes in it have changed, because its Chain
/// may ignore the topology.
pub fn check_edit(before: &Testnet, wanted: &Testnet) -> Result<(), Usage> {
    if changes::affects_topology(before, wanted) { check_new(wanted) } else { Ok(()) }
}

/// Spawns the supervisor with tokio, which reaps the child when it exits. A search starts thousands of
/// supervisors, which would otherwise remain as zombies.
fn spawn(dir: &TestnetDir, cache: Option<&CeremonyCache>) -> Result<Child> {
    let exe = std::env::current_exe().context("cannot find netsplit's own executable")?;
    let log = File::create(dir.log_file())
        .with_context(|| format!("cannot create {}", dir.log_file().display()))?;
    let errors = log.try_clone().context("cannot share the supervisor's log")?;
    let input =
        cache.map(CeremonyCache::to_stdin).transpose().context("cannot share the cache of `setup`")?;
    Command::new(exe)
        .arg(crate::processes::SUPERVISOR_COMMAND)
        .arg(&dir.root)
        .stdin(input.unwrap_or_else(Stdio::null))
        .stdout(log)
        .stderr(errors)
        // Keep the supervisor out of the terminal's foreground process group. Ctrl-C then reaches only the
        // command line, which requests a graceful shutdown.
        .process_group(0)
        .spawn()
        .context("cannot start the testnet's supervisor")
}

async fn connect(dir: &TestnetDir, supervisor: &mut Child) -> Result<client::Client> {
    let deadline = Instant::now() + SOCKET_DEADLINE;
    loop {
        if let Ok(client) = client::connect(&dir.control_socket()).await {
            return Ok(client);
        }
        if let Some(status) = supervisor.try_wait().context("cannot read the state of the supervisor")? {
            bail!("the testnet's supervisor ended at once ({status}):\n{}", log_tail(dir));
        }
        if Instant::now() >= deadline {
            bail!("the testnet's supervisor does not answer:\n{}", log_tail(dir));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the end of the supervisor's log, for use in an error message.
pub fn log_tail(dir: &TestnetDir) -> String {
    const TAIL: u64 = 2_000;
    let read = || -> std::io::Result<String> {
        let mut file = File::open(dir.log_file())?;
        let start = file.metadata()?.len().saturating_sub(TAIL);
        file.seek(std::io::SeekFrom::Start(start))?;
        let mut text = Vec::new();
        file.read_to_end(&mut text)?;
        Ok(String::from_utf8_lossy(&text).trim().to_owned())
    };
    read().unwrap_or_else(|error| format!("(its log {} cannot be read: {error})", dir.log_file().display()))
}
