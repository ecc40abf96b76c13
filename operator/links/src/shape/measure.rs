//! Measures links in one direction with timed probes, using the clock of a single machine.
//!
//! The kernel timestamps each probe's arrival, so a busy receiver does not look like a slow link. A probe's
//! jitter is derived from its number, and is subtracted. What remains is the latency, unless a busy machine
//! has delayed the probe.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    io,
    net::{IpAddr, UdpSocket},
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

use nix::sched::{CloneFlags, setns};
use serde::{Deserialize, Serialize};

use super::{
    arrival,
    pace::{BURST, Pace},
    random::{Purpose, Stream},
    samples::Samples,
    state::{LinkEntry, LinkState},
    table::LinkChange,
    timed::TimedProbe,
    train::{Arrivals, Departure, Train, TrainSchedule},
};
use crate::{family::Family, readable::Readable};

/// The maximum number of probes that are remembered for one link. This covers the probes that measure its
/// loss, and the probes in flight, of which there are 250 at the longest latency.
pub(crate) const FLIGHTS: usize = 500;
/// The number of probes sent per second over all links. They use five percent of a processor.
const PROBES_PER_SECOND: u32 = 400;
/// The probe rate while some links have too few measurements. Only those links are then probed, because a
/// fault is waiting for its proof.
const NEW_PROBES_PER_SECOND: u32 = 8_000;
/// The time, in addition to its link's latency and jitter, after which a probe counts as lost.
const LOSS_MARGIN: Duration = Duration::from_millis(500);
/// The maximum number of probes read at a time, so that a flood cannot block the thread.
const READ_AT_ONCE: usize = 512;

/// The measurements of one link since its state last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkMeasure {
    pub from: IpAddr,
    pub to: IpAddr,
    pub number: u32,
    /// The number of recent probes that have either arrived or been lost by now.
    pub sent: u64,
    pub received: u64,
    /// The number of received probes that arrived twice.
    pub duplicated: u64,
    /// The number of received probes that skipped the delay.
    pub reordered: u64,
    /// The one-way latency without jitter, in microseconds. It is the lower quartile of the latest probes,
    /// leaving out reordered ones.
    pub latency_us: Option<i64>,
    /// The number of probes on which `latency_us` is based.
    pub samples: usize,
    /// The median deviation of those probes from their median latency, jitter included, in microseconds. This
    /// is half of the link's real jitter. It is `None` if there are too few probes.
    pub spread_us: Option<i64>,
    /// The measured rate in bits per second. It is `None` if the link has no measurable rate, or if there are
    /// too few measurements.
    pub rate: Option<u64>,
}

#[derive(Debug)]
struct Measured {
    entry: LinkEntry,
    stream: Stream,
    next: u64,
    /// The latest probes, without gaps, up to the one before `next`. All were sent in the current state.
    flights: VecDeque<Flight>,
    samples: Samples,
    trains: Arrivals,
}

#[derive(Debug, Clone, Copy)]
struct Flight {
    /// The send time in milliseconds since the measurer started, which needs less memory than an `Instant`.
    sent_ms: u32,
    came: bool,
    again: bool,
    overtook: bool,
}

impl Flight {
    fn sent(sent_ms: u32) -> Self {
        Self { sent_ms, came: false, again: false, overtook: false }
    }
}

/// Sends and receives timed probes.
#[derive(Debug)]
pub struct Measurer {
    port: u16,
    session: u32,
    nodes: BTreeMap<IpAddr, UdpSocket>,
    readable: Readable<IpAddr>,
    links: Vec<Measured>,
    /// Indices of the links with too few measurements.
    new: Vec<usize>,
    trains: TrainSchedule,
    started: Instant,
    pace: Pace,
}

impl Measurer {
    /// Creates a measurer. `session` distinguishes its probes from those of other measurers.
    pub fn new(port: u16, session: u32) -> io::Result<Self> {
        Ok(Self {
            port,
            session,
            nodes: BTreeMap::new(),
            readable: Readable::new()?,
            links: Vec::new(),
            new: Vec::new(),
            trains: TrainSchedule::default(),
            started: Instant::now(),
            pace: Pace::new(),
        })
    }

