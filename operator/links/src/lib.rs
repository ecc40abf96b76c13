//! Link faults on Linux: cuts in nf_tables that expire, and probes that prove them.
//!
//! The agent ([`agent::run`]) runs in the *hub* network namespace, through which every packet between two
//! nodes is routed. A cut is a rule over two sets of addresses whose elements carry a kernel timeout (the
//! cut's lease), so the cut ends even if every process dies or hangs. The agent also tests each cut's effect
//! ([`proof`]). Probes sent from the nodes' own addresses must not arrive, while control probes, on a port
//! that is never cut, must arrive.
//!
//! A cut drops all traffic between two nodes, except on a few [ports](PeerPorts::spared), so API, metrics and
//! control probes pass. The only ICMPv6 messages that are cut are those of `ping`, because neighbour
//! discovery needs the others. A testnet's addresses all belong to one [`Family`]. Peer traffic of the other
//! family is dropped, so that it cannot bypass a cut.
//!
//! # Where to change what
//!
//! * `nft/traffic.rs` defines which ports a cut spares.
//! * `shape/` defines what a shaped link does to a packet, and how that is measured.
//! * `pod/` has the parts that are specific to a pod.

#[cfg(not(target_os = "linux"))]
compile_error!("netsplit-links drives nf_tables and network namespaces, which only Linux has");

pub mod agent;
pub mod cuts;
pub mod emulator;
mod family;
pub mod frame;
mod guard;
pub mod kernel;
mod model;
mod netlink;
mod nft;
mod own_table;
pub mod pod;
pub mod probe;
pub mod proof;
mod readable;
pub mod shape;
mod track;
pub mod tracker;
pub mod uplink;

pub use family::Family;
pub use guard::Guard;
pub use model::{Cut, CutEvidence, CutState, LinkSet, PairEvidence, PeerPorts, ProbeTotals, Proof};
