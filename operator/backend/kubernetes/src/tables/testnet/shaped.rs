//! The shaped links of a testnet: their desired state, each agent's part of it, and the measurements of both
//! ends.
//!
//! The agent of the receiving node shapes a link and measures its latency, on one clock. The agent of the
//! sending node reports how many probes must have arrived by now. Together, the two reports give the latency
//! and the loss.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use netsplit_backend::{BackendError, LinkEvidence, LinkRequest, LinksEvidence, LinksRequest};
use netsplit_links::{
    pod::{LinkReceived, Probed, ShapedLink, ShapedReport, Shaping},
    shape::patience,
};

use super::{Awaited, FRESH, TestnetState, bad_lease, ends::lease_left};

/// The links that one agent shapes and probes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Part {
    base: Vec<ShapedLink>,
    faulted: Vec<ShapedLink>,
    probed: Vec<Probed>,
}

impl Part {
    pub(super) fn is_leased(&self) -> bool {
        !self.faulted.is_empty()
    }
}

/// The merged reports of both ends of a link.
#[derive(Debug, Clone, Copy)]
struct Seen {
    received: LinkReceived,
    /// The number of probes that must have arrived since the receiver started counting.
    sent: u64,
}

/// A link over which no probe has arrived yet. Its probes are counted separately, since a link that a
/// firewall blocks would otherwise never appear to differ from its configuration.
#[derive(Debug, Clone, Copy)]
struct Unheard {
    since: Instant,
    /// The number of the probe after which the sender's probes are counted.
    after: u64,
}

impl Unheard {
    /// Returns how many probes are lost, given that the sender reports that all up to `settled` must have
    /// arrived. Nothing is counted during the first `patience`, since those probes may have been sent before
    /// the receiver started measuring.
    fn lost(&mut self, settled: u64, patience: Duration, now: Instant) -> u64 {
        let is_other_sender = settled >> 32 != self.after >> 32;
        if is_other_sender || now < self.since + patience {
            self.after = settled;
        }
        settled.saturating_sub(self.after)
    }
}

/// The address of each node, and whether its agent cannot shape links.
type Places = BTreeMap<String, (IpAddr, bool)>;

#[derive(Debug)]
pub(super) struct Shaped {
    request: LinksRequest,
    /// The number that distinguishes these faulted links from earlier ones.
    epoch: u64,
    deadline: Instant,
    /// Whether the lease of the faulted links has expired at some agent.
    ended: bool,
    places: Places,
    parts: BTreeMap<String, Arc<Part>>,
    /// The sender and the receiver of each link, by the link's number.
    ends: HashMap<u32, (String, String)>,
    seen: HashMap<u32, Seen>,
    /// The last probe of each link that must have arrived, as its sender reports.
    settled: HashMap<u32, u64>,
    /// The longest time that a probe may take, by the link's number.
    patience: HashMap<u32, Duration>,
    unheard: HashMap<u32, Unheard>,
}

