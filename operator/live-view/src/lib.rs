//! Provides a live view of a running testnet, on any backend. This crate only reads from a session, and no
//! verdict depends on it.
//!
//! * [`snapshot`] defines the data that the live page and `netsplit top` display.
//! * [`metrics`] exports the links, the faults, the experiment and the load to Prometheus.
//!
//! To change what the live page and `netsplit top` know, edit `snapshot.rs`. Run `make gen` after you change
//! a metric in `metrics/`.

mod branches;
mod events;
pub mod metrics;
mod monitor;
mod read;
pub mod snapshot;
mod usage;

pub use monitor::Monitor;
