//! One node: wiring of the parts that the other crates define.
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