impl Shaped {
    fn new(request: LinksRequest, epoch: u64, now: Instant) -> Self {
        let deadline = now + request.lease;
        let all = request.base.iter().chain(&request.faulted);
        let patience = all.clone().map(|link| (link.number, patience(&link.state))).collect();
        let ends = all.map(|link| (link.number, (link.from.clone(), link.to.clone()))).collect();
        Self {
            request,
            epoch,
            deadline,
            ended: false,
            places: Places::new(),
            parts: BTreeMap::new(),
            ends,
            seen: HashMap::new(),
            settled: HashMap::new(),
            patience,
            unheard: HashMap::new(),
        }
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    fn faulted(&self) -> &[LinkRequest] {
        if self.ended { &[] } else { &self.request.faulted }
    }

    /// Returns the desired state of each link.
    fn links(&self) -> impl Iterator<Item = &LinkRequest> {
        // A faulted link replaces the whole base state.
        let all = self.request.base.iter().chain(self.faulted());
        all.map(|link| ((&link.from, &link.to), link)).collect::<BTreeMap<_, _>>().into_values()
    }

    pub(super) fn part(&self, node: &str) -> Arc<Part> {
        self.parts.get(node).cloned().unwrap_or_default()
    }

    /// Checks whether packets to a node are shaped.
    pub(super) fn is_shaped(&self, node: &str) -> bool {
        self.links().any(|link| link.to == node && !link.state.is_clear())
    }

    pub(super) fn shaping(&self, part: &Part, end: Option<&Instant>, now: Instant) -> Shaping {
        let left = lease_left(self.deadline, end, now);
        Shaping {
            epoch: self.epoch,
            seed: self.request.seed,
            base: part.base.clone(),
            // The faulted links are left out once their lease has expired.
            faulted: if left.is_zero() { Vec::new() } else { part.faulted.clone() },
            lease: left,
            probed: part.probed.clone(),
        }
    }

    /// Splits the links among the agents, with the current addresses of the nodes.
    fn place(&mut self, places: Places) {
        let address = |node: &String| places.get(node).map(|(address, _)| *address);
        let mut parts: BTreeMap<&String, Part> = BTreeMap::new();
        // An agent that cannot shape gets no links, so that it can still apply the cuts of its table.
        let can_shape = |node: &String| places.get(node).is_some_and(|(_, cannot_shape)| !cannot_shape);
        let inbound = |link: &LinkRequest| {
            let shaped = ShapedLink { from: address(&link.from)?, number: link.number, state: link.state };
            can_shape(&link.to).then_some(shaped)
        };
        for link in self.request.base.iter() {
            if let Some(shaped) = inbound(link) {
                parts.entry(&link.to).or_default().base.push(shaped);
            }
        }
        for link in self.faulted() {
            if let Some(shaped) = inbound(link) {
                parts.entry(&link.to).or_default().faulted.push(shaped);
            }
        }
        for link in self.links().filter(|link| can_shape(&link.to)) {
            if let Some(to) = address(&link.to) {
                parts.entry(&link.from).or_default().probed.push(Probed {
                    link: link.number,
                    to,
                    patience: patience(&link.state),
                    wanted: link.state.probes_wanted(),
                    rate: link.state.rate,
                });
            }
        }
        let parts = parts.into_iter().map(|(node, part)| (node.clone(), Arc::new(part))).collect();
        self.parts = parts;
        // Probes that were sent to a node's earlier address must not count as lost on the link.
        self.unheard.clear();
        self.places = places;
    }

    /// Keeps the measurements of links whose desired state is the same as `before`.
    fn inherit(&mut self, before: Self) {
        let same: BTreeSet<u32> = {
            let old: HashMap<u32, &LinkRequest> = before.links().map(|link| (link.number, link)).collect();
            let is_same = |link: &&LinkRequest| old.get(&link.number) == Some(link);
            let all = self.links().filter(is_same).map(|link| link.number);
            all.filter(|_| before.request.seed == self.request.seed).collect()
        };
        self.seen = before.seen.into_iter().filter(|(number, _)| same.contains(number)).collect();
        self.unheard = before.unheard.into_iter().filter(|(number, _)| same.contains(number)).collect();
        self.settled = before.settled;
        self.settled.retain(|number, _| self.ends.contains_key(number));
    }

    /// Records the report of a node's agent. Entries about the ends of other nodes are ignored.
    fn record(&mut self, node: &str, report: &ShapedReport, now: Instant) {
        for sent in &report.sent {
            if self.ends.get(&sent.link).is_some_and(|(from, _)| from == node) {
                self.settled.insert(sent.link, sent.last);
            }
        }
        for received in &report.received {
            if self.ends.get(&received.link).is_some_and(|(_, to)| to == node) {
                let settled = self.settled.get(&received.link).copied().unwrap_or_default();
                let sent = if received.first == 0 {
                    let patience = self.patience.get(&received.link).copied().unwrap_or_default();
                    let unheard = Unheard { since: now, after: settled };
                    self.unheard.entry(received.link).or_insert(unheard).lost(settled, patience, now)
                } else {
                    self.unheard.remove(&received.link);
                    sent(received, settled)
                };
                self.seen.insert(received.link, Seen { received: *received, sent });
            }
        }
    }
}

/// Returns how many of a link's probes must have arrived, given that the sender reports `settled` as the last
/// of them.
fn sent(received: &LinkReceived, settled: u64) -> u64 {
    let LinkReceived { first, last, .. } = *received;
    let counted = last - first.min(last);
    if settled == 0 {
        return counted;
    }
    // The upper half of a probe's number is random for each start of the sender, and the lower half restarts
    // at zero.
    let since =
        if settled >> 32 == last >> 32 { settled.saturating_sub(last) } else { settled & 0xffff_ffff };
    counted + since
}

impl TestnetState {
    /// Replaces the shaped links. The lease of the faulted ones starts now. Returns the previous request
    /// (`None` on the first call), and the agents that must confirm.
    pub(in super::super) fn set_links(
        &mut self,
        request: LinksRequest,
        now: Instant,
    ) -> Result<(Option<LinksRequest>, Awaited), BackendError> {
        self.check_links(&request)?;
        let before = self.shaped.take();
        let parts = before.as_ref().map(|before| before.parts.clone());
        let request_before = before.as_ref().map(|before| before.request.clone());
        let is_same = |before: &Shaped| before.request == request && !before.ended && now < before.deadline;
        let shaped = match before {
            // Only the lease is renewed.
            Some(before) if is_same(&before) => Shaped { deadline: now + request.lease, ..before },
            before => {
                let mut shaped = Shaped::new(request, self.next_instance, now);
                self.next_instance += 1;
                if before.is_some() && !shaped.request.faulted.is_empty() {
                    self.begin_together(now);
                }
                if let Some(before) = before {
                    shaped.inherit(before);
                }
                shaped.place(self.places());
                // Any reports of an expired lease were about the previous faults.
                let agents = self.nodes.values_mut().filter_map(|node| node.agent.as_mut());
                agents.for_each(|agent| agent.shaped.lease_ended = false);
                shaped
            }
        };
        self.shaped = Some(shaped);
        self.publish(now, true);
        let awaited = if self.is_known() { self.awaited_links(parts.as_ref()) } else { Awaited::default() };
        Ok((request_before, awaited))
    }

