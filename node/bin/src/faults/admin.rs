//! The admin socket, which serves the node's test controls separately from its user API. The socket file's
//! permissions determine who may use it.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures::stream;
use netsplit_config::AdminConfig;
use netsplit_proto::admin as wire;
use netsplit_proto::admin::admin_server::{Admin, AdminServer};
use tokio::net::{UnixListener, UnixSocket};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use crate::faults::clock::{Adjustable, Reading};
use crate::faults::wipe::Forget;
use netsplit_node_api::limit::{Deadline, Limited};

const MAX_CONNECTIONS: usize = 16;
const MAX_STREAMS: u32 = 8;
const MAX_REQUEST_BYTES: usize = 4 << 10;
/// The timeout for silent clients. A client that does not send the HTTP/2 preface is disconnected after this
/// time, and a client that does not answer pings after twice this time.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest allowed lease. It limits how long the clock stays shifted after the client has gone away.
const MAX_LEASE: Duration = Duration::from_mins(10);
/// The largest allowed clock offset, which is one day. A larger one is assumed to be an error.
const MAX_OFFSET_MS: i64 = 86_400_000;
/// The longest allowed write delay. It is limited because consensus waits for each write.
const MAX_WRITE_DELAY_MS: u32 = 60_000;

/// The listening admin socket. Its file is removed when it is dropped.
pub(crate) struct AdminSocket {
    listener: UnixListener,
    _file: SocketFile,
}

struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // A failure is harmless, because the next start replaces the file.
        fs::remove_file(&self.0).ok();
    }
}

/// Binds the socket so that only this user, and optionally its group, can open it. A socket that an earlier
/// process left at the path is replaced. The caller must hold the lock on the data folder, or it could remove
/// the socket of a running node.
pub(crate) fn bind(config: &AdminConfig) -> anyhow::Result<AdminSocket> {
    let path = config.socket.as_path();
    match fs::symlink_metadata(path) {
        Ok(found) if found.file_type().is_socket() => fs::remove_file(path).with_context(|| {
            format!("cannot remove the admin socket of an earlier start, {}", path.display())
        })?,
        Ok(_) => anyhow::bail!(
            "cannot create the admin socket: {} exists and is not a socket; remove it, or change admin.socket",
            path.display()
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(|| format!("cannot look at {}", path.display())),
    }
    let listener = listen(path, config.group)
        .with_context(|| format!("cannot listen on the admin socket {}", path.display()))?;
    Ok(AdminSocket { listener, _file: SocketFile(path.to_owned()) })
}

fn listen(path: &Path, group: bool) -> io::Result<UnixListener> {
    let socket = UnixSocket::new_stream()?;
    // Restrict the permissions before binding, so that no other user can ever open the socket.
    File::from(socket.as_fd().try_clone_to_owned()?).set_permissions(Permissions::from_mode(0o600))?;
    socket.bind(path)?;
    if group {
        // Set these permissions after binding, so that the process's umask does not apply to them.
        fs::set_permissions(path, Permissions::from_mode(0o660))?;
    }
    socket.listen(16)
}

/// Serves the admin API until `stop` is cancelled.
pub(crate) async fn serve(
    socket: AdminSocket,
    clock: Arc<Adjustable>,
    forget: Option<Forget>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let AdminSocket { listener, _file } = socket;
    let limited = Limited::new(listener, MAX_CONNECTIONS, Deadline::Http2(TIMEOUT));
    let incoming = Box::pin(stream::unfold(limited, |limited| async move {
        let (io, ()) = limited.next().await;
        Some((Ok::<_, io::Error>(io), limited))
    }));
    let service = AdminServer::new(AdminService { clock: Arc::clone(&clock), forget })
        .max_decoding_message_size(MAX_REQUEST_BYTES);
    let server = tonic::transport::Server::builder()
        .max_concurrent_streams(MAX_STREAMS)
        .http2_max_header_list_size(MAX_REQUEST_BYTES as u32)
        .http2_max_pending_accept_reset_streams(Some(32))
        .http2_keepalive_interval(Some(TIMEOUT))
        .http2_keepalive_timeout(Some(TIMEOUT))
        .add_service(service)
        .serve_with_incoming(incoming);
    // Calls are short, so the server stops without waiting for them.
    tokio::select! {
        result = server => result?,
        () = clock.count_lease() => {}
        () = stop.cancelled() => {}
    }
    Ok(())
}

struct AdminService {
    clock: Arc<Adjustable>,
    /// The handler for requests to delete the node's data. It is `None` for a validator.
    forget: Option<Forget>,
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn get_clock(&self, _: Request<wire::GetClockRequest>) -> Result<Response<wire::Clock>, Status> {
        Ok(Response::new(to_wire(self.clock.read())))
    }

    async fn set_clock(&self, request: Request<wire::NodeFaults>) -> Result<Response<wire::Clock>, Status> {
        let setting = request.into_inner();
        let wire::NodeFaults { offset_ms, lease_ms, write_delay_ms, .. } = setting;
        let is_set = wire::NodeFaults { lease_ms: 0, ..setting } != wire::NodeFaults::default();
        if offset_ms.unsigned_abs() > MAX_OFFSET_MS.unsigned_abs() {
            return Err(Status::invalid_argument(format!(
                "the offset of {offset_ms} ms exceeds the limit of {MAX_OFFSET_MS} ms"
            )));
        }
        if write_delay_ms > MAX_WRITE_DELAY_MS {
            return Err(Status::invalid_argument(format!(
                "the write delay of {write_delay_ms} ms exceeds the limit of {MAX_WRITE_DELAY_MS} ms"
            )));
        }
        if is_set && !(1..=MAX_LEASE.as_millis() as u64).contains(&lease_ms) {
            return Err(Status::invalid_argument(format!(
                "the lease of {lease_ms} ms must be 1 to {} ms",
                MAX_LEASE.as_millis()
            )));
        }
        if setting.forget {
            let refusal = || Status::invalid_argument("a validator must not forget what it has signed");
            self.forget
                .as_ref()
                .ok_or_else(refusal)?
                .begin()
                .map_err(|error| Status::internal(format!("{error:#}")))?;
        }
        let before = self.clock.read().setting;
        self.clock.set(setting);
        let now = self.clock.read();
        if now.setting != before {
            if is_set {
                warn!(setting = ?now.setting, ?before, "a test has set a fault in this node");
            } else {
                info!(?before, "a test has unset its fault in this node");
            }
        }
        Ok(Response::new(to_wire(now)))
    }
}

fn to_wire(reading: Reading) -> wire::Clock {
    wire::Clock {
        time_ms: reading.time_ms,
        offset_ms: reading.setting.offset_ms,
        // Round up, because 0 means that the lease has expired.
        lease_left_ms: reading.lease_left.as_micros().div_ceil(1_000) as u64,
        setting: Some(reading.setting),
        delayed_writes: reading.delayed_writes,
    }
}
