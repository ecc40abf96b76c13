//! Runs a user's script on this machine, in the host's network. The script reaches each node through loopback
//! ports that stay open while it runs, so it does not need root and no fault affects it.
//!
//! A script inside a node is started by the sandbox instead, and uses the node's network.

use std::{
    net::Ipv4Addr,
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    process::Stdio,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, future::join_all};
use netsplit_backend::{
    Backend as _, BackendError, Script, ScriptExit, ScriptRequest, ScriptSink, subreaper,
};
use netsplit_container::kernel::ProcessTable;
use netsplit_launcher::cpu_meter::Meter;
use netsplit_shim_protocol::cpu_wait::CpuWait;
use nix::unistd::Pid;
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream, UnixStream},
    process::Command,
    sync::Semaphore,
    time::sleep,
};
use tokio_stream::wrappers::TcpListenerStream;

use super::{LocalBackend, SCRIPT_COMMAND, client::io_error, wire::Request};

/// The maximum number of concurrent connections to one port. Further connections wait.
const MAX_CONNECTIONS: usize = 256;
/// The pause after a failed accept, which keeps the loop from spinning when, for example, file descriptors
/// run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The interval between measurements of a script that overruns its deadline. It is short because the commands
/// of a shell script may be short-lived.
const SAMPLE_PAUSE: Duration = Duration::from_millis(250);

/// Limits the concurrent requests for subreapers, so that a script in hundreds of nodes leaves the sandbox room
/// for other calls.
static STARTS: Semaphore = Semaphore::const_new(8);

pub(super) async fn run(
    backend: &LocalBackend,
    script: &ScriptRequest,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let mut forwards = Vec::new();
    let mut reached = Vec::new();
    for port in &script.ports {
        let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
        let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (address, listener) = bound.map_err(io_error("listen on a loopback port"))?;
        forwards.push(forward(backend, listener, &port.node, port.number));
        reached.push(address.to_string());
    }
    tokio::select! {
        ended = run_script(script, &reached, sink) => ended,
        _ = join_all(forwards) => Err(BackendError::Failed("cannot forward the script's connections".to_owned())),
    }
}

async fn forward(backend: &LocalBackend, listener: TcpListener, node: &str, port: u16) {
    let pass = async |mut outer: TcpStream| {
        let mut inner = backend.connect(node, port).await.map_err(std::io::Error::other)?;
        outer.set_nodelay(true)?;
        copy_bidirectional(&mut outer, &mut inner).await
    };
    let serve = |accepted| async move {
        match accepted {
            // On an error, the script sees its connection closed, as if the node were down.
            Ok(outer) => drop(
                pass(outer)
                    .await
                    .inspect_err(|error| tracing::debug!(node, %error, "a script's connection ended")),
            ),
            Err(error) => {
                tracing::warn!(node, %error, "cannot accept a script's connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    };
    TcpListenerStream::new(listener).for_each_concurrent(MAX_CONNECTIONS, serve).await;
}

async fn run_script(
    script: &ScriptRequest,
    reached: &[String],
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let (ours, theirs) = socket_pair()?;
    let mut command = std::process::Command::new("/proc/self/exe");
    command.arg0("netsplit").arg(SCRIPT_COMMAND);
    // The subreaper gets its own process group, so that Ctrl-C does not kill it before it has cleaned up.
    command.process_group(0);
    let folder =
        script.folder.as_deref().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref());
    command.current_dir(folder);
    let pid = start_subreaper(command, theirs)
        .map_err(io_error(format!("start a script in {}", folder.display())))?;
    let encoded = Script { words: script.words.clone(), environment: script.environment(reached) }.encode();
    subreaper::run_until(ours, &encoded, expire(script.deadline, pid, sink), sink).await
}

pub(super) async fn run_inside(
    backend: &LocalBackend,
    node: &str,
    script: &Script,
    within: Duration,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let (ours, theirs) = socket_pair()?;
    {
        let _turn = STARTS.acquire().await;
        backend.client.call(Request::Subreaper { node: node.to_owned() }, vec![theirs]).await?;
    }
    subreaper::run(ours, &script.encode(), within, sink).await
}

/// Starts a subreaper that serves this socket, and returns its process id. It exits when the socket's other end
/// is closed, and reports its errors there.
pub(super) fn start_subreaper(
    command: std::process::Command,
    socket: OwnedFd,
) -> std::io::Result<Option<u32>> {
    let mut child =
        Command::from(command).stdin(socket).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let pid = child.id();
    tokio::spawn(async move { child.wait().await });
    Ok(pid)
}

/// Returns the client's and the subreaper's end of a new connection.
fn socket_pair() -> Result<(UnixStream, OwnedFd), BackendError> {
    let pair = std::os::unix::net::UnixStream::pair().and_then(|(ours, theirs)| {
        ours.set_nonblocking(true)?;
        Ok((UnixStream::from_std(ours)?, theirs.into()))
    });
    pair.map_err(io_error("make a socket for a script"))
}

/// Returns when the script has to be killed. If the script may overrun its deadline, this function measures
/// it instead, and returns only on an error.
async fn expire(
    deadline: Option<Duration>,
    subreaper: Option<u32>,
    sink: &dyn ScriptSink,
) -> Result<(), BackendError> {
    sleep(deadline.unwrap_or(Duration::MAX)).await;
    let Some(subreaper) = subreaper.filter(|_| sink.may_overrun()) else { return Ok(()) };
    sink.overruns(CpuWait::default());
    let mut meter = Meter::default();
    loop {
        let sample = move || {
            let family = ProcessTable::read().families([Pid::from_raw(subreaper.cast_signed())]);
            (meter.sample(family, Instant::now()), meter)
        };
        let sampled = tokio::task::spawn_blocking(sample).await;
        let waited;
        (waited, meter) = sampled
            .map_err(|error| BackendError::Failed(format!("cannot read the script's threads: {error}")))?;
        sink.overruns(waited);
        sleep(SAMPLE_PAUSE).await;
    }
}
