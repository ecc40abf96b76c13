//! Runs `connect` for each pair of neighbours. Only one of the two nodes dials, because nodes that dial each
//! other at the same time may drop both connections as duplicates.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, stream};
use minijinja::Value;
use netsplit_chain_api::{ArtifactsError, Process};
use netsplit_spec::lifecycle::Reconnect;
use tokio::time::Instant;

use super::{CALL_LIMIT, Hooks, Processes, RETRY_INTERVAL, RetriedCall};
use crate::{
    Declared, Shared,
    language::Expression,
    node::{With, values},
    variables::Variables,
};

/// The number of one node's connections that are made at the same time.
const AT_ONCE: usize = 4;
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The field of `peer` that is read from the running peer.
const IDENTITY: &str = "identity";

/// The positions in the arrays of a [`Connection`], by the index of the node.
const LOWER: usize = 0;
const HIGHER: usize = 1;

/// A pair of neighbours.
pub(super) struct Connection {
    nodes: [usize; 2],
    options: [Reconnect; 2],
    /// The processes that were seen last.
    processes: Option<[Process; 2]>,
    /// The call that has not succeeded yet.
    dial: Option<Dial>,
}

#[derive(Clone, Copy)]
struct Dial {
    side: usize,
    at: Instant,
    backoff: Duration,
}

impl Connection {
    /// Schedules a call if one of the processes is new, or if a fault between them was healed.
    fn see(&mut self, now: [Process; 2], is_healed: bool) {
        let before = self.processes.replace(now);
        let is_new = |side: usize| before.is_none_or(|before| before[side] != now[side]);
        let lower_dials = if is_new(HIGHER) {
            false
        } else if is_new(LOWER) {
            self.options[LOWER].from_restarted
        } else if is_healed {
            self.dial.map_or(!self.options[HIGHER].after_heal, |pending| pending.side == LOWER)
        } else {
            return;
        };
        let side = if lower_dials { LOWER } else { HIGHER };
        self.dial = Some(Dial { side, at: Instant::now(), backoff: RETRY_INTERVAL });
    }
}

impl Shared {
    pub(super) fn reconnect(&self) -> Reconnect {
        self.declaration.reconnect.unwrap_or_default()
    }

    /// Returns this Chain's `identity` if a `connect` may read it. A key with that name takes precedence,
    /// because stored Chains may read it as `peer.identity`.
    fn identity_for(&self, connect: &Expression) -> Option<&Expression> {
        let is_wanted = connect.text.contains(IDENTITY) && !self.declaration.keys.contains_key(IDENTITY);
        self.expressions.identity.as_ref().filter(|_| is_wanted)
    }
}

impl Hooks {
    /// Returns `None` if neither node has a `connect`.
    pub(super) fn connection(&self, lower: usize, higher: usize) -> Option<Connection> {
        let nodes = [lower, higher];
        let chains = nodes.map(|node| &self.nodes[node].chain);
        let options = chains.map(|chain| chain.reconnect());
        let has_hook = chains.iter().any(|chain| chain.expressions.connect.is_some());
        has_hook.then_some(Connection { nodes, options, processes: None, dial: None })
    }

    /// Makes the calls that are due.
    pub(super) async fn connect_all(&self, processes: &Processes, connections: &mut [Connection]) {
        let mut calls = Vec::new();
        for connection in connections {
            let [Some(lower), Some(higher)] = connection.nodes.map(|node| self.started(processes, node))
            else {
                continue;
            };
            let is_healed = self.state.lock().healed.remove(&connection.nodes.into());
            connection.see([lower, higher], is_healed);
            if let Some(dial) = connection.dial.filter(|dial| dial.at <= Instant::now()) {
                calls.push(self.dial(processes, connection, dial));
            }
        }
        stream::iter(calls).buffer_unordered(AT_ONCE).collect::<()>().await;
    }

