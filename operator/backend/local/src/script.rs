//! Runs a user's script on this machine, in the host's network. The script reaches each node through loopback
//! ports that stay open while it runs, so it does not need root and no fault affects it.

use std::{
    net::Ipv4Addr,
    os::{fd::OwnedFd, unix::process::CommandExt as _},
    process::Stdio,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, future::join_all};
use netsplit_backend::{Backend as _, BackendError, Reached, ScriptExit, ScriptRequest, ScriptSink};
use netsplit_node_shim::{
    cpu_wait::{CpuWait, Meter},
    kernel::ProcessTable,
};
use nix::unistd::Pid;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
    process::Command,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::TcpListenerStream;

use super::{LocalBackend, SCRIPT_COMMAND, client::io_error, subreaper::ReaperEvent};

/// The maximum number of concurrent connections to one port. Further connections wait.
const MAX_CONNECTIONS: usize = 256;
/// The time that the subreaper has to kill all processes, and that their last output has to arrive.
const END_LIMIT: Duration = Duration::from_secs(5);
/// The pause after a failed accept, which keeps the loop from spinning when, for example, file descriptors
/// run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The interval between measurements of a script that overruns its deadline. It is short because the commands
/// of a shell script may be short-lived.
const SAMPLE_PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn run(
    backend: &LocalBackend,
    script: &ScriptRequest,
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let mut forwards = Vec::new();
    let mut reached = Vec::new();
    for node in &script.nodes {
        let mut open = async |port| {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            let address = listener.local_addr()?;
            forwards.push(forward(backend, listener, node, port));
            Ok(address.to_string())
        };
        let api = open(script.api_port).await.map_err(io_error("listen on a loopback port"))?;
        let metrics = open(script.metrics_port).await.map_err(io_error("listen on a loopback port"))?;
        reached.push(Reached { api, metrics });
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

/// Runs the script under the [subreaper](super::subreaper), which kills the script when the subreaper's
/// standard input is closed.
async fn run_script(
    script: &ScriptRequest,
    reached: &[Reached],
    sink: &dyn ScriptSink,
) -> Result<ScriptExit, BackendError> {
    let (output, written) = std::io::pipe().map_err(io_error("make a pipe"))?;
    let mut command = std::process::Command::new("/proc/self/exe");
    command
        .arg0("netsplit")
        .args([SCRIPT_COMMAND, "--"])
        .args(&script.words)
        .envs(script.environment(reached));
    // The subreaper gets its own process group, so that Ctrl-C does not kill it before it has cleaned up.
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(written).process_group(0);
    let folder =
        script.folder.as_deref().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(".".as_ref());
    command.current_dir(folder);
    let mut subreaper = Command::from(command)
        .spawn()
        .map_err(io_error(format!("start a script in {}", folder.display())))?;
    let stdin_guard = subreaper.stdin.take();
    let mut events = BufReader::new(subreaper.stdout.take().expect("it is a pipe")).lines();
    let mut next = async || {
        let line = events.next_line().await.map_err(io_error("read from the script's parent process"))?;
        match line.and_then(|line| serde_json::from_str(&line).ok()) {
            Some(ReaperEvent::Started) => Ok(None),
            Some(ReaperEvent::Ended(code)) => Ok(Some(code)),
            Some(ReaperEvent::NotStarted(why)) => Err(BackendError::Failed(why)),
            None => Err(BackendError::Failed("the script's parent process was killed".to_owned())),
        }
    };
    let output = tokio::net::unix::pipe::Receiver::from_owned_fd(OwnedFd::from(output))
        .map_err(io_error("use a pipe"))?;
    let mut copying = std::pin::pin!(futures::future::maybe_done(copy(output, sink)));

    next().await?;
    sink.started();
    let ended = tokio::select! {
        biased;
        ended = next() => Some(ended),
        never = async { copying.as_mut().await; std::future::pending().await } => never,
        expired = expire(script.deadline, subreaper.id(), sink) => expired.map(|()| None)?,
    };
    drop(stdin_guard);
    let (gone, ()) = timeout(END_LIMIT, async { tokio::join!(subreaper.wait(), copying) })
        .await
        .map_err(|_| BackendError::Failed("a process of the script could not be killed".to_owned()))?;
    gone.map_err(io_error("wait for the script's parent process"))?;
    match ended {
        Some(code) => code?
            .map(ScriptExit::Code)
            .ok_or_else(|| BackendError::Failed("the script started twice".to_owned())),
        None => Ok(ScriptExit::Late),
    }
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

async fn copy(mut output: impl AsyncRead + Unpin, sink: &dyn ScriptSink) {
    let mut piece = vec![0; 16 << 10];
    loop {
        match output.read(&mut piece).await {
            Ok(0) => return,
            Ok(read) => sink.wrote(&piece[..read]),
            Err(error) => return sink.wrote(format!("\n(the rest cannot be read: {error})\n").as_bytes()),
        }
    }
}
