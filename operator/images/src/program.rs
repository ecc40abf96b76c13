//! Runs an engine or a credential helper, and kills it if it hangs.

use std::io::{self, Read, Write};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::error::printable;
use crate::limits::DOCUMENT_BYTES;

/// Each text continues a sentence that begins with the program's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("is not installed")]
    Missing,
    #[error("did not answer within {0:?}")]
    Hung(Duration),
    #[error("{}", if said.is_empty() { format!("failed with {status}") } else { format!("said \"{said}\"") })]
    Exited { status: ExitStatus, said: String },
    #[error("could not be run: {0}")]
    Io(#[from] io::Error),
}

/// Runs a command and returns its output, which must be small.
pub(crate) fn output(command: Command, input: &str, patience: Duration) -> Result<Vec<u8>, Failure> {
    let mut running = Running::start(command, input, patience)?;
    let mut output = Vec::new();
    while let Some(chunk) = running.next_chunk()? {
        output.extend_from_slice(&chunk);
        if output.len() as u64 > DOCUMENT_BYTES {
            return Err(io::Error::other("its output is too large").into());
        }
    }
    Ok(output)
}

/// A process that is killed when this value is dropped.
pub(crate) struct Running {
    child: Child,
    stdout: Receiver<io::Result<Vec<u8>>>,
    stderr: Receiver<io::Result<Vec<u8>>>,
    patience: Duration,
}

impl Running {
    /// `input` must fit into a pipe. `patience` is how long the program may go without output.
    pub(crate) fn start(mut command: Command, input: &str, patience: Duration) -> Result<Self, Failure> {
        let (stdin, mut to_stdin) = io::pipe()?;
        to_stdin.write_all(input.as_bytes())?;
        drop(to_stdin);
        let (from_stdout, stdout) = io::pipe()?;
        let (mut from_stderr, stderr) = io::pipe()?;
        let child = match command.stdin(Stdio::from(stdin)).stdout(stdout).stderr(stderr).spawn() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Failure::Missing),
            other => other?,
        };
        // These threads are not joined, because a process that the program left behind may keep a pipe open.
        let (sender, stdout) = mpsc::sync_channel(16);
        thread::spawn(move || chunks(from_stdout).try_for_each(|chunk| sender.send(chunk)));
        let (sender, stderr) = mpsc::channel();
        thread::spawn(move || {
            let mut said = Vec::new();
            let read = from_stderr.by_ref().take(1 << 16).read_to_end(&mut said);
            sender.send(read.and_then(|_| io::copy(&mut from_stderr, &mut io::sink())).map(|_| said))
        });
        Ok(Self { child, stdout, stderr, patience })
    }

    /// Returns more output, or `None` once the program has exited with code 0.
    pub(crate) fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        match self.stdout.recv_timeout(self.patience) {
            Ok(chunk) => Ok(Some(chunk?)),
            Err(RecvTimeoutError::Timeout) => Err(Failure::Hung(self.patience)),
            Err(RecvTimeoutError::Disconnected) => self.wait().map(|()| None),
        }
    }

    fn wait(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        let status = loop {
            match self.child.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => break status,
                None if began.elapsed() > self.patience => return Err(Failure::Hung(self.patience)),
                None => thread::sleep(Duration::from_millis(1)),
            }
        };
        let said = self.stderr.recv_timeout(Duration::from_secs(1)).unwrap_or_else(|_| Ok(Vec::new()))?;
        let said = printable(String::from_utf8_lossy(&said).trim().lines().next_back().unwrap_or_default());
        Err(Failure::Exited { status, said })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A program that changed its user, such as a wrapper around sudo, cannot be killed. Waiting for it
        // would hang.
        if self.child.kill().is_ok() {
            drop(self.child.wait());
        }
    }
}

fn chunks(mut pipe: impl Read) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let mut buffer = vec![0; 1 << 16];
    std::iter::from_fn(move || {
        loop {
            match pipe.read(&mut buffer) {
                Ok(0) => return None,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return Some(read.map(|length| buffer[..length].to_vec())),
            }
        }
    })
}
