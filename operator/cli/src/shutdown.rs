//! The one listener for the signals that end a command. Those that end a supervisor or the operator are in
//! [`netsplit_engine::Shutdown`].
//!
//! A handler stays installed when its reader is gone, and a reader hears nothing from before it was made. So
//! no other module listens for SIGINT or SIGTERM, and each signal has one of two results:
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

/// Two signals within this time are one: some programs forward a Ctrl-C to processes that already got it.
const SAME: Duration = Duration::from_millis(500);

/// Signals belong to the process, so this does too.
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
    /// Its name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::CtrlC => "Ctrl-C",
            Self::Terminate => "SIGTERM",
        }
    }

    /// Ends the process as if nothing had caught the signal. An exit code would not do: a shell goes on with
    /// its script after a command that exits, and stops after one that Ctrl-C has killed.
    pub fn end_process(self) -> ! {
        #[allow(unsafe_code, reason = "tokio cannot remove its handler; the default action runs no code")]
        let restored = unsafe { system::signal(self.number(), SigHandler::SigDfl) };
        if let Err(error) = restored.and_then(|_| system::raise(self.number())) {
            eprintln!("error: cannot end by {}: {error}", self.name());
        }
        // Process 1 of a container survives the default action.
        std::process::exit(self.exit_code())
    }

    /// What shells report for a command that the signal has ended.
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

/// The error of work that a signal has cut short.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("interrupted")]
pub struct Interrupted(pub Signal);

/// A command's promise to end in order when a signal asks for it. A second Ctrl-C ends the process at once;
/// a second SIGTERM does not, since pipelines send one after a Ctrl-C while the end is under way.
///
/// Dropping it with a signal that was never read ends the process by that signal. So make it before whatever
/// has to be cleaned up, which is then dropped first.
#[derive(Debug)]
pub struct Interrupt {
    /// The command has read the signal, or ends without one.
    is_ending: AtomicBool,
}

impl Interrupt {
    /// Keeps these signals from now on. A command holds one `Interrupt`, and lends it to all its phases.
    pub fn catch(signals: &'static [Signal]) -> Result<Self> {
        listen()?;
        ensure!(STATE.borrow().caught.is_empty(), "a command catches its signals once");
        STATE.send_modify(|state| state.caught = signals);
        Ok(Self { is_ending: AtomicBool::new(false) })
    }

    /// Waits for the first signal, or returns at once if it has come.
    pub async fn asked(&self) -> Signal {
        let mut states = STATE.subscribe();
        loop {
            let first = states.borrow_and_update().first;
            if let Some(first) = first {
                self.ends_anyway();
                return first.signal;
            }
            states.changed().await.expect("a static sender is never dropped");
        }
    }

    /// Whether a signal has come.
    pub fn is_asked(&self) -> bool {
        let is_asked = STATE.borrow().first.is_some();
        if is_asked {
            self.ends_anyway();
        }
        is_asked
    }

    /// Does the work unless a signal comes first, which drops it. After a signal no work begins.
    pub async fn unless_asked<T>(&self, work: impl Future<Output = T>) -> Result<T, Interrupted> {
        tokio::select! {
            biased;
            signal = self.asked() => Err(Interrupted(signal)),
            done = work => Ok(done),
        }
    }

    /// Says that only the command's end is left. A first signal asks for no more than that, so it changes
    /// neither the last messages nor the exit code.
    pub fn ends_anyway(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }
}

impl Drop for Interrupt {
    fn drop(&mut self) {
        if *self.is_ending.get_mut() {
            return;
        }
        // One step, so that the listener keeps no signal between the look and the change.
        let before = STATE.send_replace(State::default());
        if let Some(unread) = before.first {
            unread.signal.end_process();
        }
    }
}

/// Process 1 of a container gets only those signals that it catches, so it listens from its start. Any other
/// process leaves them to the kernel until its command catches them.
pub fn listen_as_first_process() -> Result<()> {
    if std::process::id() == 1 { listen() } else { Ok(()) }
}

/// What the listener and the command share.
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
    /// No part of the command would read it.
    EndBySignal,
    /// The user does not wait for the orderly end.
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

/// Starts the listener unless it runs; returns when its handlers are installed.
fn listen() -> Result<()> {
    static STARTED: OnceLock<Result<()>> = OnceLock::new();
    STARTED.get_or_init(Listener::start).as_ref().copied().map_err(|error| anyhow!("{error:#}"))
}

/// It has a thread and a runtime of its own, since the handlers outlive the command's runtime.
struct Listener {
    ctrl_c: unix::Signal,
    terminate: unix::Signal,
    runtime: Runtime,
}

impl Listener {
    fn start() -> Result<()> {
        let (report, installed) = mpsc::channel();
        let tell = move |result| report.send(result).expect("the starter waits for the result");
        let listen = move || match Self::install() {
            Ok(listener) => {
                tell(Ok(()));
                listener.run();
            }
            Err(error) => tell(Err(error)),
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

    /// Ends with the process.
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
