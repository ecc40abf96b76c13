//! Link faults on Linux: cuts in nf_tables that expire, and probes that prove them.
//!
//! The agent ([`agent::run`]) lives in the *hub* network namespace, through which every packet between two
//! nodes is routed. A cut is a rule over two sets of addresses whose elements carry a kernel timeout (its
//! lease), so the cut ends even if every process dies or hangs. Its effect is tested: probes sent from the
//! nodes' own addresses must not arrive, while control probes, on a port that is never cut, must ([`proof`]).
//!
//! All traffic between two nodes is cut, but for a few [ports](PeerPorts::spared). Of ICMPv6 only the messages of
//! `ping` are cut, since the others find neighbours. API, metrics and control probes pass. A testnet has
//! addresses of one [`Family`]; peer traffic of the other one is dropped, so that none bypasses a cut.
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
