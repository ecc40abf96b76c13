//! The hub's state of one testnet: its pods and their agents, the desired faults, and their evidence.
//!
//! This code is synchronous and has no clock of its own. Everything that can change an agent's table ends by
//! calling [`TestnetState::publish`], which composes the tables again.

mod activation_time;
mod awaited;
mod compose;
mod cuts;
mod ends;
mod evidence;
mod scripts;
mod settings;
mod shaped;
mod software;
mod suspensions;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{Duration, Instant},
};

use netsplit_backend::{CutRequest, Ends, Evidence, SettingSeen, decode_exits};
use netsplit_links::{
    Cut,
    cuts::Changed,
    pod::{Report, ShapedReport, Version},
    tracker::Tracker,
};
use netsplit_proto::agent as wire;
use netsplit_shim_protocol::{cpu_wait::CpuWait, exits::Exit};
use tokio::sync::watch;

pub(super) use self::awaited::Awaited;
use self::{
    compose::SentTable,
    scripts::Scripts,
    settings::AppliedSettings,
    shaped::Shaped,
    software::Software,
    suspensions::{Restarts, ShimReport, Suspensions},
};
pub use self::{software::NodeUpgrade, suspensions::ObservedNode};
use super::{pairs::Pairs, wire as convert};

/// The maximum age of a report that still counts as evidence. Even an idle agent sends one per second.
const FRESH: Duration = Duration::from_secs(2);

/// While links are healing, the agents' reports are passed to the tracker at this interval, even if nobody
/// requests evidence.
const OBSERVE_EVERY: Duration = Duration::from_millis(250);

/// A node's pod, as the API server reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The node that runs in the pod.
    pub node: String,
    pub pod: String,
    /// The pod's UID, or `None` while the pod does not exist.
    pub uid: Option<String>,
    pub address: Option<IpAddr>,
    /// Whether the node was started, in which case its agent should be connected.
    pub running: bool,
}

/// The status of a node's agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentStatus {
    pub node: String,
    pub connected: bool,
    /// Whether the agent's newest table is in force.
    pub current: bool,
    /// Whether the agent has another version of the protocol than this operator.
    pub is_outdated: bool,
    /// The reason why the agent cannot cut links, if it cannot.
    pub unable: Option<String>,
    /// The reason why the agent cannot shape links, if it cannot.
    pub cannot_shape: Option<String>,
}

/// An authenticated agent that is connecting.
#[derive(Debug, Clone)]
pub(super) struct Newcomer {
    pub(super) pod: String,
    pub(super) uid: String,
    /// A random number that the agent chooses when it starts, so that a restart can be detected.
    pub(super) boot: u32,
    pub(super) is_outdated: bool,
    pub(super) address: IpAddr,
    /// The reason why the agent cannot cut links, if it cannot.
    pub(super) unable: Option<String>,
    pub(super) cannot_shape: Option<String>,
    /// The version of the table that is in force at the agent.
    pub(super) applied: Option<Version>,
}

/// The reason why an agent may not join yet. The agent retries.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub(super) enum JoinError {
    #[error("pod {0} now has another UID")]
    OtherPod(String),
    #[error("{address} is the address of {node}")]
    AddressTaken { address: IpAddr, node: String },
    #[error("table {0} of a later leader is in force")]
    LaterLeader(Version),
}

#[derive(Debug)]
struct Agent {
    uid: String,
    boot: u32,
    is_outdated: bool,
    address: IpAddr,
    unable: Option<String>,
    cannot_shape: Option<String>,
    /// The number of the agent's newest stream, which is the only one whose reports count. It is `None` while
    /// the agent is not connected.
    stream: Option<u64>,
    tables: watch::Sender<Option<wire::LinkTable>>,
    /// The contents of the table that was sent last, without its version and times. They are compared with
    /// the next table to find out whether it has changed.
    sent_table: Option<SentTable>,
    /// The version of the table that was sent last.
    sent: Option<Version>,
    applied: Option<Version>,
    refused: Option<String>,
    report: Report,
    /// The agent's last report of shaped links.
    shaped: ShapedReport,
    /// The last report of the pod's node shim.
    shim: Option<ShimReport>,
    /// The launcher's last report of the node's processes.
    processes: String,
    exits: String,
    decoded_exits: Vec<Exit>,
    /// The evidence of the pod's listeners, if it has any.
    interposed: Option<Evidence>,
    /// How long the node has waited for a processor in total, as the shim last reported it.
    cpu_wait: Option<CpuWait>,
    resident_bytes: Option<u64>,
    scripts: Scripts,
    /// The setting that the node reported last.
    setting: Option<SettingSeen>,
    /// The time of the agent's last report.
    reported_at: Instant,
    /// The expiry time of each cut's lease at this agent, by the cut's instance number.
    deadlines: BTreeMap<u64, Instant>,
}

