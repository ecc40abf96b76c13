//! The part of the local backend that runs in the supervisor. It is a client of the sandbox.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use netsplit_backend::{
    Applier, Backend, BackendError, Desired, ExecExit, ExecStdio, LinkRequest, LinksEvidence, LogAsks,
    LogSink, NodeArtifacts, NodePlace, NodeSignal, NodeStatus, NodeStream, Observed, ScriptExit,
    ScriptRequest, ScriptSink, Upgrade,
    interposer::points::Orders,
    rpc::Channel,
    translate::{Names, links_evidence},
};
use netsplit_container::image_root::remove_layers;
use netsplit_host::error_chain;
use netsplit_links::{
    Family,
    frame::{self, Assembly},
    shape::LinkEntry,
};
use netsplit_shim_protocol::{
    interposition::write_orders,
    launch::{GRACE, RECORDS},
};
use parking_lot::Mutex;
use tokio::{
    net::TcpStream,
    sync::{oneshot, watch},
    task::AbortHandle,
    time::timeout,
};

use super::{
    SANDBOX_COMMAND,
    client::{Client, io_error, unexpected},
    config::LocalConfig,
    containers::{Assigned, Containers, LAYERS, SETUP_LAYERS},
    cpu_waits::Meters,
    files::{is_file_name, write_files},
    network::{MAX_NODES, Network},
    settings::{AllSettings, Recipient},
    software::Software,
    uplink::{self, Uplink},
    wire::{Hello, NodeSpec, Opening, Request, Response, Startup},
};

/// How long the sandbox may take to enter its namespaces.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);

/// The links without faults, with node names and with addresses.
type AppliedBase = (Arc<[LinkRequest]>, Arc<[LinkEntry]>);

/// A testnet on this machine.
#[derive(Debug)]
pub struct LocalBackend {
    pub(super) config: LocalConfig,
    pub(super) client: Arc<Client>,
    reader: AbortHandle,
    sandbox_pid: u32,
    rootless: bool,
    network: Network,
    /// The link over which this machine reaches the nodes' addresses, or the reason why there is none.
    uplink: Result<Uplink, String>,
    pub(super) places: Mutex<Names>,
    /// Every node that has ever been placed, in the order of their addresses. A node keeps its address while
    /// others are added and removed.
    placed: Mutex<Vec<String>>,
    /// The base links that the sandbox has, or `None` if they are unknown.
    pub(super) applied_base: tokio::sync::Mutex<Option<AppliedBase>>,
    pub(super) settings: AllSettings,
    software: Software,
    /// The nodes' containers, or `None` if the nodes run the host's programs.
    pub(super) containers: Option<Arc<Assigned>>,
    applier: Applier,
    is_hurried: AtomicBool,
    meters: Meters,
}

impl LocalBackend {
    /// Starts the sandbox and waits until it has its namespaces.
    pub async fn launch(config: LocalConfig) -> Result<Self, BackendError> {
        let logs = config.state_dir.join("logs");
        for directory in [&config.state_dir, &logs, &config.state_dir.join("nodes")] {
            fs::create_dir_all(directory).map_err(io_error(format!("create {}", directory.display())))?;
        }
        remove_layers(&config.state_dir.join(LAYERS).join(SETUP_LAYERS))
            .map_err(io_error("clean up after an earlier start"))?;
        let log = logs.join("netsplit.log");
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(&log)
            .map_err(io_error(format!("open {}", log.display())))?;
        let (ours, theirs) = frame::pair().map_err(io_error("create the control socket"))?;
        let (sandbox_pid, gone) = start_sandbox(&config.exe, theirs, log).await?;
        let channel = Channel::new(ours).map_err(io_error("use the control socket"))?;
        let mut assembly = Assembly::default();
        let hello = timeout(HELLO_TIMEOUT, channel.receive(&mut assembly))
            .await
            .map_err(|_| BackendError::Gone("the sandbox did not answer".to_owned()))?
            .map_err(io_error("read from the sandbox"))?;
        let hello = hello.ok_or_else(|| {
            BackendError::Gone(format!(
                "the sandbox ended at once; see {}",
                logs.join("netsplit.log").display()
            ))
        })?;
        let hello = frame::decode(&hello.bytes).map_err(|error| {
            BackendError::Failed(format!("cannot decode the first message of the sandbox: {error}"))
        })?;
        let rootless = match hello {
            Hello::Ready { rootless } => rootless,
            Hello::Refused(refusal) => return Err(BackendError::Machine(refusal)),
        };
        let (family, block) = (config.family, config.block);
        let opening = frame::encode(&Opening::Testnet { family, ports: config.ports })
            .map_err(io_error("write a message"))?;
        channel.send(&opening, &[]).await.map_err(io_error("write to the sandbox"))?;
        let uplink = join(sandbox_pid, rootless, family, block).await;
        let client = Arc::new(Client::new(channel, gone));
        let reader = tokio::spawn(Arc::clone(&client).read(assembly)).abort_handle();
        Ok(Self {
            containers: config.images.clone().map(|images| Arc::new(Assigned::new(images))),
            config,
            client,
            reader,
            sandbox_pid,
            rootless,
            network: uplink.as_ref().map_or(Network::private(family), |uplink| uplink.network),
            uplink,
            places: Mutex::default(),
            placed: Mutex::default(),
            applied_base: tokio::sync::Mutex::default(),
            settings: AllSettings::default(),
            software: Software::default(),
            applier: Applier::new(),
            is_hurried: AtomicBool::new(false),
            meters: Meters::default(),
        })
    }

