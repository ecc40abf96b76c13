//! The only listener for the signals that interrupt a command. The supervisor and the operator use
//! [`netsplit_engine::Shutdown`] instead.
//!
//! A signal handler stays installed after its listener is dropped, and a new listener misses the signals that
//! arrived before it was created. No other module may therefore listen for SIGINT or SIGTERM. Each signal has
//! one of two results:
//!
//! - While the command holds an [`Interrupt`] for it, the signal is kept until the command reads it.
//! - At any other time it ends the process, as if nothing had caught it.

use std::{
    sync::{
        LazyLock, OnceLock,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use nix::sys::signal::{self as system, SigHandler};
use tokio::{
    runtime::Runtime,
    signal::unix::{self, SignalKind},
    sync::watch,
};

/// Two signals within this time count as one, because some programs forward Ctrl-C to processes that have
/// already received it.
const SAME: Duration = Duration::from_millis(500);

/// The signal state, which is global because signals are sent to the whole process.
static STATE: LazyLock<watch::Sender<State>> = LazyLock::new(watch::Sender::default);

/// A signal that asks a command to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGINT.
    CtrlC,
    /// SIGTERM.
    Terminate,
}

impl Signal {
    /// Returns the signal's name for use in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::CtrlC => "Ctrl-C",
            Self::Terminate => "SIGTERM",
        }
    }

    /// Terminates the process as if the signal had not been caught. An exit code is not enough, because a
    /// shell script continues after a command that exits, but stops after a command that was killed by
    /// Ctrl-C.
    pub fn end_process(self) -> ! {
        #[allow(unsafe_code, reason = "tokio cannot remove its handler; the default action runs no code")]
        let restored = unsafe { system::signal(self.number(), SigHandler::SigDfl) };
        if let Err(error) = restored.and_then(|_| system::raise(self.number())) {
            eprintln!("error: cannot end by {}: {error}", self.name());
        }
        // Process 1 of a container survives the default action.
        std::process::exit(self.exit_code())
    }

    /// Returns the exit code that shells report for a command that was killed by this signal.
    fn exit_code(self) -> i32 {
        128 + self.number() as i32
    }

    fn number(self) -> system::Signal {
        match self {
            Self::CtrlC => system::Signal::SIGINT,
            Self::Terminate => system::Signal::SIGTERM,
        }
    }
}

/// The error for work that a signal has interrupted.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("interrupted")]
pub struct Interrupted(pub Signal);

/// A guard with which a command catches signals in order to shut down gracefully. A second Ctrl-C exits
/// immediately. A second SIGTERM does not, because CI systems send SIGTERM after Ctrl-C while the shutdown is
/// still in progress.
///
/// If the guard is dropped while a signal is unread, that signal terminates the process. Create the guard
/// before anything that needs cleanup, so that those values are dropped first.
#[derive(Debug)]
pub struct Interrupt {
    /// Whether the command has read the signal, or is about to exit anyway.
    is_ending: AtomicBool,
}

impl Interrupt {
    /// Starts catching these signals. A command creates one `Interrupt`, and lends it to all of its phases.
    pub fn catch(signals: &'static [Signal]) -> Result<Self> {
        listen()?;
        ensure!(STATE.borrow().caught.is_empty(), "a command catches its signals once");
        STATE.send_modify(|state| state.caught = signals);
        Ok(Self { is_ending: AtomicBool::new(false) })
    }

    /// Waits for the first signal, or returns immediately if it has already arrived.
    pub async fn signalled(&self) -> Signal {
        let mut states = STATE.subscribe();
        loop {
            let first = states.borrow_and_update().first;
            if let Some(first) = first {
                self.mark_shutting_down();
                return first.signal;
            }
            states.changed().await.expect("a static sender is never dropped");
        }
    }

    /// Returns whether a signal has arrived.
    pub fn is_signalled(&self) -> bool {
        let is_signalled = STATE.borrow().first.is_some();
        if is_signalled {
            self.mark_shutting_down();
        }
        is_signalled
    }

    /// Runs `work`, and cancels it if a signal arrives first. If a signal has already arrived, the work is
    /// not started.
    pub async fn unless_signalled<T>(&self, work: impl Future<Output = T>) -> Result<T, Interrupted> {
        tokio::select! {
            biased;
            signal = self.signalled() => Err(Interrupted(signal)),
            done = work => Ok(done),
        }
    }

    /// Declares that the command is already shutting down. A first signal only requests a shutdown, so it
    /// then changes neither the final messages nor the exit code.
    pub fn mark_shutting_down(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }
}

impl Drop for Interrupt {
    fn drop(&mut self) {
        if *self.is_ending.get_mut() {
            return;
        }
        // Read and reset the state atomically, so that no signal is recorded in between and then lost.
        let before = STATE.send_replace(State::default());
        if let Some(unread) = before.first {
            unread.signal.end_process();
        }
    }
}