    /// Returns the agents whose part has changed, or all agents if there were no parts before.
    fn awaited_links(&self, before: Option<&BTreeMap<String, Arc<Part>>>) -> Awaited {
        let Some(shaped) = &self.shaped else { return Awaited::default() };
        let shaping = shaped.links().filter(|link| !link.state.is_clear());
        let shape: BTreeSet<String> = shaping.map(|link| link.to.clone()).collect();
        let waits = |node: &super::Node| {
            let name = &node.member.node;
            let is_other = before.is_none_or(|before| before.get(name) != shaped.parts.get(name));
            // An agent that cannot shape has no part. It is awaited too, so that the change fails with its
            // reason.
            let cannot = node.agent.as_ref().is_some_and(|agent| agent.cannot_shape.is_some());
            is_other || (cannot && shape.contains(name))
        };
        Awaited { tables: self.newest(waits), shape, ..Awaited::default() }
    }

    fn check_links(&self, request: &LinksRequest) -> Result<(), BackendError> {
        if let Some(problem) = bad_lease(request.lease).filter(|_| !request.faulted.is_empty()) {
            return Err(BackendError::Invalid(problem));
        }
        for link in request.base.iter().chain(&request.faulted) {
            for name in [&link.from, &link.to] {
                if !self.nodes.contains_key(name) {
                    return Err(BackendError::UnknownNode(name.clone()));
                }
            }
        }
        Ok(())
    }

    fn places(&self) -> Places {
        let place = |(name, node): (&String, &super::Node)| {
            let cannot_shape = node.agent.as_ref().is_some_and(|agent| agent.cannot_shape.is_some());
            Some((name.clone(), (node.address()?, cannot_shape)))
        };
        self.nodes.iter().filter_map(place).collect()
    }

    /// Updates the links after nodes were added, removed or moved.
    pub(super) fn place_links(&mut self) {
        let places = self.places();
        if let Some(shaped) = self.shaped.as_mut().filter(|shaped| shaped.places != places) {
            shaped.place(places);
        }
    }

    /// Renews the faulted links. If their lease has expired, this returns their description for the error
    /// instead.
    pub(super) fn renew_links(&mut self, now: Instant) -> Option<String> {
        self.expire_links(now);
        let shaped = self.shaped.as_mut().filter(|shaped| !shaped.request.faulted.is_empty())?;
        if shaped.ended {
            return Some("the faulted links".to_owned());
        }
        shaped.deadline = now + shaped.request.lease;
        None
    }

