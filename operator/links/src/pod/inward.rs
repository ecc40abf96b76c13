//! Measures the links into this pod: how long each one delayed its probes, and how many probes arrived.
//!
//! This end sees only some of the losses, namely the numbers that are missing between two probes that
//! arrived. The sender counts the probes after the last one that arrived ([`super::outward`]), and the
//! recipient of both reports combines them.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
    time::{Duration, Instant},
};

use crate::shape::{
    DelayedProbe, FLIGHTS, LinkEntry, Purpose, Stream,
    samples::Samples,
    train::{Arrivals, Train},
};

/// The time, in addition to the jitter, for which an overtaken probe is awaited before it counts as lost.
const REORDER_MARGIN: Duration = Duration::from_millis(100);

/// The measurements of one link since its state last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Measurements {
    pub(super) link: u32,
    /// The start of the counted range. The counted probes have numbers above `first`, up to and including
    /// `last`. Both are 0 if no probe has arrived.
    pub(super) first: u64,
    pub(super) last: u64,
    pub(super) received: u64,
    /// The number of received probes that arrived twice.
    pub(super) duplicated: u64,
    /// The number of received probes that skipped the delay.
    pub(super) reordered: u64,
    /// The lower quartile of the latest probes' delays, without their jitter, in microseconds.
    pub(super) latency_us: Option<i64>,
    pub(super) samples: usize,
    /// The median deviation of those delays from their median, jitter included, in microseconds.
    pub(super) spread_us: Option<i64>,
    /// The measured rate in bits per second.
    pub(super) rate: Option<u64>,
}

#[derive(Debug)]
struct Link {
    entry: LinkEntry,
    stream: Stream,
    /// The time of the link's last change. Probes that entered the queue earlier saw another state.
    since: u64,
    first: Option<u64>,
    /// One entry for each probe number after `first`, without gaps.
    flights: VecDeque<Flight>,
    /// The delays of the latest probes.
    samples: Samples,
    trains: Arrivals,
}

#[derive(Debug, Clone, Copy)]
struct Flight {
    /// The arrival time of this probe, or of the later probe that showed it to be missing, in milliseconds
    /// since this agent started.
    at_ms: u32,
    came: bool,
    again: bool,
    overtook: bool,
}

/// How a probe arrived.
#[derive(Debug, PartialEq, Eq)]
enum Arrival {
    First,
    /// The second of two copies. This may be the one whose delay was measured: a copy re-enters the
    /// namespace, which restarts its timestamp, and it may leave first.
    Again,
    /// A probe that is too late or too early to be matched.
    Stray,
}

#[derive(Debug)]
pub(super) struct Inward {
    started: Instant,
    session: u32,
    links: BTreeMap<u32, Link>,
}

impl Inward {
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), session: 0, links: BTreeMap::new() }
    }

    /// Measures exactly these links. Their states apply from `now`, by the kernel's clock. Unchanged links
    /// keep their measurements.
    pub(super) fn set(&mut self, session: u32, seed: u64, links: &[LinkEntry], now: u64) {
        let mut before = std::mem::take(&mut self.links);
        let same_session = std::mem::replace(&mut self.session, session) == session;
        for entry in links {
            let stream = Stream::new(seed, entry.number);
            let old = before.remove(&entry.number);
            let old = old.filter(|old| same_session && old.entry == *entry && old.stream == stream);
            self.links.insert(entry.number, old.unwrap_or_else(|| Link::new(*entry, stream, now)));
        }
    }

    /// Discards the measurements of the links that `which` selects.
    pub(super) fn forget(&mut self, which: impl Fn(IpAddr, IpAddr) -> bool, now: u64) {
        for link in self.links.values_mut().filter(|link| which(link.entry.from, link.entry.to)) {
            *link = Link::new(link.entry, link.stream, now);
        }
    }

    pub(super) fn record(&mut self, delayed: &DelayedProbe) {
        let at_ms = self.now_ms();
        let Some(link) = self.links.get_mut(&delayed.probe.link) else { return };
        if delayed.probe.session != self.session
            || delayed.from != link.entry.from
            || delayed.came < link.since
        {
            return;
        }
        if let Some((train, place)) = delayed.probe.train() {
            if let Some(of) = link.entry.state.rate.and_then(Train::of) {
                link.trains.record(of, train, place, delayed.left);
            }
            return;
        }
        let (state, number) = (link.entry.state, delayed.probe.number);
        let took = delayed.left as i64 - delayed.came as i64;
        let jitter = link.stream.jitter(Purpose::ProbeJitter, number, state.jitter);
        match link.count(number, at_ms, state.is_overtaking(took, jitter)) {
            Arrival::First if !link.stream.hits(Purpose::ProbeReorder, number, state.reorder) => {
                link.samples.record(number, took, jitter);
            }
            Arrival::Again => link.samples.record_copy(number, took),
            Arrival::First | Arrival::Stray => {}
        }
    }

    pub(super) fn seen(&self) -> impl Iterator<Item = Measurements> {
        let now_ms = self.now_ms();
        self.links.values().map(move |link| link.seen(now_ms))
    }

    fn now_ms(&self) -> u32 {
        self.started.elapsed().as_millis() as u32
    }
}

