//! The link agent in a pod: it handles one node's traffic, and a table says what must not arrive there.
//!
//! The receiving pod's agent applies a cut between two pods. Two agents probe a link: one counts sent probes,
//! the other arrived ones. The receiving agent also holds the packets of a shaped link, and reports how long
//! it held the probes. The sender of the tables combines the reports of both ends.
//!
//! A table is the whole desired state. The agent refuses tables older than the one in force, so that a late
//! table of a former leader changes nothing. It renews no lease by itself.
//!
//! A table with an activation time waits for it. Its new cuts are in the kernel before, which begins them by
//! its own clock.

mod ends;
mod inward;
mod outward;
mod shaped;

use std::{
    collections::BTreeMap,
    fmt, io,
    net::IpAddr,
    os::fd::{AsFd, OwnedFd},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use netsplit_host::error_chain;
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, ppoll},
    sys::time::TimeSpec,
};
use serde::{Deserialize, Serialize};

use self::{ends::Ends, shaped::Shaped};
pub use self::{
    ends::{Incoming, Outgoing, Received, Sent},
    outward::Probed,
    shaped::{LinkReceived, LinkSent, ShapedLink, ShapedReport, Shaping},
};
use crate::{
    agent::{AgentError, INSPECTION},
    cuts::{Changed, CutTable, Renewal},
    family::Family,
    frame,
    guard::Guard,
    model::{Cut, LinkSet, PeerPorts},
    probe::ProbeError,
    shape::{ShapeOptions, system},
};

/// Orders tables: first by the leader's term, then by that leader's count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    pub term: u64,
    pub sequence: u64,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.sequence)
    }
}

/// The desired state of an agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub version: Version,
    /// Part of every probe: those of another session are not counted.
    pub session: u32,
    /// The addresses of all nodes. While there is a cut, peer traffic from any other is dropped.
    pub known: Vec<IpAddr>,
    pub cuts: Vec<Inbound>,
    pub probes: Vec<Outgoing>,
    pub expected: Vec<Incoming>,
    pub shaping: Shaping,
    /// When it takes effect; absent: at once.
    pub moment: Option<Moment>,
}

/// When a table takes effect, so that many agents apply it at once although they receive it one after
/// another. They differ by no more than their clocks do, and never by more than `within`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// By the wall clock.
    pub unix_ms: u64,
    /// The longest wait, whatever the clock shows.
    pub within: Duration,
}

impl Moment {
    /// How long to wait for it when the wall clock shows `now`, Unix time.
    fn after(self, now: Duration) -> Duration {
        Duration::from_millis(self.unix_ms).saturating_sub(now).min(self.within)
    }
}

impl Table {
    /// All addresses in the table.
    fn addresses(&self) -> Vec<IpAddr> {
        let Self { version: _, session: _, known, cuts, probes, expected, shaping, moment: _ } = self;
        let cut = cuts.iter().flat_map(|cut| &cut.from);
        let shaped = shaping.base.iter().chain(&shaping.faulted).map(|link| &link.from);
        let ends = probes.iter().map(|end| &end.to).chain(expected.iter().map(|end| &end.from));
        let probed = shaping.probed.iter().map(|link| &link.to);
        known.iter().chain(cut).chain(shaped).chain(ends).chain(probed).copied().collect()
    }
}

/// A cut of this pod's incoming traffic, for as long as its lease is renewed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inbound {
    /// Unique for each cut, also among cuts of the same name.
    pub id: u64,
    /// Empty while no node on the other side has an address.
    pub from: Vec<IpAddr>,
    pub lease: Duration,
}

/// A request to the agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    Apply(Box<Table>),
    Report {
        /// Includes shaped links, which takes longer.
        shaped: bool,
    },
}

