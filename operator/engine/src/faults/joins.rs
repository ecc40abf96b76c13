//! Offers the nodes of a `join` what their Chain reads from a running peer.
//!
//! The values are read and refreshed while the node is down, so that the heal never waits for a peer. A join is not
//! proven until each of its nodes has an offer.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::future::join_all;
use netsplit_backend::{MAX_JOIN_BYTES, NodeState, Proof};
use netsplit_chain_api::{JoinError, Joining};
use netsplit_plan::{LinkSet, NodeFault, PlannedNode, TestnetPlan};
use tokio::time::Instant;

use super::{Fault, FaultTable};
use crate::adapters::encode_join;

/// The time after which an offer is replaced by one with newer values.
const REFRESH: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(250);

/// The nodes of a testnet that get additions when they join.
pub(crate) struct Joiners {
    pub plan: TestnetPlan,
    pub joining: Arc<dyn Joining>,
}

impl std::fmt::Debug for Joiners {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Joiners").finish_non_exhaustive()
    }
}

impl Joiners {
    fn of<'a>(&'a self, fault: &'a Fault) -> impl Iterator<Item = &'a PlannedNode> {
        let join = fault.effect.process().filter(|effect| effect.what == NodeFault::Join);
        let nodes = join.into_iter().flat_map(|join| &join.nodes).filter_map(|name| self.plan.node(name));
        nodes.filter(|node| self.joining.applies_to(node.index))
    }

    /// Marks the nodes of a new fault that need an offer.
    pub(super) fn prepare(&self, fault: &mut Fault) {
        let waiting = self.of(fault).map(|node| (node.name.clone(), "no peer has answered yet".to_owned()));
        fault.without_offer = waiting.collect();
    }
}

/// Withholds the proof of a fault while one of its nodes has no offer.
pub(super) fn require_offers(fault: &Fault, proof: Proof) -> Proof {
    match fault.without_offer.first_key_value().filter(|_| proof.is_proven()) {
        Some((node, why)) => Proof::Unproven(format!("{node} lacks the values of the Chain's `join`: {why}")),
        None => proof,
    }
}

impl FaultTable {
    /// Makes the offers for as long as the future is polled.
    pub(crate) async fn offer_joins(self: Arc<Self>) {
        let Some(joiners) = self.joiners.get() else { return };
        let mut faults = self.watch();
        let mut due: BTreeMap<(String, usize), Instant> = BTreeMap::new();
        let mut cuts = Vec::new();
        while faults.changed().await.is_ok() {
            let mut waiting = Vec::new();
            let earlier_cuts = std::mem::take(&mut cuts);
            for fault in faults.borrow_and_update().iter().filter(|fault| fault.healed_at_ms.is_none()) {
                waiting.extend(joiners.of(fault).map(|node| (fault.id.clone(), node.index)));
                cuts.extend(fault.effect.cut().into_iter().flat_map(|cut| cut.link_sets.iter().cloned()));
            }
            due.retain(|key, _| waiting.contains(key) && cuts == earlier_cuts);
            waiting.retain(|key| due.get(key).is_none_or(|at| *at <= Instant::now()));
            let offers = join_all(
                waiting.iter().map(|(_, node)| self.offer(joiners, &joiners.plan.nodes[*node], &cuts)),
            )
            .await;
            for ((id, node), offered) in waiting.into_iter().zip(offers) {
                let pause = if offered.is_ok() { REFRESH } else { RETRY };
                self.note_offer(&id, &joiners.plan.nodes[node].name, offered).await;
                due.insert((id, node), Instant::now() + pause);
            }
        }
    }

    async fn note_offer(&self, id: &str, node: &str, offered: Result<()>) {
        let mut entries = self.entries.lock().await;
        let Some(fault) = entries.active.iter_mut().find(|fault| fault.id == id) else { return };
        match (offered, fault.without_offer.get_mut(node)) {
            (Ok(()), _) => drop(fault.without_offer.remove(node)),
            (Err(error), Some(why)) => *why = format!("{error:#}"),
            (Err(error), None) => tracing::debug!(node, "the earlier values of a join stay: {error:#}"),
        }
    }

    /// Asks the nodes of the same Chain that the node can reach, until one answers. The one that is furthest ahead comes first.
    async fn offer(
        &self,
        Joiners { plan, joining }: &Joiners,
        node: &PlannedNode,
        cuts: &[LinkSet<String>],
    ) -> Result<()> {
        let statuses = self.backend.nodes().await?;
        let status = |node: &PlannedNode| statuses.iter().find(|status| status.name == node.name);
        let addresses: Option<Vec<IpAddr>> =
            plan.nodes.iter().map(|node| Some(status(node)?.address)).collect();
        let addresses = addresses.context("a node has no address")?;
        let views = self.observer.get().map_or_default(|observer| observer.nodes());
        let can_answer = |peer: &PlannedNode| {
            peer.index != node.index
                && !cuts
                    .iter()
                    .any(|cut| cut.covers(&node.name, &peer.name) || cut.covers(&peer.name, &node.name))
                && plan.chain_of(peer).as_str() == plan.chain_of(node).as_str()
                && status(peer).is_some_and(|it| it.state == NodeState::Running && it.suspension.is_none())
        };
        let mut peers: Vec<_> = plan.nodes.iter().zip(&views).filter(|(peer, _)| can_answer(peer)).collect();
        peers.sort_by_key(|(_, view)| std::cmp::Reverse(view.told_final_height));
        let peers: Vec<usize> = peers.iter().map(|(peer, _)| peer.index).collect();
        let mut failure = anyhow!("it can reach no other running node of its Chain");
        for first in 0..peers.len() {
            match joining.additions(node.index, &peers[first..], &addresses).await {
                Ok(additions) => {
                    let additions = encode_join(additions);
                    let most = MAX_JOIN_BYTES >> 10;
                    ensure!(additions.len() <= MAX_JOIN_BYTES, "its files and patches exceed {most} KiB");
                    return Ok(self.backend.offer_join(&node.name, additions).await?);
                }
                Err(JoinError::Peer(error)) => failure = error.into(),
                Err(error) => return Err(error.into()),
            }
        }
        Err(failure)
    }
}
