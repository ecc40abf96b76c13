//! Starts a testnet's supervisor, in a directory that no other testnet uses.

use std::{
    fs::File,
    io::{ErrorKind, Read as _, Seek as _},
    os::unix::fs::DirBuilderExt as _,
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use netsplit_backend_local::Demand;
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
    Started, Supervised, client,
    directory::{self, Contents},
    down, updates,
};
use crate::{
    cli::TargetKind,
    images::{self, Need, choice, needed},
    preflight,
    problem::Usage,
    targets::{Launched, runs_already},
};

/// How long to wait for the supervisor's socket, which normally appears within milliseconds.
const SOCKET_DEADLINE: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);
/// How long to wait for a command that still uses the directory of a testnet that has stopped.
const LEFT_DEADLINE: Duration = Duration::from_secs(30);

/// The names of the commands that can own a testnet, as they are written to its directory.
pub const RUN: &str = "run";
const UP: &str = "up";

/// Prepares a testnet for one run, under another name if its own is in use. If `own` is set, the testnet
/// stops when the stream of its states is dropped.
pub async fn for_run(testnet: &Testnet, own: bool) -> Result<Start> {
    let since = Instant::now();
    check(testnet).await?;
    check_new(testnet)?;
    let pins = images::prepare(testnet, Need::Testnet, None).await?;
    let lock = lock::lock_directory(&paths::make_root()?).await?;
    let (dir, why) = directory::for_run(&testnet.name)?;
    if let Some(why) = why {
        eprintln!("{why}: this run starts its own testnet `{}`", dir.name);
    }
    down::remove(&dir)?;
    Ok(Start {
        dir,
        testnet: testnet.clone(),
        since,
        lock,
        resumes: false,
        owner: own.then_some(RUN),
        observe: Observe::default(),
        pins,
    })
}

/// Prepares a testnet for `netsplit up`. A stopped testnet resumes with its data, unless `fresh` is set.
pub async fn up(wanted: &Testnet, own: bool, fresh: bool, observe: Observe) -> Result<Start> {
    let since = Instant::now();
    loop {
        let expected = stopped_spec(&wanted.name).filter(|_| !fresh);
        let testnet = match &expected {
            Some(kept) => resumed(wanted, kept)?,
            None => choice::for_new(wanted.clone(), TargetKind::Machine)?,
        };
        check(&testnet).await?;
        let dir = TestnetDir::of(&testnet.name)?;
        let pins = match expected {
            Some(_) => images::prepare_resume(&dir, &testnet).await?,
            None => images::prepare(&testnet, Need::Testnet, None).await?,
        };
        let (lock, contents) = unused_directory(&dir).await?;
        observe.check_ports(node_names(&testnet).len())?;
        let kept = (contents == Contents::Kept && !fresh).then(|| kept_spec(&dir)).transpose()?;
        if kept != expected {
            // Another command has changed the directory before this one got the lock.
            continue;
        }
        if let Some(kept) = &kept {
            ensure_same_chain(&dir, kept, wanted)?;
            check_edit(kept, wanted)?;
        } else {
            check_new(&testnet)?;
            down::remove(&dir)?;
        }
        let owner = own.then_some(UP);
        return Ok(Start { dir, testnet, since, lock, resumes: kept.is_some(), owner, observe, pins });
    }
}

/// Returns the spec with which an existing testnet resumes for a file.
pub fn resumed(wanted: &Testnet, existing: &Testnet) -> Result<Testnet, Usage> {
    let testnet = wanted.clone().inheriting(existing);
    Ok(Testnet { in_images: choice::for_existing(&testnet, existing)?, ..testnet })
}

/// Returns the spec from which a testnet would resume. It takes no lock, because that would block the commands of
/// all testnets while an image is pulled. Errors are reported later, under the lock.
fn stopped_spec(name: &str) -> Option<Testnet> {
    kept_spec(&TestnetDir::of(name).ok().filter(directory::has_kept_data)?).ok()
}

