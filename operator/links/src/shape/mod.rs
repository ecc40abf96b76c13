//! Shaping of directed links: latency, loss, rate and so on.
//!
//! [`Link`] is the pure model, which decides for each packet whether it is lost and when it leaves.
//! [`Shaper`] applies the model to real packets. At PREROUTING, after the cuts, the rules in `rules` send the
//! packets of shaped links to NFQUEUE (`queue`), and one thread issues each packet's verdict when it is due.
//! Packets are not queued on the sender's side, because they would stay charged to its socket and TCP would
//! stop sending.
//!
//! The table with the rules is removed together with the thread's socket. The rules also apply only while the
//! thread keeps renewing a *gate*, which is a set element with a timeout. If the agent dies or hangs, packets
//! therefore pass unshaped.

pub(crate) mod arrival;
mod copies;
mod header;
mod lateness;
mod link;
mod measure;
pub(crate) mod pace;
mod probe_receiver;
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

pub use link::{Arrival, Counters, Dropped, Fate, Link};
pub(crate) use measure::FLIGHTS;
pub use measure::{LinkMeasure, Measurer, patience};
pub use probe_receiver::{DelayedProbe, ProbeReceiver};
pub use queue::QueueError;
pub use random::{Purpose, Stream};
pub use shaper::{DEFAULT_GATE, LinkReport, ShapeError, ShapeOptions, ShapeReport, Shaper};
pub use state::{LinkEntry, LinkState, Share};
pub use table::{LinkChange, LinkTable, LinkUpdate};
pub use timed::TimedProbe;
pub use train::{FASTEST as FASTEST_MEASURED, LARGEST_PROBE};