#[derive(Debug)]
struct Node {
    member: Member,
    agent: Option<Agent>,
}

impl Node {
    /// Returns the source address of this node's packets.
    fn address(&self) -> Option<IpAddr> {
        self.agent.as_ref().map(|agent| agent.address).or(self.member.address)
    }
}

#[derive(Debug, Clone)]
struct Desired {
    request: CutRequest,
    /// The number that distinguishes this cut from earlier ones with the same id.
    instance: u64,
    deadline: Instant,
    /// The number of packets dropped by agents that have since been replaced.
    earlier_drops: u64,
}

#[derive(Debug)]
pub(super) struct TestnetState {
    nodes: BTreeMap<String, Node>,
    /// The number that every probe carries. Probes with another number are not counted.
    session: u32,
    term: u64,
    sequence: u64,
    /// Whether this leader knows which cuts are desired. No table is sent until it does, because a table
    /// without the cuts would heal faults that a new leader has not adopted yet.
    are_cuts_known: bool,
    desired: Vec<Desired>,
    /// The shaped links, or `None` while they are unknown.
    shaped: Option<Shaped>,
    /// The suspensions, or `None` while they are unknown.
    suspensions: Option<Suspensions>,
    /// The settings, or `None` while they are unknown.
    settings: Option<AppliedSettings>,
    software: Software,
    /// The times at which the faults are planned to end.
    ends: Ends,
    /// The number of times that faults have restarted each node.
    node_restarts: BTreeMap<String, Restarts>,
    /// The number of times that each node's agent was restarted while it was shaping links.
    agent_restarts: BTreeMap<String, u32>,
    next_instance: u64,
    tracker: Tracker,
    pairs: Pairs,
    /// The time at which the cuts were last observed.
    observed_at: Option<Instant>,
    /// The time at which the newest fault begins. A table that is sent before this time does not take effect
    /// until then.
    activation_time: Option<Instant>,
    next_stream: u64,
    /// A counter that increases with each report and each disconnection of an agent. Code that waits for the
    /// agents to confirm a change watches it.
    pub(super) report_count: watch::Sender<u64>,
}

impl TestnetState {
    pub(super) fn new(term: u64, session: u32) -> Self {
        Self {
            nodes: BTreeMap::new(),
            session,
            term,
            sequence: 0,
            are_cuts_known: false,
            desired: Vec::new(),
            shaped: None,
            suspensions: None,
            settings: None,
            software: Software::default(),
            ends: Ends::default(),
            node_restarts: BTreeMap::new(),
            agent_restarts: BTreeMap::new(),
            // Agents identify cuts by their instance number, so it must differ between leaders.
            next_instance: (term << 32) + 1,
            tracker: Tracker::default(),
            pairs: Pairs::default(),
            observed_at: None,
            activation_time: None,
            next_stream: 1,
            report_count: watch::Sender::new(0),
        }
    }

    /// Checks whether every part of a table is known.
    fn is_known(&self) -> bool {
        self.are_cuts_known && self.shaped.is_some() && self.suspensions.is_some() && self.settings.is_some()
    }

    pub(super) fn cpu_waits(&self) -> BTreeMap<String, CpuWait> {
        self.nodes
            .iter()
            .filter_map(|(name, node)| Some((name.clone(), node.agent.as_ref()?.cpu_wait?)))
            .collect()
    }

    /// Returns the node whose pod has this name.
    pub(super) fn node_of(&self, pod: &str) -> Option<String> {
        self.nodes.values().find(|node| node.member.pod == pod).map(|node| node.member.node.clone())
    }

    /// Updates the pods. If a pod was deleted or replaced, its agent and its address are forgotten.
    pub(super) fn set_members(&mut self, members: Vec<Member>, now: Instant) {
        let mut before = std::mem::take(&mut self.nodes);
        for member in members {
            let old = before.remove(&member.node);
            let unseen = old.as_ref().is_none_or(|node| node.member.uid.is_none());
            let agent = old.and_then(|node| node.agent);
            // An agent may connect before the API server reports its pod.
            let stays =
                |agent: &Agent| member.uid.as_ref() == Some(&agent.uid) || (unseen && member.uid.is_none());
            let (kept, gone): (Option<Agent>, Option<Agent>) = match agent {
                Some(agent) if stays(&agent) => (Some(agent), None),
                other => (None, other),
            };
            if let Some(agent) = gone {
                self.retire(&agent);
            }
            self.nodes.insert(member.node.clone(), Node { member, agent: kept });
        }
        for node in before.into_values() {
            if let Some(agent) = node.agent {
                self.retire(&agent);
            }
        }
        self.follow_addresses();
        self.publish(now, false);
    }

