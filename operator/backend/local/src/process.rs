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

use netsplit_backend::{ExecExit, NodeSignal, NodeState, NodeStatus, ProcessFault, Runs, Upgrade};
use netsplit_container::kernel::is_stopped;
use netsplit_launcher::{control, direct_output::DirectOutput, folder};
use netsplit_shim_protocol::{
    FaultAction,
    exits::{self, Cause, Journal},
    launch, processes, upgrade,
};
use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

pub(super) use self::nodes::Nodes;
use super::{
    LAUNCH_COMMAND,
    containers::{Container, Mounted},
    files::is_script,
    listener::NodeListener,
    spawn::{Group, confine},
    wire::{Failure, NodeSpec, Startup},
};

/// The maximum time from SIGKILL to the exit of a process.
const KILL_LIMIT: Duration = Duration::from_secs(5);
const GROUP_POLL: Duration = Duration::from_millis(10);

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
    /// The id of the latest process, which leads the node's process group.
    pid: Option<u32>,
    /// Whether that process is a launcher, which shuts the node down and records its exits.
    is_launcher: bool,
    output: DirectOutput,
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
                is_launcher: false,
                output: DirectOutput::default(),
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
        let pid = current.pid.map(|pid| Pid::from_raw(pid.cast_signed()));
        let pid =
            pid.map(|pid| if current.is_launcher { control::node_pid(pid, &self.records()) } else { pid });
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

    /// Starts the program. A failure is also stored as the node's state.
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
        let mut words =
            if startup.has_launcher { startup.command } else { upgrade.command(&startup.command) };
        // A launcher tracks the children of a start script, and attaches a node to its listener. Other programs
        // run without one, which saves memory.
        let is_wrapped = !startup.has_launcher
            && (startup.interposed.is_some()
                || words.first().is_some_and(|program| is_script(&spec.directory.join(program))));
        if is_wrapped {
            words = ["/proc/self/exe", LAUNCH_COMMAND, "--"]
                .map(str::to_owned)
                .into_iter()
                .chain(words)
                .collect();
        }
        let is_launcher = startup.has_launcher || is_wrapped;
        let mut command = self.command(&words)?;
        if startup.has_launcher {
            command.env(upgrade::VARIABLE, upgrade.encode());
        } else {
            command.envs(upgrade.environment);
        }
        if is_launcher {
            command.env(processes::FOLDER_VARIABLE, self.records());
            self.pass_listener(&mut command);
        }
        let output = DirectOutput::begin(&spec.log);
        command.stdin(Stdio::null()).stdout(log).stderr(errors);
        let namespace = self.namespace.try_clone().map_err(|error| cannot("share the namespace", &error))?;
        confine(&mut command, namespace, Group::Own);
        let mut child = tokio::process::Command::from(command)
            .spawn()
            .map_err(|error| cannot(&format!("start {:?}", words[0]), &error))?;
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
            current.is_launcher = is_launcher;
            current.output = output;
            current.ending = None;
            current.state.send_replace(NodeState::Running);
        }
        let node = Arc::clone(self);
        let pid = child.id();
        tokio::spawn(async move {
            let state = match child.wait().await {
                Ok(status) => {
                    node.record_exit(status);
                    let ExecExit { code, signal } = exit(status);
                    NodeState::Exited { code, signal }
                }
                Err(error) => NodeState::Failed { reason: format!("cannot wait for the process: {error}") },
            };
            node.end_group(pid).await;
            node.current.lock().state.send_replace(state);
        });
        Ok(())
    }

    fn record_exit(&self, status: ExitStatus) {
        let current = self.current.lock();
        let cause = current.ending.unwrap_or(Cause::ByItself);
        let recorded = if current.is_launcher {
            exits::account_for_launcher(&self.records())
        } else {
            current.output.exit(status, cause).and_then(|exit| Journal::new(Some(&self.records())).add(exit))
        };
        if let Err(error) = recorded {
            tracing::warn!(node = self.spec.name, %error, "cannot record the exit of a node");
        }
    }

    /// Kills the rest of the process group after the node's first process has exited. Without a launcher, the
    /// children may still be shutting down gracefully, and are waited for.
    async fn end_group(&self, leader: Option<u32>) {
        let Some(group) = leader.map(|pid| Pid::from_raw(pid.cast_signed())) else { return };
        while self.current.lock().awaits_children() && killpg(group, None).is_ok() {
            tokio::time::sleep(GROUP_POLL).await;
        }
        // Usually the group is empty.
        killpg(group, Signal::SIGKILL).ok();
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

    /// Sends a signal to the program and the children in its group; returns `false` if there is no process.
    fn kill(&self, signal: Signal) -> Result<bool, String> {
        self.send(|leader| killpg(leader, signal))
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
        if self.current.lock().is_launcher {
            return self.send(control::stop);
        }
        self.send(|leader| {
            self.current.lock().output.begin_shutdown(leader);
            killpg(leader, Signal::SIGTERM)?;
            // A stopped process handles SIGTERM only after it resumes.
            killpg(leader, Signal::SIGCONT)
        })
    }

    /// Kills the node without waiting for its exit. Returns `false` if there is no process.
    fn request_kill(&self) -> Result<bool, String> {
        self.current.lock().ending = Some(Cause::Killed);
        if self.current.lock().is_launcher {
            return self.send(|launcher| control::kill(launcher, &self.records()));
        }
        self.kill(Signal::SIGKILL)
    }

    /// Waits up to `limit` for the process to exit, and returns whether it did.
    async fn ends_within(&self, limit: Duration) -> bool {
        let mut state = self.current.lock().state.subscribe();
        timeout(limit, state.wait_for(|state| *state != NodeState::Running)).await.is_ok()
    }

    /// Shuts the node down. A launcher has a grace period of its own for each process.
    async fn end(&self, grace: Duration) -> Result<(), String> {
        self.request_shutdown()?;
        let limit = {
            let current = self.current.lock();
            if current.is_launcher { current.startup.shutdown_limit } else { grace }
        };
        if self.ends_within(limit).await { Ok(()) } else { self.kill_group(Cause::GraceExpired).await }
    }

    /// Shuts the node down, and kills it if that takes longer than `after_ms`.
    async fn interrupt(&self, after_ms: u64, grace: Duration) -> Result<(), String> {
        let Some(pid) = self.current.lock().running() else { return Ok(()) };
        let limit = Duration::from_millis(after_ms);
        if self.current.lock().is_launcher {
            control::limit_shutdown(Pid::from_raw(pid.cast_signed()), &self.records(), after_ms)
                .map_err(|error| format!("cannot limit the shutdown of {}: {error}", self.spec.name))?;
        } else if limit < grace && self.request_shutdown()? && !self.ends_within(limit).await {
            return self.crash().await;
        }
        self.end(grace).await
    }

    /// Kills the node at once, as a crash would.
    async fn crash(&self) -> Result<(), String> {
        let asked_at = std::time::SystemTime::now();
        self.request_kill()?;
        if self.ends_within(control::KILL_TIME).await {
            return Ok(());
        }
        let launcher = self.current.lock().pid.map(|pid| Pid::from_raw(pid.cast_signed()));
        self.kill_group(Cause::Killed).await?;
        if let Some(Err(error)) =
            launcher.map(|pid| control::account_for_late_kill(pid, &self.records(), asked_at))
        {
            tracing::warn!(node = self.spec.name, %error, "cannot record the kill of a node");
        }
        Ok(())
    }

    /// Sends SIGKILL to all processes, including a launcher.
    async fn kill_group(&self, cause: Cause) -> Result<(), String> {
        self.current.lock().ending = Some(cause);
        if self.kill(Signal::SIGKILL)? && !self.ends_within(KILL_LIMIT).await {
            return Err(format!("{} did not end within 5 s of SIGKILL", self.spec.name));
        }
        Ok(())
    }
}

impl Current {
    fn awaits_children(&self) -> bool {
        !self.is_launcher && self.ending == Some(Cause::Shutdown)
    }

    /// Returns the id of the running process. The kernel does not reuse it before the exit has been observed.
    fn running(&self) -> Option<u32> {
        self.pid.filter(|_| *self.state.borrow() == NodeState::Running)
    }
}

fn exit(status: ExitStatus) -> ExecExit {
    ExecExit { code: status.code(), signal: status.signal() }
}

pub(super) async fn restart(node: &Arc<Node>, grace: Duration) -> Result<(), Failure> {
    let _changing = node.changing.lock().await;
    ensure_not_suspended(node)?;
    node.end(grace).await.map_err(Failure::Failed)?;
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
pub(super) async fn settle(node: &Arc<Node>, grace: Duration) -> Result<(), Failure> {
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
            FaultAction::ShutDownAndKill { after_ms } => node.interrupt(after_ms, grace).await,
            _ => node.end(grace).await,
        };
        return ended.map_err(Failure::Failed);
    }
    // A process that exited by itself stays down, as it would without a fault.
    if std::mem::take(&mut node.current.lock().needs_restart) {
        // A process that was expected to fail may still run.
        node.end(grace).await.map_err(Failure::Failed)?;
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
