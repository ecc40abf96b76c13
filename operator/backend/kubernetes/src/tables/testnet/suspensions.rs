//! Tracks suspended nodes: the desired suspension of each, and what its shim reports through the agent.
//!
//! The shim itself releases a node when the lease expires. A suspension is therefore in force until the end
//! of the lease that the shim last reported, even if the agent sends no report in the meantime.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use netsplit_backend::{
    BackendError, Evidence, NodeState, NodeStatus, NodeSuspension, ProcessFault, ProcessStatus, Runs,
};
use netsplit_proto::agent as wire;
use netsplit_shim_protocol::{Lease, State, Status, exits::Exit};

use super::{Awaited, TestnetState, bad_lease, ends::lease_left};
use crate::tables::wire::node as convert;

/// All desired suspensions, and their lease.
pub(in super::super) type Wanted = (Vec<NodeSuspension>, Duration);

#[derive(Debug)]
pub(super) struct Suspensions {
    wanted: BTreeMap<String, ProcessFault>,
    lease: Lease,
}

impl Suspensions {
    fn new((suspensions, lasts): Wanted, now: Instant) -> Self {
        Self { wanted: NodeSuspension::strongest(suspensions), lease: Lease::new(lasts, now) }
    }

    /// Returns the desired suspension of a node.
    pub(super) fn of(&self, node: &str) -> Option<ProcessFault> {
        self.wanted.get(node).copied()
    }

    /// Returns the desired suspension of a node as a message, or `None` if its lease has expired.
    pub(super) fn message(&self, node: &str, end: Option<&Instant>, now: Instant) -> Option<wire::NodeHold> {
        let left = lease_left(self.lease.expires_at(), end, now);
        Some(convert::suspension(self.of(node).filter(|_| !left.is_zero())?, left))
    }
}

/// The last status of a shim, as its agent reported it.
#[derive(Debug, Clone)]
pub(super) struct ShimReport {
    status: Status,
    /// The remainder of the lease, counted from the arrival of the report.
    lease: Lease,
}

impl ShimReport {
    /// Parses a shim's status. Returns `None` if there is none, or if it is from a later version and is not
    /// understood.
    pub(super) fn read(message: Option<&wire::NodeReport>, now: Instant) -> Option<Self> {
        let status = convert::read_status(message?)
            .inspect_err(|error| tracing::warn!(%error, "cannot read a shim's status"));
        status.ok().map(|status| Self { lease: Lease::new(status.left, now), status })
    }

    fn suspension(&self, now: Instant) -> Option<ProcessFault> {
        self.status.suspension.filter(|_| !self.lease.is_expired(now))
    }

    /// Checks whether the node is in the desired state. A graceful shutdown may take longer, so it is enough
    /// that the shim has accepted that suspension.
    fn has_state(&self, fault: ProcessFault, now: Instant) -> bool {
        self.suspension(now) == Some(fault)
            && match fault {
                ProcessFault::MayExit
                | ProcessFault::Failed
                | ProcessFault::Ended
                | ProcessFault::Interrupted { .. } => true,
                ProcessFault::Killed | ProcessFault::PoweredOff { .. } => self.status.state != State::Running,
                ProcessFault::Paused => self.status.paused,
            }
    }
}

/// The number of times that faults have restarted a node. Each container has a new shim, which counts from
/// zero, so `before` keeps the total of the earlier shims.
#[derive(Debug, Default)]
pub(super) struct Restarts {
    before: u32,
    last: u32,
}

impl Restarts {
    fn record(&mut self, restarts: u32) {
        if restarts < self.last {
            self.before += self.last;
        }
        self.last = restarts;
    }
}

/// The state that a node's shim reports, and the desired suspension while it is in force.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedNode {
    /// The shim's status, or `None` if no shim has reported.
    status: Option<Status>,
    suspension: Option<ProcessFault>,
    restarts: u32,
    processes: Vec<ProcessStatus>,
    exits: Vec<Exit>,
    interposed: Option<Evidence>,
    resident_bytes: Option<u64>,
}

impl ObservedNode {
    /// See [`Runs::upgrade`].
    pub fn upgrade(&self) -> u64 {
        self.status.map_or(0, |status| status.upgrade)
    }

    /// Returns the id of the upgrade with which a single process was started, if the launcher reports it.
    pub fn upgrade_of(&self, process: &str) -> Option<u64> {
        Some(self.processes.iter().find(|known| known.name == process)?.software.upgrade)
    }

