//! Runs peer discovery in a node. This crate provides the sockets, the clock and the file that the discovery
//! state machine needs, and carries out its outputs.
#![allow(missing_debug_implementations, reason = "running parts hold channels and closures, not values")]

mod dns;
mod file;
mod seeds;
mod sessions;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use netsplit_config::{DiscoveryConfig, Genesis, NodeConfig};
use netsplit_core::{Hash, Height, PublicKey, SecretKey};
use netsplit_discovery::{Config, Discovery, MAX_DATAGRAM_BYTES, Millis, Output, Session, TICK};
use netsplit_net::{Caller, Class, Direction, Frame, Net, NetHandle, PeerStatus, StaticPeer};
use tokio::net::UdpSocket;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior};
use tracing::{debug, info};

use self::file::BookFile;
use self::seeds::Seeds;
pub use self::sessions::net_config;
use netsplit_node_runtime::metrics::Metrics;

/// The maximum number of gossip frames that wait to be handled.
const MAX_GOSSIP: usize = 256;
const SAVE_EVERY: Millis = 2_000;
/// The time that is added to two block times before the chain counts as stalled, because a round may be lost
/// to a proposer that is down.
const STALE_MARGIN: Millis = 2_000;

/// The channel that passes gossip frames from the sessions to discovery. These frames share the relay's
/// traffic class.
#[derive(Clone)]
pub struct Gossip(mpsc::Sender<(PublicKey, Bytes)>);

impl Gossip {
    /// Creates the channel, together with the receiver that [`Host::run`] reads.
    pub fn channel() -> (Self, mpsc::Receiver<(PublicKey, Bytes)>) {
        let (sender, receiver) = mpsc::channel(MAX_GOSSIP);
        (Self(sender), receiver)
    }

    /// Passes the frame to discovery if it is a gossip frame, and returns whether it is one.
    pub fn takes(&self, frame: &Frame) -> bool {
        let is_gossip = netsplit_discovery::is_gossip(&frame.bytes);
        if is_gossip && let Err(error) = self.0.try_send((frame.peer, Bytes::copy_from_slice(&frame.bytes))) {
            debug!(peer = %frame.peer, %error, "gossip dropped");
        }
        is_gossip
    }
}

/// The host of the discovery state machine, which owns its sockets and its file.
pub struct Host {
    config: Config,
    socket: UdpSocket,
    dns: Option<dns::Server>,
    seeds: Seeds,
    file: BookFile,
    net: NetHandle,
    caller: Caller,
    calls: JoinSet<PublicKey>,
    /// The keys of the configured peers. Discovery neither opens nor closes their sessions.
    configured: Vec<PublicKey>,
}

impl Host {
    /// Opens the UDP sockets for discovery and, if configured, for the DNS seed.
    pub async fn bind(
        node: &NodeConfig,
        settings: &DiscoveryConfig,
        (genesis, chain_id): (&Genesis, Hash),
        key: &SecretKey,
        net: &Net,
    ) -> anyhow::Result<Self> {
        let address = net.handle().local_address();
        let config = Config {
            key: key.clone(),
            name: node.name.clone(),
            address,
            chain_id,
            is_listed: !node.is_light(),
            gossip: settings.gossip,
            find_node: settings.find_node,
            outbound: settings.outbound,
            inbound: settings.inbound,
            netgroup_prefix: settings.netgroup_prefix,
            stale_after: 2 * genesis.consensus.block_time_ms + STALE_MARGIN,
            seed: rand::random(),
        };
        let dns = match settings.dns_listen.zip(settings.dns_seed.as_ref()) {
            Some((listen, name)) => Some(dns::Server::bind(listen, name).await?),
            None => None,
        };
        Ok(Self {
            config,
            socket: UdpSocket::bind(address)
                .await
                .with_context(|| format!("cannot listen for discovery on UDP {address}"))?,
            dns,
            seeds: Seeds::new(settings, address.port()),
            file: BookFile::in_folder(&node.data_dir),
            net: net.handle(),
            caller: net.caller(),
            calls: JoinSet::new(),
            configured: node.peer.peers.iter().map(|peer| peer.key).collect(),
        })
    }