    /// Checks whether this machine reaches the nodes' addresses directly. The error says why it does not.
    pub fn answers_host(&self) -> Result<(), &str> {
        self.uplink.as_ref().map(|_| ()).map_err(String::as_str)
    }

    /// Returns the number of the nodes' address block, or `None` if this machine does not reach the nodes.
    pub fn block(&self) -> Option<u8> {
        self.uplink.is_ok().then(|| self.network.number())
    }

    /// Limits [`Backend::stop`] to the default grace period in total. This is meant for a testnet whose data is about
    /// to be deleted.
    pub fn hurry(&self) {
        self.is_hurried.store(true, Ordering::Relaxed);
    }

    /// Checks whether the testnet runs in a user namespace.
    pub fn is_rootless(&self) -> bool {
        self.rootless
    }

    /// Returns the process id of the sandbox. The whole testnet ends when that process does.
    pub fn sandbox_pid(&self) -> u32 {
        self.sandbox_pid
    }

    /// Returns the process id of the link agent, if one is running.
    pub async fn agent_pid(&self) -> Result<Option<u32>, BackendError> {
        match self.client.call(Request::AgentPid, Vec::new()).await?.0 {
            Response::Pid(pid) => Ok(pid),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the path of the log that contains a node's standard output and error, across all restarts.
    pub fn log_path(&self, node: &str) -> PathBuf {
        self.config.state_dir.join("logs").join(format!("{node}.log"))
    }

    /// Waits until the sandbox has exited, and returns a description of its exit.
    pub async fn gone(&self) -> String {
        let mut gone = self.client.gone();
        let reason = gone.wait_for(Option::is_some).await.map(|reason| reason.clone());
        reason.ok().flatten().unwrap_or_else(|| "the thread that watches the sandbox ended".to_owned())
    }

    pub(super) async fn call(&self, request: Request) -> Result<Response, BackendError> {
        Ok(self.client.call(request, Vec::new()).await?.0)
    }

    pub(super) async fn done(&self, request: Request) -> Result<(), BackendError> {
        match self.call(request).await? {
            Response::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    /// Writes a node's files, and returns the description that the sandbox needs to start it.
    fn prepare(&self, artifacts: &NodeArtifacts) -> Result<NodeSpec, BackendError> {
        let name = &artifacts.node;
        let launch = artifacts.launch();
        let command = match artifacts.command.split_first() {
            _ if launch.is_some() => None,
            Some((program, arguments)) => Some([&[self.find_program(program)?], arguments].concat()),
            None => return Err(BackendError::Invalid(format!("{name} has no command"))),
        };
        let directory = self.directory(name)?;
        let environment = artifacts.environment.clone();
        let address = self.places.lock().address(name)?;
        let is_changed = write_files(&directory, artifacts)?;
        let own = command.clone().or_else(|| Some(launch.as_ref()?.command.clone())).unwrap_or_default();
        let program = own.first().cloned().unwrap_or_default();
        let sidecars = launch.iter().flat_map(|launch| &launch.sidecars).map(|sidecar| &sidecar.command);
        let commands = [&own].into_iter().chain(sidecars).cloned().collect();
        let names = launch.iter().flat_map(|launch| &launch.sidecars).map(|sidecar| sidecar.name.clone());
        let images = match (&self.containers, &launch) {
            (Some(containers), Some(launch)) => containers.place(name, launch)?,
            (Some(_), None) => {
                return Err(BackendError::Invalid(format!("{name} needs a launch file to run in an image")));
            }
            (None, _) => BTreeMap::new(),
        };
        let (upgrade, of_processes) =
            self.software.place(artifacts, &directory, &program, commands, names.collect(), images)?;
        let containers = match &self.containers {
            Some(containers) => containers.restore(name, &upgrade, &of_processes)?,
            None => Containers::new(),
        };
        let shutdown_limit = launch.unwrap_or_default().shutdown_limit();
        Ok(NodeSpec {
            name: name.clone(),
            place: self.placed.lock().iter().take_while(|other| *other != name).count(),
            is_changed,
            address,
            directory,
            log: self.log_path(name),
            layers: self.absolute_state_dir()?.join(LAYERS).join(name),
            is_launched: artifacts.is_launched,
            startup: Startup {
                command,
                environment,
                program,
                upgrade,
                containers,
                shutdown_limit,
                interposed: artifacts.interposition,
            },
        })
    }

    fn directory(&self, node: &str) -> Result<PathBuf, BackendError> {
        Ok(self.absolute_state_dir()?.join("nodes").join(node))
    }

    pub(super) fn absolute_state_dir(&self) -> Result<PathBuf, BackendError> {
        let given = &self.config.state_dir;
        // A container has a node's folder only at its canonical path, and commands may name that folder.
        let resolved =
            if self.containers.is_some() { given.canonicalize() } else { std::path::absolute(given) };
        resolved.map_err(io_error(format!("resolve {}", given.display())))
    }

    fn find_program(&self, program: &str) -> Result<String, BackendError> {
        if program.contains('/') {
            return Ok(program.to_owned());
        }
        let found = self.config.program(program);
        found.and_then(|file| file.to_str().map(str::to_owned)).ok_or_else(|| {
            let looked: Vec<_> =
                self.config.program_dirs.iter().map(|dir| dir.display().to_string()).collect();
            BackendError::Invalid(format!("no program {program} in {} or in PATH", looked.join(", ")))
        })
    }
}

/// Joins the testnet's network to the host's. This is optional: without it, the nodes are reached only
/// through the supervisor.
async fn join(sandbox_pid: u32, rootless: bool, family: Family, block: u8) -> Result<Uplink, String> {
    if rootless {
        return Err("only root can join a testnet's network to the host's".to_owned());
    }
    uplink::open(sandbox_pid, family, block).await.map_err(|error| {
        let reason = error_chain(&error);
        tracing::warn!("this machine does not reach the nodes' addresses: {reason}");
        reason
    })
}

impl Drop for LocalBackend {
    /// Closes the control socket, which ends the sandbox and everything in it.
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// Starts the sandbox on a dedicated thread that waits for its exit, because the parent-death signal kills
/// the sandbox when the thread that started it ends.
async fn start_sandbox(
    exe: &Path,
    control: OwnedFd,
    log: fs::File,
) -> Result<(u32, watch::Receiver<Option<String>>), BackendError> {
    let (started, pid) = oneshot::channel();
    let (ended, gone) = watch::channel(None);
    let exe = exe.to_path_buf();
    let parent = move || {
        let spawn = || {
            let output = log.try_clone()?;
            Command::new(&exe)
                .arg(SANDBOX_COMMAND)
                .stdin(Stdio::from(control))
                .stdout(output)
                .stderr(log)
                .spawn()
                .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", exe.display())))
        };
        match spawn() {
            Ok(mut child) => {
                // If the caller is gone, the closed socket ends the child.
                drop(started.send(Ok(child.id())));
                let how = match child.wait() {
                    Ok(status) => format!("the sandbox ended ({status})"),
                    Err(error) => format!("the sandbox cannot be waited for: {error}"),
                };
                ended.send_replace(Some(how));
            }
            Err(error) => drop(started.send(Err(error))),
        }
    };
    std::thread::Builder::new()
        .name("sandbox-parent".to_owned())
        .spawn(parent)
        .map_err(io_error("start a thread"))?;
    let pid =
        pid.await.map_err(|_| BackendError::Gone("the thread that starts the sandbox ended".to_owned()))?;
    Ok((pid.map_err(io_error("start the sandbox"))?, gone))
}

#[async_trait]
impl Backend for LocalBackend {
    fn places(&self, nodes: &[String]) -> Result<Vec<NodePlace>, BackendError> {
        let distinct: BTreeSet<&String> = nodes.iter().collect();
        if distinct.len() != nodes.len() || nodes.is_empty() || nodes.len() > MAX_NODES {
            return Err(BackendError::Invalid(format!(
                "a local testnet has 1 to {MAX_NODES} nodes with different names, not {}",
                nodes.len()
            )));
        }
        if let Some(bad) = nodes.iter().find(|name| !is_file_name(name)) {
            return Err(BackendError::Invalid(format!(
                "{bad:?} cannot be a node's name, because it is not a valid file name"
            )));
        }
        let mut placed = self.placed.lock();
        let new: Vec<String> = nodes.iter().filter(|name| !placed.contains(name)).cloned().collect();
        if placed.len() + new.len() > MAX_NODES {
            return Err(BackendError::Invalid(format!(
                "the testnet has used its {MAX_NODES} addresses: stop it and start it again"
            )));
        }
        placed.extend(new);
        let mut names = self.places.lock();
        *names = Names::new(placed.iter().cloned().zip((0..).map(|place| self.network.node(place))));
        let place = |name: &String| {
            Ok(NodePlace {
                name: name.clone(),
                address: names.address(name)?,
                directory: self.directory(name)?,
            })
        };
        nodes.iter().map(place).collect()
    }

    async fn start(&self, nodes: Vec<NodeArtifacts>) -> Result<(), BackendError> {
        self.places(&nodes.iter().map(|artifacts| artifacts.node.clone()).collect::<Vec<_>>())?;
        let specs = nodes.iter().map(|artifacts| self.prepare(artifacts)).collect::<Result<Vec<_>, _>>()?;
        let recipient = |(artifacts, spec): (&NodeArtifacts, &NodeSpec)| {
            Some((spec.name.clone(), Recipient::of(artifacts, &spec.directory)?))
        };
        self.settings.place(nodes.iter().zip(&specs).filter_map(recipient).collect());
        self.done(Request::Start { network: self.network, uplink: self.uplink.is_ok(), nodes: specs }).await
    }

    async fn nodes(&self) -> Result<Vec<NodeStatus>, BackendError> {
        match self.call(Request::Nodes).await? {
            Response::Nodes(mut nodes) => {
                self.software.describe(&mut nodes).await;
                if let Some(containers) = &self.containers {
                    for status in &mut nodes {
                        containers.describe(status);
                    }
                }
                Ok(nodes)
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn memory(&self, nodes: &[NodeStatus]) -> Option<BTreeMap<String, u64>> {
        let nodes = nodes.to_vec();
        tokio::task::spawn_blocking(move || super::memory::of(&nodes)).await.ok()
    }

    async fn cpu_waits(&self) -> Result<BTreeMap<String, netsplit_backend::CpuWait>, BackendError> {
        self.meters.sample(self.nodes().await?).await
    }

    async fn connect(&self, node: &str, port: u16) -> Result<NodeStream, BackendError> {
        let connect = |source| BackendError::Connect { node: node.to_owned(), port, source };
        // Faults use the same address, so if two nodes were mixed up, the key that answers here reveals it.
        let address = self.places.lock().address(node)?;
        let request = Request::Connect { address, port };
        let (_, fds) = self.client.call(request, Vec::new()).await.map_err(|error| match error {
            BackendError::Io { source, .. } => connect(source),
            other => other,
        })?;
        let fd = fds.into_iter().next();
        let fd =
            fd.ok_or_else(|| BackendError::Failed("the sandbox sent no socket for a connection".to_owned()))?;
        let stream = TcpStream::from_std(std::net::TcpStream::from(fd)).map_err(connect)?;
        stream.set_nodelay(true).map_err(io_error(format!("set up the connection to {node}")))?;
        Ok(Box::new(stream))
    }

    async fn links(&self) -> Result<LinksEvidence, BackendError> {
        match self.call(Request::Links).await? {
            Response::Links(evidence) => Ok(links_evidence(evidence, &self.places.lock())),
            other => Err(unexpected(&other)),
        }
    }

    async fn apply(&self, desired: Desired) -> Result<(), BackendError> {
        self.software.set_suspensions(desired.processes.clone(), desired.lease)?;
        self.applier.apply(self, desired).await
    }

    async fn renew(&self) -> Result<(), BackendError> {
        let settings = self.settings.renew().and(self.software.renew());
        self.done(Request::Renew).await?;
        settings
    }

    async fn observe(&self) -> Observed {
        let (cuts, nodes) = tokio::join!(self.cuts(), self.nodes());
        Observed { cuts, nodes, settings: Ok(self.settings.seen()) }
    }

    async fn observe_cuts(&self) -> Observed {
        Observed { cuts: self.cuts().await, nodes: Ok(Vec::new()), settings: Ok(self.settings.seen()) }
    }

    async fn exec(&self, node: &str, argv: Vec<String>, stdio: ExecStdio) -> Result<ExecExit, BackendError> {
        let request = Request::Exec { node: node.to_owned(), argv, tty: stdio.tty };
        match self.client.call(request, vec![stdio.stdin, stdio.stdout, stdio.stderr]).await?.0 {
            Response::Exited(exit) => Ok(exit),
            other => Err(unexpected(&other)),
        }
    }

    async fn follow_log(&self, node: &str, asks: LogAsks, sink: &dyn LogSink) -> Result<(), BackendError> {
        super::follow::follow(&self.log_path(node), asks, sink).await
    }

    async fn run_script(
        &self,
        script: &ScriptRequest,
        sink: &dyn ScriptSink,
    ) -> Result<ScriptExit, BackendError> {
        super::script::run(self, script, sink).await
    }

    async fn run_script_in(
        &self,
        node: &str,
        script: &netsplit_backend::Script,
        within: Duration,
        output: &netsplit_backend::ScriptTail,
    ) -> Result<ScriptExit, BackendError> {
        super::script::run_inside(self, node, script, within, output).await
    }

    async fn signal(&self, node: &str, signal: NodeSignal) -> Result<(), BackendError> {
        self.done(Request::Signal { node: node.to_owned(), signal }).await
    }

    async fn restart(&self, node: &str) -> Result<(), BackendError> {
        self.done(Request::Restart { node: node.to_owned() }).await
    }

    async fn upgrade(&self, nodes: &[String], to: &Upgrade) -> Result<(), BackendError> {
        let whole_nodes = self.upgrade_containers(nodes, to).await?;
        nodes.iter().try_for_each(|node| self.software.record(node, to))?;
        // The launcher reads the upgrade of a single process from that record.
        if to.process.is_some() {
            return Ok(());
        }
        self.done(Request::Upgrade { nodes: whole_nodes, to: to.clone() }).await
    }

    fn upgraded_nodes(&self) -> BTreeSet<String> {
        self.software.upgraded_nodes()
    }

    async fn offer_join(&self, node: &str, additions: Vec<u8>) -> Result<(), BackendError> {
        self.software.offer_join(node, &additions)
    }

    fn set_crash_points(
        &self,
        orders: &BTreeMap<String, Orders>,
        lease: Duration,
    ) -> Result<(), BackendError> {
        orders.iter().try_for_each(|(node, orders)| {
            write_orders(&self.directory(node)?.join(RECORDS), orders, lease)
                .map_err(io_error(format!("write the crash points of {node}")))
        })
    }

    async fn stop(&self) -> Result<(), BackendError> {
        if let Ok(own) = self.uplink
            && let Err(error) = uplink::close(own).await
        {
            tracing::warn!("the next testnet may get other addresses: {}", error_chain(&error));
        }
        let limit = self.is_hurried.load(Ordering::Relaxed).then_some(GRACE);
        self.done(Request::Stop { limit }).await?;
        timeout(HELLO_TIMEOUT, self.gone())
            .await
            .map_err(|_| BackendError::Failed("the sandbox did not end".to_owned()))?;
        remove_layers(&self.config.state_dir.join(LAYERS).join(SETUP_LAYERS))
            .map_err(io_error("clean up after the ceremony"))
    }
}
