//! This pod's end of each probed link.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    os::fd::{AsFd, BorrowedFd},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use super::Table;
use crate::{
    model::PeerPorts,
    probe::{BURST, PACKETS_PER_SECOND, ProbeError, ROUND},
    proof::MIN_CONTROLS,
    track::{LEASE_MARGIN, PACKET, Sockets, Track, decode, encode},
};

/// The time for which a new pair ignores arrivals. A packet may pass the rules just before they change, and
/// arrive afterwards.
const IGNORE_ARRIVALS_FOR: Duration = Duration::from_millis(20);
/// The maximum number of packets read from one socket at a time, so that a flood cannot block the thread. The
/// rest is read next time.
const READ_AT_ONCE: usize = 1_024;

/// The number of initial probes that a link sends at the full rate of one per round. They are enough for a
/// proof even if the other agent starts to count only after half of them.
const INITIAL_PROBES: u64 = 4 * MIN_CONTROLS;
/// After the initial probes, a link's probe interval is this time multiplied by the number of links probed
/// from this pod. Many links therefore cost no more than a few.
const INTERVAL_PER_LINK: Duration = Duration::from_millis(20);

/// A link that this pod probes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outgoing {
    /// The number that identifies the link at both ends. It changes when one of the agents is replaced.
    pub pair: u64,
    pub to: IpAddr,
    /// How long to send probes, counted from now. `None` means until the next table.
    pub lasts: Option<Duration>,
}

/// A link whose probes arrive at this pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incoming {
    pub pair: u64,
    pub from: IpAddr,
    /// How long to count probes, starting now. `None` means until the next table.
    pub lasts: Option<Duration>,
}

/// The numbers of probes sent over one link, without those that may still be in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    pub pair: u64,
    pub probes: u64,
    pub controls: u64,
    pub errors: u64,
}

/// The numbers of probes that arrived over one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Received {
    pub pair: u64,
    pub probes: u64,
    pub controls: u64,
}

#[derive(Debug)]
struct Out {
    pair: u64,
    to: IpAddr,
    until: Option<Instant>,
    due: Instant,
    probe: Track,
    control: Track,
    errors: u64,
}

#[derive(Debug)]
struct In {
    from: IpAddr,
    until: Option<Instant>,
    counted_from: Instant,
    probe: Track,
    control: Track,
}

#[derive(Debug)]
pub(super) struct Ends {
    ports: PeerPorts,
    sockets: Sockets,
    session: u32,
    outgoing: Vec<Out>,
    incoming: BTreeMap<u64, In>,
    /// The index of the first link in the next burst.
    next: usize,
    burst_at: Instant,
}

impl Ends {
    pub(super) fn open(address: IpAddr, ports: PeerPorts) -> Result<Self, ProbeError> {
        let sockets = Sockets::open(address, ports).map_err(|source| ProbeError::Open { address, source })?;
        Ok(Self {
            ports,
            sockets,
            session: 0,
            outgoing: Vec::new(),
            incoming: BTreeMap::new(),
            next: 0,
            burst_at: Instant::now(),
        })
    }

