//! Finds nodes and chooses peers among them. This crate performs no I/O: the host passes in the time,
//! datagrams and sessions, and carries out each [`Output`].
//!
//! ```text
//! seeds (list, DNS) ---------------------------> ping -> pong -> tried -> dial
//! find-node over UDP, gossip in sessions -> new --^
//! ```
//!
//! A node dials only an address that has just answered a ping with its key. So dead and invented addresses
//! cost a datagram each, and never an outbound slot.
//!
//! The sockets and the file that discovery uses are in `node/peers`.

mod book;
mod datagrams;
mod gossip;
mod netgroup;
mod record;
mod selection;
mod sessions;
mod stored;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use netsplit_core::{Hash, PublicKey, SecretKey};
use rand::SeedableRng;
use rand::rngs::StdRng;

pub use self::record::Record;
pub use self::sessions::Session;
pub use self::stored::Stored;
pub use self::wire::{MAX_DATAGRAM_BYTES, is_gossip};

/// A number of milliseconds: either a duration, or a time since 1970 that never goes backwards.
pub type Millis = u64;

/// How often the host has to call [`Discovery::tick`].
pub const TICK: Millis = 250;

#[derive(Clone, Debug)]
pub struct Config {
    pub key: SecretKey,
    pub name: String,
    /// The address at which other nodes reach this one, over both TCP and UDP.
    pub address: SocketAddr,
    pub chain_id: Hash,
    /// Whether other nodes should dial this one. A node that relays nothing would waste their slots.
    pub is_listed: bool,
    /// Whether records of other nodes are exchanged in sessions.
    pub gossip: bool,
    /// Whether records of other nodes are exchanged over UDP.
    pub find_node: bool,
    /// The number of outbound sessions that this node opens, which is at least 1.
    pub outbound: usize,
    /// The number of inbound sessions that this node keeps.
    pub inbound: usize,
    /// The number of leading bits that the addresses of a netgroup share.
    pub netgroup_prefix: u8,
    /// The time without a new block after which the node suspects that it is cut off from part of the
    /// network.
    pub stale_after: Millis,
    /// The random seed. It must be unpredictable, because the nonces are derived from it.
    pub seed: [u8; 32],
}

#[derive(Debug)]
pub enum Output {
    Datagram(SocketAddr, Bytes),
    /// A frame for the session with this peer.
    Gossip(PublicKey, Bytes),
    /// A request to open a session. The host reports its failure or its end through
    /// [`Discovery::call_ended`].
    Dial {
        record: Record,
        round_trip: Millis,
    },
    Disconnect(PublicKey),
    /// A request to resolve the seeds, and to pass the result to [`Discovery::seeds_resolved`].
    ResolveSeeds,
}

#[derive(Debug)]
pub struct Discovery {
    config: Config,
    own: Record,
    book: book::Book,
    peers: BTreeMap<PublicKey, sessions::Peer>,
    /// The outbound sessions, from the moment they are dialled until they end.
    calls: BTreeMap<PublicKey, IpAddr>,
    /// The oldest outbound peers. They are dialled first after a restart, so that an attacker cannot make a
    /// node choose all of its peers again by crashing it.
    anchors: Vec<PublicKey>,
    /// The netgroups whose nodes have delivered nothing, each with the time until which it is avoided.
    shunned: BTreeMap<netgroup::Netgroup, Millis>,
    exchanges: datagrams::Exchanges,
    schedule: selection::Schedule,
    random: StdRng,
    outputs: Vec<Output>,
}

impl Discovery {
    pub fn new(config: Config, stored: Stored, now: Millis) -> Self {
        let mut discovery = Self {
            own: Record::issue(&config, now),
            book: book::Book::new(&config.key, config.netgroup_prefix),
            peers: BTreeMap::new(),
            calls: BTreeMap::new(),
            anchors: Vec::new(),
            shunned: BTreeMap::new(),
            exchanges: datagrams::Exchanges::new(&config.seed),
            schedule: selection::Schedule::new(now),
            random: StdRng::from_seed(config.seed),
            outputs: Vec::new(),
            config,
        };
        discovery.restore(stored, now);
        discovery
    }

    /// Performs the periodic work. `height` is the height of this node's last final block.
    pub fn tick(&mut self, height: u64, now: Millis) {
        if self.own.is_due(now) {
            self.own = Record::issue(&self.config, now);
            self.introduce_to_all();
        }
        self.book.expire(now);
        self.exchanges.expire(now);
        self.evict(now);
        // Before the first block, peers may have nothing to deliver.
        if height > 0 {
            self.replace_idle_peers(now);
        }
        self.select(height, now);
    }

    /// Returns the actions that earlier calls have queued for the host to carry out.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// Returns up to `count` addresses for a DNS seed's answer: this node's own, and those of random other
    /// nodes.
    pub fn some_addresses(&mut self, count: usize) -> Vec<IpAddr> {
        let others = self.book.sample(count.saturating_sub(1), &mut self.random);
        others.iter().chain([&self.own]).map(|record| record.address.ip()).collect()
    }

    /// Returns the number of records in the new table and in the tried table.
    pub fn known(&self) -> (usize, usize) {
        let tried = self.book.entries().filter(|entry| entry.is_tried()).count();
        (self.book.entries().count() - tried, tried)
    }

    /// Stores a record that `source` has sent, if it is valid and newer than the known one.
    fn learn(&mut self, record: Record, source: IpAddr, now: Millis) {
        let known = self.book.get(&record.key).map(|entry| entry.record.issued);
        if known < Some(record.issued) && record.holds(&self.config, now) && self.book.add(record, source) {
            self.schedule.found_a_node();
        }
    }
}
