//! Applies a fault's settings to a node, such as the offset of its clock, over the Unix socket on which it
//! serves `netsplit.admin.v1`. On one machine the supervisor does this, in a pod the agent beside the node.
//!
//! The node enforces the lease. It is renewed only when the caller renews the setting, and only while the
//! node still has it: a lost setting must be observed, not silently applied again. That also holds
//! when a busy node answers late, and has to be connected to again.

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
/// How often a node with a setting is read.
const BUSY: Duration = Duration::from_millis(100);
/// How often a node is read before any setting is desired.
const IDLE: Duration = Duration::from_secs(1);
/// Limits the node's answer, which holds a few numbers.
const ANSWER_BYTES: usize = 4 << 10;
/// The shortest lease that a node accepts.
const LEAST_LEASE: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Desired {
    setting: Setting,
    until: Instant,
}

impl Desired {
    /// Whether a node that was given this must still have it. Its lease is rounded down to milliseconds.
    fn is_leased(self) -> bool {
        Instant::now() + LEAST_LEASE < self.until
    }
}

/// Applies settings to a node through all its processes, and reads them back.
#[derive(Debug)]
pub struct NodeSetting {
    /// `None`: not known yet, so the node is not changed.
    desired: watch::Sender<Option<Desired>>,
    seen: watch::Receiver<Option<SettingSeen>>,
    _task: AbortOnDropHandle<()>,
}

impl NodeSetting {
    /// Needs a running runtime.
    pub fn follow(socket: PathBuf) -> Self {
        let (desired, changes) = watch::channel(None);
        let (sees, seen) = watch::channel(None);
        let task = tokio::spawn(follow(socket, changes, sees));
        Self { desired, seen, _task: AbortOnDropHandle::new(task) }
    }

    /// Replaces the desired setting. The same setting again renews its lease.
    pub fn set(&self, setting: Setting, lease: Duration) {
        self.desired.send_replace(Some(Desired { setting, until: Instant::now() + lease }));
    }

    /// `None` while the node does not answer.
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
    sees: watch::Sender<Option<SettingSeen>>,
) {
    let mut last: Option<(SocketFile, Applied)> = None;
    loop {
        // Fails until the node runs.
        if let Ok((file, stream)) = SocketFile::connect(&socket).await {
            let of_same_process = last.take().filter(|(earlier, _)| earlier.inode == file.inode);
            let mut applied = of_same_process.map(|(_, applied)| applied).unwrap_or_default();
            if let Err(error) = converse(stream, &mut applied, &mut desired, &sees).await {
                tracing::debug!(%error, "the node's admin socket does not answer");
            }
            last = Some((file, applied));
            sees.send_if_modified(|seen| seen.take().is_some());
        }
        sleep(CONNECT_PAUSE).await;
    }
}

/// Identifies a process of the node, because each one creates its own socket.
struct SocketFile {
    inode: u64,
    /// While the file is open, its inode number cannot be given to the socket of the next process.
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
    /// The newest setting given to the process.
    given: Option<Desired>,
    strayed: bool,
}

/// Calls to one process of the node, over one connection.
struct Conversation<'a> {
    admin: AdminClient<Channel>,
    applied: &'a mut Applied,
}

/// Calls one process until it is gone, or answers too late.
async fn converse(
    stream: UnixStream,
    applied: &mut Applied,
    desired: &mut watch::Receiver<Option<Desired>>,
    sees: &watch::Sender<Option<SettingSeen>>,
) -> Result<(), Status> {
    let mut stream = Some(stream);
    // Only once: a second connection would reach a new process, which has no setting yet.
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
    let mut node = Conversation { admin, applied };
    loop {
        let now = *desired.borrow_and_update();
        let shown = match now {
            None => node.read().await?,
            Some(now) => node.keep(now).await?,
        };
        let shown = Some(SettingSeen { strayed: node.applied.strayed, ..shown });
        sees.send_if_modified(|seen| std::mem::replace(seen, shown) != shown);
        // A node without settings stays so, also after a restart: it is not read until a setting is desired.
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

impl Conversation<'_> {
    /// Applies the desired setting, unless the node has lost it; returns the node's setting.
    async fn keep(&mut self, desired: Desired) -> Result<SettingSeen, Status> {
        let left = desired.until.saturating_duration_since(Instant::now());
        let may_set = desired.setting == Setting::default() || left >= LEAST_LEASE;
        let is_given = self.applied.given.is_some_and(|given| given.setting == desired.setting);
        let shown = if is_given {
            let shown = self.read().await?;
            let has_it = shown.setting() == desired.setting;
            if has_it && !may_set {
                // The node's own lease stands still while it is paused, so it can outlast this one.
                self.set(Setting::default(), Duration::ZERO).await?
            } else if has_it && self.applied.given != Some(desired) && !self.applied.strayed {
                self.set(desired.setting, left).await?
            } else {
                shown
            }
        } else {
            self.end_given().await?;
            if may_set { self.set(desired.setting, left).await? } else { self.read().await? }
        };
        self.applied.given = Some(desired);
        self.applied.strayed |= shown.setting() != desired.setting;
        Ok(shown)
    }

    /// Reads a setting once more before it is replaced. Its loss stays reported until the node has been without any
    /// setting, because the engine does not look while it changes one, and may undo that change at once.
    async fn end_given(&mut self) -> Result<(), Status> {
        let Some(given) = self.applied.given else { return Ok(()) };
        let is_lost = given.setting != Setting::default()
            && (self.applied.strayed || (self.read().await?.setting() != given.setting && given.is_leased()));
        *self.applied = Applied { given: None, strayed: is_lost };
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