    /// Opens a socket at a node's address, inside its network namespace if given.
    pub fn add_node(&mut self, address: IpAddr, namespace: Option<OwnedFd>) -> io::Result<()> {
        let port = self.port;
        let opened = std::thread::spawn(move || -> io::Result<UdpSocket> {
            if let Some(namespace) = namespace {
                setns(namespace, CloneFlags::CLONE_NEWNET)?;
            }
            arrival::open(address, port)
        });
        let socket =
            opened.join().unwrap_or_else(|_| Err(io::Error::other("the thread that opened it panicked")))?;
        self.readable.add(address, &socket)?;
        self.nodes.insert(address, socket);
        Ok(())
    }

    /// Applies changes to the links. A link that has changed loses its measurements.
    pub fn follow(&mut self, seed: u64, changes: &[LinkChange]) {
        let before = changes.iter().filter_map(|change| change.before);
        let mut gone: HashSet<u32> = before.map(|link| link.number).collect();
        let wanted = || changes.iter().filter_map(|change| change.after);
        for entry in wanted() {
            gone.remove(&entry.number);
        }
        if !gone.is_empty() {
            self.links.retain(|link| !gone.contains(&link.entry.number));
        }
        let known = self.links.len();
        for entry in wanted() {
            let stream = Stream::new(seed, entry.number);
            match self.links[..known].binary_search_by_key(&entry.number, |link| link.entry.number) {
                Ok(place) => {
                    let next = self.links[place].next;
                    self.links[place] = Measured::new(entry, stream, next);
                }
                Err(_) => self.links.push(Measured::new(entry, stream, 1)),
            }
        }
        // Keep the links sorted by their number, which is how a probe names its link.
        self.links.sort_by_key(|link| link.entry.number);
        self.find_new();
    }

    /// Finds the links with too few measurements, which are probed first.
    fn find_new(&mut self) {
        self.new = (0..self.links.len()).filter(|place| self.links[*place].is_new()).collect();
        let rates = self.links.iter().enumerate();
        let rates = rates.filter_map(|(place, link)| Some((place, link.entry.state.rate?)));
        self.trains = TrainSchedule::of(rates, self.trains.last());
        self.pace.restart();
    }

    /// Discards the measurements of the links that `which` selects.
    pub fn forget(&mut self, which: impl Fn(IpAddr, IpAddr) -> bool) {
        for link in self.links.iter_mut().filter(|link| which(link.entry.from, link.entry.to)) {
            let Measured { entry, stream, next, .. } = *link;
            *link = Measured::new(entry, stream, next);
        }
        self.find_new();
    }

    /// Returns the time until [`Self::send_due`] has to be called again, or `None` if nothing is measured.
    pub fn wake_after(&self) -> Option<Duration> {
        (!self.links.is_empty()).then_some(BURST)
    }

    /// Sends the probes and trains that are due.
    pub fn send_due(&mut self) {
        let now = Instant::now();
        self.new.retain(|place| self.links[*place].is_new());
        let (turns, rate) = if self.new.is_empty() {
            (self.links.len(), PROBES_PER_SECOND)
        } else {
            (self.new.len(), NEW_PROBES_PER_SECOND)
        };
        for turn in self.pace.due(turns, rate, now) {
            self.send_one(self.new.get(turn).copied().unwrap_or(turn));
        }
        while let Some(departure) = self.trains.next(now, |place| self.links[place].trains.are_few()) {
            self.send_train(departure);
        }
    }

    fn send_train(&self, Departure { link, number, train }: Departure) {
        let entry = &self.links[link].entry;
        let Some(socket) = self.nodes.get(&entry.from) else { return };
        let family = Family::of(entry.to);
        for place in 0..train.packets {
            let packet =
                TimedProbe::of_train(family, self.session, entry.number, (number, place), train.length);
            // A packet that cannot be sent is like a lost one: at worst, the receiver ignores the train.
            socket.send_to(&packet, (entry.to, self.port)).ok();
        }
    }