    /// Keeps the drop counters of an agent that is removed.
    fn retire(&mut self, agent: &Agent) {
        for desired in &mut self.desired {
            let counted = agent.report.cuts.iter().find(|cut| cut.id == desired.instance);
            desired.earlier_drops += counted.map_or(0, |cut| cut.drops);
        }
    }

    /// Registers an agent; returns the number of its stream and its tables.
    pub(super) fn join(
        &mut self,
        node: &str,
        newcomer: Newcomer,
        now: Instant,
    ) -> Result<(u64, watch::Receiver<Option<wire::LinkTable>>), JoinError> {
        let holder = |other: &&Node| other.member.node != node && other.address() == Some(newcomer.address);
        if let Some(holder) = self.nodes.values().find(holder) {
            let (address, node) = (newcomer.address, holder.member.node.clone());
            return Err(JoinError::AddressTaken { address, node });
        }
        let other_pod = || JoinError::OtherPod(newcomer.pod.clone());
        let known = self.nodes.get_mut(node).ok_or_else(other_pod)?;
        if known.member.uid.as_ref().is_some_and(|uid| *uid != newcomer.uid) {
            return Err(other_pod());
        }
        if let Some(applied) = newcomer.applied {
            if applied.term > self.term {
                return Err(JoinError::LaterLeader(applied));
            }
            // This leader sent the agent's table before the leader was restarted. New tables need higher
            // sequence numbers, or the agent would refuse them.
            if applied.term == self.term {
                self.sequence = self.sequence.max(applied.sequence);
            }
        }
        let stream = self.next_stream;
        self.next_stream += 1;
        let (tables, receiver) = watch::channel(None);
        let before = known.agent.take();
        let same = before.as_ref().is_some_and(|agent| {
            (&agent.uid, agent.boot, agent.address) == (&newcomer.uid, newcomer.boot, newcomer.address)
        });
        let known_report = before.as_ref().filter(|_| same);
        let of_pod = before.as_ref().filter(|before| before.uid == newcomer.uid);
        // The shim keeps running while its agent restarts.
        let shim = of_pod.and_then(|before| before.shim.clone());
        // Keep the known process exits. Otherwise, a run that starts before the next report would first see
        // them in that report, and conclude that they happened during the run.
        let exits = of_pod.map_or_default(|before| before.exits.clone());
        let restarted = of_pod.is_some() && !same;
        known.agent = Some(Agent {
            uid: newcomer.uid,
            boot: newcomer.boot,
            is_outdated: newcomer.is_outdated,
            address: newcomer.address,
            unable: newcomer.unable,
            cannot_shape: newcomer.cannot_shape,
            stream: Some(stream),
            tables,
            sent_table: None,
            sent: None,
            applied: newcomer.applied,
            refused: None,
            report: known_report.map_or_default(|agent| agent.report.clone()),
            shaped: known_report.map_or_default(|agent| agent.shaped.clone()),
            shim,
            processes: String::new(),
            decoded_exits: decode_exits(&exits),
            exits,
            interposed: of_pod.and_then(|before| before.interposed.clone()),
            cpu_wait: None,
            resident_bytes: None,
            scripts: Scripts::default(),
            setting: None,
            reported_at: now,
            deadlines: known_report.map_or_default(|agent| agent.deadlines.clone()),
        });
        if restarted && self.shaped.as_ref().is_some_and(|shaped| shaped.is_shaped(node)) {
            *self.agent_restarts.entry(node.to_owned()).or_default() += 1;
        }
        if let Some(before) = before.filter(|_| !same) {
            self.retire(&before);
            self.follow_addresses();
            self.pairs.renew(newcomer.address);
        } else {
            self.follow_addresses();
        }
        self.publish(now, false);
        Ok((stream, receiver))
    }

    /// Records that a stream has ended. The agent's cuts stay in force until their leases expire.
    pub(super) fn leave(&mut self, node: &str, stream: u64) {
        if let Some(agent) = self.agent_on(node, stream) {
            agent.stream = None;
            agent.scripts = Scripts::default();
            self.report_count.send_modify(|count| *count += 1);
        }
    }

