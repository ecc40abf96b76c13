//! Where a testnet runs: a [`Backend`] is one Linux machine ([`local`]) or a cluster ([`kubernetes`]).
//!
//! This crate knows neither plans nor chains: [`NodeArtifacts`] hold each node's name, files and command.

mod backend;
mod checks;
mod desired;
pub mod kubernetes;
pub mod local;
mod settings;
mod software;
mod translate;
mod words;

pub use backend::{
    Backend, BackendError, Connection, Counters, CutEvidence, CutRequest, CutState, ExecExit, ExecStdio,
    FASTEST_MEASURED, Hold, LinkEvidence, LinkRequest, LinkSet, LinkState, LinksEvidence, LinksRequest,
    NodeArtifacts, NodeFile, NodeHold, NodePlace, NodeReport, NodeSignal, NodeState, NodeStatus, NodeStream,
    ProbeTotals, Proof, Setting, SettingSeen, Settings, SettingsSeen, Share,
};
pub use checks::{LogAsks, LogSink, ScriptExit, ScriptRequest, ScriptSink};
pub use desired::{Desired, Ends, Observed, Parts};
pub use netsplit_node_shim::{
    cpu_wait::CpuWait,
    exits::{Cause as ExitCause, Exit},
    launch::Sidecar,
    redirection::{INCOMPLETE_LOG, REPEATING_LOG},
};
pub use software::{ProcessHold, ProcessStatus, Runs, Upgrade};
pub use words::first_few;
