//! The loop of the shaping thread.

use std::{
    ops::Range,
    os::fd::AsFd as _,
    time::{Duration, Instant},
};

use nix::{
    poll::{PollFd, PollFlags, ppoll},
    sys::{prctl, time::TimeSpec},
};

use super::{
    arrival,
    copies::{Copies, TWICE_MARK},
    header,
    link::{Arrival, Dropped, Fate},
    probe_receiver::ProbeReceiver,
    queue::{Queues, Ticket},
    rules::{Matched, Rules},
    schedule::Schedule,
    shaped::ShapedLinks,
    shaper::{Answer, Command, Inbox, ShapeError, ShapeOptions, ShapeReport},
    system,
    table::LinkTable,
};
use crate::kernel::{Answers, Means};

/// The number of queues of each kind. Links are spread over them, so that a full queue affects few links.
const QUEUES_PER_KIND: u16 = 32;
/// How early a packet may leave, in nanoseconds, to save another wake-up.
const EARLY: u64 = 20_000;
/// The number of batches that are read before the thread does other work.
const BATCHES: usize = 4;
/// How often the gate is renewed within its lease.
const RENEWALS: u32 = 8;
/// The shortest lease of the gate. A shorter one would be below the granularity of the kernel's timeouts.
const SHORTEST_GATE: Duration = Duration::from_millis(100);

/// A packet that waits for its departure time.
#[derive(Debug)]
struct DelayedPacket {
    link: usize,
    era: u32,
    ticket: Ticket,
    /// The new content of a corrupted packet.
    altered: Option<Box<[u8]>>,
    /// Whether the packet is duplicated.
    twice: bool,
    /// The time at which the packet should leave. It is set only for probes.
    due: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Worker {
    options: ShapeOptions,
    queues: Queues,
    rules: Rules,
    /// The reader of the probes, if this thread is the one that reads them.
    probe_receiver: Option<ProbeReceiver>,
    /// The rule that duplicates packets, or `None` if the kernel does not support it.
    copies: Option<Copies>,
    links: ShapedLinks,
    /// The end of the faults' lease, or `None` if there are no faults.
    faults_until: Option<Instant>,
    schedule: Schedule<DelayedPacket>,
    started: Instant,
    gate_renewed: Instant,
    report: ShapeReport,
}

impl Worker {
    pub(super) fn open(
        options: ShapeOptions,
        probe_receiver: Option<ProbeReceiver>,
    ) -> Result<Self, ShapeError> {
        let options = ShapeOptions { gate: options.gate.max(SHORTEST_GATE), ..options };
        let gso = options.first_queue..options.first_queue + QUEUES_PER_KIND;
        let exact: Range<u16> = gso.end..gso.end + QUEUES_PER_KIND;
        let queues = Queues::open(gso.clone(), exact.clone())?;
        let answers = options
            .kernel
            .map_or_else(Answers::ask, Ok)
            .map_err(|source| ShapeError::Rules { what: "detect the kernel's features", source })?;
        let Means { tables, .. } = answers.means(options.family);
        let matched = Matched { family: options.family, ports: options.ports };
        let rules = Rules::open(matched, &gso, &exact, tables).map_err(|source| ShapeError::Rules {
            what: "make the rules that queue packets (the kernel needs NFT_QUEUE, or NFT_COMPAT with the target NFQUEUE)",
            source,
        })?;
        let now = Instant::now();
        let mut worker = Self {
            options,
            queues,
            rules,
            probe_receiver,
            // Only links that duplicate packets need this rule, and `problems` reports if it is missing.
            copies: Copies::open(options.family, tables).ok(),
            links: ShapedLinks::new(),
            faults_until: None,
            schedule: Schedule::new(),
            started: now,
            gate_renewed: now,
            report: ShapeReport { rules_intact: true, ..ShapeReport::default() },
        };
        worker.renew_gate(now)?;
        Ok(worker)
    }

    /// Runs until the handle is gone.
    pub(super) fn run(&mut self, inbox: &Inbox) -> Result<(), ShapeError> {
        // Without a real-time priority packets are a little later under load.
        self.report.in_time =
            system::set_realtime_priority().or_else(|_| system::request_short_slice()).is_ok();
        // Real-time threads have no timer slack, so this only matters for others.
        prctl::set_timerslack(1).ok();
        loop {
            let now = Instant::now();
            // Expire faults before handling a command. If this process was stopped for a while, a pending
            // command must not renew faults that have expired meanwhile.
            self.end_faults(now)?;
            while let Some((command, reply)) = match inbox.next() {
                Ok(order) => order,
                Err(_) => return Ok(()),
            } {
                // The sender may have stopped waiting.
                reply.try_send(self.answer(command)).ok();
            }
            if now >= self.gate_renewed + self.options.gate / RENEWALS {
                self.renew_gate(now)?;
            }
            self.release_due();
            self.queues.flush();
            // Released probes are in the socket by now.
            if let Some(probe_receiver) = &mut self.probe_receiver {
                probe_receiver.receive();
            }
            if self.wait(inbox) {
                self.admit_all()?;
            }
        }
    }

