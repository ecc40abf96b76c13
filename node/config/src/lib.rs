//! The contract between a node and the program that launches it: the genesis file (JSON), equal for all nodes
//! of a chain, and the node's own configuration (TOML). Unknown fields are errors; every problem of a file is
//! reported at once, with its field.

mod byzantine;
mod discovery;
mod genesis;
mod node;
mod problems;

pub use byzantine::Attack;
pub use discovery::DiscoveryConfig;
pub use genesis::{ConsensusParams, Genesis, GenesisAccount, GenesisValidator};
pub use netsplit_core::mempool::MempoolLimits;
pub use node::{
    AdminConfig, ApiConfig, FilesConfig, HttpConfig, LogConfig, LogFormat, NodeConfig, PeerAddress,
    PeerConfig, PeerLimits, RetentionConfig, Role,
};
pub use problems::{ConfigError, Problem};

/// The environment variable that makes a full node receive all votes, as a validator does, if its value is
/// `1`.
pub const ALL_VOTES_VARIABLE: &str = "NETSPLIT_ALL_VOTES";

/// The default port for sessions with peers (TCP) and for discovery (UDP).
pub const PEER_PORT: u16 = 26600;
/// The default TCP port of the node's gRPC API.
pub const API_PORT: u16 = 26601;
/// The default TCP port that serves `/metrics`, `/live` and `/ready` over HTTP.
pub const HTTP_PORT: u16 = 26602;
/// The UDP port of a node that acts as a DNS seed.
pub const DNS_PORT: u16 = 26653;
