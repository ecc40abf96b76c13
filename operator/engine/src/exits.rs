//! Converts the exits that a backend reports to what the state machine observes.

use std::os::unix::process::ExitStatusExt as _;

use netsplit_backend::{Exit, ExitCause as Cause, NodeState, NodeStatus};
use netsplit_plan::experiment::{ExitCause, ExitObserved, ExitStatus, ProcessExit};

/// Returns the latest exits of a node's processes, oldest first.
pub fn of(node: &NodeStatus) -> Vec<ExitObserved> {
    node.runs.exits.iter().map(|exit| ExitObserved { id: exit.id, exit: convert(exit) }).collect()
}

/// Returns the exit status of a node that is in this state, and does not run.
pub fn status(state: &NodeState) -> ExitStatus {
    match *state {
        NodeState::Exited { code: Some(code), .. } => ExitStatus::Code(code),
        NodeState::Exited { signal: Some(signal), .. } => ExitStatus::Signal(signal),
        _ => ExitStatus::Other(state.to_string()),
    }
}

pub fn convert(exit: &Exit) -> ProcessExit {
    ProcessExit {
        process: exit.process.clone(),
        child_of: exit.child_of.clone(),
        status: status(&NodeState::Exited { code: exit.status.code(), signal: exit.status.signal() }),
        cause: match exit.cause {
            Cause::ByItself => ExitCause::ByItself,
            Cause::Shutdown => ExitCause::Shutdown,
            Cause::GraceExpired => ExitCause::GraceExpired,
            Cause::Killed => ExitCause::Killed,
            Cause::Dependency => ExitCause::Dependency,
        },
        crashed: exit.is_crash(),
        may_have_crashed: exit.may_be_crash(),
        out_of_memory_bytes: exit.out_of_memory_bytes,
        panic: exit.panic.clone(),
        lines: exit.lines.clone(),
    }
}
