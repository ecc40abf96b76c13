//! Reaches a node over the Unix socket on which it serves `netsplit.admin.v1`.

use std::{
    fs, io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use netsplit_proto::admin::{self as wire, GetClockRequest, admin_client::AdminClient};
use tokio::{
    net::UnixStream,
    sync::watch,
    time::{sleep, timeout},
};
use tonic::{
    Response, Status,
    transport::{Channel, Endpoint, Uri},
};
use tower::service_fn;

use super::{Applied, CALL_LIMIT, CONNECT_PAUSE, Desired, Transport, poll};
use crate::backend::{Setting, SettingSeen};

/// The maximum size of the node's answer, which contains only a few numbers.
const ANSWER_BYTES: usize = 4 << 10;

pub(super) async fn follow(
    socket: PathBuf,
    mut desired: watch::Receiver<Option<Desired>>,
    seen_sender: watch::Sender<Option<SettingSeen>>,
) {
    let mut last: Option<(SocketFile, Applied)> = None;
    loop {
        // Connecting fails until the node is running.
        if let Ok((file, stream)) = SocketFile::connect(&socket).await {
            let of_same_process = last.take().filter(|(earlier, _)| earlier.inode == file.inode);
            let mut applied = of_same_process.map_or_default(|(_, applied)| applied);
            let polled =
                async { poll(&mut client(stream).await?, &mut applied, &mut desired, &seen_sender).await };
            if let Err(error) = polled.await {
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

/// Returns a client for one process of the node, over one connection.
async fn client(stream: UnixStream) -> Result<AdminClient<Channel>, Status> {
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
    Ok(AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES))
}

impl Transport for AdminClient<Channel> {
    type Error = Status;

    async fn read(&mut self) -> Result<SettingSeen, Status> {
        answer(self.get_clock(GetClockRequest {})).await
    }

    async fn set(&mut self, setting: Setting, lease: Duration) -> Result<SettingSeen, Status> {
        answer(self.set_clock(Setting { lease_ms: lease.as_millis() as u64, ..setting })).await
    }
}

async fn answer(
    call: impl Future<Output = Result<Response<wire::Clock>, Status>>,
) -> Result<SettingSeen, Status> {
    let answered = timeout(CALL_LIMIT, call).await.map_err(|_| Status::deadline_exceeded("no answer"))??;
    Ok(SettingSeen::new(answered.into_inner(), false))
}
