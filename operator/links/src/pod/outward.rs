//! Sends the probes of the links that begin at this pod. The receiving agents measure them.

use std::{
    collections::{BTreeMap, VecDeque},
    net::{IpAddr, UdpSocket},
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use crate::{
    family::Family,
    shape::{
        FLIGHTS, TimedProbe,
        pace::{BURST, Pace},
        train::{Departure, TrainSchedule},
    },
};

/// The number of probes sent per second over all links of this pod.
const PROBES_PER_SECOND: u32 = 250;
/// The probe rate while some links have too few measurements. Only those links are then probed, because a
/// fault is waiting for its proof.
const NEW_PROBES_PER_SECOND: u32 = 2_000;
/// The number of trains that a new or changed link sends at short intervals.
const EARLY_TRAINS: u32 = 6;

/// A link whose timed probes are sent from here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probed {
    pub link: u32,
    pub to: IpAddr,
    /// The time after which a probe that has not arrived counts as lost.
    pub patience: Duration,
    /// The number of probes that a new or changed link needs right away.
    pub wanted: usize,
    /// The link's rate in bits per second. Trains are sent only over a link with a rate.
    pub rate: Option<u64>,
}

#[derive(Debug)]
struct Out {
    probed: Probed,
    /// The number of probes sent since the link last changed.
    sent: usize,
    last: u64,
    /// The send times of the latest probes, up to number `last`, in milliseconds since this agent started.
    times: VecDeque<u32>,
    /// The number of trains sent since the link last changed.
    trains: u32,
}

#[derive(Debug)]
pub(super) struct Outward {
    socket: UdpSocket,
    port: u16,
    session: u32,
    /// The base of this agent's probe numbers. Its upper half is random, so an earlier agent used other
    /// numbers. It is below 2^63, because the higher numbers are reserved for trains.
    origin: u64,
    started: Instant,
    links: Vec<Out>,
    pace: Pace,
    trains: TrainSchedule,
}

impl Outward {
    pub(super) fn new(socket: UdpSocket, port: u16, origin: u32) -> Self {
        Self {
            socket,
            port,
            session: 0,
            origin: u64::from(origin >> 1) << 32,
            started: Instant::now(),
            links: Vec::new(),
            pace: Pace::new(),
            trains: TrainSchedule::default(),
        }
    }

    /// Probes exactly these links.
    pub(super) fn set(&mut self, session: u32, probed: &[Probed]) {
        self.session = session;
        let mut before: BTreeMap<u32, Out> = self.links.drain(..).map(|out| (out.probed.link, out)).collect();
        let out = |probed: &Probed| match before.remove(&probed.link) {
            Some(old) if old.probed == *probed => old,
            // Numbers continue, so that none is used twice.
            Some(old) => Out { probed: *probed, sent: 0, times: VecDeque::new(), trains: 0, ..old },
            None => Out { probed: *probed, sent: 0, last: self.origin, times: VecDeque::new(), trains: 0 },
        };
        self.links = probed.iter().map(out).collect();
        let rates = self.links.iter().enumerate();
        let rates = rates.filter_map(|(place, out)| Some((place, out.probed.rate?)));
        self.trains = TrainSchedule::of(rates, self.trains.last());
        self.pace.restart();
    }

    /// Returns the time until [`Self::send_due`] has to be called again, or `None` if nothing is probed.
    pub(super) fn wake_after(&self) -> Option<Duration> {
        (!self.links.is_empty()).then_some(BURST)
    }

    pub(super) fn send_due(&mut self) {
        let is_new = |place: &usize| self.links[*place].sent < self.links[*place].probed.wanted;
        let new: Vec<usize> = (0..self.links.len()).filter(is_new).collect();
        let (turns, rate) = if new.is_empty() {
            (self.links.len(), PROBES_PER_SECOND)
        } else {
            (new.len(), NEW_PROBES_PER_SECOND)
        };
        for turn in self.pace.due(turns, rate, Instant::now()) {
            self.send(new.get(turn).copied().unwrap_or(turn));
        }
        // Only the receiver knows when it has enough trains, so a few more are sent early.
        let now = Instant::now();
        while let Some(departure) = self.trains.next(now, |place| self.links[place].trains < EARLY_TRAINS) {
            self.send_train(departure);
        }
    }

