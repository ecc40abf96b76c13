//! The links of a pod: this agent shapes and measures those into it, and probes those out of it.

use std::{
    io,
    net::{IpAddr, UdpSocket},
    sync::mpsc::{self, Receiver, SyncSender},
    time::{Duration, Instant},
};

use netsplit_host::error_chain;
use serde::{Deserialize, Serialize};

use super::{
    inward::Inward,
    outward::{Outward, Probed},
};
use crate::{
    emulator::CutsInForce,
    model::Cut,
    shape::{
        Counters, DelayedProbe, Inlet, LinkEntry, LinkState, LinkTable, ShapeError, ShapeOptions,
        ShapeReport, Shaper, arrival,
    },
    track::random,
};

/// Probes that wait to be counted: two seconds at the highest rate.
const MAX_DELAYED_PROBES: usize = 8_192;

/// The desired state of shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shaping {
    /// Identifies a set of faults: once expired, it does not begin again.
    pub epoch: u64,
    pub seed: u64,
    /// In force for as long as the agent runs.
    pub base: Vec<ShapedLink>,
    /// Replaces the `base` of the same link until the lease expires.
    pub faulted: Vec<ShapedLink>,
    /// From now on.
    pub lease: Duration,
    /// Links out of this pod.
    pub probed: Vec<Probed>,
}

/// A link into this pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapedLink {
    pub from: IpAddr,
    /// Identifies the link in its testnet; its random decisions follow from it.
    pub number: u32,
    pub state: LinkState,
}

/// The measurements of a pod's links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapedReport {
    pub received: Vec<LinkReceived>,
    pub sent: Vec<LinkSent>,
    /// Problems of the emulation itself, as sentences.
    pub faults: Vec<String>,
    /// The faulted links' lease has expired: they are at their base.
    pub lease_ended: bool,
}

/// The measurements of a link into this pod since its state last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReceived {
    pub link: u32,
    /// The counted probes have numbers above `first` and up to `last`; both are 0 when none has arrived.
    pub first: u64,
    pub last: u64,
    pub received: u64,
    /// Of the received probes: those that arrived twice, and those that were not held.
    pub duplicated: u64,
    pub reordered: u64,
    /// How long it held them, without jitter: the lower quartile of the last ones, in microseconds.
    pub latency_us: Option<i64>,
    /// The number of probes for `latency_us`.
    pub samples: usize,
    /// Their median distance from the median latency, with their jitter, in microseconds; absent with too
    /// few.
    pub spread_us: Option<i64>,
    /// The measured rate in bits a second; absent without a rate that can be measured, or with too few
    /// measurements.
    pub rate: Option<u64>,
    /// How late the agent released the probes: this part of `latency_us` is not the link's.
    pub late_us: i64,
    pub counters: Counters,
}

/// A link out of this pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSent {
    pub link: u32,
    /// The number of the last probe that has arrived by now unless it was lost; 0 if there is none.
    pub last: u64,
}

#[derive(Debug)]
pub(super) struct Shaped {
    address: IpAddr,
    options: ShapeOptions,
    socket: UdpSocket,
    /// Started for the first shaped link.
    shaper: Option<Shaper>,
    delayed: (SyncSender<DelayedProbe>, Receiver<DelayedProbe>),
    inward: Inward,
    outward: Outward,
    cuts: CutsInForce,
    session: u32,
    epoch: u64,
    /// The shaper's table, without faults that have expired.
    table: LinkTable,
    ended: bool,
}

impl Shaped {
    /// Opens the probes' socket. Shapes nothing.
    pub(super) fn open(address: IpAddr, options: ShapeOptions) -> io::Result<Self> {
        let socket = arrival::open(address, options.ports.timed)?;
        let outward = Outward::new(socket.try_clone()?, options.ports.timed, random()?);
        Ok(Self {
            address,
            options,
            socket,
            shaper: None,
            delayed: mpsc::sync_channel(MAX_DELAYED_PROBES),
            inward: Inward::new(),
            outward,
            cuts: CutsInForce::default(),
            session: 0,
            epoch: 0,
            table: LinkTable::default(),
            ended: false,
        })
    }

    /// Tries to shape, and leaves nothing. Returns what the kernel or the container lacks, as a sentence.
    pub(super) fn unable(options: ShapeOptions) -> Option<String> {
        Shaper::start(options).err().map(|error| error_chain(&error))
    }

    pub(super) fn apply(&mut self, session: u32, wanted: &Shaping) -> Result<(), ShapeError> {
        let mut table = self.table_of(wanted);
        self.check_lease()?;
        if self.epoch != wanted.epoch {
            self.ended = false;
        } else if self.ended {
            table = table.without_faults();
        }
        let same = self.table.clone().with_lease(table.lease()) == table;
        if same && self.shaper.is_some() {
            // The shaper ignores this if the lease has expired.
            self.with_shaper(|shaper| shaper.renew(table.lease()))?;
        } else if !same {
            self.start()?;
            self.with_shaper(|shaper| shaper.set(table.clone()))?;
        }
        self.epoch = wanted.epoch;
        self.session = session;
        self.table = table;
        self.outward.set(session, &wanted.probed);
        self.measure();
        Ok(())
    }

