//! The flood attack. It sends frames that are expensive to answer but do not prove misbehaviour, and opens
//! connections that never start a session.

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use netsplit_bft::{Message, Status, limits};
use netsplit_core::Hash;
use netsplit_net::Class;
use tokio::net::TcpStream;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::Attacker;
use netsplit_node_relay::wire::announce;

/// The interval between bursts, at which each peer gets 1,500 frames and 50 connections a second. The
/// attacker shares its processors with its victims, so an unlimited flood would test the machine rather than
/// the nodes.
const EVERY: Duration = Duration::from_millis(20);
const ROUNDS: usize = 10;
const MAX_CONNECTIONS: usize = 512;
const HOLD: Duration = Duration::from_secs(5);

pub(crate) async fn run(attacker: &Attacker) {
    let mut tick = interval(EVERY);
    let mut connections = FuturesUnordered::new();
    tick.set_missed_tick_behavior(MissedTickBehavior::Skip);
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            Some(_) = connections.next() => continue,
        }
        let status = Message::Status(Status { reply: true, ..Status::at(attacker.height() + 1) }).to_bytes();
        let request = Message::SyncRequest { from: 1, count: limits::SYNC_COUNT }.to_bytes();
        for peer in attacker.net.peers() {
            let Some(address) = peer.address else { continue };
            for _ in 0..ROUNDS {
                let invented: [[u8; 32]; 32] = rand::random();
                attacker.strike(&peer.key, Class::Relay, announce(&invented.map(Hash::from_bytes)));
                attacker.strike(&peer.key, Class::Consensus, status.clone());
                attacker.strike(&peer.key, Class::Consensus, request.clone());
            }
            if connections.len() < MAX_CONNECTIONS {
                // All nodes of a testnet listen on one port.
                connections.push(timeout(
                    HOLD,
                    hold(attacker, SocketAddr::new(address.ip(), attacker.net.local_address().port())),
                ));
            }
        }
    }
}

/// Opens a connection, and keeps it open until the peer closes it.
async fn hold(attacker: &Attacker, address: SocketAddr) -> std::io::Result<()> {
    let connection = TcpStream::connect(address).await?;
    attacker.count();
    connection.readable().await
}
