//! The link agent in a pod. It handles one node's traffic, and a table lists what must not reach that node.
//!
//! A cut between two pods is applied by the agent of the receiving pod. Both agents probe a link: one counts
//! the probes that it sends, and the other those that arrive. The receiving agent also delays the packets of
//! a shaped link, and reports how long it delayed the probes. The sender of the tables combines both reports.
//!
//! A table is the whole desired state. The agent refuses a table that is not newer than the one in force, so
//! a late table from a former leader changes nothing. The agent never renews a lease by itself.
//!
//! A table with an activation time is applied at that time. Its new cuts are installed in advance, and the
//! kernel starts them by its own clock.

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

/// The version of a table. Versions are ordered by the leader's term, and then by its sequence number.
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
    /// The session number that every probe carries. Probes of another session are not counted.
    pub session: u32,
    /// The addresses of all nodes. While there is a cut, peer traffic from any other is dropped.
    pub known: Vec<IpAddr>,
    pub cuts: Vec<Inbound>,
    pub probes: Vec<Outgoing>,
    pub expected: Vec<Incoming>,
    pub shaping: Shaping,
    /// The table's activation time, or `None` to apply it at once.
    pub moment: Option<Moment>,
}

/// The time at which a table takes effect, so that many agents apply it at once although they receive it one
/// after another. The agents differ by no more than their clocks do, and never by more than `within`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The time by the wall clock, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The longest wait, whatever the clock shows.
    pub within: Duration,
}

impl Moment {
    /// Returns how long to wait for this moment if the wall clock shows `now` (Unix time).
    fn after(self, now: Duration) -> Duration {
        Duration::from_millis(self.unix_ms).saturating_sub(now).min(self.within)
    }
}

impl Table {
    /// Returns all addresses in the table.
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
    /// An id that is unique for each cut, even among cuts of the same name.
    pub id: u64,
    /// The source addresses to cut off. The list is empty while no node on the other side has an address.
    pub from: Vec<IpAddr>,
    pub lease: Duration,
}

/// A request to the agent.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    Apply(Box<Table>),
    Report {
        /// Whether to include the shaped links, which takes longer.
        shaped: bool,
    },
}

impl Request {
    /// Returns how long the agent has to wait before it handles this request.
    fn wait(&self) -> Duration {
        let Self::Apply(table) = self else { return Duration::ZERO };
        let Some(moment) = table.moment else { return Duration::ZERO };
        // If the clock is set before 1970, the request waits for the longest time allowed.
        moment.after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }
}

/// The agent's answer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Response {
    Report(Report),
    /// The request was refused and nothing was changed. The text gives the reason.
    Refused(String),
}

/// The observed state of an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub applied: Option<Version>,
    pub cuts: Vec<CutReport>,
    pub sent: Vec<Sent>,
    pub received: Vec<Received>,
    /// The report on the shaped links, if it was requested.
    pub shaped: Option<ShapedReport>,
}

/// The observed state of one cut.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutReport {
    pub id: u64,
    /// The number of packets dropped since the agent received the cut.
    pub drops: u64,
    /// The milliseconds until the kernel ends the cut, or 0 if it has done so.
    pub lease_left_ms: u64,
    /// Whether a rule of the cut was ever found to be missing.
    pub rule_missing: bool,
    /// The reason for the cut's first interruption, if it was not in force all the time.
    pub interrupted: Option<String>,
}

/// The agent's configuration.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The pod's own address, in the testnet's address family.
    pub address: IpAddr,
    pub ports: PeerPorts,
    /// The renewal method to use instead of the detected one.
    pub renewal: Option<Renewal>,
}

/// One cut of the table in force.
#[derive(Debug)]
struct ActiveCut {
    id: u64,
    /// The packets dropped before the cut's addresses changed.
    earlier_drops: u64,
    drops: u64,
    rule_missing: bool,
    interrupted: Option<String>,
    deadline: Instant,
    lapsed: bool,
}

