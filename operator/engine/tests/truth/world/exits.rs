//! The ways in which a process exits.

use netsplit_plan::experiment::ExitStatus;
use rand_chacha::ChaCha8Rng;

use super::draw::pick;

const SIGABRT: i32 = 6;
const SIGKILL: i32 = 9;
const SIGSEGV: i32 = 11;
const SIGTERM: i32 = 15;
/// A shell exits with this number plus the signal that killed its child.
const BY_SIGNAL: i32 = 128;

const CORRECT: [Ending; 5] = [
    Ending::Code(0),
    Ending::Code(1),
    Ending::Code(BY_SIGNAL + SIGTERM),
    Ending::Signal(SIGTERM),
    Ending::Panic(0),
];
const CRASHES: [Ending; 5] = [
    Ending::Signal(SIGABRT),
    Ending::Signal(SIGSEGV),
    Ending::Code(BY_SIGNAL + SIGABRT),
    Ending::Panic(101),
    Ending::Panic(2),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    pub process: Process,
    pub ending: Ending,
    pub cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Shutdown,
    Killed,
    ByItself,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    Node,
    Sidecar,
    /// A child of the node's start script.
    Child,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Code(i32),
    /// An exit code that follows a panic message.
    Panic(i32),
    Signal(i32),
}

impl Exit {
    pub const ABORT: Self =
        Self { process: Process::Node, ending: Ending::Signal(SIGABRT), cause: Cause::Shutdown };

    pub fn graceful(process: Process) -> Self {
        Self { process, ending: Ending::Code(0), cause: Cause::Shutdown }
    }

    pub fn killed(process: Process) -> Self {
        Self { process, ending: Ending::KILLED, cause: Cause::Killed }
    }

    pub fn draw_crash(rng: &mut ChaCha8Rng) -> Self {
        let process = pick(rng, &[Process::Node, Process::Sidecar, Process::Child]);
        Self { process, ending: pick(rng, &CRASHES), cause: Cause::Shutdown }
    }
}

impl Process {
    pub fn name(self) -> String {
        let name = match self {
            Self::Node => "node",
            Self::Sidecar => "sidecar",
            Self::Child => "daemon",
        };
        name.to_owned()
    }

    pub fn parent(self) -> Option<String> {
        (self == Self::Child).then(|| Self::Node.name())
    }
}

impl Ending {
    pub const KILLED: Self = Self::Signal(SIGKILL);

    pub fn draw_correct(rng: &mut ChaCha8Rng) -> Self {
        pick(rng, &CORRECT)
    }

    pub fn is_crash(self) -> bool {
        CRASHES.contains(&self)
    }

    pub fn panic_message(self) -> Option<String> {
        matches!(self, Self::Panic(_)).then(|| "thread 'main' panicked at src/main.rs:1:1:".to_owned())
    }

    /// Returns the exit status as a backend reports it.
    pub fn status(self) -> ExitStatus {
        match self {
            Self::Code(code) | Self::Panic(code) => ExitStatus::Code(code),
            Self::Signal(signal) => ExitStatus::Signal(signal),
        }
    }
}
