//! Drives experiments on a running testnet, on any backend.
//!
//! A [`Session`] is one running testnet: its nodes' clients, its faults, its links and its load.
//! [`experiment::run`] observes it, steps the pure state machine of `netsplit_plan`, and applies and heals
//! faults until there is a verdict; the run ends with a [`RunOutcome`](netsplit_outcome::RunOutcome).
//!
//! The supervisor on one machine and the operator on a cluster own sessions. Each stores the state of an
//! experiment through its own [`experiment::Journal`].
//!
//! # Where to change what
//!
//! * `experiment.rs` drives an experiment. It observes through `collectors.rs` and acts through `actions.rs`.
//! * `audit.rs` reads and compares blocks again for the final audit.
//! * `checks/` does the work of `log`, `metric`, `query`, `script` and `durability`.
//! * `faults/settings.rs` and `faults/confirmation.rs` define what a fault sets in a node, such as its clock
//!   or its disk, and what proves it.
//! * `faults/nodes.rs` proves that a node was killed or paused, and `faults/processes.rs` does so for a
//!   single process.
//! * `faults/interposed.rs` proves a power loss, and a declared chain's disk and clock faults. `listeners.rs`
//!   reports the problems of that mechanism.
//! * `faults/upgrades.rs` proves an upgrade.
//! * `faults/ends.rs` and `faults/adopt.rs` decide when a fault ends without an operator.
//! * `links/judge.rs` decides whether the measured links are as configured.
//! * `graph.rs` compares the topology with the graph that the nodes have formed.
//! * `genesis.rs` decides whether the nodes were up by the genesis time.
//! * `reconnect.rs` decides which nodes are connected again after a heal.
//! * `memory.rs` tracks the memory of the nodes.
//! * `attacks.rs` counts the actions of attackers.

mod actions;
mod adapters;
mod attacks;
mod audit;
mod background;
pub mod changes;
mod checks;
mod collectors;
mod cost;
mod cpu_waits;
mod crash_points;
mod download;
mod earlier_blocks;
mod earlier_shutdowns;
pub mod exits;
pub mod experiment;
pub mod faults;
pub mod forks;
mod genesis;
pub mod graph;
mod hangs;
mod honest_peer;
pub mod http;
mod identities;
mod kubelet_waits;
pub mod lease;
pub mod links;
mod listeners;
mod load;
mod load_script;
pub mod log_text;
mod memory;
mod obstacle;
mod probe;
mod reconnect;
mod record;
mod recording;
mod run_view;
mod session;
mod shutdown;
pub mod software;
mod standing;
mod validators;

pub use adapters::{family, for_backend, network};
pub use load::{LoadProgress, LoadSlot};
pub use netsplit_observe::now_ms as unix_ms;
pub use obstacle::Obstacle;
pub use run_view::RunView;
pub use session::{Phase, Session, State};
pub use shutdown::Shutdown;
