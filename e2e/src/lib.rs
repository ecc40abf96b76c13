//! The harness with which the scenarios drive `netsplit` as a user does. Each scenario gets the real binary,
//! its own state directory, and a guarantee that nothing outlives it.
//!
//! Everything here panics on failure. The crate is only for tests, and a panic is how a test reports what
//! went wrong.

mod busy;
mod cluster;
mod edit;
mod generous;
mod http;
mod images;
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
pub use images::{Builder, ImageFile, Pushed, Registry};
pub use lab::{Background, Ended, Lab};
pub use leases::faults_beyond_their_lease;
pub use outcome::{
    Expectation, FaultOutcome, Link, LoadStatus, LostFile, MeasuredLink, NodeOutcome, NodeStatus, Outcome,
    PowerLoss, Status, Verdict,
};
pub use pod::process_of_pod;
pub use process::{Kind, Process, kill, of_state_dir as processes_of};
pub use programs::{bitcoind, btcd, cometbft, geth, programs, prysm, released_prysm, reth, wasmd};
pub use shape::shape_differences;
pub use spec::{Experiment, Testnet, document};
pub use tools::{address_in, assert_well_formed, observe_script};

/// The exit codes of `netsplit`, as documented in its help.
pub mod exit {
    pub const PASSED: i32 = 0;
    pub const FAILED: i32 = 1;
    pub const USAGE: i32 = 2;
    pub const INVALID: i32 = 3;
}
