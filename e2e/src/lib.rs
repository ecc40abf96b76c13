//! What the scenarios need to drive `netsplit` as a person does: the real binary, a state directory of their
//! own, and the certainty that nothing outlives them.
//!
//! Everything here panics when it fails: it serves tests only, and a panic is how a test says what went
//! wrong.

mod busy;
mod cluster;
mod edit;
mod generous;
mod http;
mod lab;
mod leases;
mod outcome;
mod pod;
mod process;
mod programs;
mod shape;
mod spec;
mod tools;

pub use netsplit_testkit::{until, until_some};

pub use busy::{Busy, BusyLoops, busy_run};
pub use cluster::{Claim, Cluster, Images, Namespace, Volume};
pub use edit::Edit;
pub use generous::{PATIENCE, with_generous_limits, without_links};
pub use http::http_get;
pub use lab::{Background, Ended, Lab};
pub use leases::faults_beyond_their_lease;
pub use outcome::{
    Expectation, FaultOutcome, Link, LoadStatus, MeasuredLink, NodeOutcome, NodeStatus, Outcome, Status,
    Verdict,
};
pub use pod::process_of_pod;
pub use process::{Kind, Process, kill, of_state_dir as processes_of};
pub use programs::{cometbft, programs};
pub use shape::shape_differences;
pub use spec::{Experiment, Testnet};
pub use tools::{address_in, assert_well_formed, observe_script};

/// Exit codes of `netsplit`, as its help promises them.
pub mod exit {
    pub const PASSED: i32 = 0;
    pub const FAILED: i32 = 1;
    pub const USAGE: i32 = 2;
    pub const INVALID: i32 = 3;
}
