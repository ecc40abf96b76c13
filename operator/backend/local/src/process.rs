//! Starts, signals, shuts down and restarts the nodes' processes.

mod contained;
mod interposed;
mod nodes;

use std::{
    fs,
    os::fd::OwnedFd,
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use netsplit_backend::{NodeSignal, NodeState, NodeStatus, ProcessFault, Runs, Upgrade};
use netsplit_container::kernel::is_stopped;
use netsplit_launcher::{control, folder};
use netsplit_shim_protocol::{
    FaultAction,
    exits::{self, Cause},
    launch,
    launch_error::LaunchError,
    processes, upgrade,
};
use nix::{sys::signal::Signal, unistd::Pid};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

pub(super) use self::nodes::Nodes;
use super::{
    LAUNCH_COMMAND,
    containers::{Container, Mounted},
    listener::NodeListener,
    orphan_killer::kill_all_in,
    spawn::{Group, confine},
    wire::{Failure, NodeSpec, Startup},
};

/// The maximum time from SIGKILL to the exit of a process.
const KILL_LIMIT: Duration = Duration::from_secs(5);

/// One node: its namespace, and its current process.
#[derive(Debug)]
pub(super) struct Node {
    spec: NodeSpec,
    pub(super) namespace: OwnedFd,
    current: Mutex<Current>,
    mounted: tokio::sync::Mutex<Mounted>,
    /// The lock that serializes restarts and the changes that faults make.
    changing: tokio::sync::Mutex<()>,
    /// The lock that a power loss takes for writing, so that no process starts before its files are restored.
    power: tokio::sync::RwLock<()>,
}

#[derive(Debug)]
struct Current {
    /// The id of the latest launcher, which leads the node's process group.
    pid: Option<u32>,
    restarts: u32,
    /// The command and environment of the next process.
    startup: Startup,
    /// The software that the latest process was started with.
    runs: Runs,
    /// The fault that suspends the node, if any.
    suspension: Option<ProcessFault>,
    /// Whether a fault has ended the process, which must therefore be started again after the heal.
    needs_restart: bool,
    /// Whether the node's data is wiped before that start.
    needs_wipe: bool,
    /// The way in which the latest process was asked to exit, if it was.
    ending: Option<Cause>,
    /// The seccomp listener, which outlives the node's restarts.
    listener: Option<NodeListener>,
    /// The power loss that has yet to begin. It takes place even if its fault has ended by then.
    power_loss: Option<ProcessFault>,
    state: watch::Sender<NodeState>,
}

impl Node {
    fn new(spec: NodeSpec, namespace: OwnedFd) -> Self {
        Self {
            namespace,
            current: Mutex::new(Current {
                pid: None,
                restarts: 0,
                startup: spec.startup.clone(),
                runs: Runs::default(),
                suspension: None,
                needs_restart: false,
                needs_wipe: false,
                ending: None,
                listener: None,
                power_loss: None,
                state: watch::Sender::new(NodeState::Starting),
            }),
            mounted: tokio::sync::Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            power: tokio::sync::RwLock::default(),
            spec,
        }
    }

    fn status(&self) -> NodeStatus {
        let current = self.current.lock();
        let pid = current.pid.map(|pid| control::node_pid(Pid::from_raw(pid.cast_signed()), &self.records()));
        NodeStatus {
            name: self.spec.name.clone(),
            state: current.state.borrow().clone(),
            pid: pid.map(|pid| pid.as_raw().cast_unsigned()),
            address: self.spec.address,
            restarts: current.restarts,
            paused: current.running().and(pid).is_some_and(is_stopped),
            suspension: current.suspension,
            runs: current.runs.clone(),
        }
    }

    /// Returns the folder that contains the launcher's reports and the node's exits.
    fn records(&self) -> PathBuf {
        self.spec.directory.join(launch::RECORDS)
    }

    /// Sets the upgrade for the node's next start. A node that a fault keeps down starts after the heal, even
    /// if it has exited by itself.
    pub(super) fn upgrade(&self, to: Upgrade, container: Option<Container>) {
        let mut current = self.current.lock();
        current.needs_restart |= current.suspension.is_some_and(ProcessFault::is_down);
        current.startup.upgrade = to;
        current.startup.containers.extend(container.map(|new| (launch::MAIN_PROCESS.to_owned(), new)));
    }

    pub(super) fn startup(&self) -> Startup {
        self.current.lock().startup.clone()
    }

    pub(super) fn name(&self) -> &str {
        &self.spec.name
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.current.lock().suspension.is_some()
    }

    /// Returns the process id if the node is paused or about to be paused.
    pub(super) fn paused_pid(&self) -> Option<u32> {
        let current = self.current.lock();
        current.running().filter(|_| current.suspension == Some(ProcessFault::Paused))
    }

    /// Sets the suspension that [`settle`] applies, and returns whether it has changed.
    pub(super) fn set_suspension(&self, suspension: Option<ProcessFault>) -> bool {
        let mut current = self.current.lock();
        let before = std::mem::replace(&mut current.suspension, suspension);
        let is_off = |fault| matches!(fault, Some(ProcessFault::PoweredOff { .. }));
        if is_off(suspension) && !is_off(before) {
            current.power_loss = suspension;
        }
        current.needs_restart |= before == Some(ProcessFault::MayExit) && current.running().is_none();
        before != suspension
    }

    /// Starts the launcher. A failure is also stored as the node's state.
    async fn spawn(self: &Arc<Self>) -> Result<(), String> {
        let _power = self.keep_power().await;
        let startup = self.mount_containers().await;
        let result =
            startup.and_then(|startup| self.ensure_listener().and_then(|()| self.try_spawn(startup)));
        if let Err(reason) = &result {
            self.current.lock().state.send_replace(NodeState::Failed { reason: reason.clone() });
        }
        result
    }

    fn try_spawn(self: &Arc<Self>, startup: Startup) -> Result<(), String> {
        let spec = &self.spec;
        let cannot =
            |what: &str, error: &dyn std::fmt::Display| format!("cannot {what} for {}: {error}", spec.name);
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(&spec.log)
            .map_err(|error| cannot(&format!("open {}", spec.log.display()), &error))?;
        let errors = log.try_clone().map_err(|error| cannot("share the log", &error))?;
        let upgrade = startup.upgrade.of_command();
        // `/proc/self/exe` is the sandbox's own program, even if its file has been replaced.
        let mut command = self.command(&["/proc/self/exe", LAUNCH_COMMAND].map(str::to_owned))?;
        // A launcher that reads a launch file applies the upgrade itself.
        match &startup.command {
            Some(words) => command.arg("--").args(upgrade.command(words)).envs(upgrade.environment),
            None => command.env(upgrade::VARIABLE, upgrade.encode()),
        };
        command.env(processes::FOLDER_VARIABLE, self.records());
        self.pass_listener(&mut command);
        command.stdin(Stdio::null()).stdout(log).stderr(errors);
        let namespace = self.namespace.try_clone().map_err(|error| cannot("share the namespace", &error))?;
        confine(&mut command, namespace, Group::Own);
        let mut child = tokio::process::Command::from(command)
            .spawn()
            .map_err(|error| cannot("start the launcher", &error))?;
        {
            let mut current = self.current.lock();
            // The count changes together with the state, so that no status shows a restarted node with its
            // old count.
            current.restarts += u32::from(current.pid.is_some());
            current.pid = child.id();
            current.runs = Runs {
                options: startup.upgrade.options(),
                upgrade: upgrade.id,
                program: upgrade.program.unwrap_or(startup.program),
                ..Runs::default()
            };
            if let Some(container) = startup.containers.get(launch::MAIN_PROCESS) {
                container.describe(&mut current.runs);
            }
            current.ending = None;
            current.state.send_replace(NodeState::Running);
        }
        let node = Arc::clone(self);
        let launcher = child.id().map(|pid| Pid::from_raw(pid.cast_signed()));
        let has_launch_file = startup.command.is_none();
        tokio::spawn(async move {
            let state = match child.wait().await {
                Ok(status)
                    if !has_launch_file && launcher.is_some_and(|pid| node.has_not_started(pid, status)) =>
                {
                    let program = &node.current.lock().runs.program;
                    NodeState::Failed {
                        reason: format!("cannot start {program:?} for {}: see its log", node.name()),
                    }
                }
                Ok(status) => NodeState::Exited { code: status.code(), signal: status.signal() },
                Err(error) => NodeState::Failed { reason: format!("cannot wait for the process: {error}") },
            };
            if let Err(error) = exits::account_for_launcher(&node.records()) {
                tracing::warn!(node = node.spec.name, %error, "cannot record the exit of a node");
            }
            if let Some(Err(errno)) = launcher.map(|pid| control::kill_remains(pid, &node.records())) {
                tracing::warn!(node = node.spec.name, %errno, "cannot kill the remaining processes of a node");
            }
            if matches!(state, NodeState::Exited { signal: Some(libc::SIGKILL), .. }) && node.is_undisturbed()
            {
                Arc::clone(&node).kill_strays().await;
            }
            node.current.lock().state.send_replace(state);
        });
        Ok(())
    }

    /// Returns whether netsplit has neither ended nor suspended the node.
    fn is_undisturbed(&self) -> bool {
        let current = self.current.lock();
        current.ending.is_none() && current.suspension.is_none()
    }

    /// Kills all processes in the node's network. Nothing else identifies the descendants of a launcher that another
    /// program has killed, and they would keep the node's ports.
    async fn kill_strays(self: Arc<Self>) {
        let name = self.spec.name.clone();
        let killed = tokio::task::spawn_blocking(move || kill_all_in(&[&self.namespace])).await;
        if let Err(error) = killed.map_err(std::io::Error::other).flatten() {
            tracing::warn!(node = name, %error, "cannot kill the remaining processes of a node");
        }
    }

    /// Returns whether a launcher has exited because it could not start the node's program. A node that has run may
    /// have the same exit code, but its launcher has then reported its process.
    fn has_not_started(&self, launcher: Pid, status: ExitStatus) -> bool {
        let codes = [LaunchError::NOT_STARTED, LaunchError::NOT_FOUND].map(|code| Some(i32::from(code)));
        codes.contains(&status.code()) && control::node_pid(launcher, &self.records()) == launcher
    }

    /// Builds a command that runs on the host, with the node's directory and environment.
    pub(super) fn command(&self, argv: &[String]) -> Result<Command, String> {
        let (program, arguments) = argv.split_first().ok_or("an empty command")?;
        let mut command = Command::new(program);
        command.env_clear().envs(netsplit_launcher::host_variables::inherited());
        command.args(arguments).current_dir(&self.spec.directory).env("NETSPLIT_NODE", &self.spec.name);
        command.envs(self.current.lock().startup.environment.iter().map(|(name, value)| (name, value)));
        self.pass_containers(&mut command);
        Ok(command)
    }

    pub(super) fn is_running(&self) -> bool {
        *self.current.lock().state.borrow() == NodeState::Running
    }

    /// Sends a signal to the launcher and its descendants; returns `false` if there is no process.
    fn kill(&self, signal: Signal) -> Result<bool, String> {
        self.send(|launcher| control::signal_all(launcher, signal))
    }

    fn send(&self, signals: impl FnOnce(Pid) -> nix::Result<()>) -> Result<bool, String> {
        let Some(pid) = self.current.lock().running() else { return Ok(false) };
        match signals(Pid::from_raw(pid.cast_signed())) {
            Ok(()) => Ok(true),
            Err(nix::errno::Errno::ESRCH) => Ok(false),
            Err(errno) => Err(format!("cannot send a signal to {}: {errno}", self.spec.name)),
        }
    }

    fn is_shutting_down(&self) -> bool {
        self.is_running() && self.current.lock().ending == Some(Cause::Shutdown)
    }

    /// Sends SIGTERM, unless the process has already been asked to exit. Returns `false` if there is no
    /// process.
    fn request_shutdown(&self) -> Result<bool, String> {
        if self.current.lock().ending.is_some() {
            return Ok(self.is_running());
        }
        self.current.lock().ending = Some(Cause::Shutdown);
        self.send(control::stop)
    }

    /// Kills the node without waiting for its exit. Returns `false` if there is no process.
    fn request_kill(&self) -> Result<bool, String> {
        self.current.lock().ending = Some(Cause::Killed);
        self.send(|launcher| control::kill(launcher, &self.records()))
    }

    /// Waits up to `limit` for the process to exit, and returns whether it did.
    async fn ends_within(&self, limit: Duration) -> bool {
        let mut state = self.current.lock().state.subscribe();
        timeout(limit, state.wait_for(|state| *state != NodeState::Running)).await.is_ok()
    }

    /// Shuts the node down. The launcher gives each process its grace period, so this limit only ends a launcher that
    /// hangs.
    async fn end(&self) -> Result<(), String> {
        self.request_shutdown()?;
        let limit = self.current.lock().startup.shutdown_limit;
        if self.ends_within(limit).await { Ok(()) } else { self.kill_all().await }
    }

    /// Shuts the node down, and kills it if that takes longer than `after_ms`.
    async fn interrupt(&self, after_ms: u64) -> Result<(), String> {
        let Some(pid) = self.current.lock().running() else { return Ok(()) };
        control::limit_shutdown(Pid::from_raw(pid.cast_signed()), &self.records(), after_ms)
            .map_err(|error| format!("cannot limit the shutdown of {}: {error}", self.spec.name))?;
        self.end().await
    }

    /// Kills the node at once, as a crash would.
    async fn crash(&self) -> Result<(), String> {
        let asked_at = std::time::SystemTime::now();
        self.request_kill()?;
        if self.ends_within(control::KILL_TIME).await {
            return Ok(());
        }
        let launcher = self.current.lock().pid.map(|pid| Pid::from_raw(pid.cast_signed()));
        self.kill_all().await?;
        if let Some(Err(error)) =
            launcher.map(|pid| control::account_for_late_kill(pid, &self.records(), asked_at))
        {
            tracing::warn!(node = self.spec.name, %error, "cannot record the kill of a node");
        }
        Ok(())
    }

    /// Sends SIGKILL to all processes, including the launcher.
    async fn kill_all(&self) -> Result<(), String> {
        self.current.lock().ending = Some(Cause::Killed);
        if self.kill(Signal::SIGKILL)? && !self.ends_within(KILL_LIMIT).await {
            return Err(format!("{} did not end within 5 s of SIGKILL", self.spec.name));
        }
        Ok(())
    }
}

impl Current {
    /// Returns the id of the running process. The kernel does not reuse it before the exit has been observed.
    fn running(&self) -> Option<u32> {
        self.pid.filter(|_| *self.state.borrow() == NodeState::Running)
    }
}

pub(super) async fn restart(node: &Arc<Node>) -> Result<(), Failure> {
    let _changing = node.changing.lock().await;
    ensure_not_suspended(node)?;
    node.end().await.map_err(Failure::Failed)?;
    node.spawn().await.map_err(Failure::Failed)
}

/// Fails if the node is suspended, since only the heal may release it.
fn ensure_not_suspended(node: &Node) -> Result<(), Failure> {
    if node.is_suspended() {
        return Err(Failure::Invalid(format!("{} is suspended by a fault: heal it first", node.spec.name)));
    }
    Ok(())
}

pub(super) fn signal(node: &Node, signal: NodeSignal) -> Result<(), Failure> {
    ensure_not_suspended(node)?;
    let sent = match signal {
        NodeSignal::Terminate => node.request_shutdown(),
        NodeSignal::Kill => node.request_kill(),
        NodeSignal::Pause => node.kill(Signal::SIGSTOP),
        NodeSignal::Resume => node.kill(Signal::SIGCONT),
    };
    if !sent.map_err(Failure::Failed)? {
        return Err(Failure::Invalid(format!("{} has no running process", node.spec.name)));
    }
    Ok(())
}

/// Brings the process into the state that its suspension requires, or lets it run if there is none. If
/// several calls are waiting, the first one applies the newest suspension.
pub(super) async fn settle(node: &Arc<Node>) -> Result<(), Failure> {
    // A shutdown keeps the lock for as long as it takes, and a kill must not wait for that.
    node.finish_power_loss().await.map_err(Failure::Failed)?;
    let is_to_be_killed = node.current.lock().suspension == Some(ProcessFault::Killed);
    if is_to_be_killed && node.is_shutting_down() {
        node.request_kill().map_err(Failure::Failed)?;
    }
    let _changing = node.changing.lock().await;
    let suspension = node.current.lock().suspension;
    if let Some(fault) = suspension.filter(|fault| fault.is_down()) {
        let action = fault.action(node.spec.is_launched);
        if node.is_running() {
            let mut current = node.current.lock();
            current.needs_restart = true;
            current.needs_wipe |= action == FaultAction::ShutDownAndWipe;
        }
        let ended = match action {
            FaultAction::Kill | FaultAction::PowerOff { .. } => node.crash().await,
            FaultAction::AwaitExit => node.kill(Signal::SIGCONT).map(drop),
            FaultAction::ShutDownAndKill { after_ms } => node.interrupt(after_ms).await,
            _ => node.end().await,
        };
        return ended.map_err(Failure::Failed);
    }
    // A process that exited by itself stays down, as it would without a fault.
    if std::mem::take(&mut node.current.lock().needs_restart) {
        // A process that was expected to fail may still run.
        node.end().await.map_err(Failure::Failed)?;
        if std::mem::take(&mut node.current.lock().needs_wipe) {
            let cannot =
                |error| Failure::Failed(format!("cannot delete the data of {}: {error}", node.spec.name));
            folder::forget(&node.spec.directory).map_err(cannot)?;
            node.mounted.lock().await.discard_layers();
        }
        if suspension.is_none() {
            node.await_working_disk().await;
        }
        node.spawn().await.map_err(Failure::Failed)?;
    }
    let signal = if suspension == Some(ProcessFault::Paused) { Signal::SIGSTOP } else { Signal::SIGCONT };
    node.kill(signal).map(drop).map_err(Failure::Failed)
}