impl Link {
    fn new(entry: LinkEntry, stream: Stream, since: u64) -> Self {
        let (flights, samples) = (VecDeque::new(), Samples::default());
        Self { entry, stream, since, first: None, flights, samples, trains: Arrivals::default() }
    }

    fn count(&mut self, number: u64, at_ms: u32, overtook: bool) -> Arrival {
        let Some(first) = self.first.filter(|first| have_same_sender(*first, number)) else {
            // Counting starts with the next probe. The first one to arrive is never a lost one, so counting
            // it would bias the loss.
            self.first = Some(number);
            self.flights.clear();
            return Arrival::First;
        };
        let Some(place) = number.checked_sub(first + 1) else { return Arrival::Stray };
        let missing = place.saturating_sub(self.flights.len() as u64);
        if missing > FLIGHTS as u64 {
            self.first = Some(number);
            self.flights.clear();
            return Arrival::First;
        }
        while self.flights.len() as u64 <= place {
            self.flights.push_back(Flight { at_ms, came: false, again: false, overtook: false });
        }
        let Some(flight) = self.flights.get_mut(place as usize) else { return Arrival::Stray };
        let came = if flight.came { Arrival::Again } else { Arrival::First };
        *flight = Flight {
            came: true,
            again: flight.came,
            // The probe counts as delayed if either of its copies was delayed.
            overtook: overtook && (!flight.came || flight.overtook),
            ..*flight
        };
        let excess = self.flights.len().saturating_sub(FLIGHTS);
        self.flights.drain(..excess);
        self.first = Some(first + excess as u64);
        came
    }

    fn seen(&self, now_ms: u32) -> Measurements {
        let overtaken = (2 * self.entry.state.jitter + REORDER_MARGIN).as_millis() as u32;
        let is_settled = |flight: &&Flight| now_ms.saturating_sub(flight.at_ms) >= overtaken;
        let settled = || self.flights.iter().take_while(is_settled);
        let count = |of: fn(&&Flight) -> bool| settled().filter(of).count() as u64;
        let first = self.first.unwrap_or_default();
        Measurements {
            link: self.entry.number,
            first,
            last: first + settled().count() as u64,
            received: count(|flight| flight.came),
            duplicated: count(|flight| flight.again),
            reordered: count(|flight| flight.overtook),
            latency_us: self.samples.latency_us(),
            samples: self.samples.len(),
            spread_us: self.samples.spread_us(),
            rate: self.trains.rate(),
        }
    }
}