/// Prepares a stopped testnet to resume as it was.
pub async fn resume(name: &str) -> Result<Start> {
    let since = Instant::now();
    let dir = TestnetDir::of(name)?;
    loop {
        let (lock, kept) = lock_stopped(&dir).await?;
        // Other commands must not wait while an image is pulled.
        drop(lock);
        let testnet = Testnet { in_images: choice::for_unchanged(&kept)?, ..kept.clone() };
        check(&testnet).await?;
        let pins = images::prepare_resume(&dir, &testnet).await?;
        let (lock, latest) = lock_stopped(&dir).await?;
        if latest == kept {
            let observe = Observe::read(&dir)?;
            netsplit_supervisor::check_prometheus(observe)?;
            observe.check_ports(node_names(&testnet).len())?;
            return Ok(Start { dir, testnet, since, lock, resumes: true, owner: None, observe, pins });
        }
    }
}

/// Locks the directory of a stopped testnet, and reads its spec.
async fn lock_stopped(dir: &TestnetDir) -> Result<(DirectoryLock, Testnet)> {
    let (lock, contents) = unused_directory(dir).await?;
    if contents != Contents::Kept {
        let why = format!("there is no stopped testnet `{}`: `netsplit up` creates a testnet", dir.name);
        return Err(Usage(why).into());
    }
    Ok((lock, kept_spec(dir)?))
}

/// Waits until nothing runs in a directory; returns its lock and its contents.
async fn unused_directory(dir: &TestnetDir) -> Result<(DirectoryLock, Contents)> {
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
        if super::found(dir.clone()).await.is_some_and(|found| found.is_alive()) {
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
        eprintln!("changed since testnet `{}` was stopped: {}", dir.name, changes::list(&differences));
    }
    Ok(())
}

/// A testnet that is ready to start. No other command uses its directory, and none of its processes is
/// running yet.
pub struct Start {
    dir: TestnetDir,
    testnet: Testnet,
    since: Instant,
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
    /// Prints a warning if the testnet names images that it will not use.
    #[must_use]
    pub fn with_warning(self) -> Self {
        choice::warn(&self.testnet, TargetKind::Machine);
        self
    }

    /// Starts the supervisor. Do not cancel this future, because that could leave a supervisor without an
    /// owner.
    pub async fn begin(self, cache: Option<&CeremonyCache>) -> Result<Launched> {
        let dir = self.dir;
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
        let mut supervisor = spawn(&dir, cache)?;
        let mut client = connect(&dir, &mut supervisor).await?;
        drop(self.lock);
        // Dropping this stream stops a testnet that the command owns.
        let own = self.owner.is_some();
        let states = updates(client.watch_testnet(WatchTestnetRequest { own }).await)?;
        let name = dir.name.clone();
        let pid = supervisor.id().context("the testnet's supervisor has ended")?;
        let started = Some(Started { pid, _ephemeral_mark: ephemeral_mark });
        let handle = Box::new(Supervised { dir, client, started });
        Ok(Launched { name, handle, states, since: self.since, resumes: self.resumes })
    }
}

/// Runs all checks that are possible before anything is started or removed.
pub async fn check(testnet: &Testnet) -> Result<()> {
    let demand = Demand {
        nodes: node_names(testnet).len(),
        family: testnet.ip_family.map_or_default(family),
        links: testnet.links.is_some(),
        listeners: testnet.interpose.is_on(),
    };
    // The kernel's features are tested in another process, which has to start before this thread blocks.
    let (of_kernel, of_testnet) =
        futures::future::join(netsplit_backend_local::preflight(demand), async { preflight::check(testnet) })
            .await;
    of_testnet?;
    Ok(of_kernel?)
}

/// Runs the additional checks for a testnet that does not resume from stored data.
pub fn check_new(testnet: &Testnet) -> Result<(), Usage> {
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
