//! Runs a node's processes under its seccomp listener, and cuts their power.

use std::{fs, io::Write as _, process::Command, sync::Arc, time::Duration};

use netsplit_backend::{
    ProcessFault,
    interposer::{Cause, Client, protocol::DiskFault},
};
use netsplit_shim_protocol::interposition::SOCKET_VARIABLE;
use tokio::{
    runtime::Handle,
    sync::RwLockReadGuard,
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tracing::warn;

use super::Node;
use crate::{listener::NodeListener, orphan_killer::kill_all_in};

/// How long a disk fault may outlast the suspension that belongs to it.
const DISK_LIMIT: Duration = Duration::from_secs(2);
const DISK_POLL: Duration = Duration::from_millis(20);

impl Node {
    /// Starts a listener if the node needs one and has none that works.
    pub(super) fn ensure_listener(self: &Arc<Self>) -> Result<(), String> {
        let mut current = self.current.lock();
        let Some(interposition) = current.startup.interposed else { return Ok(()) };
        drop(current.listener.take_if(|listener| listener.watcher.lost().is_some()));
        if current.listener.is_none() {
            let node = Arc::clone(self);
            let runtime = Handle::current();
            let on_lost = move |cause: Cause| {
                node.kill_everything(&runtime);
                let line = format!("netsplit: killed the node, because {cause}\n");
                let log = fs::File::options().append(true).open(&node.spec.log);
                if let Err(error) = log.and_then(|mut log| log.write_all(line.as_bytes())) {
                    warn!(node = node.name(), %cause, %error, "cannot log the loss of a listener");
                }
            };
            let started = NodeListener::start(interposition, &self.spec.directory, on_lost)
                .map_err(|error| format!("cannot start the seccomp listener of {}: {error}", self.name()))?;
            current.listener = Some(started);
        }
        Ok(())
    }

    /// Kills the listener, but not while it restores files.
    pub(super) async fn end_listener(&self) {
        let _power = self.keep_power().await;
        self.current.lock().listener = None;
    }

    /// Returns no client for a lost listener. Its undo log is never applied, so a user can safely run commands
    /// without it.
    fn listener_client(&self) -> Option<Client> {
        let current = self.current.lock();
        let listener = current.listener.as_ref().filter(|listener| listener.watcher.lost().is_none())?;
        Some(listener.process.client.clone())
    }

    /// Tells a launcher or a subreaper to which listener it has to attach its children.
    pub(crate) fn pass_listener(&self, command: &mut Command) {
        match self.listener_client() {
            Some(listener) => command.env(SOCKET_VARIABLE, listener.socket),
            None => command.env_remove(SOCKET_VARIABLE),
        };
    }

    /// Attaches a user's command, since a power loss could otherwise take back what the command has synced.
    pub(crate) async fn attach(&self, mut command: Command) -> Result<Command, String> {
        let Some(listener) = self.listener_client() else { return Ok(command) };
        let attached = spawn_blocking(move || listener.attach_command(&mut command).map(|()| command)).await;
        attached
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| format!("cannot attach the command to the listener of {}: {error}", self.name()))
    }

    pub(crate) fn can_lose_power(&self) -> bool {
        self.current.lock().startup.interposed.is_some_and(|interposed| interposed.features.disk)
    }

    /// Waits until no power loss is in progress, and postpones the next one until the guard is dropped.
    pub(crate) async fn keep_power(&self) -> RwLockReadGuard<'_, ()> {
        self.power.read().await
    }

    /// Carries out the power loss that is due, if there is one, or waits for the one in progress.
    pub(super) async fn finish_power_loss(self: &Arc<Self>) -> Result<(), String> {
        let _power = self.power.write().await;
        let (watcher, torn_seed) = {
            let mut current = self.current.lock();
            let Some(ProcessFault::PoweredOff { torn_seed }) = current.power_loss.take() else {
                return Ok(());
            };
            current.needs_restart |= current.running().is_some();
            let listener =
                current.listener.as_ref().ok_or_else(|| format!("{} has no listener", self.name()))?;
            (listener.watcher.clone(), torn_seed)
        };
        let node = Arc::clone(self);
        let power_off = move || watcher.power_off(torn_seed, || node.kill_everything(&Handle::current()));
        spawn_blocking(power_off)
            .await
            .map_err(|error| format!("cannot cut the power of {}: {error}", self.name()))
    }

    /// Kills the node, and then the commands and daemons that are left in its network. This blocks. A failure
    /// is only logged, because the listener changes no file while a process is left, and reports that.
    fn kill_everything(&self, runtime: &Handle) {
        let crashed = runtime.block_on(self.crash());
        if let Err(error) = crashed.and(kill_all_in(&[&self.namespace]).map_err(|error| error.to_string())) {
            warn!(node = self.name(), %error, "cannot kill all processes of a node");
        }
    }

    /// Waits for the end of disk errors, which would make the node exit again. Their lease expires a moment after
    /// that of the suspension.
    pub(super) async fn await_working_disk(&self) {
        let wait = async {
            while let Some(listener) = self.listener_client()
                && let Ok(Ok(status)) = spawn_blocking(move || listener.check()).await
                && let DiskFault { full, fail_writes, fail_syncs, .. } = status.fault
                && (full || fail_writes || fail_syncs)
            {
                sleep(DISK_POLL).await;
            }
        };
        if timeout(DISK_LIMIT, wait).await.is_err() {
            warn!(node = self.name(), "starting a node whose disk may still fail");
        }
    }
}
