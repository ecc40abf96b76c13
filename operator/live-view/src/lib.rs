//! What a running testnet looks like, on any backend. It only reads a session, and no verdict depends on it.
//!
//! * [`snapshot`]: the data that the live page and `netsplit top` draw.
//! * [`metrics`]: links, faults, experiment and load for Prometheus.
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
