//! The interface between the engine and the place where a testnet runs.
//!
//! A [`Backend`] starts the nodes, applies the [`Desired`] state of all faults, and reports what it has
//! [`Observed`]. `netsplit-backend-local` implements it for one Linux machine, and
//! `netsplit-backend-kubernetes` for a cluster. Code that works on any backend depends only on this crate.
//!
//! This crate knows neither plans nor chains: [`NodeArtifacts`] contain each node's name, files and command.
//!
//! It also contains the code that both implementations use:
//!
//! * [`Applier`] applies the parts of a desired state in the right order.
//! * [`NodeSetting`] applies a fault's settings to a node, over its admin socket or through its listeners.
//! * [`rpc`] exchanges messages with a link agent or a sandbox.
//! * [`subreaper`] runs a user's script over a connection to its parent process.
//! * [`translate`] converts between node names and the addresses that link agents use.
//!
//! The order in which the parts of a desired state are applied is defined in `desired.rs`.

mod backend;
mod checks;
mod desired;
mod doctor;
mod refusal;
pub mod rpc;
mod script_tail;
mod settings;
mod software;
pub mod subreaper;
pub mod translate;
mod words;

pub use backend::{
    Backend, BackendError, Connection, Counters, CutEvidence, CutRequest, CutState, ExecExit, ExecStdio,
    FASTEST_MEASURED, LAUNCH_FILE, LinkEvidence, LinkRequest, LinkSet, LinkState, LinksEvidence,
    LinksRequest, NodeArtifacts, NodeFile, NodePlace, NodeReport, NodeSignal, NodeState, NodeStatus,
    NodeStream, NodeSuspension, ProbeTotals, Proof, Setting, SettingSeen, Settings, SettingsSeen, Share,
};
pub use checks::{LogAsks, LogSink, PortKind, ScriptExit, ScriptPort, ScriptRequest, ScriptSink};
pub use desired::{Applier, Desired, Ends, Observed, Parts};
pub use doctor::{Check, CheckStatus};
pub use netsplit_interposer as interposer;
pub use netsplit_shim_protocol::{
    ProcessFault,
    cpu_wait::CpuWait,
    exits::{Cause as ExitCause, Exit},
    interposition::{Evidence, Interposition},
    join::MAX_BYTES as MAX_JOIN_BYTES,
    launch::{Launch, Patch, Sidecar},
    node_log::{INCOMPLETE_LOG, REMINDER, REPEATING_LOG, TAIL_RESTARTS, split_tag},
    output::is_stack_trace,
    script::Script,
    usage_text::UsageText,
};
pub use refusal::Refusal;
pub use script_tail::ScriptTail;
pub use settings::{NodeSetting, setting_of};
pub use software::{ProcessStatus, ProcessSuspension, Runs, Upgrade, decode_exits};
pub use words::first_few;
