//! The agent's shaped links: the shaper, and the timed probes that measure the links.

use std::{
    collections::HashMap,
    io,
    net::IpAddr,
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};

use crate::{
    model::{Cut, LinkSet},
    shape::{
        Counters, LinkEntry, LinkMeasure, LinkReport, LinkTable, LinkUpdate, Measurer, ShapeError,
        ShapeOptions, ShapeReport, Shaper,
    },
};

/// The evidence of one shaped link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkEvidence {
    /// The link as configured at the agent. Because of an error, this may differ from the spec.
    pub configured: LinkEntry,
    pub measure: LinkMeasure,
    pub counters: Counters,
    /// How late the agent released the probes, in microseconds. This part of the measured latency is caused
    /// by the agent rather than by the link.
    pub late_us: i64,
}

/// The evidence of all shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinksEvidence {
    pub links: Vec<LinkEvidence>,
    /// The problems of the emulation itself, one sentence each.
    pub faults: Vec<String>,
    /// Whether the faults were not renewed in time, so that the links are back in their base state.
    pub lease_ended: bool,
}

#[derive(Debug)]
pub struct Emulator {
    options: ShapeOptions,
    measurer: Measurer,
    /// The shaper. It is started for the first shaped link, so a testnet without one pays nothing for it.
    shaper: Option<Shaper>,
    table: LinkTable,
    /// The table that the measurer still uses, if that is older than `table`. The measurer is updated only
    /// after the request with the new table has been answered.
    measured: Option<LinkTable>,
    cuts: CutsInForce,
}

/// The link sets that are currently cut, each with the time at which the kernel ends its lease.
#[derive(Debug, Clone, Default)]
pub(crate) struct CutsInForce(Vec<(LinkSet, Instant)>);

impl CutsInForce {
    pub(crate) fn new(cuts: &[Cut], now: Instant) -> Self {
        let until = |cut: &Cut| {
            let end = now + cut.lease;
            cut.link_sets.clone().into_iter().map(move |link_set| (link_set, end))
        };
        Self(cuts.iter().flat_map(until).collect())
    }

    /// Returns the cuts that are still in force at `now`, or `None` if none of the cuts has expired.
    pub(crate) fn after(&self, now: Instant) -> Option<Self> {
        let goes_on = |(_, until): &&(LinkSet, Instant)| *until > now;
        (!self.0.iter().all(|cut| goes_on(&cut)))
            .then(|| Self(self.0.iter().filter(goes_on).cloned().collect()))
    }

    pub(crate) fn cover(&self, from: IpAddr, to: IpAddr) -> bool {
        self.0.iter().any(|(link_set, _)| link_set.covers(from, to))
    }

    pub(crate) fn link_sets(&self) -> Vec<LinkSet> {
        self.0.iter().map(|(link_set, _)| link_set.clone()).collect()
    }
}

impl Emulator {
    /// Creates an emulator. `session` distinguishes this agent's probes from those of an earlier agent.
    pub fn new(options: ShapeOptions, session: u32) -> io::Result<Self> {
        Ok(Self {
            options,
            measurer: Measurer::new(options.ports.timed, session)?,
            shaper: None,
            table: LinkTable::default(),
            measured: None,
            cuts: CutsInForce::default(),
        })
    }

    pub fn add_node(&mut self, address: IpAddr, namespace: OwnedFd) -> io::Result<()> {
        self.measurer.add_node(address, Some(namespace))
    }

    /// Works like [`set`](Self::set), but takes an update to the current table.
    pub fn update(&mut self, update: LinkUpdate) -> Result<(), ShapeError> {
        self.set(update.onto(&self.table))
    }

    /// Shapes exactly the links of this table. A faulted link keeps its fault until the lease ends.
    pub fn set(&mut self, table: LinkTable) -> Result<(), ShapeError> {
        if self.shaper.is_none() && table.is_empty() {
            return Ok(());
        }
        let shaper = if let Some(shaper) = self.shaper.take() {
            shaper
        } else {
            let shaper = Shaper::start(self.options)?;
            shaper.cut(self.cuts.link_sets())?;
            shaper
        };
        let set = shaper.set(table.clone());
        self.shaper = Some(shaper);
        set?;
        self.replace_table(table);
        Ok(())
    }

    fn replace_table(&mut self, table: LinkTable) {
        let before = std::mem::replace(&mut self.table, table);
        self.measured.get_or_insert(before);
    }

    /// Updates the measurer to the current table.
    fn follow(&mut self) {
        let Some(measured) = self.measured.take() else { return };
        let changes = self.table.changes_since(&measured);
        if !changes.is_empty() {
            self.measurer.follow(self.table.seed(), &changes);
        }
    }

    /// Renews the faults for `lease`, counted from now. Faults that have expired stay expired.
    pub fn renew(&self, lease: Duration) -> Result<(), ShapeError> {
        self.shaper.as_ref().map_or(Ok(()), |shaper| shaper.renew(lease))
    }

    /// Records the current cuts, so that the queued packets of a cut link are dropped. The kernel applies the
    /// cuts themselves.
    pub fn cut(&mut self, cuts: &[Cut], now: Instant) -> Result<(), ShapeError> {
        self.replace_cuts(CutsInForce::new(cuts, now))
    }

    /// Drops expired cuts, as the kernel does.
    pub fn expire(&mut self, now: Instant) -> Result<(), ShapeError> {
        self.cuts.after(now).map_or(Ok(()), |cuts| self.replace_cuts(cuts))
    }

    fn replace_cuts(&mut self, cuts: CutsInForce) -> Result<(), ShapeError> {
        let before = std::mem::replace(&mut self.cuts, cuts);
        // Probes that a cut dropped must not count as the link's own loss.
        self.measurer.forget(|from, to| before.cover(from, to) != self.cuts.cover(from, to));
        self.shaper.as_ref().map_or(Ok(()), |shaper| shaper.cut(self.cuts.link_sets()))
    }

    pub fn evidence(&mut self) -> Result<LinksEvidence, ShapeError> {
        let Some(shaper) = &self.shaper else { return Ok(LinksEvidence::default()) };
        let report = shaper.report()?;
        if report.lease_ended {
            self.replace_table(self.table.without_faults());
        }
        self.follow();
        Ok(self.compose(&report))
    }

    fn compose(&self, report: &ShapeReport) -> LinksEvidence {
        let shaped: HashMap<u32, &LinkReport> = report.links.iter().map(|link| (link.number, link)).collect();
        let link = |(configured, measure): (LinkEntry, LinkMeasure)| {
            let shaped = shaped.get(&configured.number);
            LinkEvidence {
                configured,
                measure,
                counters: shaped.map_or_default(|link| link.counters),
                late_us: shaped.map_or(0, |link| link.late_us),
            }
        };
        LinksEvidence {
            links: self.measurer.measures().map(link).collect(),
            faults: report.faults(),
            lease_ended: report.lease_ended,
        }
    }

    /// Returns the time until [`Self::send_due`] has more to do, or `None` if no link is shaped.
    pub fn wake_after(&self) -> Option<Duration> {
        self.measurer.wake_after()
    }

    pub fn send_due(&mut self) {
        self.follow();
        self.measurer.send_due();
    }

    pub fn receive(&mut self) -> io::Result<()> {
        self.measurer.receive()
    }
}
