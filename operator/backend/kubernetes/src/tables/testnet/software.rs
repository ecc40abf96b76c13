//! Adds what concerns a node's launcher and listeners to the agents' tables: upgrades, joins, crash points, and the
//! suspensions of individual processes.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};

use netsplit_backend::{ProcessFault, ProcessSuspension, Upgrade, interposer::points::Orders};
use netsplit_proto::agent as wire;
use netsplit_shim_protocol::MAX_LEASE;

use super::{TestnetState, ends::lease_left};
use crate::tables::wire::node as convert;

/// The upgrade of one node, or of one of its processes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeUpgrade {
    pub to: Upgrade,
    /// Whether the container does not have the right image yet. The node or process is kept down until it does,
    /// since another version must not open its data.
    pub awaits_image: bool,
}

#[derive(Debug, Default)]
pub(super) struct Software {
    pub(super) upgrades: BTreeMap<String, NodeUpgrade>,
    /// The upgrades of single processes, by node and process.
    process_upgrades: BTreeMap<String, BTreeMap<String, NodeUpgrade>>,
    /// The newest additions for the `join` of each node.
    pub(super) joins: BTreeMap<String, bytes::Bytes>,
    /// The newest orders for the listeners of each node, and the end of their lease.
    pub(super) crash_points: BTreeMap<String, (String, Instant)>,
    suspensions: Vec<ProcessSuspension>,
    lease: Duration,
    renewed: Option<Instant>,
}

impl Software {
    pub(super) fn awaits_image(&self, node: &str) -> bool {
        self.upgrades.get(node).is_some_and(|upgrade| upgrade.awaits_image)
    }

    pub(super) fn upgrade_message(&self, node: &str) -> String {
        let mut whole = self.upgrades.get(node).map(|upgrade| upgrade.to.of_command());
        for (name, own) in self.process_upgrades.get(node).into_iter().flatten() {
            whole.get_or_insert_default().processes.push((name.clone(), own.to.of_command()));
        }
        whole.map_or_default(|upgrade| upgrade.encode())
    }

    fn sidecars_without_image(&self, node: &str) -> impl Iterator<Item = &String> {
        let upgrades = self.process_upgrades.get(node).into_iter().flatten();
        upgrades.filter(|(_, upgrade)| upgrade.awaits_image).map(|(name, _)| name)
    }

    pub(super) fn suspensions_of(&self, node: &str) -> BTreeMap<String, ProcessFault> {
        let waiting = self.sidecars_without_image(node).map(|name| (name.clone(), ProcessFault::Ended));
        ProcessFault::strongest(waiting.chain(ProcessSuspension::of_node(&self.suspensions, node)))
    }

    /// Returns the suspensions of a node's processes as messages. An expired suspension is sent too, so that
    /// the launcher reports that it has lapsed.
    pub(super) fn suspensions_message(
        &self,
        node: &str,
        end: Option<&Instant>,
        now: Instant,
    ) -> HashMap<String, wire::NodeHold> {
        let left = lease_left(self.renewed.unwrap_or(now) + self.lease, end, now);
        self.suspensions_of(node)
            .into_iter()
            .map(|(process, fault)| {
                let awaits_image = self.sidecars_without_image(node).any(|name| *name == process);
                (process, convert::suspension(fault, if awaits_image { MAX_LEASE } else { left }))
            })
            .collect()
    }

    pub(super) fn renew(&mut self, now: Instant) {
        self.renewed = Some(now);
    }
}

impl TestnetState {
    pub(in super::super) fn set_upgrades(&mut self, all: Vec<(String, NodeUpgrade)>, now: Instant) {
        let mut of_nodes = BTreeMap::new();
        let mut of_processes: BTreeMap<String, BTreeMap<String, NodeUpgrade>> = BTreeMap::new();
        for (node, upgrade) in all {
            match upgrade.to.process.clone() {
                Some(process) => of_processes.entry(node).or_default().insert(process, upgrade),
                None => of_nodes.insert(node, upgrade),
            };
        }
        if self.software.upgrades != of_nodes || self.software.process_upgrades != of_processes {
            self.software.upgrades = of_nodes;
            self.software.process_upgrades = of_processes;
            self.publish(now, false);
        }
    }

    /// Adds the additions to each later table of the node, and so to the one that releases it.
    pub(in super::super) fn offer_join(&mut self, node: &str, additions: bytes::Bytes, now: Instant) {
        self.software.joins.insert(node.to_owned(), additions);
        self.publish(now, false);
    }

    pub(in super::super) fn set_crash_points(
        &mut self,
        all: &BTreeMap<String, Orders>,
        lease: Duration,
        now: Instant,
    ) {
        let leased = |(node, orders): (&String, &Orders)| (node.clone(), (orders.encode(), now + lease));
        self.software.crash_points.extend(all.iter().map(leased));
        self.publish(now, false);
    }

    /// Replaces the set of suspended processes. No agent confirms the change, since the launchers'
    /// reports are the evidence.
    pub(in super::super) fn set_processes(
        &mut self,
        suspensions: Vec<ProcessSuspension>,
        lease: Duration,
        now: Instant,
    ) {
        if !(suspensions.is_empty() && self.software.suspensions.is_empty()) {
            self.software.suspensions = suspensions;
            self.software.lease = lease;
            self.software.renew(now);
            self.publish(now, true);
        }
    }
}