    fn send_one(&mut self, place: usize) {
        let link = &mut self.links[place];
        let Some(socket) = self.nodes.get(&link.entry.from) else { return };
        let Ok(sent) = arrival::clock() else { return };
        let probe = TimedProbe { session: self.session, link: link.entry.number, number: link.next, sent };
        // A probe that cannot be sent counts as lost.
        socket.send_to(&probe.encode(), (link.entry.to, self.port)).ok();
        link.flights.push_back(Flight::sent(self.started.elapsed().as_millis() as u32));
        if link.flights.len() > FLIGHTS {
            link.flights.pop_front();
        }
        link.next += 1;
    }

    /// Counts the probes that have arrived.
    pub fn receive(&mut self) -> io::Result<()> {
        for address in self.readable.now()? {
            let Some(socket) = self.nodes.get(&address) else { continue };
            for _ in 0..READ_AT_ONCE {
                let Some((probe, from, came)) = arrival::receive(socket) else { break };
                let place = self.links.binary_search_by_key(&probe.link, |link| link.entry.number);
                let Ok(link) = place.map(|place| &mut self.links[place]) else { continue };
                if probe.session != self.session || link.entry.to != address || link.entry.from != from {
                    continue;
                }
                match (probe.train(), link.entry.state.rate.and_then(Train::of)) {
                    (Some((train, place)), Some(of)) => link.trains.record(of, train, place, came),
                    (Some(_), None) => {}
                    (None, _) => link.record(probe.number, came as i64 - probe.sent as i64),
                }
            }
        }
        Ok(())
    }

    /// Returns every link with its measurements.
    pub fn measures(&self) -> impl Iterator<Item = (LinkEntry, LinkMeasure)> {
        let now_ms = self.started.elapsed().as_millis() as u32;
        self.links.iter().map(move |link| (link.entry, link.measure(now_ms)))
    }
}

/// Returns the time after which a probe that has not arrived counts as lost.
pub fn patience(state: &LinkState) -> Duration {
    state.latency + state.jitter + LOSS_MARGIN
}

impl Measured {
    /// Starts measuring a link. `next` is the number of its next probe, since numbers are never reused.
    fn new(entry: LinkEntry, stream: Stream, next: u64) -> Self {
        let (flights, samples) = (VecDeque::new(), Samples::default());
        Self { entry, stream, next, flights, samples, trains: Arrivals::default() }
    }

    /// Returns whether the link has too few measurements.
    fn is_new(&self) -> bool {
        self.flights.len() < self.entry.state.probes_wanted()
    }

    /// Records a probe that arrived `took` nanoseconds after it was sent.
    fn record(&mut self, number: u64, took: i64) {
        let LinkState { jitter, reorder, .. } = self.entry.state;
        let jitter = self.stream.jitter(Purpose::ProbeJitter, number, jitter);
        let overtook = self.entry.state.is_overtaking(took, jitter);
        let Some(flight) = self.flight(number) else { return };
        if flight.came {
            flight.again = true;
            return;
        }
        (flight.came, flight.overtook) = (true, overtook);
        if !self.stream.hits(Purpose::ProbeReorder, number, reorder) {
            self.samples.record(number, took, jitter);
        }
    }

    /// Returns the probe with this number, unless it was sent in another state or too long ago.
    fn flight(&mut self, number: u64) -> Option<&mut Flight> {
        let ago = self.next.checked_sub(number)? as usize;
        let place = self.flights.len().checked_sub(ago)?;
        self.flights.get_mut(place)
    }

