//! Observes every node of a testnet and the host, and gives the observations to `netsplit_plan`, which judges
//! them.
//!
//! * [`Observer`]: for each node a block stream, resumed where it broke off, and a slow status poll.
//! * [`host`]: how busy the host is, so that a late observation does not count as a failing chain.
//! * [`timeline`]: a bounded list of events at the nodes.
//!
//! Buffers are bounded, and the observation counts what did not fit.

mod chain;
mod clock;
mod follower;
pub mod host;
mod node;
mod observer;
mod offset;
mod ring;
pub mod timeline;

pub use chain::{ChainBlock, ChainView};
pub use clock::{now_ms, use_virtual_time};
pub use host::{HostCursor, HostSampler};
pub use node::{NodeView, ToldTime};
pub use observer::{EventCursor, Observer, ObserverConfig, ProcessState, Watch};
pub use timeline::{NodeEvent, NodeEventKind};
