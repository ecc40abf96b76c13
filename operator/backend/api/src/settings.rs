//! Applies a fault's settings to a node, such as the offset of its clock, over the Unix socket on which the
//! node serves `netsplit.admin.v1`. The local backend does this in the supervisor, and the Kubernetes backend
//! in the agent of the node's pod.
//!
//! The node enforces the lease. The lease is renewed only when the caller renews the setting, and only while
//! the node still has that setting: a lost setting must be observed, not silently applied again. The same is
//! true when a busy node answers late and the connection has to be opened again.

use std::{
    fs, io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    },
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use hyper_util::rt::TokioIo;
use netsplit_proto::admin::{self as wire, GetClockRequest, admin_client::AdminClient};
use tokio::{
    net::UnixStream,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{
    Response, Status,
    transport::{Channel, Endpoint, Uri},
};
use tower::service_fn;

use crate::backend::{Setting, SettingSeen};

/// The pause between attempts to connect to a node.
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The timeout of one call. The node only reads some numbers.
const CALL_LIMIT: Duration = Duration::from_secs(1);
/// The polling interval for a node that has a setting.
const BUSY: Duration = Duration::from_millis(100);
/// The polling interval before any setting is desired.
const IDLE: Duration = Duration::from_secs(1);
/// The maximum size of the node's answer, which contains only a few numbers.
const ANSWER_BYTES: usize = 4 << 10;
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
        let (desired, changes) = watch::channel(None);
        let (seen_sender, seen) = watch::channel(None);
        let task = tokio::spawn(follow(socket, changes, seen_sender));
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

async fn follow(
    socket: PathBuf,
    mut desired: watch::Receiver<Option<Desired>>,
    seen_sender: watch::Sender<Option<SettingSeen>>,
) {
    let mut last: Option<(SocketFile, Applied)> = None;
    loop {
        // Connecting fails until the node is running.
        if let Ok((file, stream)) = SocketFile::connect(&socket).await {
            let of_same_process = last.take().filter(|(earlier, _)| earlier.inode == file.inode);
            let mut applied = of_same_process.map(|(_, applied)| applied).unwrap_or_default();
            if let Err(error) = poll_process(stream, &mut applied, &mut desired, &seen_sender).await {
                tracing::debug!(%error, "the node's admin socket does not answer");
            }
            last = Some((file, applied));
            seen_sender.send_if_modified(|seen| seen.take().is_some());
        }
        sleep(CONNECT_PAUSE).await;
    }
}

/// Identifies a process of the node, because each one creates its own socket.
struct SocketFile {
    inode: u64,
    /// The open socket file. Keeping it open prevents the next process's socket from reusing the inode
    /// number.
    _open: fs::File,
}

impl SocketFile {
    /// Connects through a descriptor of the file, since a socket's address is limited to 107 bytes.
    async fn connect(socket: &Path) -> io::Result<(Self, UnixStream)> {
        let file = fs::File::options().read(true).custom_flags(libc::O_PATH).open(socket)?;
        let stream = UnixStream::connect(format!("/proc/self/fd/{}", file.as_raw_fd())).await?;
        Ok((Self { inode: file.metadata()?.ino(), _open: file }, stream))
    }
}

/// What is known about the setting of one process. It outlives a connection.
#[derive(Default)]
struct Applied {
    /// The latest setting that was sent to the process.
    sent: Option<Desired>,
    strayed: bool,
}

/// A client for one process of the node, over one connection.
struct AdminSession<'a> {
    admin: AdminClient<Channel>,
    applied: &'a mut Applied,
}

/// Polls and updates one process until it is gone or answers too late.
async fn poll_process(
    stream: UnixStream,
    applied: &mut Applied,
    desired: &mut watch::Receiver<Option<Desired>>,
    seen_sender: &watch::Sender<Option<SettingSeen>>,
) -> Result<(), Status> {
    let mut stream = Some(stream);
    // The connector works only once, since a second connection could reach a new process that has no setting
    // yet.
    let connector = service_fn(move |_: Uri| {
        let stream = stream.take().map(TokioIo::new);
        async move { stream.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)) }
    });
    // The address is not used.
    let endpoint = Endpoint::from_static("http://node");
    let channel = timeout(CALL_LIMIT, endpoint.connect_with_connector(connector))
        .await
        .map_err(|_| Status::deadline_exceeded("no connection"))?
        .map_err(|error| Status::unavailable(error.to_string()))?;
    let admin = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES);
    let mut node = AdminSession { admin, applied };
    loop {
        let now = *desired.borrow_and_update();
        let shown = match now {
            None => node.read().await?,
            Some(now) => node.enforce(now).await?,
        };
        let shown = Some(SettingSeen { strayed: node.applied.strayed, ..shown });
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

impl AdminSession<'_> {
    /// Applies the desired setting unless the node has lost it, and returns the setting that the node has.
    async fn enforce(&mut self, desired: Desired) -> Result<SettingSeen, Status> {
        let left = desired.until.saturating_duration_since(Instant::now());
        let may_set = desired.setting == Setting::default() || left >= LEAST_LEASE;
        let is_sent = self.applied.sent.is_some_and(|sent| sent.setting == desired.setting);
        let shown = if is_sent {
            let shown = self.read().await?;
            let has_setting = shown.setting() == desired.setting;
            if has_setting && !may_set {
                // The node's own lease stands still while it is paused, so it can outlast this one.
                self.set(Setting::default(), Duration::ZERO).await?
            } else if has_setting && self.applied.sent != Some(desired) && !self.applied.strayed {
                self.set(desired.setting, left).await?
            } else {
                shown
            }
        } else {
            self.retire_sent().await?;
            if may_set { self.set(desired.setting, left).await? } else { self.read().await? }
        };
        self.applied.sent = Some(desired);
        self.applied.strayed |= shown.setting() != desired.setting;
        Ok(shown)
    }

    /// Reads the current setting once more before it is replaced. If it was lost, the loss is reported until
    /// the node has returned to the default setting. This is needed because the engine does not observe the
    /// node while it changes a setting, and may undo that change at once.
    async fn retire_sent(&mut self) -> Result<(), Status> {
        let Some(sent) = self.applied.sent else { return Ok(()) };
        let is_lost = sent.setting != Setting::default()
            && (self.applied.strayed || (self.read().await?.setting() != sent.setting && sent.is_leased()));
        *self.applied = Applied { sent: None, strayed: is_lost };
        Ok(())
    }

    async fn read(&mut self) -> Result<SettingSeen, Status> {
        answer(self.admin.get_clock(GetClockRequest {})).await
    }

    async fn set(&mut self, setting: Setting, lease: Duration) -> Result<SettingSeen, Status> {
        answer(self.admin.set_clock(Setting { lease_ms: lease.as_millis() as u64, ..setting })).await
    }
}

async fn answer(
    call: impl Future<Output = Result<Response<wire::Clock>, Status>>,
) -> Result<SettingSeen, Status> {
    let answered = timeout(CALL_LIMIT, call).await.map_err(|_| Status::deadline_exceeded("no answer"))??;
    Ok(SettingSeen::new(answered.into_inner(), false))
}

#[cfg(test)]
mod tests;