    pub(super) fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        [self.sockets.probe.as_fd(), self.sockets.control.as_fd()].into_iter()
    }

    /// Starts probing the links of a table whose cuts are already in force. Unchanged pairs keep their
    /// counters.
    pub(super) fn update(&mut self, table: &Table) {
        // Packets that have arrived belong to the old table.
        self.receive();
        if self.session != table.session {
            self.session = table.session;
            self.outgoing.clear();
            self.incoming.clear();
        }
        let now = Instant::now();
        let end = |lasts: Option<Duration>| lasts.map(|lasts| now + lasts);
        let mut before: BTreeMap<u64, Out> = self.outgoing.drain(..).map(|out| (out.pair, out)).collect();
        self.outgoing = table
            .probes
            .iter()
            .map(|wanted| {
                let new = || Out {
                    pair: wanted.pair,
                    to: wanted.to,
                    until: None,
                    due: now,
                    probe: Track::default(),
                    control: Track::default(),
                    errors: 0,
                };
                Out { until: end(wanted.lasts), ..before.remove(&wanted.pair).unwrap_or_else(new) }
            })
            .collect();
        let mut before = std::mem::take(&mut self.incoming);
        for wanted in &table.expected {
            let new = || In {
                from: wanted.from,
                until: None,
                counted_from: now + IGNORE_ARRIVALS_FOR,
                probe: Track::default(),
                control: Track::default(),
            };
            let end = In { until: end(wanted.lasts), ..before.remove(&wanted.pair).unwrap_or_else(new) };
            self.incoming.insert(wanted.pair, end);
        }
        self.next = 0;
    }

    /// Returns the time until [`Self::send_due`] has to be called again, or `None` if nothing is probed.
    pub(super) fn wake_after(&self) -> Option<Duration> {
        let due = self.outgoing.iter().map(|out| out.due).min()?;
        Some(due.max(self.burst_at).saturating_duration_since(Instant::now()))
    }

    /// Sends the next burst.
    pub(super) fn send_due(&mut self) {
        let now = Instant::now();
        if now < self.burst_at {
            return;
        }
        self.burst_at = now + BURST;
        let links = self.outgoing.len();
        let round = ROUND.max(INTERVAL_PER_LINK * links as u32);
        let mut budget = PACKETS_PER_SECOND as usize * BURST.as_millis() as usize / 1_000;
        for place in (self.next..links).chain(0..self.next) {
            let out = &mut self.outgoing[place];
            if now < out.due {
                continue;
            }
            if budget < 2 {
                self.next = place;
                return;
            }
            budget -= 2;
            Self::send(out, &self.sockets, self.ports, self.session);
            out.due = now + if out.probe.sent < INITIAL_PROBES { ROUND } else { round };
        }
    }

    fn send(out: &mut Out, sockets: &Sockets, ports: PeerPorts, session: u32) {
        if out.until.is_some_and(|until| Instant::now() + LEASE_MARGIN >= until) {
            return;
        }
        let kinds = [
            (&sockets.probe, ports.probe, &mut out.probe),
            (&sockets.control, ports.control, &mut out.control),
        ];
        for (socket, port, track) in kinds {
            let packet = encode(session, out.pair, track.sent + 1);
            if socket.send_to(&packet, (out.to, port)).is_ok() {
                track.sent(Instant::now());
            } else {
                out.errors += 1;
            }
        }
    }

    /// Counts everything that has arrived.
    pub(super) fn receive(&mut self) {
        let mut buffer = [0; PACKET + 1];
        for (socket, port, is_probe) in [
            (&self.sockets.probe, self.ports.probe, true),
            (&self.sockets.control, self.ports.control, false),
        ] {
            for _ in 0..READ_AT_ONCE {
                let Ok((length, source)) = socket.recv_from(&mut buffer) else { break };
                let Some((pair, sequence)) = decode(self.session, &buffer[..length]) else { continue };
                let Some(end) = self.incoming.get_mut(&pair) else { continue };
                if (source.ip(), source.port()) != (end.from, port) {
                    continue;
                }
                // The clock is read after the packet, and this agent's lease ends no later than the kernel's.
                // A packet that arrives after the lease has expired is therefore never counted.
                let now = Instant::now();
                if now < end.counted_from || end.until.is_some_and(|until| now >= until) {
                    continue;
                }
                if is_probe { end.probe.received(sequence) } else { end.control.received(sequence) }
            }
        }
    }

    pub(super) fn counts(&self, now: Instant) -> (Vec<Sent>, Vec<Received>) {
        let sent = self.outgoing.iter().map(|out| Sent {
            pair: out.pair,
            probes: out.probe.settled(now),
            controls: out.control.settled(now),
            errors: out.errors,
        });
        let received = self.incoming.iter().map(|(pair, end)| Received {
            pair: *pair,
            probes: end.probe.received,
            controls: end.control.received,
        });
        (sent.collect(), received.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::{Shaping, Version};

    /// There is no receiver: the test counts sent packets.
    #[test]
    fn every_link_is_probed_at_once_and_then_in_turns() {
        let own = IpAddr::from([127, 26, 61, 1]);
        let links = 99;
        let probes = (0..links).map(|host| Outgoing {
            pair: u64::from(host),
            to: IpAddr::from([127, 26, 62, host]),
            lasts: None,
        });
        let table = Table {
            version: Version { term: 1, sequence: 1 },
            session: 1,
            known: Vec::new(),
            cuts: Vec::new(),
            probes: probes.collect(),
            expected: Vec::new(),
            shaping: Shaping::default(),
            moment: None,
        };
        let mut ends = Ends::open(own, PeerPorts::default()).unwrap();
        ends.update(&table);
        let began = Instant::now();
        let mut until_each_has = |wanted: u64| {
            while ends.outgoing.iter().any(|out| out.probe.sent < wanted) {
                assert!(began.elapsed() < Duration::from_secs(20), "{:?}", ends.outgoing);
                std::thread::sleep(ends.wake_after().unwrap());
                ends.send_due();
            }
            let sent: u64 = ends.outgoing.iter().map(|out| out.probe.sent + out.control.sent).sum();
            (sent, Instant::now())
        };
        let (sent, at) = until_each_has(INITIAL_PROBES);
        assert_eq!(sent, 2 * INITIAL_PROBES * u64::from(links), "some links have more probes than others");
        let (later, then) = until_each_has(INITIAL_PROBES + 2);
        let a_second = (later - sent) as f64 / then.duration_since(at).as_secs_f64();
        assert!(a_second < 2.5 / INTERVAL_PER_LINK.as_secs_f64(), "{a_second} packets a second for good");
    }
}
