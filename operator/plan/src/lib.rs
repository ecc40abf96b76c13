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
//! * `experiment/` is the state machine, with a folder for each of its three stages.
//! * `experiment/limits.rs` has the limits that make a run Invalid.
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
mod standstill;
mod testnet;

pub use faults::*;
pub use genesis::{Genesis, StartOutcome};
pub use hangs::{Hang, HangDetector, Pulse};
pub use links::{Base, LinkRow, base_links, faulted_links};
pub use netsplit_spec::{NodeFault, NodeIndex, Offset, Ramp, seed_of};
pub use preview::{Ends, LinkDoes, LinkGroup, LinkRule, LinksInForce, OnNodes, Stretch, preview};
pub use testnet::{PlannedNode, TestnetPlan, plan_testnet};