    fn agent_on(&mut self, node: &str, stream: u64) -> Option<&mut Agent> {
        self.nodes.get_mut(node)?.agent.as_mut().filter(|agent| agent.stream == Some(stream))
    }

    /// Records an agent's report, if it came over its newest stream.
    pub(super) fn report(&mut self, node: &str, stream: u64, message: wire::AgentReport, now: Instant) {
        let agent = self.nodes.get_mut(node).and_then(|node| node.agent.as_mut());
        let Some(agent) = agent.filter(|agent| agent.stream == Some(stream)) else { return };
        agent.refused = message.refused.as_ref().map(|refusal| refusal.reason.clone());
        if let Some(scripts) = &message.scripts {
            agent.scripts.record(scripts);
        }
        let shim = message.node;
        agent.processes.clone_from(&message.processes);
        if agent.exits != message.exits {
            agent.exits.clone_from(&message.exits);
            agent.decoded_exits = decode_exits(&message.exits);
        }
        agent.interposed = Evidence::decode(&message.interposer);
        agent.cpu_wait = message.cpu_wait.map(convert::node::read_cpu_wait);
        agent.resident_bytes = Some(message.resident_bytes).filter(|bytes| *bytes > 0);
        agent.setting = message.setting.as_ref().map(convert::setting::read_seen);
        let mut report = convert::read_report(message);
        let shaped = report.shaped.take();
        let deadline =
            |cut: &netsplit_links::pod::CutReport| (cut.id, now + Duration::from_millis(cut.lease_left_ms));
        agent.deadlines = report.cuts.iter().map(deadline).collect();
        agent.applied = report.applied;
        let address = agent.address;
        let interrupted: Vec<(u64, String)> =
            report.cuts.iter().filter_map(|cut| Some((cut.id, cut.interrupted.clone()?))).collect();
        self.pairs.report(address, &report.sent, &report.received);
        agent.report = report;
        agent.reported_at = now;
        if let Some(shaped) = shaped {
            self.record_links(node, shaped);
        }
        self.record_shim(node, shim.as_ref(), now);
        for (instance, sentence) in interrupted {
            if let Some(desired) = self.desired.iter().find(|desired| desired.instance == instance) {
                self.tracker.interrupted(&desired.request.id, format!("{sentence} at {node}"));
            }
        }
        if self.tracker.is_healing()
            && self.observed_at.is_none_or(|at| now.saturating_duration_since(at) >= OBSERVE_EVERY)
        {
            self.observe(now);
            self.publish(now, false);
        }
        self.report_count.send_modify(|count| *count += 1);
    }

    pub(super) fn agents(&self) -> Vec<AgentStatus> {
        let status = |node: &Node| AgentStatus {
            node: node.member.node.clone(),
            connected: node.agent.as_ref().is_some_and(|agent| agent.stream.is_some()),
            current: node
                .agent
                .as_ref()
                .is_some_and(|agent| agent.sent.is_some() && agent.applied >= agent.sent),
            is_outdated: node.agent.as_ref().is_some_and(|agent| agent.is_outdated),
            unable: node.agent.as_ref().and_then(|agent| agent.unable.clone()),
            cannot_shape: node.agent.as_ref().and_then(|agent| agent.cannot_shape.clone()),
        };
        self.nodes.values().map(status).collect()
    }

    /// Renews all leases that have not expired; returns the names of those that have.
    pub(super) fn renew(&mut self, now: Instant) -> Vec<String> {
        self.observe(now);
        let (live, ended): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.desired).into_iter().partition(|desired| desired.deadline > now);
        self.desired = live;
        for desired in &mut self.desired {
            desired.deadline = now + desired.request.lease;
        }
        let cuts: Vec<Cut> = self.desired.iter().map(|desired| self.links_cut(&desired.request)).collect();
        let ended: Vec<String> = ended.into_iter().map(|desired| desired.request.id).collect();
        let changed = Changed { ended: ended.clone(), ..Changed::default() };
        self.tracker.changed(&mut self.pairs, &cuts, &changed, now);
        let links = self.renew_links(now);
        let nodes = self.renew_nodes(now);
        let settings = self.renew_settings(now);
        self.software.renew(now);
        self.publish(now, true);
        ended.into_iter().chain(links).chain(nodes).chain(settings).collect()
    }
}

/// Returns an error message if a lease is too short or too long.
fn bad_lease(lease: Duration) -> Option<String> {
    let (least, most) = (Cut::MIN_LEASE, Cut::MAX_LEASE);
    (!(least..=most).contains(&lease))
        .then(|| format!("a lease of {lease:?} is not between {least:?} and {most:?}"))
}

#[cfg(test)]
mod tests;