impl Request {
    /// How long it has to wait from now on.
    fn wait(&self) -> Duration {
        let Self::Apply(table) = self else { return Duration::ZERO };
        let Some(moment) = table.moment else { return Duration::ZERO };
        // With a clock before 1970 it waits for the longest time.
        moment.after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

/// The agent's answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Response {
    Report(Report),
    /// Nothing was changed; the text says why.
    Refused(String),
}

/// The observed state of an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub applied: Option<Version>,
    pub cuts: Vec<CutReport>,
    pub sent: Vec<Sent>,
    pub received: Vec<Received>,
    /// Absent unless requested.
    pub shaped: Option<ShapedReport>,
}

/// The observed state of one cut.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutReport {
    pub id: u64,
    /// Packets dropped since the agent has had the cut.
    pub drops: u64,
    /// Milliseconds until the kernel ends it; 0 when it has.
    pub lease_left_ms: u64,
    /// A rule was seen to be missing at any time.
    pub rule_missing: bool,
    /// The first reason why it was not in force all the time.
    pub interrupted: Option<String>,
}

/// How the agent is run.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The pod's own, of the testnet's family.
    pub address: IpAddr,
    pub ports: PeerPorts,
    /// Overrides what was detected of the kernel.
    pub renewal: Option<Renewal>,
}

/// One cut of the table in force.
#[derive(Debug)]
struct ActiveCut {
    id: u64,
    /// Counted before the cut's addresses changed.
    earlier_drops: u64,
    drops: u64,
    rule_missing: bool,
    interrupted: Option<String>,
    deadline: Instant,
    lapsed: bool,
}

impl ActiveCut {
    fn interrupt(&mut self, sentence: String) {
        // The first interruption is the one to explain.
        self.interrupted.get_or_insert(sentence);
    }
}

/// The agent of the network namespace that the calling thread is in.
#[derive(Debug)]
pub struct PodAgent {
    address: IpAddr,
    table: CutTable,
    ends: Ends,
    shaped: Shaped,
    /// Why links cannot be shaped here, as a sentence.
    cannot_shape: Option<String>,
    applied: Option<Version>,
    cuts: BTreeMap<String, ActiveCut>,
}

impl PodAgent {
    /// Detects features of the kernel and opens the probes' sockets. Changes no cut.
    pub fn open(options: Options) -> Result<Self, AgentError> {
        let Options { address, ports, renewal } = options;
        let family = Family::of(address);
        let shape = ShapeOptions { ports, family, ..ShapeOptions::default() };
        Ok(Self {
            address,
            table: CutTable::open(ports, family, renewal)?,
            ends: Ends::open(address, ports)?,
            shaped: Shaped::open(address, shape).map_err(|source| ProbeError::Open { address, source })?,
            cannot_shape: Shaped::unable(shape),
            applied: None,
            cuts: BTreeMap::new(),
        })
    }

    /// Why this kernel or container can cut links but not shape them, as a sentence.
    pub fn cannot_shape(&self) -> Option<&str> {
        self.cannot_shape.as_deref()
    }

    /// Serves requests until the other end of `control` is closed.
    pub fn run(mut self, control: &OwnedFd) -> Result<(), AgentError> {
        // Agents that share a processor wake at the same time, as do the nodes. Without the permission they
        // start later.
        system::run_soon().ok();
        let mut inspected = Instant::now();
        // One request at a time: the client waits for the answer.
        let mut waiting: Option<(Instant, Request)> = None;
        loop {
            let turn = waiting.as_ref().map(|(at, _)| at.saturating_duration_since(Instant::now()));
            let wakes = [self.ends.wake_after(), self.shaped.wake_after(), Some(INSPECTION), turn];
            let wait = wakes.into_iter().flatten().min().unwrap_or(INSPECTION);
            let has_request = self.wait(control, wait).map_err(AgentError::Socket)?;
            // Before any request: after this process was stopped, a waiting request must not renew leases
            // that have expired.
            self.ends.receive();
            self.shaped.receive();
            self.expire(Instant::now());
            self.shaped.expire(Instant::now())?;
            if has_request {
                let Some(frame) = frame::receive(control).map_err(AgentError::Socket)? else { return Ok(()) };
                let request: Request = frame::decode(&frame.bytes).map_err(AgentError::Request)?;
                let wait = request.wait();
                if let Request::Apply(table) = &request
                    && !wait.is_zero()
                {
                    self.prepare(table, wait);
                }
                waiting = Some((Instant::now() + wait, request));
            }
            if let Some((_, request)) = waiting.take_if(|(at, _)| Instant::now() >= *at) {
                let bytes = frame::encode(&self.answer(&request)).map_err(AgentError::Request)?;
                match frame::send(control.as_fd(), &bytes, &[]) {
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
                    result => result.map_err(AgentError::Socket)?,
                }
            }
            self.ends.send_due();
            self.shaped.send_due();
            if inspected.elapsed() >= INSPECTION {
                inspected = Instant::now();
                self.inspect();
            }
        }
    }