    fn nanoseconds(&self) -> u64 {
        self.since_start(Instant::now())
    }

    fn since_start(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.started).as_nanos() as u64
    }

    /// Waits for packets, commands or the next deadline, and returns whether there are packets.
    fn wait(&self, inbox: &Inbox) -> bool {
        let now = self.nanoseconds();
        let mut next = self.since_start(self.gate_renewed + self.options.gate / RENEWALS);
        if let Some(at) = self.schedule.next() {
            next = next.min(at.saturating_sub(EARLY / 2));
        }
        if let Some(until) = self.faults_until {
            next = next.min(self.since_start(until));
        }
        let timeout = TimeSpec::from_duration(Duration::from_nanos(next.saturating_sub(now)));
        let mut fds = vec![
            PollFd::new(self.queues.as_fd(), PollFlags::POLLIN),
            PollFd::new(inbox.woken.as_fd(), PollFlags::POLLIN),
        ];
        fds.extend(
            self.probe_receiver
                .as_ref()
                .map(|probe_receiver| PollFd::new(probe_receiver.as_fd(), PollFlags::POLLIN)),
        );
        // An interrupted wait counts as a timeout.
        let is_ready = matches!(ppoll(&mut fds, Some(timeout), None), Ok(ready) if ready > 0);
        if is_ready && fds[1].any().unwrap_or(true) {
            inbox.clear_wakes();
        }
        is_ready && fds[0].any().unwrap_or(true)
    }

    fn admit_all(&mut self) -> Result<(), ShapeError> {
        for _ in 0..BATCHES {
            let more = self.queues.receive().map_err(ShapeError::Thread)?;
            let now = self.nanoseconds();
            for index in 0..self.queues.received() {
                self.admit(index, now);
            }
            self.queues.flush();
            if !more {
                break;
            }
        }
        Ok(())
    }

    fn admit(&mut self, index: usize, now: u64) {
        let Some(packet) = self.queues.packet(index) else { return };
        let ticket = packet.ticket;
        let header = header::read(packet.payload, self.options.ports.timed);
        let place = header.and_then(|header| self.links.place((header.from, header.to)));
        // The link is no longer shaped.
        let (Some(header), Some(place)) = (header, place) else {
            return self.queues.accept(ticket, None, None);
        };
        let link = &mut self.links.at(place).link;
        match link.admit(header.arrival, packet.length, now) {
            Fate::Drop(why) => {
                self.report.excess += u64::from(why == Dropped::Excess);
                self.queues.drop(ticket);
            }
            Fate::Leave { at, duplicate, corrupt } => {
                let whole = packet.payload.len() == packet.length;
                let altered =
                    corrupt.filter(|_| whole).and_then(|draw| flipped(packet.payload, header.length, draw));
                // Lateness is measured only for probes, since this thread is just as late with other packets.
                let due = matches!(header.arrival, Arrival::Probe(_))
                    .then(|| at.saturating_sub(waited(packet.came)));
                let delayed =
                    DelayedPacket { link: place, era: link.era(), ticket, altered, twice: duplicate, due };
                if at <= now + EARLY {
                    self.release(&delayed, now);
                } else if packet.may_wait {
                    self.schedule.push(at, delayed);
                } else {
                    self.report.excess += u64::from(link.release(delayed.era));
                    self.queues.drop(ticket);
                }
            }
        }
    }

    fn release_due(&mut self) {
        let now = self.nanoseconds();
        while let Some(delayed) = self.schedule.pop_due(now + EARLY) {
            self.release(&delayed, now);
        }
    }

    fn release(&mut self, delayed: &DelayedPacket, now: u64) {
        let shaped = self.links.at(delayed.link);
        if !shaped.link.release(delayed.era) {
            return self.queues.drop(delayed.ticket);
        }
        if let Some(due) = delayed.due {
            shaped.lateness.record(now.saturating_sub(due));
        }
        self.queues.accept(delayed.ticket, delayed.altered.as_deref(), delayed.twice.then_some(TWICE_MARK));
    }

