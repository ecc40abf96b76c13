//! Records which datagrams cross between two halves of a testnet's pods, and when. The datagrams are sent and
//! received in the pods' own network namespaces, so the result does not depend on the agents' reports.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    net::{SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow};

use crate::{
    idle_nodes::NodeLocation,
    netns::{receive, udp_at},
};

/// A port that the agents shape and cut; no node uses it with UDP yet.
const PEER_PORT: u16 = 26600;
/// The interval between two datagrams of a pair, which is also the precision of the measurement.
const EVERY: Duration = Duration::from_millis(20);
/// The number of bursts in which a round over all pairs is sent, to spread the load on the machine.
const BURSTS: u32 = 5;

/// The stride with which the pairs are shuffled. It is prime, and therefore coprime to the number of pairs as
/// long as each half has fewer pods than this.
const STRIDE: usize = 101;

/// A datagram that arrived.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// The sender and the receiver, as indexes into the list of ends.
    pub pair: (u8, u8),
    /// The receiving kernel's timestamp, in Unix milliseconds.
    pub at_ms: f64,
}

/// Background traffic between every pair of pods in different halves, which flows until it is ended.
#[derive(Debug)]
pub struct CrossTraffic {
    stop: Arc<AtomicBool>,
    /// The number of pairs on which a datagram has arrived.
    open: Arc<AtomicUsize>,
    sender: JoinHandle<Result<()>>,
    receiver: JoinHandle<Vec<Arrival>>,
}

impl CrossTraffic {
    /// Starts the traffic between the first half of `ends` and the rest.
    pub fn start(ends: &[NodeLocation]) -> Result<Self> {
        let sockets: Vec<UdpSocket> = ends
            .iter()
            .map(|end| udp_at(end.pid, SocketAddr::new(end.address, PEER_PORT)))
            .collect::<Result<_>>()?;
        let sockets = Arc::new(sockets);
        let addresses: Vec<SocketAddr> =
            ends.iter().map(|end| SocketAddr::new(end.address, PEER_PORT)).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let sender = {
            let (sockets, stop) = (Arc::clone(&sockets), Arc::clone(&stop));
            thread::spawn(move || send(&sockets, &addresses, &stop))
        };
        let open = Arc::new(AtomicUsize::new(0));
        let receiver = {
            let (stop, open) = (Arc::clone(&stop), Arc::clone(&open));
            thread::spawn(move || listen(&sockets, &open, &stop))
        };
        Ok(Self { stop, open, sender, receiver })
    }

    /// Waits until datagrams of this many pairs have arrived; returns whether that happened in time.
    pub fn until_open(&self, pairs: usize, limit: Duration) -> bool {
        let began = Instant::now();
        while self.open.load(Ordering::Relaxed) < pairs {
            if began.elapsed() > limit {
                return false;
            }
            thread::sleep(EVERY);
        }
        true
    }

    /// Ends both threads and returns all arrivals.
    pub fn end(self) -> Result<Vec<Arrival>> {
        self.stop.store(true, Ordering::Relaxed);
        let panicked = |_| anyhow!("the thread that sends or receives panicked");
        self.sender.join().map_err(panicked)??;
        self.receiver.join().map_err(panicked)
    }
}

fn send(sockets: &[UdpSocket], addresses: &[SocketAddr], stop: &AtomicBool) -> Result<()> {
    let half = sockets.len() / 2;
    let pairs: Vec<(usize, usize)> = (0..half)
        .flat_map(|left| (half..sockets.len()).flat_map(move |right| [(left, right), (right, left)]))
        .collect();
    // Spreads the pairs of each pod over the bursts, so that its cut shows at any time of a round.
    let pairs: Vec<(usize, usize)> =
        (0..pairs.len()).map(|place| pairs[place * STRIDE % pairs.len()]).collect();
    let burst = pairs.len().div_ceil(BURSTS as usize);
    while !stop.load(Ordering::Relaxed) {
        for pairs in pairs.chunks(burst) {
            for (from, to) in pairs {
                match sockets[*from].send_to(&[*from as u8, *to as u8], addresses[*to]) {
                    // A datagram that meets a full buffer counts as dropped.
                    Ok(_) => {}
                    Err(error)
                        if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::ConnectionRefused) => {}
                    Err(error) => return Err(error).context("cannot send between pods"),
                }
            }
            thread::sleep(EVERY / BURSTS);
        }
    }
    Ok(())
}

fn listen(sockets: &[UdpSocket], open: &AtomicUsize, stop: &AtomicBool) -> Vec<Arrival> {
    let mut arrivals = Vec::new();
    let mut seen = BTreeSet::new();
    while !stop.load(Ordering::Relaxed) {
        // The kernel timestamps each datagram. Waking for each one would take half a processor from the
        // measured nodes.
        thread::sleep(EVERY / 2);
        for (to, socket) in sockets.iter().enumerate() {
            while let Some(([from, _], came)) = receive::<2>(socket) {
                seen.insert((from, to));
                arrivals.push(Arrival { pair: (from, to as u8), at_ms: came as f64 / 1e6 });
            }
        }
        open.store(seen.len(), Ordering::Relaxed);
    }
    arrivals
}
