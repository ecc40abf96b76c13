//! The node program, which wires together the parts that the other crates define.
//!
//! ```text
//! peers --- net --- consensus, bulk ---> engine thread (Engine over Application over Chain; WAL) ---> net
//!              \--- relay -----------> relay task <---> admission threads ---> Pool <--- engine thread
//! users --- API ----------------------------------------/                     Chain --> Feed --> API streams
//! ```
//!
//! The engine thread alone writes the chain and the log; a failed write stops the node. The pool is shared by
//! the threads that check signatures and the engine; its lock is never held across a check, an execution or a
//! write.
//!
//! # Where to change what
//!
//! * `full.rs` wires a full node, `light.rs` wires a light node, and `services.rs` has what both run.
//! * `engine/` has the trait `Consensus`. A new consensus implements it, and extends `Rules` in
//!   `node/core/src/ledger`.
//! * `faults/` applies what a fault sets in the node, such as its clock or its disk.

mod engine;
mod faults;
mod files;
mod full;
mod light;
mod run;
mod services;

pub use netsplit_node_runtime::clock::{Clock, system_clock};
pub use netsplit_node_runtime::setup::Identity;
pub use run::run;
