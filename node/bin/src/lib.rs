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

mod admin;
pub mod admission;
mod api;
mod application;
mod byzantine;
mod clock;
mod discovery;
mod engine;
mod feed;
mod file;
mod files;
mod forget;
mod full;
mod http;
mod inbox;
mod light;
mod limit;
mod metrics;
mod pool;
mod priority;
mod proofs;
mod relay;
mod run;
mod scrape;
mod services;
mod settings;
mod setup;
mod unread;
mod wal;

pub use clock::{Clock, system_clock};
pub use run::run;
pub use setup::Identity;
