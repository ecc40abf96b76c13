//! Measures a link's rate with *trains*, which are groups of probes that are sent back to back.
//!
//! On a link with a rate, these packets leave one after the other. The time from the first to the last is the
//! time that the link needs to transmit all but the first. They wait in the same queue as the nodes' packets.
//! Few of the nodes' packets get in between, and those can only make the link look slower, never faster.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// The highest rate that is measured, in bits per second. On a faster link, a train passes in less time than
/// a thread needs to wake.
pub const FASTEST: u64 = 200_000_000;
/// The time that a train should take on its link, as far as the limits on its size allow.
const TRAIN_DURATION: Duration = Duration::from_millis(20);
/// The maximum number of packets in a train, so that they fit into a socket's receive buffer.
const MAX_PACKETS: u64 = 64;
/// The maximum size of a probe in bytes, including the IP header. It fits the MTU of pods behind a tunnel,
/// such as 1,280, because some networks drop fragments.
pub const LARGEST_PROBE: u64 = 1_200;
/// The minimum and maximum size of a packet, in bytes.
const LENGTHS: (u64, u64) = (60, LARGEST_PROBE);
/// The number of latest trains whose median is the measured rate.
const KEPT: usize = 5;
/// The minimum number of trains needed for a rate.
const ENOUGH: usize = 3;
/// The maximum number of train packets per second over all links.
const PACKETS_PER_SECOND: u32 = 4_000;
/// The interval between two trains of a link that has too few measurements.
const NEW_EVERY: Duration = Duration::from_millis(300);
/// The interval between two trains of any other link.
const EVERY: Duration = Duration::from_secs(10);

/// The size of a train, which depends on the link's rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Train {
    pub(crate) packets: u8,
    /// The length of each packet, IP header included.
    pub(crate) length: usize,
}

impl Train {
    /// Returns the train for a link with this rate, or `None` if the link is too fast to be measured.
    pub(crate) fn of(rate: u64) -> Option<Self> {
        if rate > FASTEST {
            return None;
        }
        let bytes = rate * TRAIN_DURATION.as_millis() as u64 / 8_000;
        let packets = (bytes / LENGTHS.1).clamp(2, MAX_PACKETS);
        let length = (bytes / packets).clamp(LENGTHS.0, LENGTHS.1);
        Some(Self { packets: packets as u8, length: length as usize })
    }
}

/// The measurements of the trains on one link.
#[derive(Debug, Clone, Default)]
pub(crate) struct Arrivals {
    train: u32,
    first: Option<(u8, u64)>,
    last: (u8, u64),
    /// The rates that the latest trains have measured, in bits per second.
    rates: VecDeque<u64>,
}

impl Arrivals {
    /// Records a packet of a train; `at` is in nanoseconds of any clock.
    pub(crate) fn record(&mut self, of: Train, train: u32, place: u8, at: u64) {
        if train != self.train || self.first.is_none() {
            (self.train, self.first) = (train, Some((place, at)));
        }
        self.last = (place, at);
        // A train without its last packet is ignored.
        if place + 1 == of.packets
            && let Some((first, began)) = self.first.take().filter(|(first, _)| *first < place)
        {
            let bits = u64::from(place - first) * of.length as u64 * 8;
            let took = at.saturating_sub(began).max(1);
            if self.rates.len() == KEPT {
                self.rates.pop_front();
            }
            self.rates.push_back((u128::from(bits) * 1_000_000_000 / u128::from(took)) as u64);
        }
    }

    /// Returns whether there are too few trains to compute a rate.
    pub(crate) fn are_few(&self) -> bool {
        self.rates.len() < ENOUGH
    }

    /// Returns the median rate in bits per second, if there are enough trains.
    pub(crate) fn rate(&self) -> Option<u64> {
        let mut rates: Vec<u64> = self.rates.iter().copied().collect();
        rates.sort_unstable();
        (!self.are_few()).then(|| rates[rates.len() / 2])
    }
}

/// Chooses when each link with a rate sends its next train.
#[derive(Debug, Default)]
pub(crate) struct TrainSchedule {
    /// For each link: the caller's index, the size of its trains, and the number and send time of its last
    /// train.
    links: Vec<(usize, Train, u32, Option<Instant>)>,
    turn: usize,
    free_at: Option<Instant>,
}

