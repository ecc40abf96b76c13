//! The sandbox owns the hub, the nodes' namespaces and processes, and the link agent.
//!
//! Its runtime uses only the main thread. The programs that it starts are killed when their parent *thread*
//! ends, so that thread must live as long as the process.

use std::{
    collections::HashMap,
    net::SocketAddr,
    os::fd::{AsFd as _, OwnedFd},
    sync::Arc,
    time::Duration,
};

use netsplit_backend::rpc::Channel;
use netsplit_host::error_chain;
use netsplit_links::{
    Family, PeerPorts,
    frame::{self, Assembly, Frame},
};
use nix::sys::{prctl::set_pdeathsig, signal::Signal};
use parking_lot::Mutex as SyncMutex;
use tokio::{
    net::TcpStream,
    sync::{Mutex, OnceCell},
    task::AbortHandle,
    time::timeout,
};
use tracing::warn;

use super::{
    LocalError,
    agents::Agents,
    containers::setup::Ceremony,
    control_socket, doctor, logs, namespaces,
    network::Network,
    orphan_killer::OrphanKiller,
    process::{self, Nodes},
    suspensions::Suspensions,
    topology, trials,
    wire::{Failure, FromSandbox, Hello, NodeSpec, Opening, Request, Response, ToSandbox},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs the sandbox on standard input until the supervisor stops it or is gone. This must be called before
/// the program starts any thread.
pub fn run_sandbox() -> Result<(), LocalError> {
    let control = control_socket()?;
    let entered = namespaces::enter_hub();
    // This must follow entering the namespaces, since a change of credentials clears the parent-death signal.
    set_pdeathsig(Signal::SIGKILL)
        .map_err(|errno| LocalError::system("request the parent-death signal")(errno.into()))?;
    let hello = match entered {
        Ok(rootless) => Hello::Ready { rootless },
        Err(refusal) => Hello::Refused(refusal),
    };
    let bytes = frame::encode(&hello).map_err(LocalError::Message)?;
    frame::send(control.as_fd(), &bytes, &[]).map_err(LocalError::system("greet the supervisor"))?;
    if matches!(hello, Hello::Refused(_)) {
        return Ok(());
    }
    let opening = frame::receive(&control).map_err(LocalError::system("read the control socket"))?;
    let Some(opening) = opening else { return Ok(()) };
    let opening = frame::decode(&opening.bytes).map_err(LocalError::Message)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(LocalError::system("start the runtime"))?;
    match opening {
        Opening::Testnet { family, ports } => runtime.block_on(serve(control, family, ports)),
        Opening::Trial(demand) => answer(&control, &runtime.block_on(trials::all(demand))),
        Opening::ContainerTrial(trial) => answer(&control, &trial.run()),
    }
}

fn answer(control: &OwnedFd, verdict: &impl serde::Serialize) -> Result<(), LocalError> {
    let bytes = frame::encode(verdict).map_err(LocalError::Message)?;
    frame::send(control.as_fd(), &bytes, &[]).map_err(LocalError::system("answer the supervisor"))
}

struct Sandbox {
    nodes: Mutex<Nodes>,
    ceremony: Mutex<Ceremony>,
    hub: OnceCell<topology::Hub>,
    suspensions: Suspensions,
    /// The orphan killer, which is started with the first node.
    orphan_killer: Mutex<Option<OrphanKiller>>,
    agents: Agents,
    channel: Channel,
    /// The calls in progress, by id, so that they can be cancelled.
    running: SyncMutex<HashMap<u64, AbortHandle>>,
    stopped: tokio::sync::Notify,
}

async fn serve(control: OwnedFd, family: Family, ports: PeerPorts) -> Result<(), LocalError> {
    let channel = Channel::new(control).map_err(LocalError::system("use the control socket"))?;
    let sandbox = Arc::new(Sandbox {
        nodes: Mutex::default(),
        ceremony: Mutex::default(),
        hub: OnceCell::new(),
        suspensions: Suspensions::default(),
        orphan_killer: Mutex::default(),
        agents: Agents::start(family, ports),
        channel,
        running: SyncMutex::default(),
        stopped: tokio::sync::Notify::new(),
    });
    let shared = Arc::clone(&sandbox);
    tokio::spawn(async move { shared.suspensions.release_on_expiry().await });
    let mut assembly = Assembly::default();
    loop {
        let frame = tokio::select! {
            frame = sandbox.channel.receive(&mut assembly) => frame.map_err(LocalError::system("read the control socket"))?,
            () = sandbox.stopped.notified() => return Ok(()),
        };
        // If the supervisor is gone, this process exits at once, and all others exit with it.
        let Some(Frame { bytes, fds }) = frame else { return Ok(()) };
        match frame::decode(&bytes).map_err(LocalError::Message)? {
            ToSandbox::Call { id, request } => {
                let handler = Arc::clone(&sandbox);
                let mut running = sandbox.running.lock();
                let task = tokio::spawn(async move { handler.call(id, request, fds).await });
                running.insert(id, task.abort_handle());
            }
            ToSandbox::Cancel { id } => {
                let task = sandbox.running.lock().remove(&id);
                if let Some(task) = task {
                    task.abort();
                }
            }
        }
    }
}

impl Sandbox {
    async fn call(self: Arc<Self>, id: u64, request: Request, fds: Vec<OwnedFd>) {
        let stops = matches!(request, Request::Stop { .. });
        let (result, fds) = match self.perform(request, fds).await {
            Ok((response, fds)) => (Ok(response), fds),
            Err(failure) => (Err(failure), Vec::new()),
        };
        self.running.lock().remove(&id);
        let sandbox = Arc::clone(&self);
        // A separate task sends the answer, so that a cancelled call cannot send half a message.
        let sent = tokio::spawn(async move {
            let answer = FromSandbox { id, result };
            let bytes = frame::encode(&answer)?;
            sandbox.channel.send(&bytes, &fds).await
        });
        match sent.await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(%error, "cannot answer"),
            Err(error) => warn!(%error, "the task that answers failed"),
        }
        if stops {
            self.stopped.notify_one();
        }
    }

    async fn perform(
        &self,
        request: Request,
        fds: Vec<OwnedFd>,
    ) -> Result<(Response, Vec<OwnedFd>), Failure> {
        let response = match request {
            Request::Start { network, uplink, nodes } => {
                self.start(network, uplink, nodes).await.map(|()| Response::Done)?
            }
            Request::Nodes => Response::Nodes(self.nodes.lock().await.statuses()),
            Request::Connect { address, port } => {
                return connect(SocketAddr::new(address, port))
                    .await
                    .map(|fd| (Response::Connected, vec![fd]));
            }
            Request::SetCuts { cuts } => {
                self.agents.set_cuts(cuts).await.map(|()| Response::Done).map_err(Failure::Failed)?
            }
            Request::SetLinks { update } => {
                self.agents.set_links(update).await.map(|()| Response::Done).map_err(Failure::Failed)?
            }
            Request::Links => self.agents.links().await.map(Response::Links).map_err(Failure::Failed)?,
            Request::SetNodes { suspensions, lease } => {
                let changed = self.suspensions.set_desired(&*self.nodes.lock().await, suspensions, lease)?;
                self.suspensions.settle(changed).await.map(|()| Response::Done)?
            }
            Request::Renew => {
                // Suspensions are renewed first, since the link agent may be slow. If one renewal fails, the
                // other is still done.
                let renewed = self.suspensions.renew();
                self.agents.renew().await.map_err(Failure::Failed)?;
                renewed.map(|()| Response::Done)?
            }
            Request::Evidence => {
                self.agents.evidence().await.map(Response::Evidence).map_err(Failure::Failed)?
            }
            Request::Exec { node, argv, tty } => {
                let node = self.nodes.lock().await.get(&node)?;
                let stdio = fds
                    .try_into()
                    .map_err(|_| Failure::Invalid("a command needs three standard streams".to_owned()))?;
                Response::Exited(super::exec::exec(&node, &argv, stdio, tty).await?)
            }
            Request::Subreaper { node } => {
                let node = self.nodes.lock().await.get(&node)?;
                super::exec::subreaper(&node, fds).await.map(|()| Response::Done).map_err(Failure::Failed)?
            }
            Request::Signal { node, signal } => {
                let node = self.nodes.lock().await.get(&node)?;
                process::signal(&node, signal).map(|()| Response::Done)?
            }
            Request::Restart { node } => {
                let node = self.nodes.lock().await.get(&node)?;
                process::restart(&node).await.map(|()| Response::Done)?
            }
            Request::Upgrade { nodes, to } => {
                let known = self.nodes.lock().await;
                for (node, container) in nodes {
                    known.get(&node)?.upgrade(to.clone(), container);
                }
                Response::Done
            }
            Request::CheckReplacement { node, process, container } => {
                let node = self.nodes.lock().await.get(&node)?;
                node.check_replacement(&process, &container).await.map_err(Failure::Invalid)?;
                Response::Done
            }
            Request::ReplaceContainer { node, sidecar, container } => {
                let node = self.nodes.lock().await.get(&node)?;
                node.replace_container(sidecar, *container)
                    .await
                    .map(|()| Response::Done)
                    .map_err(Failure::Failed)?
            }
            Request::Setup { command, layers } => {
                let ended = self.ceremony.lock().await.run(*command, layers).await;
                ended.map(Response::SetupEnded).map_err(Failure::Failed)?
            }
            Request::Stop { limit } => {
                let ended = self.nodes.lock().await.end_all(limit).await;
                if let Some(orphan_killer) = self.orphan_killer.lock().await.take()
                    && let Err(error) = orphan_killer.finish().await
                {
                    warn!(%error, "the orphan killer has not exited");
                }
                // Only a testnet whose data is about to be deleted has a limit.
                let saved =
                    if limit.is_none() { self.nodes.lock().await.save_layers().await } else { Ok(()) };
                ended.and(saved).map(|()| Response::Done)?
            }
            Request::Doctor { scratch } => Response::Checks(doctor::checks_in_hub(&scratch).await),
            Request::AgentPid => self.agents.pid().await.map(Response::Pid).map_err(Failure::Failed)?,
        };
        Ok((response, Vec::new()))
    }

    async fn register_with_orphan_killer(&self, namespace: &OwnedFd) -> std::io::Result<()> {
        let mut orphan_killer = self.orphan_killer.lock().await;
        let running = orphan_killer.take().map_or_else(OrphanKiller::start, Ok)?;
        orphan_killer.insert(running).add(namespace.as_fd())
    }

    async fn start(&self, network: Network, uplink: bool, specs: Vec<NodeSpec>) -> Result<(), Failure> {
        self.ceremony.lock().await.end();
        let mut nodes = self.nodes.lock().await;
        let failed = |error: topology::TopologyError| Failure::Failed(error_chain(&error));
        let build_hub = async || {
            let hub = topology::build_hub(network).await?;
            if uplink {
                topology::join_host(&hub, network).await?;
            }
            Ok(hub)
        };
        let hub = self.hub.get_or_try_init(build_hub).await.map_err(failed)?;
        let (mut shared, mut new_logs) = (Vec::new(), Vec::new());
        for spec in &specs {
            if nodes.knows(&spec.name) {
                continue;
            }
            let namespace =
                topology::build_node(hub, network, spec.place, &spec.name).await.map_err(failed)?;
            let copy = namespace
                .try_clone()
                .map_err(|error| Failure::Failed(format!("cannot share a namespace: {error}")))?;
            self.register_with_orphan_killer(&namespace)
                .await
                .map_err(|error| Failure::Failed(format!("cannot notify the orphan killer: {error}")))?;
            shared.push((spec.address, copy));
            new_logs.push(spec.log.clone());
            nodes.add(spec.clone(), namespace);
        }
        if !shared.is_empty() {
            self.agents.add_nodes(shared).await.map_err(Failure::Failed)?;
            tokio::spawn(logs::rotate_periodically(new_logs));
        }
        nodes.run_only(&specs).await
    }
}

/// Connects from the hub, whose traffic is not cut.
async fn connect(address: SocketAddr) -> Result<OwnedFd, Failure> {
    let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let socket = connected.unwrap_or_else(|_| Err(std::io::Error::from_raw_os_error(libc::ETIMEDOUT)));
    let failure = |error: std::io::Error| Failure::Connect(error.raw_os_error().unwrap_or(libc::EIO));
    Ok(socket.and_then(TcpStream::into_std).map_err(failure)?.into())
}
