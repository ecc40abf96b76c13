//! Runs a command in a node's pod through the API server, attached to the caller's terminal, as
//! `kubectl exec` does.

use std::{
    io::{BufRead, IsTerminal as _, Read as _, Write as _},
    os::fd::{AsFd as _, BorrowedFd},
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::SinkExt as _;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Status;
use kube::api::{AttachParams, AttachedProcess, TerminalSize};
use netsplit_backend_kubernetes::NODE_CONTAINER;
use netsplit_cli_base::output::Verbatim;
use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _},
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    time::sleep,
};
use tokio_util::task::AbortOnDropHandle;

use super::api::{Cluster, minor, pod_name};

/// The maximum number of bytes to read, send or buffer at a time.
const CHUNK: usize = 16 << 10;
/// The number of input chunks that can be queued while the network is slow.
const PENDING: usize = 4;
/// The first minor version of Kubernetes that can signal the end of input to a command. With older versions,
/// kube can only close the whole connection, which loses the command's remaining output.
const SIGNALS_END: u32 = 30;
/// The delay before a hint is printed. A command that still runs this long after its input has ended may be
/// waiting for the end of input.
const WAITS_FOR_END: Duration = Duration::from_secs(5);

/// Runs the command in the node's own container, where it shares the node's network, files and user, and
/// returns its exit code. The command gets a terminal if the caller's standard input and output are both
/// terminals.
pub async fn run(cluster: &Cluster, testnet: &str, node: &str, command: &[String]) -> Result<ExitCode> {
    let pod = pod_name(testnet, node);
    let tty = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let signals_end = signals_end(cluster).await;
    // If our input has already ended, attach none. The command then sees the end of input immediately, with
    // any version of Kubernetes.
    let stdin = signals_end || tty || {
        let ours = std::io::stdin();
        !is_at_end(ours.as_fd(), &mut ours.lock())
    };
    let params = AttachParams { stdin, stdout: true, stderr: !tty, tty, ..AttachParams::default() }
        .container(NODE_CONTAINER)
        .max_stdin_buf_size(CHUNK)
        .max_stdout_buf_size(CHUNK)
        .max_stderr_buf_size(CHUNK);
    let started = cluster.pods().exec(&pod, command, &params).await;
    let mut process =
        started.map_err(|error| cluster.explain(error, &format!("cannot run a command in pod {pod}")))?;
    let _raw = if tty { Some(Raw::enter()?) } else { None };
    let input = if stdin { Some(feed(&mut process, signals_end)?) } else { None };
    let _input = input.map(|input| AbortOnDropHandle::new(tokio::spawn(input)));
    let _size = tty.then(|| AbortOnDropHandle::new(tokio::spawn(follow_size(&mut process))));
    let status = process.take_status().context("a command has one status")?;
    let (stdout, stderr) = (process.stdout(), process.stderr());
    let printed = async {
        let out = print(stdout, |bytes| {
            let mut out = Verbatim::lock();
            out.write_all(bytes)?;
            out.flush()
        });
        let err = print(stderr, |bytes| std::io::stderr().write_all(bytes));
        tokio::try_join!(out, err)
    };
    let mut printed = std::pin::pin!(printed);
    tokio::pin!(status);
    // The output streams end only after the status has arrived, and never end if the connection is lost.
    let (status, is_printed) = tokio::select! {
        status = &mut status => (status, false),
        all = &mut printed => {
            all.context("cannot print what the command has written")?;
            (status.await, true)
        }
    };
    let Some(status) = status else {
        bail!("the connection to pod {pod} was lost: the command may still be running there")
    };
    if !is_printed {
        printed.await.context("cannot print what the command has written")?;
    }
    match exit_code(&status) {
        Some(code) => Ok(ExitCode::from(code)),
        None => Err(not_run(cluster, &pod, command, &status)),
    }
}

async fn signals_end(cluster: &Cluster) -> bool {
    match cluster.client.apiserver_version().await {
        Ok(version) => minor(&version).is_none_or(|minor| minor >= SIGNALS_END),
        Err(error) => {
            tracing::debug!(%error, "cannot read the API server's version");
            true
        }
    }
}

/// Returns whether `input`, which reads from `file`, has ended. An input that has no data ready has not
/// ended, because data may still arrive.
fn is_at_end(file: BorrowedFd<'_>, input: &mut impl BufRead) -> bool {
    let mut files = [PollFd::new(file, PollFlags::POLLIN)];
    let is_silent = !poll(&mut files, PollTimeout::ZERO).is_ok_and(|ready| ready > 0);
    // What is read here stays in the buffer. An error counts as the end, as it does for a local command.
    !is_silent && !input.fill_buf().is_ok_and(|read| !read.is_empty())
}

/// Copies an output stream of the command until the stream ends.
async fn print(
    stream: Option<impl AsyncRead + Unpin>,
    mut write: impl FnMut(&[u8]) -> std::io::Result<()>,
) -> std::io::Result<()> {
    let Some(mut stream) = stream else { return Ok(()) };
    let mut buffer = vec![0; CHUNK];
    loop {
        match stream.read(&mut buffer).await? {
            0 => return Ok(()),
            read => write(&buffer[..read])?,
        }
    }
}