impl ActiveCut {
    fn interrupt(&mut self, sentence: String) {
        // Only the first interruption is reported.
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
    /// The reason why links cannot be shaped in this pod, if there is one.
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
            cannot_shape: Shaped::unsupported_reason(shape),
            applied: None,
            cuts: BTreeMap::new(),
        })
    }

    /// Returns the reason why this kernel or container can cut links but not shape them, if there is one.
    pub fn cannot_shape(&self) -> Option<&str> {
        self.cannot_shape.as_deref()
    }

    /// Serves requests until the other end of `control` is closed.
    pub fn run(mut self, control: &OwnedFd) -> Result<(), AgentError> {
        // Agents that share a processor wake at the same time as each other and as the nodes. If this call is
        // not permitted, they only start a little later.
        system::request_short_slice().ok();
        let mut inspected = Instant::now();
        // At most one request is pending, because the client waits for each answer.
        let mut waiting: Option<(Instant, Request)> = None;
        loop {
            let turn = waiting.as_ref().map(|(at, _)| at.saturating_duration_since(Instant::now()));
            let wakes = [self.ends.wake_after(), self.shaped.wake_after(), Some(INSPECTION), turn];
            let wait = wakes.into_iter().flatten().min().unwrap_or(INSPECTION);
            let has_request = self.wait(control, wait).map_err(AgentError::Socket)?;
            // Expire leases before handling a request. If this process was stopped for a while, a pending
            // request must not renew leases that have expired meanwhile.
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

    /// Waits for a request, a probe or the timeout, and returns whether there is a request.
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

    /// Installs new cuts that the kernel starts at the activation time. The agents cannot all start them at
    /// once themselves, because those that share a processor run one after another.
    fn prepare(&mut self, table: &Table, wait: Duration) {
        // `apply` reports what is wrong with the table.
        if self.check(table).is_err() {
            return;
        }
        let cuts: Vec<Cut> = table.cuts.iter().filter_map(|cut| self.cut(cut)).collect();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        // If the kernel cannot start the cuts by itself, `apply` starts them.
        self.table.prepare(&cuts, now + wait).ok();
    }

    /// Applies the table. If it is refused, none of its cuts is in force, but its shaped links may be.
    fn apply(&mut self, table: &Table) -> Result<(), String> {
        self.check(table)?;
        // Reads the counters of cuts that are about to end or to change.
        self.inspect();
        let cuts: Vec<Cut> = table.cuts.iter().filter_map(|cut| self.cut(cut)).collect();
        // A cut needs the guard even if its nodes have no address now, since their next address is unknown.
        let guard = table.cuts.iter().map(|cut| cut.lease).max().map(|lease| Guard {
            known: table.known.iter().copied().chain([self.address]).collect(),
            to: vec![self.address],
            lease,
        });
        self.shaped.apply(table.session, &table.shaping).map_err(|error| error_chain(&error))?;
        let now = Instant::now();
        let changed = self.table.set_guarded(&cuts, guard.as_ref()).map_err(|error| error_chain(&error))?;
        self.record_changes(table, &changed, now);
        self.ends.update(table);
        // This follows the kernel's cuts: queued packets may still leave, but no new ones arrive.
        self.shaped.cut(&cuts, now).map_err(|error| error_chain(&error))?;
        self.applied = Some(table.version);
        Ok(())
    }

    /// Removes the prepared cuts of a refused table. Returns the reason for the refusal, followed by the
    /// error of the removal if that fails.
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
        if let Some(address) = Family::of(self.address).find_foreign(&table.addresses()) {
            return Err(format!(
                "table {} names {address}, and this pod's address is {}",
                table.version, self.address
            ));
        }
        Ok(())
    }

    /// Converts a cut for the kernel, leaving out the pod's own address. Returns `None` if no address is
    /// left.
    fn cut(&self, cut: &Inbound) -> Option<Cut> {
        let from: Vec<IpAddr> = cut.from.iter().copied().filter(|from| *from != self.address).collect();
        let link_sets = vec![LinkSet { from, to: vec![self.address] }];
        (!link_sets[0].from.is_empty()).then(|| Cut { id: cut.id.to_string(), link_sets, lease: cut.lease })
    }

    fn record_changes(&mut self, table: &Table, changed: &Changed, now: Instant) {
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
            // A cut whose addresses have changed gets new rules, whose counters start at 0.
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
