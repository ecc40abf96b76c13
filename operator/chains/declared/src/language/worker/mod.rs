//! Runs templates and expressions in a child process, whose memory and processor time the kernel limits.
//!
//! A Rust program cannot recover from a failed allocation or a stack overflow, so only a separate process can
//! bound an evaluation as a whole. The worker is this same program, started with [`WORKER_COMMAND`].
//!
//! Each job first gets [`USUAL_MEMORY`]. If that is not enough, it runs again with the full limit, and only
//! one such job runs at a time. A Chain that needs much memory thus delays only other Chains that do.

mod data;
mod serve;

use std::{
    io::{self, BufReader, BufWriter, Write as _},
    os::unix::process::{CommandExt as _, ExitStatusExt as _},
    process::{Child, Command, ExitStatus, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use borsh::{BorshDeserialize, BorshSerialize};
use nix::sys::signal::Signal;
use parking_lot::FairMutex;
use tokio::runtime::{Handle, RuntimeFlavor};

pub(crate) use self::data::Data;
pub use self::serve::run_worker;
use crate::{
    memory,
    variables::{Scope, Variables},
};

/// The hidden subcommand that must call [`run_worker`].
pub const WORKER_COMMAND: &str = "__evaluator";
const USUAL_MEMORY: usize = 16 << 20;

static USES_WORKERS: AtomicBool = AtomicBool::new(false);
static FULL_MEMORY: FairMutex<()> = FairMutex::new(());

/// Declares that this program implements [`WORKER_COMMAND`]. In other programs, such as unit tests, jobs run
/// in the calling process and only fuel limits them.
pub fn use_workers() {
    USES_WORKERS.store(true, Ordering::Relaxed);
}

/// Work whose memory and time are not known in advance. Its output must have a bounded size.
pub(super) trait Job: BorshSerialize + BorshDeserialize {
    const KIND: JobKind;
    type Output: BorshSerialize + BorshDeserialize;

    fn run(&self, scope: Scope) -> Self::Output;
}

#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(super) enum JobKind {
    Analyse,
    Evaluate,
    Patch,
    Render,
    UsesNode,
}

#[derive(Clone, Copy, BorshSerialize, BorshDeserialize)]
struct Limits {
    bytes: usize,
    seconds: u64,
}

/// Why a job has no output.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WorkerError {
    #[error("it needs more than {} MiB of memory, or is nested too deeply: make it build less data", .0 >> 20)]
    Memory(usize),
    #[error("it needs more than {0} s of processor time: make it do less work")]
    Time(u64),
    #[error("the process that evaluates it has ended unexpectedly ({0})")]
    Ended(ExitStatus),
    #[error("cannot run the process that evaluates it: {0}")]
    Io(#[from] io::Error),
}

/// A handle to one worker, which starts with the first job and ends when this is dropped.
#[derive(Default)]
pub(crate) struct Worker {
    process: Option<Process>,
    /// The time that jobs have spent waiting for those of other workers.
    pub waited: Duration,
}

impl Worker {
    /// Runs a job, and blocks until it has ended. `time` limits processor time, so that a busy host does not
    /// make a job fail.
    pub(super) fn run<J: Job>(
        &mut self,
        job: &J,
        scope: &Scope,
        time: Duration,
    ) -> Result<J::Output, WorkerError> {
        if !USES_WORKERS.load(Ordering::Relaxed) {
            return Ok(job.run(scope.clone()));
        }
        let seconds = time.as_secs();
        without_blocking_tasks(|| match self.attempt(job, scope, Limits { bytes: USUAL_MEMORY, seconds }) {
            // Something else may have killed an idle worker, so that deserves a second attempt too.
            Err(WorkerError::Memory(_) | WorkerError::Ended(_)) => {
                let queued = Instant::now();
                let _turn = FULL_MEMORY.lock();
                self.waited += queued.elapsed();
                let output = self.attempt(job, scope, Limits { bytes: memory::computation_limit(), seconds });
                // Only the end of the process is certain to return its memory.
                self.process = None;
                output
            }
            output => output,
        })
    }

    fn attempt<J: Job>(&mut self, job: &J, scope: &Scope, limits: Limits) -> Result<J::Output, WorkerError> {
        let mut process = self.process.take().map_or_else(Process::start, Ok)?;
        match process.exchange(job, scope, limits) {
            Ok(output) => {
                self.process = Some(process);
                Ok(output)
            }
            Err(error) => {
                tracing::debug!(%error, "a worker has not answered");
                let status = process.stop()?;
                Err(match status.signal().map(Signal::try_from) {
                    Some(Ok(Signal::SIGABRT | Signal::SIGSEGV)) => WorkerError::Memory(limits.bytes),
                    Some(Ok(Signal::SIGXCPU)) => WorkerError::Time(limits.seconds),
                    _ => WorkerError::Ended(status),
                })
            }
        }
    }
}

/// Moves the other tasks of this thread elsewhere during `work`, because they may serve other testnets.
fn without_blocking_tasks<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

struct Process {
    child: Child,
    /// The variables that the worker has received last. They are large, and rarely change between jobs.
    variables: Option<Variables>,
}

impl Process {
    fn start() -> io::Result<Self> {
        // This path also works after an upgrade has replaced the program's file.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("netsplit").arg(WORKER_COMMAND).env("RUST_BACKTRACE", "0");
        // In its own group, the worker does not receive the Ctrl-C that its parent handles.
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        Ok(Self { child: command.spawn()?, variables: None })
    }

    /// Writes what `serve.rs` reads, and returns its reply.
    fn exchange<J: Job>(&mut self, job: &J, scope: &Scope, limits: Limits) -> io::Result<J::Output> {
        let (Some(input), Some(output)) = (&mut self.child.stdin, &mut self.child.stdout) else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let known = self.variables.replace(scope.variables.clone());
        let source = scope.variables.source();
        let is_known = known.is_some_and(|known| std::ptr::eq(known.source(), source));
        let own: Vec<_> = scope.own.iter().map(|(name, value)| (&**name, Data(value.clone()))).collect();
        let mut input = BufWriter::new(input);
        ((!is_known).then_some(source), limits, scope.node, own, J::KIND, job).serialize(&mut input)?;
        input.flush()?;
        J::Output::deserialize_reader(&mut BufReader::new(output))
    }

    fn stop(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            tracing::warn!(%error, "cannot stop a worker");
        }
    }
}
