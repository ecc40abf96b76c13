//! Tracks which agents have to confirm a change, and which have not done so yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use netsplit_backend::{LinkSet, ProcessFault, Settings};
use netsplit_links::pod::Version;

use super::{Agent, Node, TestnetState};

/// The confirmations that a change waits for.
#[derive(Debug, Default)]
pub(in super::super) struct Awaited {
    /// The version of the table that each node's agent must have in force.
    pub(super) tables: BTreeMap<String, Option<Version>>,
    /// The nodes whose agents must be able to shape links.
    pub(super) shape: BTreeSet<String>,
    /// The suspension that each node's shim must report.
    pub(super) suspensions: BTreeMap<String, ProcessFault>,
    /// The setting that each node must report.
    pub(super) settings: Settings,
}

impl Awaited {
    /// Returns the reason why an agent can never confirm the change, if there is one.
    fn unable<'a>(&self, node: &str, agent: &'a Agent) -> Option<&'a String> {
        let cannot_shape = agent.cannot_shape.as_ref().filter(|_| self.shape.contains(node));
        agent.unable.as_ref().or(cannot_shape)
    }
}

impl TestnetState {
    /// Returns the confirmations that new cuts need: the newest tables of the running nodes at the receiving
    /// ends of these links.
    pub(super) fn awaited(&self, started: &[Vec<LinkSet>]) -> Awaited {
        let ends = |node: &Node| {
            let name = &node.member.node;
            started
                .iter()
                .flatten()
                .any(|link_set| link_set.to.contains(name) && link_set.from.iter().any(|from| from != name))
        };
        Awaited { tables: self.newest(ends), ..Awaited::default() }
    }

    /// Returns the version of the newest table of each running node that `which` selects.
    pub(super) fn newest(&self, which: impl Fn(&Node) -> bool) -> BTreeMap<String, Option<Version>> {
        let waits = |node: &&Node| (node.member.running || node.agent.is_some()) && which(node);
        let version = |node: &Node| node.agent.as_ref().and_then(|agent| agent.sent);
        self.nodes.values().filter(waits).map(|node| (node.member.node.clone(), version(node))).collect()
    }

    /// Returns the nodes whose agents have not confirmed yet, each with the reason if it is known.
    pub(in super::super) fn unconfirmed(
        &self,
        awaited: &Awaited,
        now: Instant,
    ) -> Vec<(String, Option<String>)> {
        let missing = |(name, version): (&String, &Option<Version>)| {
            let node = self.nodes.get(name)?;
            let Some(agent) = &node.agent else {
                return node.member.running.then(|| (name.clone(), Some("it is not connected".to_owned())));
            };
            if let Some(unable) = awaited.unable(name, agent) {
                return Some((name.clone(), Some(unable.clone())));
            }
            if agent.applied.is_some() && agent.applied >= *version && version.is_some() {
                return None;
            }
            // The agent connected after the change, so its first table contains the cut.
            if version.is_none() && agent.sent.is_some() && agent.applied >= agent.sent {
                return None;
            }
            let disconnected = agent.stream.is_none().then(|| "it is not connected".to_owned());
            Some((name.clone(), agent.refused.clone().or(disconnected)))
        };
        let tables = awaited.tables.iter().filter_map(missing);
        tables
            .chain(self.unconfirmed_suspensions(awaited, now))
            .chain(self.unconfirmed_settings(awaited))
            .collect()
    }

    /// Checks whether an awaited agent cannot cut or shape links, which makes waiting pointless.
    pub(in super::super) fn is_unconfirmable(&self, awaited: &Awaited) -> bool {
        awaited.tables.keys().any(|name| {
            let agent = self.nodes.get(name).and_then(|node| node.agent.as_ref());
            agent.is_some_and(|agent| awaited.unable(name, agent).is_some())
        })
    }
}
