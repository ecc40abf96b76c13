//! Pure planning: the nodes of a testnet and their neighbours, what faults do to links and nodes, and the
//! experiment's state machine with its verdict. Same input, same output: no clock, no randomness, no network.

mod expectations;
pub mod expected;
pub mod experiment;
mod faults;
mod links;
mod preview;
mod spans;
mod testnet;

pub use faults::*;
pub use links::{Base, LinkRow, base_links, faulted_links};
pub use netsplit_spec::{NodeFault, NodeIndex, Offset, Ramp, seed_of};
pub use preview::{Ends, LinkDoes, LinkGroup, LinkRule, LinksInForce, OnNodes, Stretch, preview};
pub use testnet::{PlannedNode, TestnetPlan, plan_testnet};