    /// Ends all faulted links once their lease has expired at any agent.
    fn expire_links(&mut self, now: Instant) {
        let Some(shaped) = self.shaped.as_mut().filter(|shaped| !shaped.ended) else { return };
        let agents = self.nodes.values().filter_map(|node| node.agent.as_ref());
        // Only agents with the newest table report about these faults.
        let mut current = agents.filter(|agent| agent.sent.is_some() && agent.applied >= agent.sent);
        let is_over = now >= shaped.deadline || current.any(|agent| agent.shaped.lease_ended);
        if is_over && !shaped.request.faulted.is_empty() {
            shaped.ended = true;
            let places = std::mem::take(&mut shaped.places);
            shaped.place(places);
        }
    }

    /// Records an agent's report of its links.
    pub(super) fn record_links(&mut self, node: &str, report: ShapedReport) {
        let Some(agent) = self.nodes.get_mut(node).and_then(|node| node.agent.as_mut()) else { return };
        // Under an older table the links may have been different.
        if let Some(shaped) =
            self.shaped.as_mut().filter(|_| agent.sent.is_some() && agent.applied >= agent.sent)
        {
            shaped.record(node, &report, agent.reported_at);
            agent.shaped = report;
        }
    }

    /// Returns the measurements of all shaped links. Fails if an agent that shapes or probes one of them does
    /// not report.
    pub(in super::super) fn links(&mut self, now: Instant) -> Result<LinksEvidence, BackendError> {
        self.expire_links(now);
        self.publish(now, false);
        let Some(shaped) = &self.shaped else { return Ok(LinksEvidence::default()) };
        if let Some(silent) = self.silent(shaped, now) {
            return Err(BackendError::Failed(silent));
        }
        let has_agent = |name: &String| self.nodes.get(name).is_some_and(|node| node.agent.is_some());
        let measured = shaped.links().filter(|link| has_agent(&link.from) && has_agent(&link.to));
        let links = measured.map(|link| evidence(link, shaped.seen.get(&link.number))).collect();
        let restarts = self.agent_restarts.iter().map(|(node, times)| {
            format!("the link agent of {node} was restarted ({times}): until it had its table, packets passed unshaped")
        });
        let of_agents = self.nodes.values().flat_map(|node| {
            let faults = node.agent.iter().flat_map(|agent| &agent.shaped.faults);
            faults.map(|fault| format!("{fault} (in the pod of {})", node.member.node))
        });
        Ok(LinksEvidence {
            links,
            faults: restarts.chain(of_agents).collect(),
            lease_ended: shaped.ended && !shaped.request.faulted.is_empty(),
        })
    }

    /// Returns a message that names an agent which should shape or probe a link but does not report. A pod
    /// that is being replaced has no links, so it is ignored.
    fn silent(&self, shaped: &Shaped, now: Instant) -> Option<String> {
        let names: BTreeSet<&String> = shaped.links().flat_map(|link| [&link.from, &link.to]).collect();
        names.into_iter().find_map(|name| {
            let node = self.nodes.get(name)?;
            let Some(agent) = &node.agent else {
                return node.member.running.then(|| format!("the link agent of {name} is not connected"));
            };
            if let Some(why) = agent.cannot_shape.as_ref().filter(|_| shaped.is_shaped(name)) {
                return Some(format!("the link agent of {name} cannot shape links: {why}"));
            }
            let age = now.saturating_duration_since(agent.reported_at);
            let silent =
                || format!("the link agent of {name} has not answered for {:.1} s", age.as_secs_f64());
            (age > FRESH && node.member.running).then(silent)
        })
    }
}

fn evidence(link: &LinkRequest, seen: Option<&Seen>) -> LinkEvidence {
    let received = seen.map(|seen| seen.received);
    LinkEvidence {
        from: link.from.clone(),
        to: link.to.clone(),
        sent: seen.map_or(0, |seen| seen.sent),
        received: received.map_or(0, |received| received.received),
        duplicated: received.map_or(0, |received| received.duplicated),
        reordered: received.map_or(0, |received| received.reordered),
        latency_us: received.and_then(|received| received.latency_us),
        samples: received.map_or(0, |received| received.samples),
        spread_us: received.and_then(|received| received.spread_us),
        rate: received.and_then(|received| received.rate),
        late_us: received.map_or(0, |received| received.late_us),
        counters: received.map_or_default(|received| received.counters),
    }
}

#[cfg(test)]
mod tests;
