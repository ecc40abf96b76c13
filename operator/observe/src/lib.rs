//! Observes every node of a testnet and the host, and gives the observations to `netsplit_plan`, which judges
//! them.
//!
//! * [`Observer`] streams each node's blocks, resumes interrupted streams, and polls each node's status.
//! * [`host`] measures how busy the host is, so that a late observation does not count against the chain.
//! * [`timeline`] defines the events that are recorded for nodes.
//!
//! All buffers are bounded, and each observation includes the number of entries that did not fit.

mod chain;
mod clock;
mod follower;
pub mod host;
mod node;
mod observer;
mod offset;
mod ring;
pub mod timeline;
mod view;

pub use chain::{ChainBlock, ChainView};
pub use clock::{now_ms, use_virtual_time};
pub use host::{HostCursor, HostSampler};
pub use observer::{EventCursor, Observer, ObserverConfig, ProcessState, Watch};
pub use timeline::{NodeEvent, NodeEventKind};
pub use view::{NodeView, ReportedTime};