    async fn dial(&self, processes: &Processes, connection: &mut Connection, dial: Dial) {
        let Dial { side, backoff, .. } = dial;
        let is_connected = self.connect(processes, connection.nodes[side], connection.nodes[1 - side]).await;
        let retry = Dial { side, at: Instant::now() + backoff, backoff: (2 * backoff).min(MAX_BACKOFF) };
        connection.dial = (!is_connected).then_some(retry);
    }

    async fn connect(&self, processes: &Processes, node: usize, peer: usize) -> bool {
        let Some(connect) = &self.nodes[node].chain.expressions.connect else { return true };
        let variables = self.variables(processes, node);
        let call = RetriedCall { hook: connect.field, node, peer: Some(peer) };
        let mut fields = variables.node(peer);
        if let Some(identity) = self.nodes[peer].chain.identity_for(connect) {
            let read = self.nodes[peer].read(identity, With::default(), values::text).await;
            let read = read.inspect_err(|error| self.record_attempt(call, Some(error)));
            let Some((identity, _)) = self.record(identity, read) else { return false };
            fields = with_identity(&fields, identity);
        }
        let own = [("peer", fields)];
        let with = With { own: &own, variables: Some(&variables), limit: CALL_LIMIT, ..With::default() };
        self.call(call, connect, with).await
    }
}

fn with_identity(peer: &Value, identity: String) -> Value {
    let fields = peer.as_object().and_then(minijinja::value::DynObject::try_iter_pairs).into_iter().flatten();
    Value::from_pairs(fields.chain([(IDENTITY.into(), identity.into())]))
}

impl Declared {
    /// Evaluates a `connect` up to its first call, once for each Chain that it may dial.
    pub(super) fn validate_connect(
        &self,
        chain: &Shared,
        connect: &Expression,
        variables: &Variables,
    ) -> Result<(), ArtifactsError> {
        let mut checked = BTreeSet::new();
        for &node in &chain.members {
            for &peer in &chain.plan.nodes[node].peers {
                let other = self.chain_of(peer);
                let name = &other.declaration.name;
                let may_dial = peer < node || chain.reconnect() != Reconnect::default();
                // Reading the peer's identity is already the first call.
                if !may_dial || !checked.insert(name) || other.identity_for(connect).is_some() {
                    continue;
                }
                // With several Chains, the expression may read the identity of only some peers.
                if connect.text.contains("peer.identity")
                    && !chain.plan.is_mixed()
                    && !other.declaration.keys.keys().any(|key| key.starts_with(IDENTITY))
                {
                    return Err(
                        connect.error("`peer.identity` needs `identity` in the Chain: add it".to_owned())
                    );
                }
                connect.validate_start(&variables.scope(Some(node), &[("peer", variables.node(peer))]))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the side that dials after a first, successful connection.
    fn side(options: [Reconnect; 2], restarts: [u32; 2], is_healed: bool) -> Option<usize> {
        let process = |restarts| Process { address: [10, 0, 0, 1].into(), restarts };
        let mut connection = Connection { nodes: [0, 1], options, processes: None, dial: None };
        connection.see([0, 0].map(process), false);
        assert_eq!(connection.dial.take().map(|dial| dial.side), Some(HIGHER));
        connection.see(restarts.map(process), is_healed);
        connection.dial.map(|dial| dial.side)
    }

    #[test]
    fn the_node_with_the_higher_index_dials_unless_the_other_has_a_reason() {
        let off = Reconnect::default();
        let on = Reconnect { after_heal: true, from_restarted: true };
        assert_eq!(side([on, on], [0, 0], false), None);
        assert_eq!(side([off, off], [1, 0], false), Some(HIGHER));
        assert_eq!(side([on, on], [1, 0], false), Some(LOWER));
        assert_eq!(side([on, on], [0, 1], false), Some(HIGHER));
        assert_eq!(side([on, on], [1, 1], false), Some(HIGHER));
        assert_eq!(side([on, on], [0, 0], true), Some(HIGHER));
        assert_eq!(side([on, off], [0, 0], true), Some(LOWER));
    }
}
