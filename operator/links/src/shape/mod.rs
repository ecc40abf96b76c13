//! Shaping of directed links: latency, loss, rate and so on.
//!
//! [`Link`] is the pure model: it decides for each packet whether it is lost and when it leaves. [`Shaper`]
//! applies it to real packets: rules (`rules`) send those of shaped links to NFQUEUE (`queue`) at PREROUTING,
//! after the cuts, and one thread gives the model's verdicts in time. Packets are not held on the sender's
//! side: they would stay charged to its socket, and TCP would stop sending.
//!
//! The table of the rules is removed with the thread's socket, and its rules apply only while the thread
//! renews a gate: if the agent dies or hangs, packets pass.

pub(crate) mod arrival;
mod copies;
mod header;
mod inlet;
mod lateness;
mod link;
mod measure;
pub(crate) mod pace;
mod queue;
mod random;
mod rules;
pub(crate) mod samples;
mod schedule;
mod shaped;
mod shaper;
mod state;
pub(crate) mod system;
mod table;
pub mod timed;
pub(crate) mod train;
mod worker;

pub use inlet::{DelayedProbe, Inlet};
pub use link::{Arrival, Counters, Dropped, Fate, Link};
pub(crate) use measure::FLIGHTS;
pub use measure::{LinkMeasure, Measurer, patience};
pub use queue::QueueError;
pub use random::{Purpose, Stream};
pub use shaper::{DEFAULT_GATE, LinkReport, ShapeError, ShapeOptions, ShapeReport, Shaper};
pub use state::{LinkEntry, LinkState, Share};
pub use table::{LinkChange, LinkTable, LinkUpdate};
pub use timed::TimedProbe;
pub use train::{FASTEST as FASTEST_MEASURED, LARGEST_PROBE};
