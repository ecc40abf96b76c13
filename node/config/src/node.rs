//! One node's configuration.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use netsplit_core::PublicKey;
use netsplit_core::mempool::MempoolLimits;
use serde::{Deserialize, Serialize};

use crate::problems::{Checks, ConfigError, Problem, is_host_port, read};
use crate::{API_PORT, Attack, DiscoveryConfig, HTTP_PORT, PEER_PORT};

const NAME_RULE: &str = "must have 1 to 63 characters a-z, 0-9 and -";

/// A role of a node. A node can have several roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// A node that follows the chain, and validates and stores every block.
    Full,
    /// A node that follows only the headers.
    Light,
    /// A node that mines proof-of-work blocks.
    Miner,
    /// A node that votes, and proposes blocks when it is its turn.
    Validator,
    /// A node that serves many peers.
    SuperPeer,
}

/// The configuration of one node. Every field has a default, except for the name, the roles and the paths.
/// Relative paths are resolved from the folder that contains the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// The node's name in logs, metrics and other output. Peers identify each other by key, not by name.
    pub name: String,
    pub roles: Vec<Role>,
    /// The folder for the store and the write-ahead log. It is created if it does not exist.
    pub data_dir: PathBuf,
    pub genesis_file: PathBuf,
    /// The file with the secret key that identifies the node in its sessions.
    pub node_key_file: PathBuf,
    /// The file with the secret key that signs the node's votes. It is present if and only if the node is a
    /// validator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validator_key_file: Option<PathBuf>,
    /// The hash rate of a miner. A miner's rewards go to its node key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hashes_per_second: Option<u32>,
    #[serde(default)]
    pub peer: PeerConfig,
    #[serde(default)]
    pub api: ApiConfig,
    #[serde(default)]
    pub http: HttpConfig,
    #[serde(default)]
    pub mempool: MempoolLimits,
    #[serde(default)]
    pub retention: RetentionConfig,
    #[serde(default)]
    pub log: LogConfig,
    /// The admin socket for the node's test controls. If it is absent, the node has no test controls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<AdminConfig>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub byzantine: Option<Attack>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<FilesConfig>,
}

/// The limits on file sharing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FilesConfig {
    /// The disk space that shared files may use. The default is 4 GiB.
    pub disk_bytes: Option<u64>,
    pub upload_bits_per_second: Option<u64>,
    pub download_bits_per_second: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdminConfig {
    /// The path of the Unix socket. An old socket at this path is replaced.
    pub socket: PathBuf,
    /// Whether the socket's group may open it too, in which case its mode is 0660 instead of 0600.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub group: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PeerConfig {
    pub listen: SocketAddr,
    pub limits: PeerLimits,
    /// The nodes to keep sessions with.
    pub peers: Vec<PeerAddress>,
    /// The discovery settings. If they are present, the node finds further peers, and accepts every node of
    /// its chain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discovery: Option<DiscoveryConfig>,
    /// Whether to use Dandelion++, which hides the origin of users' transactions by passing them from peer to
    /// peer before they are announced.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dandelion: bool,
}