    /// Waits for a request, a probe or the time; `true` when there is a request.
    fn wait(&self, control: &OwnedFd, wait: Duration) -> io::Result<bool> {
        let mut fds = vec![PollFd::new(control.as_fd(), PollFlags::POLLIN)];
        fds.extend(self.ends.sockets().map(|socket| PollFd::new(socket, PollFlags::POLLIN)));
        // `ppoll` has a finer timeout than `poll`, whose rounding would cause a busy loop before an
        // activation time.
        match ppoll(&mut fds, Some(TimeSpec::from_duration(wait)), None) {
            Ok(_) => Ok(fds[0].any().unwrap_or(true)),
            Err(Errno::EINTR) => Ok(false),
            Err(errno) => Err(errno.into()),
        }
    }

    fn answer(&mut self, request: &Request) -> Response {
        match request {
            Request::Apply(table) => match self.apply(table) {
                Ok(()) => Response::Report(self.report(Instant::now(), true)),
                Err(sentence) => Response::Refused(self.withdraw(sentence)),
            },
            Request::Report { shaped } => {
                self.inspect();
                Response::Report(self.report(Instant::now(), *shaped))
            }
        }
    }

    /// Gives the kernel new cuts that begin at the activation time: agents that share a processor run one
    /// after another.
    fn prepare(&mut self, table: &Table, wait: Duration) {
        // `apply` reports what is wrong with the table.
        if self.check(table).is_err() {
            return;
        }
        let cuts: Vec<Cut> = table.cuts.iter().filter_map(|cut| self.cut(cut)).collect();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        // If the kernel cannot begin them by itself, `apply` does.
        self.table.prepare(&cuts, now + wait).ok();
    }

    /// Applies the table. When it is refused, none of its cuts is in force, but its shaped links may be.
    fn apply(&mut self, table: &Table) -> Result<(), String> {
        self.check(table)?;
        // Reads the counters of cuts that are about to end or to change.
        self.inspect();
        let cuts: Vec<Cut> = table.cuts.iter().filter_map(|cut| self.cut(cut)).collect();
        // Also for a cut whose nodes have no address now: their next address is not known yet.
        let guard = table.cuts.iter().map(|cut| cut.lease).max().map(|lease| Guard {
            known: table.known.iter().copied().chain([self.address]).collect(),
            to: vec![self.address],
            lease,
        });
        self.shaped.apply(table.session, &table.shaping).map_err(|error| error_chain(&error))?;
        let now = Instant::now();
        let changed = self.table.set_guarded(&cuts, guard.as_ref()).map_err(|error| error_chain(&error))?;
        self.note(table, &changed, now);
        self.ends.update(table);
        // After the kernel's cuts: held packets may still leave, but no new ones arrive.
        self.shaped.cut(&cuts, now).map_err(|error| error_chain(&error))?;
        self.applied = Some(table.version);
        Ok(())
    }

    /// Removes the prepared cuts of a refused table. Returns why it was refused, with the error of the
    /// removal if there is one.
    fn withdraw(&mut self, sentence: String) -> String {
        match self.table.withdraw() {
            Ok(()) => sentence,
            Err(error) => format!("{sentence}; {}", error_chain(&error)),
        }
    }

