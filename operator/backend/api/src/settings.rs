//! Applies a fault's settings to a node, such as the offset of its clock. The built-in node receives them over
//! its admin socket, and seccomp listeners act for any other node. The local backend does this in the
//! supervisor, and the Kubernetes backend in the agent of the node's pod.
//!
//! The node enforces the lease. The lease is renewed only when the caller renews the setting, and only while
//! the node still has that setting: a lost setting must be observed, not silently applied again. The same is
//! true when a busy node answers late and the connection has to be opened again.

mod admin;
mod listeners;

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use tokio::{sync::watch, time::sleep};
use tokio_util::task::AbortOnDropHandle;

pub use self::listeners::setting_of;
use crate::backend::{Setting, SettingSeen};

/// The pause between attempts to connect to a node.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The timeout of one call. The node only reads some numbers.
const CALL_LIMIT: Duration = Duration::from_secs(1);
/// The polling interval for a node that has a setting.
const BUSY: Duration = Duration::from_millis(100);
/// The polling interval before any setting is desired.
const IDLE: Duration = Duration::from_secs(1);
/// The shortest lease that a node accepts.
const LEAST_LEASE: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Desired {
    setting: Setting,
    until: Instant,
}

impl Desired {
    /// Checks whether a node that received this setting must still have it. The node's lease is rounded down
    /// to milliseconds.
    fn is_leased(self) -> bool {
        Instant::now() + LEAST_LEASE < self.until
    }
}

/// Applies settings to a node across its restarts, and reads them back.
#[derive(Debug)]
pub struct NodeSetting {
    /// The desired setting. `None` means that it is not known yet, so the node is not changed.
    desired: watch::Sender<Option<Desired>>,
    seen: watch::Receiver<Option<SettingSeen>>,
    _task: AbortOnDropHandle<()>,
}

impl NodeSetting {
    /// Starts a task that follows the node at this admin socket. It must be called inside a Tokio runtime.
    pub fn follow(socket: PathBuf) -> Self {
        Self::spawn(|desired, seen| admin::follow(socket, desired, seen))
    }

    /// Works like [`Self::follow`] for a node whose listeners have their sockets in this folder. They answer
    /// even while the node is paused or down.
    pub fn follow_listeners(folder: PathBuf) -> Self {
        Self::spawn(|desired, seen| listeners::follow(folder, desired, seen))
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(
        follow: impl FnOnce(watch::Receiver<Option<Desired>>, watch::Sender<Option<SettingSeen>>) -> F,
    ) -> Self {
        let (desired, changes) = watch::channel(None);
        let (seen_sender, seen) = watch::channel(None);
        let task = tokio::spawn(follow(changes, seen_sender));
        Self { desired, seen, _task: AbortOnDropHandle::new(task) }
    }

    /// Replaces the desired setting. Passing the same setting again renews its lease.
    pub fn set(&self, setting: Setting, lease: Duration) {
        self.desired.send_replace(Some(Desired { setting, until: Instant::now() + lease }));
    }

    /// Returns the setting that the node reports, or `None` while the node does not answer.
    pub fn seen(&self) -> Option<SettingSeen> {
        *self.seen.borrow()
    }

    /// Waits until the node reports a change.
    pub async fn changed(&mut self) {
        if self.seen.changed().await.is_err() {
            // The task has ended, so there are no more changes.
            std::future::pending::<()>().await;
        }
    }

    /// Waits until the node has this setting.
    pub fn shows(&self, setting: Setting) -> impl Future<Output = ()> + use<> {
        let mut seen = self.seen.clone();
        async move {
            if seen.wait_for(|seen| seen.is_some_and(|seen| seen.shows(setting))).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// What is known about the setting of one process. It outlives a connection.
#[derive(Default)]
struct Applied {
    /// The latest setting that was sent to the process.
    sent: Option<Desired>,
    strayed: bool,
}

/// A way to read and replace the setting of a node. Both calls return the setting that is then in force.
trait Transport {
    type Error;

    async fn read(&mut self) -> Result<SettingSeen, Self::Error>;

    async fn set(&mut self, setting: Setting, lease: Duration) -> Result<SettingSeen, Self::Error>;
}

/// Polls and updates a node until it is gone or answers too late.
async fn poll<T: Transport>(
    node: &mut T,
    applied: &mut Applied,
    desired: &mut watch::Receiver<Option<Desired>>,
    seen_sender: &watch::Sender<Option<SettingSeen>>,
) -> Result<(), T::Error> {
    loop {
        let now = *desired.borrow_and_update();
        let shown = match now {
            None => node.read().await?,
            Some(now) => applied.enforce(node, now).await?,
        };
        let shown = Some(SettingSeen { strayed: applied.strayed, ..shown });
        seen_sender.send_if_modified(|seen| std::mem::replace(seen, shown) != shown);
        // A node without settings keeps the defaults even after a restart, so it is not polled until a
        // setting is desired.
        let is_unset = |desired: Desired| {
            desired.setting == Setting::default()
                && shown.is_some_and(|seen| seen.setting() == desired.setting)
        };
        let again = match now {
            None => IDLE,
            Some(now) if is_unset(now) => Duration::MAX,
            Some(_) => BUSY,
        };
        tokio::select! {
            changed = desired.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(again) => {}
        }
    }
}

impl Applied {
    /// Applies the desired setting unless the node has lost it, and returns the setting that the node has.
    async fn enforce<T: Transport>(
        &mut self,
        node: &mut T,
        desired: Desired,
    ) -> Result<SettingSeen, T::Error> {
        let left = desired.until.saturating_duration_since(Instant::now());
        let may_set = desired.setting == Setting::default() || left >= LEAST_LEASE;
        let is_sent = self.sent.is_some_and(|sent| sent.setting == desired.setting);
        let shown = if is_sent {
            let shown = node.read().await?;
            let has_setting = shown.setting() == desired.setting;
            if has_setting && !may_set {
                // The node's own lease stands still while it is paused, so it can outlast this one.
                node.set(Setting::default(), Duration::ZERO).await?
            } else if has_setting && self.sent != Some(desired) && !self.strayed {
                node.set(desired.setting, left).await?
            } else {
                shown
            }
        } else {
            self.retire_sent(node).await?;
            if may_set { node.set(desired.setting, left).await? } else { node.read().await? }
        };
        self.sent = Some(desired);
        self.strayed |= shown.setting() != desired.setting;
        Ok(shown)
    }

    /// Reads the current setting once more before it is replaced. If it was lost, the loss is reported until
    /// the node has returned to the default setting. This is needed because the engine does not observe the
    /// node while it changes a setting, and may undo that change at once.
    async fn retire_sent<T: Transport>(&mut self, node: &mut T) -> Result<(), T::Error> {
        let Some(sent) = self.sent else { return Ok(()) };
        let is_lost = sent.setting != Setting::default()
            && (self.strayed || (node.read().await?.setting() != sent.setting && sent.is_leased()));
        *self = Self { sent: None, strayed: is_lost };
        Ok(())
    }
}

#[cfg(test)]
mod tests;