impl Default for PeerConfig {
    fn default() -> Self {
        Self {
            listen: any(PEER_PORT),
            limits: PeerLimits::default(),
            peers: Vec::new(),
            discovery: None,
            dandelion: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerAddress {
    /// The peer's name, which is used in logs.
    pub name: String,
    /// The node key that the peer must authenticate with.
    pub key: PublicKey,
    /// The peer's address as `host:port`, where the host is an IP address or a DNS name.
    pub address: String,
}

/// The limits and timeouts of peer sessions. Durations are in milliseconds, and apply to nearby peers. The
/// node measures the round trip to each peer, and waits longer for a distant one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PeerLimits {
    /// The maximum number of concurrent inbound sessions. Outbound sessions do not count.
    pub max_peers: usize,
    /// The timeout for a DNS lookup. It is also the time after which a second TCP connection is attempted
    /// while the first is still pending.
    pub connect_timeout_ms: u64,
    /// The idle time after which the consensus connection is probed. The other connections are not probed,
    /// but losing the consensus connection closes the whole session.
    pub keepalive_interval_ms: u64,
    pub keepalive_timeout_ms: u64,
    /// The minimum delay before reconnecting. The actual delay is chosen at random between this and
    /// `reconnect_max_ms`.
    pub reconnect_min_ms: u64,
    pub reconnect_max_ms: u64,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self {
            max_peers: 64,
            connect_timeout_ms: 2000,
            keepalive_interval_ms: 1000,
            keepalive_timeout_ms: 2000,
            reconnect_min_ms: 100,
            reconnect_max_ms: 300,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ApiConfig {
    pub listen: SocketAddr,
}

impl Default for ApiConfig {
    fn default() -> Self {
        Self { listen: any(API_PORT) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HttpConfig {
    pub listen: SocketAddr,
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self { listen: any(HTTP_PORT) }
    }
}

/// How much history the node keeps, counted back from the last decided height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RetentionConfig {
    pub blocks: u64,
    /// The lag in blocks at which the node uses a snapshot. A node that is further behind than this, or than
    /// `blocks`, fetches a snapshot and drops its own blocks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_lag: Option<u64>,
    /// The number of recent versions of the state for which proofs can be made.
    pub states: u64,
}

impl Default for RetentionConfig {
    fn default() -> Self {
        Self { blocks: 100_000, snapshot_lag: None, states: 100 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogConfig {
    /// A log filter in the syntax of `tracing`, such as `info` or `warn,netsplit_bft=debug`.
    pub level: String,
    pub format: LogFormat,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self { level: "info".into(), format: LogFormat::Text }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    Text,
    Json,
}

impl NodeConfig {
    /// Reads and validates a configuration file, and resolves its relative paths from the file's folder.
    pub fn load(file: &Path) -> Result<Self, ConfigError> {
        let mut config = Self::from_toml(&read(file)?, file)?;
        let folder = file.parent().unwrap_or(Path::new(""));
        for path in [&mut config.data_dir, &mut config.genesis_file, &mut config.node_key_file]
            .into_iter()
            .chain(config.validator_key_file.as_mut())
            .chain(config.admin.as_mut().map(|admin| &mut admin.socket))
        {
            *path = folder.join(&*path);
        }
        Ok(config)
    }

    /// Parses and validates a configuration, and leaves its paths as written. `file` is used only in error
    /// messages.
    pub fn from_toml(text: &str, file: &Path) -> Result<Self, ConfigError> {
        let config: Self = toml::from_str(text)
            .map_err(|source| ConfigError::Toml { file: file.to_owned(), source: Box::new(source) })?;
        config.validate().map_err(|problems| ConfigError::Rules { file: file.to_owned(), problems })?;
        Ok(config)
    }

    pub fn to_toml(&self) -> String {
        toml::to_string(self).expect("every field has a TOML form")
    }

    pub fn has_role(&self, role: Role) -> bool {
        self.roles.contains(&role)
    }

    /// Returns whether `light` is the node's only role. A node with any other role needs full blocks.
    pub fn is_light(&self) -> bool {
        self.roles == [Role::Light]
    }

    /// Checks the configuration, and returns every rule that it breaks.
    pub fn validate(&self) -> Result<(), Vec<Problem>> {
        let mut checks = Checks::default();
        let named = |name: &str| {
            (1..=63).contains(&name.len())
                && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        };
        checks.require(named(&self.name), "name", NAME_RULE);
        self.check_roles(&mut checks);
        let mut keys = BTreeSet::new();
        for (index, peer) in self.peer.peers.iter().enumerate() {
            let field = |name: &str| format!("peer.peers[{index}].{name}");
            checks.require(named(&peer.name), field("name"), NAME_RULE);
            checks.require(
                is_host_port(&peer.address),
                field("address"),
                format!("is {:?}, must be host:port, such as \"10.0.0.1:{PEER_PORT}\"", peer.address),
            );
            checks.require(keys.insert(peer.key), field("key"), format!("{} is listed before", peer.key));
        }
        if let Some(discovery) = &self.peer.discovery {
            discovery.check(self.peer.listen, &mut checks);
        }
        self.check_limits(&mut checks);
        checks.finish()
    }

    fn check_roles(&self, checks: &mut Checks) {
        checks.require(!self.roles.is_empty(), "roles", "is empty, needs at least one, such as \"full\"");
        let distinct: BTreeSet<Role> = self.roles.iter().copied().collect();
        checks.require(distinct.len() == self.roles.len(), "roles", "names a role twice");
        checks.require(
            self.byzantine.is_none() || !self.is_light(),
            "byzantine",
            "is set, and a light node cannot attack",
        );
        let validates = self.has_role(Role::Validator);
        checks.require(
            !validates || self.validator_key_file.is_some(),
            "validator_key_file",
            "is missing, and the roles contain \"validator\"",
        );
        checks.require(
            validates || self.validator_key_file.is_none(),
            "validator_key_file",
            "is set, and the roles do not contain \"validator\"",
        );
    }

    fn check_limits(&self, checks: &mut Checks) {
        let (limits, mempool) = (&self.peer.limits, &self.mempool);
        let positive = [
            ("peer.limits.max_peers", limits.max_peers as u64),
            ("peer.limits.connect_timeout_ms", limits.connect_timeout_ms),
            ("peer.limits.keepalive_interval_ms", limits.keepalive_interval_ms),
            ("peer.limits.keepalive_timeout_ms", limits.keepalive_timeout_ms),
            ("peer.limits.reconnect_min_ms", limits.reconnect_min_ms),
            ("mempool.max_transactions", mempool.max_transactions as u64),
            ("mempool.max_bytes", mempool.max_bytes as u64),
            ("mempool.max_transactions_per_sender", mempool.max_transactions_per_sender as u64),
            ("mempool.max_age_blocks", mempool.max_age_blocks),
            ("retention.states", self.retention.states),
        ];
        for (field, value) in positive {
            checks.require(value > 0, field, "is 0, must be at least 1");
        }
        checks.require(
            limits.reconnect_min_ms <= limits.reconnect_max_ms,
            "peer.limits.reconnect_max_ms",
            format!("is {}, below reconnect_min_ms", limits.reconnect_max_ms),
        );
        checks.require(
            self.retention.blocks >= 10,
            "retention.blocks",
            format!("is {}, must be at least 10: peers that lag behind fetch them", self.retention.blocks),
        );
        checks.require(
            !self.log.level.is_empty(),
            "log.level",
            "is empty, must be a filter such as \"info\"",
        );
    }
}

fn any(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port)
}