/// A train to send now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Departure {
    pub(crate) link: usize,
    pub(crate) number: u32,
    pub(crate) train: Train,
}

impl TrainSchedule {
    /// Creates the timetable for these links, each given with its rate. Its trains get numbers above `last`.
    pub(crate) fn of(links: impl Iterator<Item = (usize, u64)>, last: u32) -> Self {
        let links = links.filter_map(|(link, rate)| Some((link, Train::of(rate)?, last, None)));
        Self { links: links.collect(), turn: 0, free_at: None }
    }

    /// Returns the highest train number used so far.
    pub(crate) fn last(&self) -> u32 {
        self.links.iter().map(|(_, _, number, _)| *number).max().unwrap_or_default()
    }

    /// Returns the next train to send, if one is due and the limit for all links allows it. `is_new` reports
    /// whether a link has too few measurements.
    pub(crate) fn next(&mut self, now: Instant, is_new: impl Fn(usize) -> bool) -> Option<Departure> {
        let free_at = self.free_at.map_or(now, |at| at.max(now.checked_sub(TRAIN_DURATION).unwrap_or(now)));
        if now < free_at {
            return None;
        }
        let count = self.links.len();
        for step in 0..count {
            let place = (self.turn + step) % count;
            let (link, train, number, left) = &mut self.links[place];
            let every = if is_new(*link) { NEW_EVERY } else { EVERY };
            if left.is_some_and(|left| now < left + every) {
                continue;
            }
            (*number, *left) = (*number + 1, Some(now));
            self.turn = place + 1;
            self.free_at =
                Some(free_at + Duration::from_secs(1) * u32::from(train.packets) / PACKETS_PER_SECOND);
            return Some(Departure { link: *link, number: *number, train: *train });
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_train_takes_its_time_on_links_of_any_rate() {
        for rate in [10_000, 64_000, 1_000_000, 8_000_000, 40_000_000, FASTEST] {
            let train = Train::of(rate).unwrap();
            let takes_ms = (u64::from(train.packets) - 1) * train.length as u64 * 8_000 / rate;
            assert!(train.length <= 1_280, "{train:?} does not fit the least MTU of IPv6");
            assert!((3..50).contains(&takes_ms), "{train:?} takes {takes_ms} ms at {rate} bit/s");
        }
        assert_eq!(Train::of(FASTEST + 1), None);
    }

    #[test]
    fn the_rate_follows_from_the_first_and_the_last_packet() {
        let of = Train { packets: 5, length: 1_000 };
        let mut arrivals = Arrivals::default();
        for train in 1..=3 {
            assert_eq!(arrivals.rate(), None);
            // A packet arrives every 2 ms, and one packet of the second train is lost.
            for place in (0..5u8).filter(|place| train != 2 || *place != 1) {
                arrivals.record(of, train, place, (u64::from(train) << 40) + u64::from(place) * 2_000_000);
            }
        }
        assert_eq!(arrivals.rate(), Some(4_000_000));
        // An incomplete train is ignored.
        arrivals.record(of, 4, 0, 0);
        arrivals.record(of, 5, 0, 10);
        arrivals.record(of, 5, 4, 8_000_010);
        assert_eq!(arrivals.rates.back(), Some(&4_000_000));
    }

    #[test]
    fn links_take_turns_and_new_ones_are_measured_sooner() {
        let start = Instant::now();
        let mut table = TrainSchedule::of([(7, 1_000_000), (9, 1_000_000), (11, FASTEST * 2)].into_iter(), 4);
        let mut left: Vec<(usize, u32)> = Vec::new();
        for ms in 0..2_000 {
            let departure = table.next(start + Duration::from_millis(ms), |link| link == 7);
            left.extend(departure.map(|departure| (departure.link, departure.number)));
        }
        let of = |link| left.iter().filter(|(of, _)| *of == link).count();
        assert_eq!((of(7), of(9), of(11)), (7, 1, 0));
        assert_eq!(left[..2], [(7, 5), (9, 5)]);
        assert_eq!(table.last(), 11);
    }
}