/// Returns whether two probe numbers come from the same sender. Each sender picks a random upper half.
fn have_same_sender(one: u64, other: u64) -> bool {
    one >> 32 == other >> 32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::{LinkState, TimedProbe, samples::WINDOW};

    const MS: u64 = 1_000_000;

    fn entry(latency_ms: u64) -> LinkEntry {
        let state = LinkState { latency: Duration::from_millis(latency_ms), ..LinkState::default() };
        LinkEntry { from: IpAddr::from([10, 0, 0, 1]), to: IpAddr::from([10, 0, 0, 2]), number: 7, state }
    }

    fn probe(number: u64, came_ms: u64, delay_ms: u64) -> DelayedProbe {
        let probe = TimedProbe { session: 3, link: 7, number, sent: 0 };
        let came = came_ms * MS;
        DelayedProbe { probe, from: IpAddr::from([10, 0, 0, 1]), came, left: came + delay_ms * MS }
    }

    fn seen(inward: &Inward) -> Measurements {
        inward.seen().next().unwrap()
    }

    #[test]
    fn a_links_latency_is_how_long_it_delayed_probes_since_its_last_change() {
        let mut inward = Inward::new();
        inward.set(3, 1, &[entry(20)], 100 * MS);
        inward.record(&probe(1, 99, 500));
        assert_eq!(seen(&inward).samples, 0, "it entered before the change");
        for number in 2..40 {
            inward.record(&probe(number, 100 + number, 20));
        }
        assert_eq!((seen(&inward).latency_us, seen(&inward).samples), (Some(20_000), WINDOW));
        inward.set(3, 1, &[entry(20)], 500 * MS);
        assert_eq!(seen(&inward).samples, WINDOW, "nothing has changed");
        inward.set(3, 1, &[entry(30)], 500 * MS);
        assert_eq!(seen(&inward).samples, 0);
        let stranger = DelayedProbe { from: IpAddr::from([10, 0, 0, 9]), ..probe(50, 600, 30) };
        inward.record(&stranger);
        inward.record(&DelayedProbe {
            probe: TimedProbe { session: 4, ..stranger.probe },
            ..probe(50, 600, 30)
        });
        assert_eq!(seen(&inward).samples, 0);
        inward.record(&probe(51, 600, 30));
        inward.forget(|from, _| from == IpAddr::from([10, 0, 0, 1]), 700 * MS);
        assert_eq!(seen(&inward).samples, 0);
    }

    #[test]
    fn probes_between_two_that_came_are_lost_unless_they_were_only_overtaken() {
        let mut link = Link::new(entry(20), Stream::new(1, 7), 0);
        let later = REORDER_MARGIN.as_millis() as u32;
        assert_eq!(link.count(10, 0, false), Arrival::First);
        assert_eq!((link.seen(later).first, link.seen(later).last), (10, 10), "the first one does not count");
        assert_eq!((link.count(13, 0, false), link.count(12, 5, true)), (Arrival::First, Arrival::First));
        assert_eq!((link.count(12, 6, true), link.count(9, 6, false)), (Arrival::Again, Arrival::Stray));
        assert_eq!(link.seen(later - 1).last, 10, "11 may still come");
        let all = link.seen(later);
        assert_eq!((all.first, all.last, all.received), (10, 13, 2));
        assert_eq!((all.duplicated, all.reordered), (1, 1), "twice, and not held");
        // These numbers come from another sender.
        assert_eq!(link.count(1 << 32 | 4, 900, false), Arrival::First);
        assert_eq!((link.seen(5_000).first, link.seen(5_000).received), (1 << 32 | 4, 0));
    }

    /// The second copy re-enters the namespace, so it appears not to have been delayed, and leaves first.
    #[test]
    fn of_a_probe_and_its_copy_the_one_that_was_delayed_counts() {
        let mut inward = Inward::new();
        inward.set(3, 1, &[entry(20)], 0);
        for number in 1..=9 {
            inward.record(&probe(number, 100 * number + 20, 0));
            inward.record(&probe(number, 100 * number, 20));
        }
        assert_eq!(seen(&inward).latency_us, Some(20_000));
        let link = &inward.links[&7];
        let all = link.seen(link.flights[0].at_ms + 10_000);
        assert_eq!((all.received, all.duplicated, all.reordered), (8, 8, 0));
    }

    #[test]
    fn the_memory_of_a_link_is_bounded() {
        let mut link = Link::new(entry(20), Stream::new(1, 7), 0);
        for number in 1..=2_000 {
            link.count(number, 0, false);
        }
        let all = link.seen(1_000);
        assert_eq!((all.last, all.received), (2_000, FLIGHTS as u64));
        link.count(1 << 31, 1_000, false);
        assert_eq!(link.flights.len(), 0, "a gap of this size restarts the count");
    }
}