    fn send_train(&mut self, Departure { link, number, train }: Departure) {
        let out = &mut self.links[link];
        out.trains += 1;
        let family = Family::of(out.probed.to);
        for place in 0..train.packets {
            let (link, place) = (out.probed.link, (number, place));
            let packet = TimedProbe::of_train(family, self.session, link, place, train.length);
            // A packet that cannot be sent is like a lost one: at worst, the receiver ignores the train.
            self.socket.send_to(&packet, (out.probed.to, self.port)).ok();
        }
    }

    fn send(&mut self, place: usize) {
        let out = &mut self.links[place];
        out.last += 1;
        out.sent += 1;
        // The receiver measures the probe's delay on its own clock, so `sent` is not needed.
        let probe = TimedProbe { session: self.session, link: out.probed.link, number: out.last, sent: 0 };
        // A probe that cannot be sent counts as lost.
        self.socket.send_to(&probe.encode(), (out.probed.to, self.port)).ok();
        out.times.push_back(self.started.elapsed().as_millis() as u32);
        if out.times.len() > FLIGHTS {
            out.times.pop_front();
        }
    }

    /// Returns, for each link, the number of the latest probe that has either arrived or been lost by now.
    /// The number is 0 if there is no such probe.
    pub(super) fn settled(&self) -> impl Iterator<Item = (u32, u64)> {
        let now_ms = self.started.elapsed().as_millis() as u32;
        self.links.iter().map(move |out| (out.probed.link, out.settled(now_ms)))
    }
}

impl Out {
    fn settled(&self, now_ms: u32) -> u64 {
        let patience = self.probed.patience.as_millis() as u32;
        let in_flight = self.times.iter().rev().take_while(|sent| now_ms.saturating_sub(**sent) < patience);
        let in_flight = in_flight.count();
        if in_flight == self.times.len() { 0 } else { self.last - in_flight as u64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outward() -> (Outward, UdpSocket, u16) {
        let receiver = UdpSocket::bind((IpAddr::from([127, 0, 0, 1]), 0)).unwrap();
        receiver.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let port = receiver.local_addr().unwrap().port();
        let sender = UdpSocket::bind((IpAddr::from([127, 0, 0, 1]), 0)).unwrap();
        (Outward::new(sender, port, 9), receiver, port)
    }

    fn probed(patience_ms: u64) -> Probed {
        let patience = Duration::from_millis(patience_ms);
        Probed { link: 4, to: IpAddr::from([127, 0, 0, 1]), patience, wanted: 2, rate: None }
    }

    #[test]
    fn numbers_are_unique_to_the_agent_and_never_reused() {
        let (mut outward, receiver, _) = outward();
        let mut numbers = Vec::new();
        for patience in [100, 100, 200] {
            outward.set(3, &[probed(patience)]);
            outward.send(0);
            let mut packet = [0; 64];
            let length = receiver.recv(&mut packet).unwrap();
            let probe = TimedProbe::decode(&packet[..length]).unwrap();
            assert_eq!((probe.session, probe.link), (3, 4));
            numbers.push(probe.number);
        }
        assert_eq!(numbers, [4 << 32 | 1, 4 << 32 | 2, 4 << 32 | 3]);
        assert_eq!(outward.links[0].sent, 1, "it was changed");
    }

    #[test]
    fn probes_in_flight_are_not_settled() {
        let out =
            Out { probed: probed(100), sent: 3, last: 4 << 32 | 7, times: [0, 40, 80].into(), trains: 0 };
        assert_eq!(out.settled(99), 0);
        assert_eq!(out.settled(100), 4 << 32 | 5);
        assert_eq!(out.settled(1_000), 4 << 32 | 7);
    }
}