/// Starts the listener immediately if this is process 1 of a container, which receives only the signals that
/// it catches. Any other process keeps the default actions until its command catches the signals.
pub fn listen_as_first_process() -> Result<()> {
    if std::process::id() == 1 { listen() } else { Ok(()) }
}

/// The state that the listener and the command share.
#[derive(Debug, Default)]
struct State {
    /// The signals that the command has promised to read.
    caught: &'static [Signal],
    first: Option<Heard>,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    signal: Signal,
    at: Instant,
}

/// What the listener does about a signal.
#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    LeaveToCommand,
    /// Terminate the process with the signal, because the command does not catch it.
    EndBySignal,
    /// Exit immediately, because the user does not want to wait for the graceful shutdown.
    ExitAtOnce,
}

impl State {
    fn hear(&mut self, heard: Heard) -> Reaction {
        if !self.caught.contains(&heard.signal) {
            return Reaction::EndBySignal;
        }
        let first = self.first.get_or_insert(heard);
        let is_second_ctrl_c = heard.signal == Signal::CtrlC && heard.at.duration_since(first.at) > SAME;
        if is_second_ctrl_c { Reaction::ExitAtOnce } else { Reaction::LeaveToCommand }
    }
}

/// Starts the listener unless it is already running, and returns once its handlers are installed.
fn listen() -> Result<()> {
    static STARTED: OnceLock<Result<()>> = OnceLock::new();
    STARTED.get_or_init(Listener::start).as_ref().copied().map_err(|error| anyhow!("{error:#}"))
}

/// The signal listener. It has its own thread and runtime, because the handlers outlive the command's
/// runtime.
struct Listener {
    ctrl_c: unix::Signal,
    terminate: unix::Signal,
    runtime: Runtime,
}

impl Listener {
    fn start() -> Result<()> {
        let (report, installed) = mpsc::channel();
        let send_result = move |result| report.send(result).expect("the starter waits for the result");
        let listen = move || match Self::install() {
            Ok(listener) => {
                send_result(Ok(()));
                listener.run();
            }
            Err(error) => send_result(Err(error)),
        };
        let thread = std::thread::Builder::new().name("signals".to_owned());
        thread.spawn(listen).context("cannot start a thread for signals")?;
        installed.recv().context("the thread for signals has ended")?
    }

    fn install() -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        let runtime = runtime.context("cannot start a runtime for signals")?;
        let entered = runtime.enter();
        let ctrl_c = unix::signal(SignalKind::interrupt()).context("cannot catch SIGINT")?;
        let terminate = unix::signal(SignalKind::terminate()).context("cannot catch SIGTERM")?;
        drop(entered);
        Ok(Self { ctrl_c, terminate, runtime })
    }

    /// Handles signals until the process exits.
    fn run(mut self) -> ! {
        loop {
            let signal = self.runtime.block_on(async {
                tokio::select! {
                    _ = self.ctrl_c.recv() => Signal::CtrlC,
                    _ = self.terminate.recv() => Signal::Terminate,
                }
            });
            STATE.send_modify(|state| match state.hear(Heard { signal, at: Instant::now() }) {
                Reaction::LeaveToCommand => {}
                Reaction::EndBySignal => signal.end_process(),
                Reaction::ExitAtOnce => std::process::exit(signal.exit_code()),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_that_the_command_would_not_read_ends_the_process() {
        let at = Instant::now();
        assert_eq!(State::default().hear(Heard { signal: Signal::CtrlC, at }), Reaction::EndBySignal);
        let mut state = State { caught: &[Signal::CtrlC], first: None };
        assert_eq!(state.hear(Heard { signal: Signal::Terminate, at }), Reaction::EndBySignal);
    }

    #[test]
    fn the_first_signal_is_kept_and_only_a_later_ctrl_c_ends_at_once() {
        let at = Instant::now();
        let later = at + 2 * SAME;
        let mut state = State { caught: &[Signal::CtrlC, Signal::Terminate], first: None };
        assert_eq!(state.hear(Heard { signal: Signal::CtrlC, at }), Reaction::LeaveToCommand);
        assert_eq!(state.hear(Heard { signal: Signal::CtrlC, at: at + SAME }), Reaction::LeaveToCommand);
        assert_eq!(state.hear(Heard { signal: Signal::Terminate, at: later }), Reaction::LeaveToCommand);
        assert_eq!(state.first.unwrap().signal, Signal::CtrlC);
        assert_eq!(state.hear(Heard { signal: Signal::CtrlC, at: later }), Reaction::ExitAtOnce);
    }
}