    /// Runs discovery. Returns only with an error, which stops the node.
    pub async fn run(
        mut self,
        mut gossip: mpsc::Receiver<(PublicKey, Bytes)>,
        head: watch::Receiver<Height>,
        metrics: Arc<Metrics>,
    ) -> anyhow::Result<()> {
        // Advance the time monotonically, so that neither a clock fault nor a jump of the system clock
        // expires records.
        let started = Instant::now();
        let epoch = netsplit_node_runtime::clock::system_clock()();
        let now = || epoch + started.elapsed().as_millis() as Millis;
        let stored = self.file.read().await?;
        if self.config.address.ip().is_unspecified() {
            self.config.address.set_ip(self.seeds.own_address(stored.addresses().collect()).await);
        }
        info!(address = %self.config.address, stored = stored.addresses().count(), "discovery starts");
        let mut discovery = Discovery::new(self.config.clone(), stored, now());
        let mut tick = every(TICK);
        let mut save = every(SAVE_EVERY);
        let mut buffer = [0; MAX_DATAGRAM_BYTES];
        loop {
            tokio::select! {
                _ = tick.tick() => {
                    discovery.sessions(&self.sessions(), now());
                    discovery.tick(*head.borrow(), now());
                }
                _ = save.tick() => {
                    self.file.write(&discovery.stored()).await?;
                    let (new, tried) = discovery.known();
                    metrics.known_nodes.with_label_values(&["new"]).set(new as i64);
                    metrics.known_nodes.with_label_values(&["tried"]).set(tried as i64);
                }
                received = self.socket.recv_from(&mut buffer) => {
                    let (length, from) = received.context("cannot receive a datagram")?;
                    let from = SocketAddr::new(from.ip().to_canonical(), from.port());
                    discovery.datagram(from, &buffer[..length], now());
                }
                Some((peer, frame)) = gossip.recv() => {
                    discovery.sessions(&self.sessions(), now());
                    discovery.gossip(&peer, &frame, now());
                }
                Some(ended) = self.calls.join_next() => discovery.call_ended(&ended?, now()),
                Some(addresses) = self.seeds.next() => discovery.seeds_resolved(addresses, now()),
                Some(served) = async {
                    Some(self.dns.as_ref()?.serve_one(|count| discovery.some_addresses(count)).await)
                } => served.context("cannot receive a DNS query")?,
            }
            for output in discovery.take_outputs() {
                self.carry_out(output);
            }
        }
    }

    fn sessions(&self) -> Vec<Session> {
        let session = |peer: PeerStatus| {
            let is_outbound = peer.direction? == Direction::Outbound;
            Some(Session {
                key: peer.key,
                address: peer.address?.ip(),
                is_outbound,
                has_served: peer.has_served,
            })
        };
        self.net
            .peers()
            .into_iter()
            .filter(|peer| !self.configured.contains(&peer.key))
            .filter_map(session)
            .collect()
    }

    /// Carries out one output of discovery. A message that cannot be sent is treated like a lost packet,
    /// because discovery retries anyway.
    fn carry_out(&mut self, output: Output) {
        match output {
            Output::Datagram(to, bytes) => {
                if let Err(error) = self.socket.try_send_to(&bytes, to) {
                    debug!(%to, %error, "datagram not sent");
                }
            }
            Output::Gossip(peer, bytes) => {
                if let Err(error) = self.net.send(&peer, Class::Relay, bytes) {
                    debug!(%peer, %error, "gossip not sent");
                }
            }
            Output::Dial { record, round_trip } => {
                let key = record.key;
                let is_configured = self.configured.contains(&record.key);
                let peer = StaticPeer { name: record.name, key, address: record.address.to_string() };
                let call = self.caller.clone().call(peer, Duration::from_millis(round_trip));
                self.calls.spawn(async move {
                    if !is_configured {
                        call.await;
                    }
                    key
                });
            }
            Output::Disconnect(peer) => self.net.disconnect(&peer),
            Output::ResolveSeeds => self.seeds.look_up(),
        }
    }
}

fn every(pause: Millis) -> Interval {
    let mut interval = tokio::time::interval(Duration::from_millis(pause));
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}
