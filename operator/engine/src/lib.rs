//! Drives experiments on a running testnet, on any backend.
//!
//! A [`Session`] is one running testnet: its nodes' clients, its faults, its links and its load.
//! [`experiment::run`] observes it, steps the pure state machine of `netsplit_plan`, and applies and heals
//! faults until there is a verdict; the run ends with a [`outcome::RunOutcome`].
//!
//! The supervisor on one machine and the operator on a cluster own sessions. Each stores the state of an
//! experiment through its own [`experiment::Journal`].

mod actions;
mod attacks;
mod audit;
pub mod changes;
mod checks;
mod collectors;
pub mod cost;
mod cpu_waits;
mod download;
pub mod exits;
pub mod experiment;
pub mod faults;
pub mod forks;
pub mod graph;
pub mod histogram;
mod honest_peer;
pub mod http;
mod identities;
pub mod lease;
pub mod links;
mod load;
mod load_script;
mod memory;
pub mod outcome;
mod record;
mod run_view;
mod session;
mod shutdown;
pub mod software;
mod standing;
pub mod table;

pub use load::{LoadProgress, LoadSlot};
pub use netsplit_observe::now_ms as unix_ms;
pub use run_view::RunView;
pub use session::{Phase, Session, State, family, for_backend, network};
pub use shutdown::Shutdown;
