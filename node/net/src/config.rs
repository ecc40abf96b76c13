//! The configuration of a network.

use std::net::SocketAddr;
use std::time::Duration;

use netsplit_core::{Hash, PublicKey, SecretKey};

use crate::Class;

/// A peer whose key and address are known.
#[derive(Clone, Debug)]
pub struct StaticPeer {
    pub name: String,
    pub key: PublicKey,
    /// The peer's address as `host:port`. A host name is resolved again for each attempt.
    pub address: String,
}

#[derive(Clone, Debug)]
pub struct NetConfig {
    /// The node key: this node's identity among its peers.
    pub key: SecretKey,
    /// This node's name, which appears in its peers' logs.
    pub name: String,
    /// The name and version of this node's software, which appear in its peers' logs.
    pub agent: String,
    /// The genesis hash; a peer of another chain is refused.
    pub chain_id: Hash,
    pub chain_name: String,
    /// The address to listen on. If it is a specific address, outgoing connections also originate from it.
    pub listen: SocketAddr,
    /// The configured peers, with which the node always tries to keep a session.
    pub peers: Vec<StaticPeer>,
    /// The expected number of sessions with nodes that are not in `peers`, which is used to size the
    /// flow-control windows. If it is 0, only `peers` are accepted.
    pub strangers: usize,
    /// Whether this node is a light node.
    pub light: bool,
    pub limits: Limits,
    pub timing: Timing,
    /// The seed for session nonces and retry jitter. It must differ between two starts of the same node.
    pub seed: u64,
}

/// Limits on the connections and the memory that peers can make this node use.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The maximum number of inbound sessions.
    pub max_inbound_peers: usize,
    /// The maximum number of inbound sessions from one IP address. Beyond it, only configured peers are
    /// accepted.
    pub max_inbound_per_ip: usize,
    /// The maximum number of pending connections from one IP address. A connection is pending during the TLS
    /// handshake, and afterwards until it has a session.
    pub max_pending_per_ip: usize,
    /// The maximum number of pending connections from all addresses together.
    pub max_pending: usize,
    /// The maximum number of bytes in the send queue of one peer and one class.
    pub send_queue_bytes: usize,
    /// The maximum number of frames in the send queue of one peer and one class.
    pub send_queue_frames: usize,
    /// The maximum total size of the received frames of one class, from all peers, that the node has not
    /// dropped yet.
    pub inbound_bytes: usize,
    /// The maximum number of received frames of one class that wait to be read.
    pub inbound_frames: usize,
    /// The budget for the HTTP/2 connection windows of all peers together, which bounds the unread data in
    /// this process.
    pub window_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_inbound_peers: 128,
            max_inbound_per_ip: 4,
            max_pending_per_ip: 16,
            max_pending: 128,
            send_queue_bytes: 8 << 20,
            send_queue_frames: 4096,
            inbound_bytes: 8 << 20,
            inbound_frames: 1024,
            window_bytes: 128 << 20,
        }
    }
}

/// HTTP/2 flow-control windows of one connection, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Windows {
    pub stream: u32,
    pub connection: u32,
}

/// The size of the connection window, as a multiple of the stream window. One unread stream must not block
/// the connection for other streams.
const STREAMS_PER_CONNECTION: u32 = 4;

impl Limits {
    /// Returns the windows for a class when `peers` sessions share [`Limits::window_bytes`].
    pub(crate) fn windows(&self, class: Class, peers: usize) -> Windows {
        // The stream window limits the throughput at a given round trip: 512 KiB allows 5 MiB/s at 100 ms.
        let stream: u32 = match class {
            Class::Consensus => 512 << 10,
            Class::Relay => 256 << 10,
            Class::Bulk => 1 << 20,
        };
        let wanted: usize = (512 + 256 + 1024) * 1024 * STREAMS_PER_CONNECTION as usize * peers.max(1);
        let shrink = wanted.div_ceil(self.window_bytes.max(1)).max(1);
        // Never go below HTTP/2's default window. With less, a stream could not transfer the largest frame at
        // a useful rate, even in pieces.
        let stream = (stream / shrink as u32).max(65_535);
        Windows { stream, connection: stream * STREAMS_PER_CONNECTION }
    }
}

/// The timeouts and intervals for a nearby peer. For a distant peer, every wait for an answer is extended by
/// a few round trips.
#[derive(Clone, Debug)]
pub struct Timing {
    /// The time after which a second connection is attempted while the first is still pending.
    pub connect_timeout: Duration,
    /// The timeout for the TLS handshake, and then again for the start of the session.
    pub handshake_timeout: Duration,
    /// The range from which the delay between two attempts is chosen uniformly.
    pub retry: std::ops::Range<Duration>,
    /// The range of the delay after a refusal, where another attempt rarely has a different result.
    pub retry_refused: std::ops::Range<Duration>,
    /// The time without a received byte after which the consensus connection is probed.
    pub keepalive_interval: Duration,
    /// The time without a received byte after which a probed connection is considered lost.
    pub keepalive_timeout: Duration,
    /// How long sent bytes may stay unacknowledged on any connection (`TCP_USER_TIMEOUT`).
    pub user_timeout: Duration,
    /// How long a banned key is refused. The ban is short, because a new key costs nothing.
    pub ban: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_millis(500),
            handshake_timeout: Duration::from_secs(2),
            retry: Duration::from_millis(100)..Duration::from_millis(300),
            retry_refused: Duration::from_secs(1)..Duration::from_secs(3),
            keepalive_interval: Duration::from_secs(1),
            keepalive_timeout: Duration::from_secs(2),
            user_timeout: Duration::from_secs(5),
            ban: Duration::from_secs(10),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_of_all_peers_stay_under_the_cap() {
        let limits = Limits::default();
        for peers in [1, 4, 16, 18] {
            let sum: usize = Class::ALL
                .iter()
                .map(|&class| limits.windows(class, peers).connection as usize * peers)
                .sum();
            assert!(sum <= limits.window_bytes, "{peers} peers: {sum}");
        }
        assert_eq!(limits.windows(Class::Bulk, 4).stream, 1 << 20);
    }

    #[test]
    fn connection_window_is_several_stream_windows() {
        for peers in [1, 16, 128, 10_000] {
            for class in Class::ALL {
                let windows = Limits::default().windows(class, peers);
                assert!(windows.connection >= 4 * windows.stream);
                assert!(windows.stream >= 65_535);
            }
        }
    }
}
