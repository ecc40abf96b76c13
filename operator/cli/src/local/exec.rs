//! Runs a command in a node's network namespace, attached to the caller's terminal.

use std::{
    os::fd::{AsFd as _, AsRawFd as _},
    process::ExitCode,
};

use anyhow::{Context as _, Result, bail};
use netsplit_backend::ExecExit;
use netsplit_host::paths::TestnetDir;
use netsplit_links::frame;
use netsplit_supervisor::{ExecAnswer, ExecRequest};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, UnixAddr, connect, socket};

/// Runs the command and returns its exit code, or 128 plus the number of the signal that killed it.
pub async fn run(dir: &TestnetDir, node: &str, command: &[String]) -> Result<ExitCode> {
    let path = dir.exec_socket();
    let connection = socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::SOCK_CLOEXEC, None)?;
    connect(connection.as_raw_fd(), &UnixAddr::new(&path)?)
        .with_context(|| format!("cannot reach {}", path.display()))?;
    let (stdin, stdout, stderr) = (std::io::stdin(), std::io::stdout(), std::io::stderr());
    // This process keeps control of the terminal. Ctrl-C therefore kills this process, which also stops the
    // command.
    let request = ExecRequest { node: node.to_owned(), argv: command.to_vec(), tty: false };
    frame::send(
        connection.as_fd(),
        &serde_json::to_vec(&request)?,
        &[stdin.as_fd(), stdout.as_fd(), stderr.as_fd()],
    )
    .context("cannot send the standard streams to the supervisor")?;
    let answer = tokio::task::spawn_blocking(move || frame::receive(&connection)).await?;
    let Some(answer) = answer.context("the connection to the testnet's supervisor was lost")? else {
        bail!("the testnet's supervisor went away");
    };
    match serde_json::from_slice(&answer.bytes).context("a malformed answer")? {
        ExecAnswer::Ended(ExecExit { code: Some(code), .. }) => {
            Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)))
        }
        ExecAnswer::Ended(ExecExit { signal, .. }) => {
            Ok(ExitCode::from(u8::try_from(128 + signal.unwrap_or(0)).unwrap_or(u8::MAX)))
        }
        ExecAnswer::Refused(why) => bail!(why),
    }
}
