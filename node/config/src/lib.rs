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

/// With the value `1`, a full node takes all votes, as a validator does. It is a variable of the environment,
/// since nodes of earlier releases refuse a configuration with a field that they do not know.
pub const ALL_VOTES_VARIABLE: &str = "NETSPLIT_ALL_VOTES";

/// TCP: sessions with peers. UDP: discovery.
pub const PEER_PORT: u16 = 26600;
/// TCP: the node's gRPC API.
pub const API_PORT: u16 = 26601;
/// TCP: `/metrics`, `/live` and `/ready` over HTTP.
pub const HTTP_PORT: u16 = 26602;
/// UDP: a node that is a DNS seed.
pub const DNS_PORT: u16 = 26653;