    fn table_of(&self, wanted: &Shaping) -> LinkTable {
        let entry = |link: &ShapedLink| LinkEntry {
            from: link.from,
            to: self.address,
            number: link.number,
            state: link.state,
        };
        // A pod has no link to itself.
        let all =
            |links: &[ShapedLink]| links.iter().filter(|link| link.from != self.address).map(entry).collect();
        LinkTable::new(wanted.seed, all(&wanted.base), all(&wanted.faulted), wanted.lease)
    }

    fn start(&mut self) -> Result<(), ShapeError> {
        if self.shaper.is_none() {
            let socket = self.socket.try_clone().map_err(ShapeError::Thread)?;
            let inlet = Inlet::new(socket, self.delayed.0.clone());
            let shaper = Shaper::start_with(self.options, Some(inlet))?;
            shaper.cut(self.cuts.link_sets())?;
            self.shaper = Some(shaper);
        }
        Ok(())
    }

    fn with_shaper(&self, run: impl FnOnce(&Shaper) -> Result<(), ShapeError>) -> Result<(), ShapeError> {
        self.shaper.as_ref().map_or(Ok(()), run)
    }

    fn measure(&mut self) {
        self.receive();
        let links: Vec<LinkEntry> = self.table.effective().collect();
        self.inward.set(self.session, self.table.seed(), &links, now());
    }

    /// Drops the faults from the table once the shaper reports that their lease has expired.
    fn check_lease(&mut self) -> Result<Option<ShapeReport>, ShapeError> {
        let Some(shaper) = &self.shaper else { return Ok(None) };
        let report = shaper.report()?;
        if report.lease_ended && !self.table.faulted().is_empty() {
            self.table = self.table.without_faults();
            self.ended = true;
            self.measure();
        }
        Ok(Some(report))
    }

    /// Follows the cuts, so that held packets of a link that is cut are dropped. The kernel cuts by itself.
    pub(super) fn cut(&mut self, cuts: &[Cut], now: Instant) -> Result<(), ShapeError> {
        self.replace_cuts(CutsInForce::new(cuts, now))
    }

    /// Drops expired cuts, as the kernel does.
    pub(super) fn expire(&mut self, now: Instant) -> Result<(), ShapeError> {
        self.cuts.after(now).map_or(Ok(()), |cuts| self.replace_cuts(cuts))
    }

    fn replace_cuts(&mut self, cuts: CutsInForce) -> Result<(), ShapeError> {
        let before = std::mem::replace(&mut self.cuts, cuts);
        self.with_shaper(|shaper| shaper.cut(self.cuts.link_sets()))?;
        self.receive();
        // Probes that a cut dropped must not count as the link's own loss.
        self.inward.forget(|from, to| before.cover(from, to) != self.cuts.cover(from, to), now());
        Ok(())
    }

    /// Counts the probes that have arrived.
    pub(super) fn receive(&mut self) {
        while let Ok(delayed) = self.delayed.1.try_recv() {
            self.inward.take(&delayed);
        }
    }

    /// When [`Self::send_due`] has to be called again; `None` when nothing is probed.
    pub(super) fn wake_after(&self) -> Option<Duration> {
        self.outward.wake_after()
    }

    pub(super) fn send_due(&mut self) {
        self.outward.send_due();
    }

    pub(super) fn report(&mut self) -> ShapedReport {
        self.receive();
        let (report, mut faults) = match self.check_lease() {
            Ok(report) => (report.unwrap_or_default(), Vec::new()),
            Err(error) => (ShapeReport::default(), vec![error_chain(&error)]),
        };
        if self.shaper.is_some() && faults.is_empty() {
            faults = report.faults();
        }
        // The last one: earlier ones are of a node's former addresses.
        let shaped = |number: u32| report.links.iter().rfind(|link| link.number == number);
        let received = self.inward.seen().map(|seen| LinkReceived {
            link: seen.link,
            first: seen.first,
            last: seen.last,
            received: seen.received,
            duplicated: seen.duplicated,
            reordered: seen.reordered,
            latency_us: seen.latency_us,
            samples: seen.samples,
            spread_us: seen.spread_us,
            rate: seen.rate,
            late_us: shaped(seen.link).map_or(0, |link| link.late_us),
            counters: shaped(seen.link).map(|link| link.counters).unwrap_or_default(),
        });
        ShapedReport {
            received: received.collect(),
            sent: self.outward.settled().map(|(link, last)| LinkSent { link, last }).collect(),
            faults,
            lease_ended: self.ended,
        }
    }
}

/// The kernel's clock. If it cannot be read, all probes count as too old.
fn now() -> u64 {
    arrival::clock().unwrap_or(u64::MAX)
}
