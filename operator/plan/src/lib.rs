//! This crate does the pure planning. It computes the nodes of a testnet and their neighbours, works out what
//! faults do to links and nodes, and contains the state machine that takes an experiment to its verdict. It
//! uses no clock, randomness or network, so the same input always gives the same output.
//!
//! # Where to change what
//!
//! * `faults/` has one file for each kind of fault, which defines its effect and its description.
//! * `expectations/` has one file for each expectation. The custom checks are in `expectations/checks/`.
//! * `expectations/delay.rs` and `expectations/watch.rs` decide when a busy host excuses a missed limit.
//! * `expectations/pauses.rs` decides how other faults pause a node's time limit.
//! * `expectations/earlier_turns.rs` decides which turns of a repeated fault are judged.
//! * `experiment/limits.rs` has the limits that make a run Invalid.
//! * `experiment/pace.rs` estimates the chain's usual pause between blocks.
//! * `experiment/triggers.rs` decides when a fault begins.
//! * `experiment/history.rs` and `experiment/reach.rs` know which nodes are suspended, cut off or unwatched.
//! * `experiment/block_time.rs` knows when a block can have become final.
//! * `experiment/evidence.rs` and `experiment/final_audit.rs` define what it takes to pass.
//! * `experiment/stops.rs` decides when a node has stopped following the chain, or hangs.
//! * `experiment/outcome.rs` has the precedence among the problems of a run.
//! * `experiment/proven_misses.rs` decides when a miss stays Failed after a later problem.
//! * `experiment/listeners.rs` decides when the interception of system calls makes a run Invalid.
//! * `experiment/send_errors.rs` decides which refused transactions count against the chain.
//! * `experiment/acceptance.rs` decides whether the load has reached the chain.
//! * `experiment/verdict.rs` maps a verdict to its exit code.
//! * `hangs.rs` decides when a node hangs without a fault.
//! * `expected.rs` computes what a link should measure.
//! * `preview/` computes what a dry run shows.

mod expectations;
pub mod expected;
pub mod experiment;
mod faults;
mod genesis;
mod hangs;
mod links;
mod preview;
mod spans;
mod testnet;

pub use faults::*;
pub use genesis::{Genesis, StartOutcome};
pub use hangs::{Hang, HangDetector, Pulse};
pub use links::{Base, LinkRow, base_links, faulted_links};
pub use netsplit_spec::{NodeFault, NodeIndex, Offset, Ramp, seed_of};
pub use preview::{Ends, LinkDoes, LinkGroup, LinkRule, LinksInForce, OnNodes, Stretch, preview};
pub use testnet::{PlannedNode, TestnetPlan, plan_testnet};