    /// Merges this into the status of the node's pod.
    pub fn merge(&self, pod: NodeStatus) -> NodeStatus {
        let status = self.status.filter(|_| pod.state == NodeState::Running);
        let state = match status.map(|status| status.state) {
            // The shim's report is used, since the kubelet knows only the state of the shim's own process.
            Some(State::Running) => NodeState::Running,
            Some(State::Exited(code)) => NodeState::Exited { code: Some(code), signal: None },
            Some(State::Killed(signal)) => NodeState::Exited { code: None, signal: Some(signal) },
            Some(State::Starting) => NodeState::Starting,
            // A shim starts the node only after its first command.
            None if self.suspension.is_some() && pod.state == NodeState::Running => NodeState::Starting,
            None => pod.state.clone(),
        };
        let runs = Runs {
            upgrade: self.upgrade(),
            processes: if state == NodeState::Running { self.processes.clone() } else { Vec::new() },
            exits: self.exits.clone(),
            interposed: self.interposed.clone(),
            are_exits_unknown: self.status.is_none(),
            resident_bytes: self.resident_bytes.filter(|_| state == NodeState::Running),
            ..pod.runs
        };
        NodeStatus {
            runs,
            state,
            pid: status.and_then(|status| status.pid),
            paused: status.is_some_and(|status| status.paused),
            suspension: self.suspension,
            restarts: pod.restarts + self.restarts,
            ..pod
        }
    }
}

impl TestnetState {
    /// Replaces the set of suspended nodes, with a lease that starts now. Returns the previous suspensions
    /// (`None` on the first call), and the nodes that must confirm. Released nodes are not waited for.
    pub(in super::super) fn set_nodes(
        &mut self,
        wanted: Wanted,
        now: Instant,
    ) -> Result<(Option<Wanted>, Awaited), BackendError> {
        self.check_nodes(&wanted, now)?;
        let was_known = self.is_known();
        let before = self.suspensions.replace(Suspensions::new(wanted, now));
        let desired = self.suspensions.iter().flat_map(|suspensions| &suspensions.wanted);
        let is_changed = |(node, fault): &(&String, &ProcessFault)| {
            before.as_ref().is_none_or(|before| before.of(node) != Some(**fault))
        };
        let suspensions = desired.filter(is_changed).map(|(node, fault)| (node.clone(), *fault)).collect();
        self.publish(now, true);
        // If this call completes the known parts, all agents get their first table and must confirm it.
        let tables = if !was_known && self.is_known() { self.newest(|_| true) } else { BTreeMap::new() };
        let before = before.map(|before| {
            let suspension = |(node, fault)| NodeSuspension { node, fault };
            (before.wanted.into_iter().map(suspension).collect(), before.lease.duration())
        });
        Ok((before, Awaited { tables, suspensions, ..Awaited::default() }))
    }

    /// Returns the desired suspensions, or `None` while they are unknown.
    pub(in super::super) fn desired_nodes(&self) -> Option<Wanted> {
        let suspensions = self.suspensions.as_ref()?;
        let suspension =
            |(node, fault): (&String, &ProcessFault)| NodeSuspension { node: node.clone(), fault: *fault };
        Some((suspensions.wanted.iter().map(suspension).collect(), suspensions.lease.duration()))
    }