    fn answer(&mut self, command: Command) -> Result<Answer, ShapeError> {
        match command {
            Command::Set(table) => self.set(table)?,
            Command::Renew(lease) => {
                if self.faults_until.is_some() {
                    self.faults_until = Some(Instant::now() + lease);
                }
            }
            Command::Cut(link_sets) => self.links.set_cuts(link_sets),
            Command::Report => return self.report().map(|report| Answer::Report(Box::new(report))),
        }
        Ok(Answer::Done)
    }

    fn set(&mut self, table: LinkTable) -> Result<(), ShapeError> {
        let until = (!table.faulted().is_empty()).then(|| Instant::now() + table.lease());
        self.links.apply(table, self.options.family, &mut self.rules)?;
        self.faults_until = until;
        self.report.lease_ended = false;
        Ok(())
    }

    /// Restores the base when the faults' lease has expired.
    fn end_faults(&mut self, now: Instant) -> Result<(), ShapeError> {
        if self.faults_until.is_some_and(|until| now >= until) {
            self.faults_until = None;
            self.report.lease_ended = true;
            let base = self.links.table().without_faults();
            return self.links.apply(base, self.options.family, &mut self.rules);
        }
        Ok(())
    }

    fn renew_gate(&mut self, now: Instant) -> Result<(), ShapeError> {
        let late = now.saturating_duration_since(self.gate_renewed + self.options.gate);
        if late > Duration::ZERO && self.links.any_is_shaped() {
            self.report.lapses += 1;
            let lapse = late.as_millis() as u64;
            self.report.longest_lapse_ms = self.report.longest_lapse_ms.max(lapse);
        }
        self.rules
            .renew(self.options.gate)
            .map_err(|source| ShapeError::Rules { what: "renew the gate of the packet queue", source })?;
        self.gate_renewed = now;
        Ok(())
    }

    fn report(&mut self) -> Result<ShapeReport, ShapeError> {
        let losses = self.queues.losses().map_err(ShapeError::Thread)?;
        let intact = self
            .rules
            .are_intact()
            .map_err(|source| ShapeError::Rules { what: "read the rules that queue packets", source })?;
        let copies_intact = self.copies.as_mut().map_or(Ok(true), Copies::are_intact);
        let copies_intact = copies_intact
            .map_err(|source| ShapeError::Rules { what: "read the rule that copies packets", source })?;
        self.report.rules_intact &= intact && copies_intact;
        Ok(ShapeReport {
            links: self.links.reports(),
            queued: self.schedule.len(),
            queue_losses: losses.queue,
            buffer_losses: losses.buffer,
            failures: self.queues.refused(),
            missed: self.probe_receiver.as_ref().map_or(0, ProbeReceiver::missed),
            can_duplicate: self.copies.is_some(),
            problems: self.problems(),
            ..self.report.clone()
        })
    }

    fn problems(&self) -> Vec<String> {
        let cannot = self.copies.is_none() && self.links.any_duplicates();
        let sentence =
            "no packet can be duplicated: the kernel needs NFT_DUP_IPV4, or NFT_DUP_IPV6 for IPv6 addresses";
        cannot.then(|| sentence.to_owned()).into_iter().collect()
    }
}

/// Returns how long a packet has waited to be read, in nanoseconds, or 0 if its arrival time is unknown.
fn waited(came: Option<u64>) -> u64 {
    came.zip(arrival::clock().ok()).map_or(0, |(came, now)| now.saturating_sub(came))
}

/// Returns the packet with one bit of its payload flipped, or `None` if it has no payload.
fn flipped(packet: &[u8], header: usize, draw: u64) -> Option<Box<[u8]>> {
    let bits = packet.len().checked_sub(header)? as u64 * 8;
    let bit = draw.checked_rem(bits)?;
    let mut altered: Box<[u8]> = packet.into();
    altered[header + (bit / 8) as usize] ^= 1 << (bit % 8);
    Some(altered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_bit_behind_the_header_is_flipped() {
        let packet = [0u8; 28];
        for draw in [0, 63, 64, u64::MAX] {
            let altered = flipped(&packet, 20, draw).unwrap();
            assert_eq!(altered[..20], packet[..20]);
            assert_eq!(altered.iter().map(|byte| byte.count_ones()).sum::<u32>(), 1);
        }
        assert_eq!(flipped(&packet, 28, 1), None);
        assert_eq!(flipped(&packet, 40, 1), None);
    }
}
