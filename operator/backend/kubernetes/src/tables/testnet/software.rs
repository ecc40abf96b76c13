//! Adds the upgrades of nodes and the suspensions of their individual processes to the agents' tables.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};

use netsplit_backend::{ProcessFault, ProcessSuspension, Upgrade};
use netsplit_proto::agent as wire;

use super::{TestnetState, ends::lease_left};
use crate::tables::wire::node as convert;

/// The upgrade of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeUpgrade {
    pub to: Upgrade,
    /// Whether the node's container does not have the right image yet. The node is kept down until it does,
    /// since another version must not open its data.
    pub awaits_image: bool,
}

#[derive(Debug, Default)]
pub(super) struct Software {
    pub(super) upgrades: BTreeMap<String, NodeUpgrade>,
    suspensions: Vec<ProcessSuspension>,
    lease: Duration,
    renewed: Option<Instant>,
}

impl Software {
    pub(super) fn awaits_image(&self, node: &str) -> bool {
        self.upgrades.get(node).is_some_and(|upgrade| upgrade.awaits_image)
    }

    pub(super) fn upgrade_message(&self, node: &str) -> String {
        self.upgrades.get(node).map(|upgrade| upgrade.to.of_command().encode()).unwrap_or_default()
    }

    pub(super) fn suspensions_of(&self, node: &str) -> BTreeMap<String, ProcessFault> {
        ProcessSuspension::of_node(&self.suspensions, node)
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
            .map(|(process, fault)| (process, convert::suspension(fault, left)))
            .collect()
    }

    pub(super) fn renew(&mut self, now: Instant) {
        self.renewed = Some(now);
    }
}

impl TestnetState {
    pub(in super::super) fn set_upgrades(&mut self, upgrades: BTreeMap<String, NodeUpgrade>, now: Instant) {
        if self.software.upgrades != upgrades {
            self.software.upgrades = upgrades;
            self.publish(now, false);
        }
    }

    /// Replaces the set of killed and paused processes. No agent confirms the change, since the launchers'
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
