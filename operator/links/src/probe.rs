//! Sends probes from the nodes' own addresses. Probes to the cut port must not arrive, and control probes
//! must.
//!
//! The prober has two UDP sockets in each node's namespace. A *watch* is a set of directed links. In each
//! round, the prober sends a probe and a control probe over every link that has too few results, and over a
//! rotating part of the other links. All watches together send at most [`PACKETS_PER_SECOND`], or
//! `NEW_PACKETS_PER_SECOND` while a watch is new. A packet names its watch and its pair of nodes, so a late
//! packet is never counted for another watch.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

use nix::sched::{CloneFlags, setns};

use crate::{
    model::{Cut, PairEvidence, PeerPorts},
    proof::MIN_CONTROLS,
    readable::Readable,
    track::{LEASE_MARGIN, PACKET, Sockets, Track, decode, encode, random},
};

/// The maximum number of probes and control probes that are sent per second.
pub const PACKETS_PER_SECOND: u32 = 2_000;
/// The maximum rate while a watch is new and some of its links have too few results.
const NEW_PACKETS_PER_SECOND: u32 = 60_000;
/// The minimum time for which a watch counts as new.
const NEW_WATCH_TIME: Duration = Duration::from_secs(2);
/// The minimum number of rounds for which a watch counts as new. On a busy machine, the time can pass without
/// a single round.
const NEW_ROUNDS: usize = 2 * MIN_CONTROLS as usize;
/// The number of a watch's pairs that are probed in one round, in addition to those with too few results.
const PAIRS_PER_ROUND: usize = 256;
/// The limit for the pairs of all watches together. A new watch gets `PAIRS_PER_ROUND` even beyond it.
pub const PAIRS: usize = 10_000;
/// The shortest time between two probes on one pair.
pub(crate) const ROUND: Duration = Duration::from_millis(50);
/// The interval between two bursts. Packets are sent in small bursts, so that the thread need not wake for
/// each one.
pub(crate) const BURST: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error("cannot open probe sockets at {address}")]
    Open {
        address: IpAddr,
        #[source]
        source: io::Error,
    },
    #[error("cannot poll the probe sockets")]
    Readable(#[source] io::Error),
    #[error("cannot draw a random number")]
    Random(#[source] io::Error),
}

/// Identifies a watch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchId(pub u32);

/// Something that probes directed links. It is either a process with sockets in every node's namespace, or a
/// process that controls the agents of many pods.
pub trait Probes {
    /// Starts probing these pairs, until the given time or until the watch ends. Pairs with an unknown node,
    /// and pairs beyond the limit of [`PAIRS`], are left out.
    fn watch(&mut self, pairs: Vec<(IpAddr, IpAddr)>, until: Option<Instant>) -> WatchId;

    /// Moves the end of a watch after its lease was renewed.
    fn extend(&mut self, id: WatchId, until: Instant);

    fn end(&mut self, id: WatchId);

    /// Returns the counters of a watch's pairs, and the number of sends that failed.
    fn evidence(&self, id: WatchId, now: Instant) -> (Vec<PairEvidence>, u64);
}

#[derive(Debug)]
struct Pair {
    from: IpAddr,
    to: IpAddr,
    probe: Track,
    control: Track,
    send_errors: u64,
}

impl Pair {
    /// Returns whether too few control probes have arrived for the absence of probes to prove a cut.
    fn has_too_few(&self) -> bool {
        self.control.received < MIN_CONTROLS.max(self.control.sent.div_ceil(2))
    }
}

#[derive(Debug)]
struct Watch {
    pairs: Vec<Pair>,
    began: Instant,
    /// The time until which probes are sent. `None` means until the watch ends.
    until: Option<Instant>,
    next_pair: usize,
    round: usize,
    round_started: Option<Instant>,
}

impl Watch {
    fn is_new(&self, now: Instant) -> bool {
        let is_young = now.duration_since(self.began) < NEW_WATCH_TIME || self.round <= NEW_ROUNDS;
        is_young && self.pairs.iter().any(Pair::has_too_few)
    }

    /// Returns the index of the next pair that is due in this round.
    fn turn(&self) -> Option<usize> {
        let parts = self.pairs.len().div_ceil(PAIRS_PER_ROUND);
        let is_due = |index: &usize| index % parts == self.round % parts || self.pairs[*index].has_too_few();
        (self.next_pair..self.pairs.len()).find(is_due)
    }

    /// Advances to the next pair, and starts a new round if this one is over. Returns `None` if it is too
    /// early for a new round.
    fn next(&mut self, now: Instant) -> Option<usize> {
        let index = match self.turn() {
            Some(index) => index,
            None if self.round_started.is_some_and(|started| now.duration_since(started) < ROUND) => {
                return None;
            }
            None => {
                self.round += 1;
                self.round_started = Some(now);
                self.next_pair = 0;
                self.turn()?
            }
        };
        self.next_pair = index + 1;
        Some(index)
    }
}

/// The sockets and counters of all probes.
#[derive(Debug)]
pub struct Prober {
    ports: PeerPorts,
    nodes: BTreeMap<IpAddr, Sockets>,
    /// The two sockets of each node. The flag is `true` for probes and `false` for control probes.
    readable: Readable<(IpAddr, bool)>,
    watches: BTreeMap<WatchId, Watch>,
    next_watch: u32,
    /// The random number that distinguishes this prober's packets from those of an earlier prober.
    session: u32,
    turn: usize,
    credit_since: Instant,
}

impl Prober {
    pub fn new(ports: PeerPorts) -> Result<Self, ProbeError> {
        Ok(Self {
            ports,
            nodes: BTreeMap::new(),
            readable: Readable::new().map_err(ProbeError::Readable)?,
            watches: BTreeMap::new(),
            next_watch: 1,
            session: random().map_err(ProbeError::Random)?,
            turn: 0,
            credit_since: Instant::now(),
        })
    }

    /// Opens probe sockets at a node's address inside its network namespace.
    pub fn add_node(&mut self, address: IpAddr, namespace: OwnedFd) -> Result<(), ProbeError> {
        let ports = self.ports;
        // Sockets belong to the namespace they are opened in, whichever thread uses them later.
        let opened = std::thread::spawn(move || -> io::Result<Sockets> {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
            Sockets::open(address, ports)
        });
        let sockets = opened
            .join()
            .unwrap_or_else(|_| Err(io::Error::other("the thread that opened them panicked")))
            .map_err(|source| ProbeError::Open { address, source })?;
        self.insert(address, sockets)
    }

    fn insert(&mut self, address: IpAddr, sockets: Sockets) -> Result<(), ProbeError> {
        for (socket, is_probe) in [(&sockets.probe, true), (&sockets.control, false)] {
            self.readable.add((address, is_probe), socket).map_err(ProbeError::Readable)?;
        }
        self.nodes.insert(address, sockets);
        Ok(())
    }

    pub fn knows(&self, address: IpAddr) -> bool {
        self.nodes.contains_key(&address)
    }

    /// Returns the time until [`Self::send_due`] has to be called again, or `None` if nothing is watched.
    pub fn wake_after(&self) -> Option<Duration> {
        self.watches.values().any(|watch| !watch.pairs.is_empty()).then_some(BURST)
    }

    /// Sends the next burst, spread over the watches in turn.
    pub fn send_due(&mut self) {
        let now = Instant::now();
        let is_new = self.watches.values().any(|watch| watch.is_new(now));
        let rate = if is_new { NEW_PACKETS_PER_SECOND } else { PACKETS_PER_SECOND };
        let earned = now.duration_since(self.credit_since).min(2 * BURST).as_secs_f64();
        let mut budget = (earned * f64::from(rate)) as usize;
        if budget >= 2 {
            self.credit_since = now;
        }
        let ids: Vec<WatchId> = self.watches.keys().copied().collect();
        let mut idle = 0;
        while budget >= 2 && idle < ids.len() {
            self.turn = (self.turn + 1) % ids.len();
            if self.send_one(ids[self.turn]) {
                budget -= 2;
                idle = 0;
            } else {
                idle += 1;
            }
        }
    }

    /// Sends both probes of the watch's next pair, if one is due. Returns whether one was due.
    fn send_one(&mut self, id: WatchId) -> bool {
        let now = Instant::now();
        let Some(watch) = self.watches.get_mut(&id) else { return false };
        if watch.until.is_some_and(|until| now + LEASE_MARGIN >= until) {
            return false;
        }
        let Some(index) = watch.next(now) else { return false };
        let until = watch.until;
        let pair = &mut watch.pairs[index];
        let Some(sockets) = self.nodes.get(&pair.from) else { return false };
        let kinds = [
            (&sockets.probe, self.ports.probe, &mut pair.probe),
            (&sockets.control, self.ports.control, &mut pair.control),
        ];
        for (socket, port, track) in kinds {
            let packet = encode(self.session, pair_number(id, index), track.sent + 1);
            if socket.send_to(&packet, (pair.to, port)).is_err() {
                pair.send_errors += 1;
                continue;
            }
            let after = Instant::now();
            track.sent(after);
            // This thread may have been stopped between reading the clock and sending.
            if until.is_some_and(|until| after + LEASE_MARGIN / 2 >= until) {
                track.void_from.get_or_insert(track.sent);
            }
        }
        true
    }

    /// Counts everything that has arrived.
    pub fn receive(&mut self) -> Result<(), ProbeError> {
        let mut buffer = [0; PACKET + 1];
        for (address, is_probe) in self.readable.now().map_err(ProbeError::Readable)? {
            let Some(sockets) = self.nodes.get(&address) else { continue };
            let (socket, port) = if is_probe {
                (&sockets.probe, self.ports.probe)
            } else {
                (&sockets.control, self.ports.control)
            };
            // The loop is bounded, so that a flood cannot block the thread. The rest is read next time.
            for _ in 0..1_024 {
                let Ok((length, source)) = socket.recv_from(&mut buffer) else { break };
                let Some((number, sequence)) = decode(self.session, &buffer[..length]) else { continue };
                let (id, index) = (WatchId((number >> 32) as u32), number as u32);
                let pair = self.watches.get_mut(&id).and_then(|watch| watch.pairs.get_mut(index as usize));
                let Some(pair) = pair else { continue };
                if pair.to != address || (source.ip(), source.port()) != (pair.from, port) {
                    continue;
                }
                if is_probe { pair.probe.received(sequence) } else { pair.control.received(sequence) }
            }
        }
        Ok(())
    }
}

impl Probes for Prober {
    fn watch(&mut self, pairs: Vec<(IpAddr, IpAddr)>, until: Option<Instant>) -> WatchId {
        let id = WatchId(self.next_watch);
        self.next_watch += 1;
        let others: usize = self.watches.values().map(|watch| watch.pairs.len()).sum();
        let pairs: Vec<Pair> = pairs
            .into_iter()
            .filter(|(from, to)| self.knows(*from) && self.knows(*to))
            .take(room(others))
            .map(|(from, to)| Pair {
                from,
                to,
                probe: Track::default(),
                control: Track::default(),
                send_errors: 0,
            })
            .collect();
        let (began, next_pair) = (Instant::now(), pairs.len());
        let watch = Watch { pairs, began, until, next_pair, round: 0, round_started: None };
        self.watches.insert(id, watch);
        id
    }

    fn extend(&mut self, id: WatchId, until: Instant) {
        if let Some(watch) = self.watches.get_mut(&id) {
            watch.until = Some(until);
        }
    }

    fn end(&mut self, id: WatchId) {
        self.watches.remove(&id);
    }

    fn evidence(&self, id: WatchId, now: Instant) -> (Vec<PairEvidence>, u64) {
        let Some(watch) = self.watches.get(&id) else { return (Vec::new(), 0) };
        let pairs = watch
            .pairs
            .iter()
            .map(|pair| PairEvidence {
                from: pair.from,
                to: pair.to,
                probes_sent: pair.probe.settled(now).max(pair.probe.received),
                probes_received: pair.probe.received,
                controls_sent: pair.control.settled(now).max(pair.control.received),
                controls_received: pair.control.received,
            })
            .collect();
        (pairs, watch.pairs.iter().map(|pair| pair.send_errors).sum())
    }
}

/// Returns how many pairs a new watch may have if the other watches have `others` pairs in total.
pub fn room(others: usize) -> usize {
    PAIRS.saturating_sub(others).max(PAIRS_PER_ROUND)
}

fn pair_number(watch: WatchId, index: usize) -> u64 {
    u64::from(watch.0) << 32 | index as u64
}

/// Returns a sample of at most `limit` links of the cut, which includes every address on each of its sides if
/// the limit allows.
pub fn sample(cut: &Cut, limit: usize) -> Vec<(IpAddr, IpAddr)> {
    let mut pairs = Vec::new();
    let mut seen = BTreeSet::new();
    let longest =
        cut.link_sets.iter().map(|link_set| link_set.from.len().max(link_set.to.len())).max().unwrap_or(0);
    // Walk the matrix of links by its diagonals, because the first ones already cover every address.
    for shift in 0..longest {
        for link_set in &cut.link_sets {
            for step in 0..link_set.from.len().max(link_set.to.len()) {
                let from = link_set.from[step % link_set.from.len()];
                let to = link_set.to[(step + shift) % link_set.to.len()];
                if pairs.len() == limit {
                    return pairs;
                }
                if from != to && seen.insert((from, to)) {
                    pairs.push((from, to));
                }
            }
        }
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::LinkSet;

    fn addresses(range: std::ops::Range<u8>) -> Vec<IpAddr> {
        range.map(|host| IpAddr::from([10, 0, 0, host])).collect()
    }

    #[test]
    fn a_sample_has_every_address_and_keeps_its_limit() {
        let halves = [addresses(0..50), addresses(50..100)];
        let cut = Cut {
            id: "half".into(),
            link_sets: vec![
                LinkSet { from: halves[0].clone(), to: halves[1].clone() },
                LinkSet { from: halves[1].clone(), to: halves[0].clone() },
            ],
            lease: Duration::from_secs(15),
        };
        let pairs = sample(&cut, 120);
        assert_eq!(pairs.len(), 120);
        assert!(pairs.iter().all(|(from, to)| cut.covers(*from, *to)));
        let from: BTreeSet<_> = pairs.iter().map(|(from, _)| from).collect();
        let to: BTreeSet<_> = pairs.iter().map(|(_, to)| to).collect();
        assert_eq!((from.len(), to.len()), (100, 100));
    }

    /// The test uses the loopback device, where every probe arrives.
    #[test]
    fn new_links_are_probed_at_once_and_others_in_turn() {
        let mut prober = Prober::new(PeerPorts::default()).unwrap();
        let nodes: Vec<IpAddr> = (1..=18).map(|host| IpAddr::from([127, 26, 60, host])).collect();
        for node in &nodes {
            prober.insert(*node, Sockets::open(*node, prober.ports).unwrap()).unwrap();
        }
        let link_set = LinkSet { from: nodes.clone(), to: nodes };
        let cut = Cut { id: "c".into(), link_sets: vec![link_set], lease: Duration::from_secs(15) };
        let watch = prober.watch(sample(&cut, PAIRS), None);
        let mut until_each_has = |wanted| -> Vec<u64> {
            let deadline = Instant::now() + Duration::from_secs(20);
            loop {
                prober.send_due();
                std::thread::sleep(BURST);
                prober.receive().unwrap();
                let (pairs, _) = prober.evidence(watch, Instant::now());
                let came: Vec<u64> = pairs.iter().map(|pair| pair.controls_received).collect();
                assert_eq!(came.len(), 18 * 17);
                if came.iter().all(|came| *came >= wanted) {
                    return came;
                }
                assert!(Instant::now() < deadline, "{came:?}");
            }
        };
        until_each_has(MIN_CONTROLS);
        let came = until_each_has(4 * MIN_CONTROLS);
        let most = came.iter().max().unwrap();
        assert!(*most <= 4 * MIN_CONTROLS + 2, "some links have more probes than others: {came:?}");
    }

    #[test]
    fn a_watch_is_new_until_it_has_had_its_rounds_however_late() {
        let [from, to] = [1, 2].map(|host| IpAddr::from([10, 0, 0, host]));
        let pairs =
            vec![Pair { from, to, probe: Track::default(), control: Track::default(), send_errors: 0 }];
        let began = Instant::now();
        let mut watch = Watch { pairs, began, until: None, next_pair: 1, round: 0, round_started: None };
        let mut now = began + NEW_WATCH_TIME;
        for _ in 0..=NEW_ROUNDS {
            assert!(watch.is_new(now));
            assert_eq!(watch.next(now), Some(0));
            now += ROUND;
        }
        assert!(!watch.is_new(now), "a link that carries nothing must not keep the rate high");
    }

    #[test]
    fn a_small_cut_is_probed_whole() {
        let link_set = LinkSet { from: addresses(0..3), to: addresses(2..5) };
        let cut = Cut { id: "c".into(), link_sets: vec![link_set], lease: Duration::from_secs(15) };
        assert_eq!(sample(&cut, PAIRS).len(), 8);
    }
}
