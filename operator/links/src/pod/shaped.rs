//! The shaped links of a pod. The agent shapes and measures the incoming links, and sends probes over the
//! outgoing ones.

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
        Counters, DelayedProbe, LinkEntry, LinkState, LinkTable, ProbeReceiver, ShapeError, ShapeOptions,
        ShapeReport, Shaper, arrival,
    },
    track::random,
};

/// The maximum number of probes that wait to be counted, which is two seconds' worth at the highest rate.
const MAX_DELAYED_PROBES: usize = 8_192;

/// The desired state of shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shaping {
    /// The identifier of this set of faults. Once the set has expired, it does not start again.
    pub epoch: u64,
    pub seed: u64,
    /// The base state of the links, which is in force for as long as the agent runs.
    pub base: Vec<ShapedLink>,
    /// The faulted links. Each replaces the `base` entry of the same link until the lease expires.
    pub faulted: Vec<ShapedLink>,
    /// The lease of the faulted links, counted from now.
    pub lease: Duration,
    /// The links out of this pod.
    pub probed: Vec<Probed>,
}

/// A link into this pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapedLink {
    pub from: IpAddr,
    /// The link's number in its testnet, from which its random decisions are derived.
    pub number: u32,
    pub state: LinkState,
}

/// The measurements of a pod's links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapedReport {
    pub received: Vec<LinkReceived>,
    pub sent: Vec<LinkSent>,
    /// The problems of the emulation itself, one sentence each.
    pub faults: Vec<String>,
    /// Whether the lease of the faulted links has expired, so that they are back in their base state.
    pub lease_ended: bool,
}

/// The measurements of a link into this pod since its state last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReceived {
    pub link: u32,
    /// The start of the counted range. The counted probes have numbers above `first`, up to and including
    /// `last`. Both are 0 if no probe has arrived.
    pub first: u64,
    pub last: u64,
    pub received: u64,
    /// The number of received probes that arrived twice.
    pub duplicated: u64,
    /// The number of received probes that skipped the delay.
    pub reordered: u64,
    /// The lower quartile of the latest probes' delays, without their jitter, in microseconds.
    pub latency_us: Option<i64>,
    /// The number of probes on which `latency_us` is based.
    pub samples: usize,
    /// The median deviation of those delays from their median, jitter included, in microseconds. It is `None`
    /// if there are too few probes.
    pub spread_us: Option<i64>,
    /// The measured rate in bits per second. It is `None` if the link has no measurable rate, or if there are
    /// too few measurements.
    pub rate: Option<u64>,
    /// How late the agent released the probes, in microseconds. This part of `latency_us` is caused by the
    /// agent rather than by the link.
    pub late_us: i64,
    pub counters: Counters,
}

/// A link out of this pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSent {
    pub link: u32,
    /// The number of the latest probe that has either arrived or been lost by now, or 0 if there is none.
    pub last: u64,
}

#[derive(Debug)]
pub(super) struct Shaped {
    address: IpAddr,
    options: ShapeOptions,
    socket: UdpSocket,
    /// The shaper, which is started for the first shaped link.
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
    /// Opens the probe socket, but does not shape anything yet.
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

    /// Tests whether links can be shaped here, and leaves nothing behind. If they cannot, returns a
    /// description of what the kernel or the container is missing.
    pub(super) fn unsupported_reason(options: ShapeOptions) -> Option<String> {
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
            let probe_receiver = ProbeReceiver::new(socket, self.delayed.0.clone());
            let shaper = Shaper::start_with(self.options, Some(probe_receiver))?;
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

    /// Records the current cuts, so that the queued packets of a cut link are dropped. The kernel applies the
    /// cuts themselves.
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
            self.inward.record(&delayed);
        }
    }

    /// Returns the time until [`Self::send_due`] has to be called again, or `None` if nothing is probed.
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
        // Use the last match, because earlier ones belong to a node's former addresses.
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
            counters: shaped(seen.link).map_or_default(|link| link.counters),
        });
        ShapedReport {
            received: received.collect(),
            sent: self.outward.settled().map(|(link, last)| LinkSent { link, last }).collect(),
            faults,
            lease_ended: self.ended,
        }
    }
}

/// Reads the kernel's clock. If that fails, the result makes all probes count as too old.
fn now() -> u64 {
    arrival::clock().unwrap_or(u64::MAX)
}