/// Forwards our standard input until it ends. A separate thread reads the input, because a read cannot be
/// cancelled and must not block this process after the command has exited. Without `signals_end`, the command
/// never sees the end of input.
fn feed(process: &mut AttachedProcess, signals_end: bool) -> Result<impl Future<Output = ()> + use<>> {
    let mut stdin = process.stdin().context("the command was started with a standard input")?;
    let (sender, mut chunks) = mpsc::channel::<Vec<u8>>(PENDING);
    let read = move || {
        let mut buffer = vec![0; CHUNK];
        // An error counts as the end, as it does for a local command.
        while let Ok(read @ 1..) = std::io::stdin().read(&mut buffer) {
            if sender.blocking_send(buffer[..read].to_vec()).is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new().name("stdin".to_owned()).spawn(read).context("cannot start a thread")?;
    Ok(async move {
        while let Some(chunk) = chunks.recv().await {
            // The write fails once the command has exited.
            if stdin.write_all(&chunk).await.is_err() {
                return;
            }
        }
        if signals_end {
            stdin.shutdown().await.ok();
            return;
        }
        sleep(WAITS_FOR_END).await;
        eprintln!(
            "this version of Kubernetes cannot tell a command that its input has ended: if it waits for that, end it with Ctrl-C and use \
             `kubectl exec -i`"
        );
        // If this future ended, the connection would be closed.
        std::future::pending::<()>().await;
    })
}

/// Forwards the size of our terminal to the command's.
fn follow_size(process: &mut AttachedProcess) -> impl Future<Output = ()> + use<> {
    let sizes = process.terminal_size();
    async move {
        let (Some(mut sizes), Ok(mut changed)) = (sizes, signal(SignalKind::window_change())) else { return };
        loop {
            if let Some((width, height)) = terminal_size::terminal_size_of(std::io::stdout())
                && sizes.send(TerminalSize { width: width.0, height: height.0 }).await.is_err()
            {
                return;
            }
            if changed.recv().await.is_none() {
                return;
            }
        }
    }
}

/// A guard that keeps our terminal in raw mode, so that every key is forwarded, including Ctrl-C. Dropping it
/// restores the previous mode.
struct Raw(Termios);

impl Raw {
    fn enter() -> Result<Self> {
        let stdin = std::io::stdin();
        let before = tcgetattr(stdin.as_fd()).context("cannot read the terminal's mode")?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(stdin.as_fd(), SetArg::TCSANOW, &raw).context("cannot set the terminal's mode")?;
        Ok(Self(before))
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        if let Err(error) = tcsetattr(std::io::stdin().as_fd(), SetArg::TCSANOW, &self.0) {
            eprintln!("cannot restore the terminal ({error}): run `reset`");
        }
    }
}

/// Returns the command's exit code, or `None` if the command did not run.
fn exit_code(status: &Status) -> Option<u8> {
    if status.status.as_deref() == Some("Success") {
        return Some(0);
    }
    let causes = status.details.as_ref()?.causes.as_ref()?;
    let code = causes.iter().find(|cause| cause.reason.as_deref() == Some("ExitCode"))?;
    let code: i32 = code.message.as_deref()?.parse().ok()?;
    Some(u8::try_from(code).unwrap_or(1))
}

fn not_run(cluster: &Cluster, pod: &str, command: &[String], status: &Status) -> anyhow::Error {
    let program = command.first().map_or("", String::as_str);
    let why = status.message.as_deref().unwrap_or("the cluster does not say why");
    if ["executable file not found", "no such file or directory"].iter().any(|text| why.contains(text)) {
        return anyhow::anyhow!(
            "the node's image has no program `{program}`: the built-in chain's image has /netsplit-node \
             and no shell. `kubectl -n {} debug {pod} -it \
             --image=busybox --target={NODE_CONTAINER} -- sh` starts a shell in the same network",
            cluster.namespace
        );
    }
    anyhow::anyhow!("cannot run `{program}` in pod {pod}: {why}")
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    fn status(text: &serde_json::Value) -> Status {
        serde_json::from_value(text.clone()).unwrap()
    }

    #[test]
    fn an_input_is_at_its_end_once_it_has_no_writer() {
        let null = std::fs::File::open("/dev/null").unwrap();
        assert!(is_at_end(null.as_fd(), &mut BufReader::new(&null)));
        let (reader, mut writer) = std::io::pipe().unwrap();
        let mut input = BufReader::new(&reader);
        assert!(!is_at_end(reader.as_fd(), &mut input), "it is silent");
        writer.write_all(b"a").unwrap();
        assert!(!is_at_end(reader.as_fd(), &mut input));
        drop(writer);
        let mut read = String::new();
        input.read_to_string(&mut read).unwrap();
        assert_eq!(read, "a", "nothing is lost");
        assert!(is_at_end(reader.as_fd(), &mut input));
    }

    /// The statuses in this test are those that Kubernetes 1.36 reports.
    #[test]
    fn the_exit_code_is_the_commands_and_there_is_none_without_a_command() {
        assert_eq!(exit_code(&status(&serde_json::json!({ "status": "Success" }))), Some(0));
        let ended = serde_json::json!({
            "status": "Failure", "reason": "NonZeroExitCode",
            "message": "command terminated with non-zero exit code: exit status 7",
            "details": { "causes": [{ "reason": "ExitCode", "message": "7" }] },
        });
        assert_eq!(exit_code(&status(&ended)), Some(7));
        let missing = serde_json::json!({
            "status": "Failure", "reason": "InternalError", "code": 500,
            "message": "Internal error occurred: error executing command in container: ... \"sh\": executable file not found",
            "details": { "causes": [{ "message": "error executing command in container: ..." }] },
        });
        assert_eq!(exit_code(&status(&missing)), None);
    }
}