    fn check_nodes(&self, (suspensions, lease): &Wanted, now: Instant) -> Result<(), BackendError> {
        if let Some(problem) = bad_lease(*lease).filter(|_| !suspensions.is_empty()) {
            return Err(BackendError::Invalid(problem));
        }
        for NodeSuspension { node, fault } in suspensions {
            let known = self.nodes.get(node).ok_or_else(|| BackendError::UnknownNode(node.clone()))?;
            // The first call adopts the suspensions of the previous leader, whose agents may not be connected
            // yet.
            let Some(before) = &self.suspensions else { continue };
            if before.of(node).is_some() {
                continue;
            }
            let cannot = |why: &str| Err(BackendError::Failed(format!("{node} cannot be suspended: {why}")));
            let Some(agent) = known.agent.as_ref().filter(|agent| agent.stream.is_some()) else {
                return cannot("its link agent is not connected");
            };
            if matches!(fault, ProcessFault::MayExit | ProcessFault::PoweredOff { .. })
                && agent.interposed.is_none()
            {
                return cannot(
                    "its pod has no listener: set `spec.interpose.disk` in the Testnet, and wait until its pods have been replaced",
                );
            }
            // An upgrade keeps a node down that may already have exited at its halt.
            match &agent.shim {
                None => return cannot("it has no shim yet, since its container has not started"),
                Some(report)
                    if *fault != ProcessFault::Ended
                        && report.suspension(now).is_none()
                        && report.status.state != State::Running =>
                {
                    return Err(BackendError::Invalid(format!("{node} has no running process")));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Records the shim's status from an agent's report. A report without one changes nothing, since a
    /// restarted agent may not have connected to the shim yet.
    pub(super) fn record_shim(&mut self, node: &str, message: Option<&wire::NodeReport>, now: Instant) {
        let Some(report) = ShimReport::read(message, now) else { return };
        self.node_restarts.entry(node.to_owned()).or_default().record(report.status.restarts);
        if let Some(agent) = self.nodes.get_mut(node).and_then(|node| node.agent.as_mut()) {
            agent.shim = Some(report);
        }
    }

    /// Renews the suspensions. If their lease has expired, this returns their description for the error
    /// instead.
    pub(super) fn renew_nodes(&mut self, now: Instant) -> Option<String> {
        if let Some(ended) = self.expire_suspensions(now) {
            return Some(ended);
        }
        if let Some(suspensions) = &mut self.suspensions {
            suspensions.lease.renew(now);
        }
        None
    }

    /// Removes the desired suspensions if their lease has expired, and returns their description in that
    /// case.
    fn expire_suspensions(&mut self, now: Instant) -> Option<String> {
        let suspensions = self
            .suspensions
            .as_mut()
            .filter(|suspensions| suspensions.lease.is_expired(now) && !suspensions.wanted.is_empty())?;
        let names: Vec<String> = std::mem::take(&mut suspensions.wanted).into_keys().collect();
        Some(format!("the suspension of {}", names.join(", ")))
    }

    /// Returns what the shim of each node reports.
    pub(in super::super) fn observed_nodes(&mut self, now: Instant) -> BTreeMap<String, ObservedNode> {
        if self.expire_suspensions(now).is_some() {
            self.publish(now, false);
        }
        let observed = |(name, node): (&String, &super::Node)| {
            let report = node.agent.as_ref().and_then(|agent| agent.shim.as_ref());
            let wanted = self.suspensions.as_ref().and_then(|suspensions| suspensions.of(name));
            // A shim that has not received a command yet has not released anything.
            let has_released = |report: &ShimReport| {
                report.status.state != State::Starting && report.suspension(now).is_none()
            };
            let suspension = wanted.filter(|_| !report.is_some_and(has_released));
            let status = report.map(|report| report.status);
            // During an upgrade, the container may stop and start, which must not count as an exit of the
            // node.
            let is_upgrading = self.software.upgrades.get(name).is_some_and(|upgrade| {
                upgrade.awaits_image || status.is_none_or(|status| status.upgrade != upgrade.to.id)
            });
            let suspension = suspension.or(is_upgrading.then_some(ProcessFault::Ended));
            let restarts = self.node_restarts.get(name).map_or(0, |seen| seen.before + seen.last);
            let reported = node.agent.as_ref().map_or("", |agent| &agent.processes);
            let processes = ProcessStatus::all(reported, status.and_then(|status| status.pid));
            let exits = node.agent.as_ref().map_or_default(|agent| agent.decoded_exits.clone());
            let resident_bytes = node.agent.as_ref().and_then(|agent| agent.resident_bytes);
            let interposed = node.agent.as_ref().and_then(|agent| agent.interposed.clone());
            (
                name.clone(),
                ObservedNode { status, suspension, restarts, processes, exits, interposed, resident_bytes },
            )
        };
        self.nodes.iter().map(observed).collect()
    }

    /// Returns the nodes whose shims do not report the awaited suspension, each with the reason if it is
    /// known.
    pub(super) fn unconfirmed_suspensions(
        &self,
        awaited: &Awaited,
        now: Instant,
    ) -> Vec<(String, Option<String>)> {
        let missing = |(name, fault): (&String, &ProcessFault)| {
            // A container that has exited has no shim. The agent passes the suspension on to the next one.
            let node =
                self.nodes.get(name).filter(|node| node.member.running || *fault != ProcessFault::Ended)?;
            let agent = node.agent.as_ref();
            let report = agent.and_then(|agent| agent.shim.as_ref());
            let is_suspended = report.is_some_and(|report| report.has_state(*fault, now));
            let disconnected = agent.is_none_or(|agent| agent.stream.is_none());
            (!is_suspended).then(|| (name.clone(), disconnected.then(|| "it is not connected".to_owned())))
        };
        awaited.suspensions.iter().filter_map(missing).collect()
    }
}

#[cfg(test)]
mod tests;