    fn check(&self, table: &Table) -> Result<(), String> {
        if let Some(applied) = self.applied
            && table.version <= applied
        {
            return Err(format!("table {} is not newer than {applied}, which is in force", table.version));
        }
        if let Some(address) = Family::of(self.address).stranger(&table.addresses()) {
            return Err(format!(
                "table {} names {address}, and this pod's address is {}",
                table.version, self.address
            ));
        }
        Ok(())
    }

    /// The cut for the kernel, without the pod's own address; none if no address is left.
    fn cut(&self, cut: &Inbound) -> Option<Cut> {
        let from: Vec<IpAddr> = cut.from.iter().copied().filter(|from| *from != self.address).collect();
        let link_sets = vec![LinkSet { from, to: vec![self.address] }];
        (!link_sets[0].from.is_empty()).then(|| Cut { id: cut.id.to_string(), link_sets, lease: cut.lease })
    }

    fn note(&mut self, table: &Table, changed: &Changed, now: Instant) {
        let mut before = std::mem::take(&mut self.cuts);
        for cut in &table.cuts {
            let id = cut.id.to_string();
            let deadline = now + cut.lease;
            let mut active = before.remove(&id).unwrap_or(ActiveCut {
                id: cut.id,
                earlier_drops: 0,
                drops: 0,
                rule_missing: false,
                interrupted: None,
                deadline,
                lapsed: false,
            });
            active.deadline = deadline;
            active.lapsed = false;
            // With other addresses the cut has new rules, whose counters start at 0.
            if changed.ended.contains(&id) {
                active.earlier_drops += std::mem::take(&mut active.drops);
            }
            if let Some((_, open_for)) = changed.lapsed.iter().find(|(lapsed, _)| *lapsed == id) {
                active
                    .interrupt(format!("its lease ended {} ms before it was renewed", open_for.as_millis()));
            }
            if changed.rebuilt {
                active.interrupt("its rules were removed from the kernel and added again".to_owned());
            }
            self.cuts.insert(id, active);
        }
    }

    /// Records the cuts whose lease has expired.
    fn expire(&mut self, now: Instant) {
        for active in self.cuts.values_mut().filter(|active| !active.lapsed && now >= active.deadline) {
            active.lapsed = true;
            active.interrupt("its lease ended before it was renewed".to_owned());
        }
    }

    fn inspect(&mut self) {
        match self.table.observe() {
            Ok(observed) => {
                for found in observed {
                    if let Some(active) = self.cuts.get_mut(&found.id) {
                        active.drops = found.drops;
                        active.rule_missing |= found.rule_missing;
                    }
                }
            }
            Err(error) => {
                let sentence = error_chain(&error);
                self.cuts.values_mut().for_each(|active| active.interrupt(sentence.clone()));
            }
        }
    }

    fn report(&mut self, now: Instant, shaped: bool) -> Report {
        let cut = |active: &ActiveCut| CutReport {
            id: active.id,
            drops: active.earlier_drops + active.drops,
            lease_left_ms: if active.lapsed {
                0
            } else {
                active.deadline.saturating_duration_since(now).as_millis() as u64
            },
            rule_missing: active.rule_missing,
            interrupted: active.interrupted.clone(),
        };
        let (sent, received) = self.ends.counts(now);
        Report {
            applied: self.applied,
            cuts: self.cuts.values().map(cut).collect(),
            sent,
            received,
            shaped: shaped.then(|| self.shaped.report()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_an_activation_time_is_bounded() {
        let moment = Moment { unix_ms: 10_000, within: Duration::from_millis(100) };
        for (now_ms, wait_ms) in [(9_950, 50), (10_000, 0), (20_000, 0), (9_000, 100), (0, 100)] {
            assert_eq!(
                moment.after(Duration::from_millis(now_ms)),
                Duration::from_millis(wait_ms),
                "{now_ms}"
            );
        }
    }
}
