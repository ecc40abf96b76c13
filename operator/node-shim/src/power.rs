//! Connects the shim's loop to the node's listeners, whose work blocks and therefore runs in other threads.

use std::{
    io,
    path::Path,
    sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel},
    thread,
};

use netsplit_container::{
    kernel::{ProcessTable, send},
    listener,
};
use netsplit_launcher::listeners::Listeners;
use netsplit_shim_protocol::interposition;
use nix::{
    sys::signal::Signal,
    unistd::{Pid, getppid},
};

use super::say;

/// Watches the pod's listeners, if it has any. The shim's signals must be blocked already.
pub(super) fn watch(folder: &Path) -> io::Result<Option<Listeners>> {
    if std::env::var_os(interposition::SOCKET_VARIABLE).is_none() {
        return Ok(None);
    }
    listener::probe()?;
    Listeners::watch(folder, |_| wake()).map(Some)
}

/// Prepares for the shim's exit, with which the container and its listener end.
pub(super) fn close(listeners: &Listeners) {
    listeners.close();
    if let Some(cause) = listeners.lost() {
        say(format_args!("the node was killed, because {cause}"));
        // A stopped listener would keep the container from restarting.
        send(&[getppid()], Signal::SIGCONT);
    }
}

/// Kills the processes that a killed launcher has left behind, which would prevent a power loss.
pub(super) fn kill_orphans(scripts: &[Pid]) {
    let table = ProcessTable::read();
    let spared = table.families(scripts.iter().copied());
    let mut orphans = table.families([Pid::this()]).split_off(1);
    orphans.retain(|pid| !spared.contains(pid));
    send(&orphans, Signal::SIGKILL);
}

fn wake() {
    send(&[Pid::this()], Signal::SIGCHLD);
}

/// A power loss in progress. It completes even if its fault ends meanwhile.
#[derive(Debug)]
pub(super) struct PowerOff {
    /// The thread asks for the kill by sending a guard, and hangs up when it has finished.
    requests: Receiver<SyncSender<()>>,
    /// The thread waits until this is dropped.
    guard: Option<SyncSender<()>>,
    /// Whether the node was running at the start.
    pub(super) ends_node: bool,
}

pub(super) enum Step {
    Wait,
    Kill,
    Finish,
}

impl PowerOff {
    pub(super) fn begin(listeners: Listeners, torn_seed: Option<u64>, ends_node: bool) -> io::Result<Self> {
        let (sender, requests) = sync_channel(1);
        thread::Builder::new().spawn(move || {
            listeners.power_off(torn_seed, || {
                let (guard, released) = sync_channel(0);
                if sender.send(guard).is_ok() {
                    wake();
                    while released.recv().is_ok() {}
                }
            });
            drop(sender);
            wake();
        })?;
        Ok(Self { requests, guard: None, ends_node })
    }

    /// Returns what the shim has to do next.
    pub(super) fn advance(&mut self, has_launcher: bool) -> Step {
        let step = match self.requests.try_recv() {
            Ok(guard) => {
                self.guard = Some(guard);
                Step::Kill
            }
            Err(TryRecvError::Empty) => Step::Wait,
            Err(TryRecvError::Disconnected) => Step::Finish,
        };
        self.guard.take_if(|_| !has_launcher);
        step
    }
}