    fn measure(&self, now_ms: u32) -> LinkMeasure {
        let longest = patience(&self.entry.state).as_millis() as u32;
        let is_due = |flight: &&Flight| now_ms.saturating_sub(flight.sent_ms) >= longest;
        let due = || self.flights.iter().take_while(is_due);
        let count = |of: fn(&&Flight) -> bool| due().filter(of).count() as u64;
        LinkMeasure {
            from: self.entry.from,
            to: self.entry.to,
            number: self.entry.number,
            sent: due().count() as u64,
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::{Share, samples::WINDOW};

    #[test]
    fn a_changed_link_loses_its_measurements() {
        let mut measurer = Measurer::new(1, 1).unwrap();
        let state = LinkState::default();
        let entry = |number, latency| {
            let state = LinkState { latency, ..state };
            LinkEntry { from: IpAddr::from([10, 0, 0, 1]), to: IpAddr::from([10, 0, 0, 2]), number, state }
        };
        let fast = entry(7, Duration::from_millis(20));
        let slow = entry(7, Duration::from_millis(30));
        let samples = |measurer: &Measurer| -> Vec<(u32, usize)> {
            measurer.measures().map(|(link, measure)| (link.number, measure.samples)).collect()
        };
        measurer.follow(1, &[LinkChange { before: None, after: Some(fast) }]);
        measurer.links[0].samples.record(1, 1, 0);
        measurer.links[0].next = 9;
        let other = entry(3, Duration::ZERO);
        measurer.follow(1, &[LinkChange { before: None, after: Some(other) }]);
        assert_eq!(samples(&measurer), [(3, 0), (7, 1)], "another link was added");
        measurer.follow(1, &[LinkChange { before: Some(fast), after: Some(slow) }]);
        assert_eq!(samples(&measurer), [(3, 0), (7, 0)]);
        assert_eq!(measurer.links[1].next, 9, "numbers are never used again");
        measurer.links[1].samples.record(1, 1, 0);
        measurer.forget(|from, _| from == IpAddr::from([10, 0, 0, 2]));
        assert_eq!(samples(&measurer), [(3, 0), (7, 1)], "it belongs to another link");
        measurer.forget(|from, _| from == IpAddr::from([10, 0, 0, 1]));
        assert_eq!(samples(&measurer), [(3, 0), (7, 0)]);
        measurer.follow(1, &[LinkChange { before: Some(other), after: None }]);
        assert_eq!(samples(&measurer), [(7, 0)]);
        assert_eq!(measurer.new, [0]);
    }

    #[test]
    fn a_probe_counts_once_and_only_the_last_ones_count() {
        let entry = LinkEntry {
            from: IpAddr::from([10, 0, 0, 1]),
            to: IpAddr::from([10, 0, 0, 2]),
            number: 7,
            state: LinkState::default(),
        };
        let mut link = Measured::new(entry, Stream::new(1, 7), 5);
        link.flights = (0..3).map(|n| Flight::sent(n * 100)).collect();
        link.next = 8;
        assert!(link.flight(4).is_none(), "sent before the change");
        assert!(link.flight(8).is_none(), "not sent yet");
        link.flight(6).unwrap().came = true;
        let counts = |measure: LinkMeasure| (measure.sent, measure.received);
        assert_eq!(counts(link.measure(499)), (0, 0));
        assert_eq!(counts(link.measure(600)), (2, 1), "the third may still come");
        assert_eq!(counts(link.measure(700)), (3, 1));
    }

    /// A probe's number decides whether it overtakes others. Such probes are counted, but do not lower the
    /// latency.
    #[test]
    fn duplicated_and_reordered_probes_are_counted() {
        let state = LinkState {
            latency: Duration::from_millis(20),
            reorder: Share::millionths(400_000),
            ..LinkState::default()
        };
        let entry = LinkEntry {
            from: IpAddr::from([10, 0, 0, 1]),
            to: IpAddr::from([10, 0, 0, 2]),
            number: 7,
            state,
        };
        let stream = Stream::new(1, 7);
        let mut link = Measured::new(entry, stream, 1);
        link.flights = (0..200).map(|_| Flight::sent(0)).collect();
        link.next = 201;
        let overtakes = |number: &u64| stream.hits(Purpose::ProbeReorder, *number, state.reorder);
        for number in 1..=200 {
            link.record(number, if overtakes(&number) { 50_000 } else { 20_100_000 });
        }
        link.record(3, 30_000_000);
        link.record(3, 40_000_000);
        let measure = link.measure(10_000);
        let overtook = (1..=200).filter(overtakes).count() as u64;
        assert_eq!((measure.received, measure.duplicated, measure.reordered), (200, 1, overtook));
        assert_eq!((measure.latency_us, measure.samples), (Some(20_100), WINDOW));
        assert!((60..100).contains(&overtook), "{overtook}");
    }
}
