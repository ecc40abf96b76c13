//! Composes each agent's table from the desired state and the current addresses of the nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Instant,
};

use netsplit_backend::{CutRequest, ProcessFault, Setting};
use netsplit_links::{
    Cut, LinkSet,
    pod::{Inbound, Table, Version},
    probe::{PAIRS, sample},
};
use netsplit_proto::agent as wire;
use netsplit_shim_protocol::MAX_LEASE;

use super::{
    super::{pairs::Ends, wire as convert},
    Desired, TestnetState,
    ends::lease_left,
    shaped::Part,
};

/// A table without versions and times: if these parts are unchanged, no new table is sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SentTable {
    peers: Arc<[(String, IpAddr)]>,
    cuts: Vec<(u64, Vec<IpAddr>)>,
    probes: Vec<(u64, bool)>,
    expected: Vec<(u64, bool)>,
    /// The epoch of the faulted links, if there are any, and all links.
    shaping: (Option<u64>, Arc<Part>),
    suspension: Option<ProcessFault>,
    setting: Option<Setting>,
    upgrade: String,
    join: bytes::Bytes,
    /// The orders with the end of their lease, so that each renewal is sent.
    crash_points: Option<(String, Instant)>,
    processes: BTreeMap<String, ProcessFault>,
    awaits_image: bool,
    scripts: Vec<u64>,
}

impl TestnetState {
    /// Translates a cut to the current addresses of its nodes.
    pub(super) fn links_cut(&self, request: &CutRequest) -> Cut {
        let addresses = |names: &[String]| -> Vec<IpAddr> {
            names.iter().filter_map(|name| self.nodes.get(name)?.address()).collect()
        };
        let link_sets = request
            .link_sets
            .iter()
            .map(|link_set| LinkSet { from: addresses(&link_set.from), to: addresses(&link_set.to) })
            .filter(|link_set| !link_set.from.is_empty() && !link_set.to.is_empty())
            .collect();
        Cut { id: request.id.clone(), link_sets, lease: request.lease }
    }

    /// Updates probes and shaped links after nodes were added, removed or moved.
    pub(super) fn follow_addresses(&mut self) {
        let agents = self.nodes.values().filter_map(|node| node.agent.as_ref());
        self.pairs.set_agents(agents.map(|agent| agent.address).collect());
        for desired in &self.desired {
            let cut = self.links_cut(&desired.request);
            if let Some(watch) = self.tracker.moved(&cut) {
                self.pairs.retarget(watch, sample(&cut, PAIRS));
            }
        }
        self.place_links();
    }

    /// Sends every agent its table if it has changed. With `renew`, an unchanged table is also sent if it has
    /// leases to renew.
    pub(super) fn publish(&mut self, now: Instant, renew: bool) {
        let (Some(shaped), Some(suspensions), Some(settings), true) =
            (&self.shaped, &self.suspensions, &self.settings, self.are_cuts_known)
        else {
            return;
        };
        let peers: Arc<[(String, IpAddr)]> =
            self.nodes.iter().filter_map(|(name, node)| Some((name.clone(), node.address()?))).collect();
        let names: Vec<String> = self.nodes.keys().cloned().collect();
        let activation_time = self.activation_time(now);
        let mut ends = self.pairs.ends(now);
        for name in names {
            let Some(agent) = self.nodes[&name].agent.as_ref() else { continue };
            let Ends { outgoing: probes, incoming: expected } =
                ends.remove(&agent.address).unwrap_or_default();
            let cuts = self.inbound(&name, now);
            let part = shaped.part(&name);
            let sent_table = SentTable {
                peers: Arc::clone(&peers),
                cuts: cuts.iter().map(|cut| (cut.id, cut.from.clone())).collect(),
                probes: probes.iter().map(|end| (end.pair, end.lasts.is_some())).collect(),
                expected: expected.iter().map(|end| (end.pair, end.lasts.is_some())).collect(),
                shaping: (part.is_leased().then(|| shaped.epoch()), Arc::clone(&part)),
                suspension: suspensions.of(&name),
                setting: settings.of(&name),
                upgrade: self.software.upgrade_message(&name),
                join: self.software.joins.get(&name).cloned().unwrap_or_default(),
                crash_points: self.software.crash_points.get(&name).cloned(),
                processes: self.software.suspensions_of(&name),
                awaits_image: self.software.awaits_image(&name),
                scripts: agent.scripts.ids(),
            };
            let has_node_fault = sent_table.suspension.is_some()
                || sent_table.setting.is_some()
                || !sent_table.processes.is_empty();
            let is_leased = !cuts.is_empty() || !probes.is_empty() || part.is_leased() || has_node_fault;
            if agent.sent_table.as_ref() == Some(&sent_table) && !(renew && is_leased) {
                continue;
            }
            self.sequence += 1;
            let version = Version { term: self.term, sequence: self.sequence };
            let known = peers.iter().map(|(_, address)| *address).collect();
            let shaping = shaped.shaping(&part, self.ends.links.as_ref(), now);
            let session = self.session;
            let table =
                Table { version, session, known, cuts, probes, expected, shaping, moment: activation_time };
            let peers = peers.iter().map(|(node, address)| wire::Peer {
                node: node.clone(),
                addresses: vec![address.to_string()],
            });
            let end = self.ends.nodes.get(&name);
            let until_image = || {
                let fault = sent_table.suspension.unwrap_or(ProcessFault::Ended).max(ProcessFault::Ended);
                convert::node::suspension(fault, MAX_LEASE)
            };
            let message = wire::LinkTable {
                hold: sent_table
                    .awaits_image
                    .then(until_image)
                    .or_else(|| suspensions.message(&name, end, now)),
                upgrade: sent_table.upgrade.clone(),
                join: sent_table.join.clone(),
                crash_points: sent_table.crash_points.clone().map(|(orders, until)| wire::CrashPoints {
                    orders,
                    lease_ms: until.saturating_duration_since(now).as_millis() as u64,
                }),
                process_holds: self.software.suspensions_message(&name, end, now),
                setting: settings.message(&name, end, now),
                scripts: agent.scripts.message(),
                ..convert::table(&table, &name, peers.collect())
            };
            if let Some(agent) = self.nodes.get_mut(&name).and_then(|node| node.agent.as_mut()) {
                agent.sent_table = Some(sent_table);
                agent.sent = Some(version);
                // Also set while the agent is not connected: its next stream starts with this table.
                agent.tables.send_replace(Some(message));
            }
        }
    }

    /// Returns the cuts of the links that lead to a node.
    fn inbound(&self, node: &str, now: Instant) -> Vec<Inbound> {
        let cut = |desired: &Desired| {
            let left = lease_left(desired.deadline, self.ends.cuts.get(&desired.request.id), now);
            if left.is_zero() {
                return None;
            }
            let into =
                desired.request.link_sets.iter().filter(|link_set| link_set.to.iter().any(|to| to == node));
            let others: BTreeSet<&String> =
                into.flat_map(|link_set| &link_set.from).filter(|from| *from != node).collect();
            // The cut is sent even if it has no addresses because all these pods are being replaced, since a
            // cut also drops packets from unknown addresses.
            (!others.is_empty()).then(|| Inbound {
                id: desired.instance,
                from: others
                    .into_iter()
                    .filter_map(|from| self.nodes.get(from)?.address())
                    .collect::<BTreeSet<_>>()
                    .into_iter()
                    .collect(),
                // The kernel allows no shorter lease; it is harmless if a fault lasts half a second too long.
                lease: left.max(Cut::MIN_LEASE),
            })
        };
        self.desired.iter().filter_map(cut).collect()
    }
}
