//! Tells a chain's hooks which neighbours can reach each other again, and puts their help on the timeline.

use std::{collections::BTreeMap, sync::Arc};

use netsplit_chain_api::LifecycleHooks;
use netsplit_plan::{
    Effect, NodeFault, TestnetPlan,
    experiment::{Observed, State},
};
use tokio::sync::{
    broadcast::{self, error::TryRecvError},
    watch,
};

use crate::{
    collectors::{Collector, Snapshot},
    faults::Fault,
};

/// The number of events that are kept between two steps of a run. No more faults can be active at once.
pub(crate) const MAX_EVENTS: usize = 256;

/// Announces each heal once it is proven, for as long as the future is polled.
pub(crate) async fn after_heals(
    plan: TestnetPlan,
    hooks: Arc<dyn LifecycleHooks>,
    mut faults: watch::Receiver<Vec<Fault>>,
    events: broadcast::Sender<String>,
) {
    let chains = plan.nodes.iter().filter_map(|node| plan.declaration_of(node));
    if !chains.filter_map(|chain| chain.reconnect).any(|options| options.after_heal) {
        return;
    }
    let mut before = BTreeMap::new();
    while faults.changed().await.is_ok() {
        let now = in_force(&faults.borrow_and_update());
        for (id, effect) in before.iter().filter(|(id, _)| !now.contains_key(*id)) {
            let count = hooks.healed(&freed_pairs(&plan, effect, &now));
            if count > 0 {
                let pairs = if count == 1 { "pair" } else { "pairs" };
                let text = format!("netsplit repeats `connect` for {count} {pairs} of nodes after {id}");
                tracing::info!(testnet = plan.name, "{text}");
                // There is no receiver unless an experiment runs.
                events.send(text).ok();
            }
        }
        before = now;
    }
}

/// Returns the effects of the faults whose heal is not proven, by their ids.
fn in_force(faults: &[Fault]) -> BTreeMap<String, Effect<String>> {
    faults
        .iter()
        .filter(|fault| !fault.is_open())
        .map(|fault| (fault.id.clone(), fault.effect.clone()))
        .collect()
}

/// Returns the neighbours that a healed fault has disturbed, except for those that another fault still
/// separates. These follow after that fault's heal.
fn freed_pairs(
    plan: &TestnetPlan,
    healed: &Effect<String>,
    others: &BTreeMap<String, Effect<String>>,
) -> Vec<(usize, usize)> {
    let pairs = plan.nodes.iter().flat_map(|node| node.peers.iter().map(|peer| (*peer, node.index)));
    let is_freed = |&(lower, higher): &(usize, usize)| {
        let names = [lower, higher].map(|node| &plan.nodes[node].name);
        let separates = |other: &Effect<String>| other.link().is_none() && disturbs(other, names);
        lower < higher && disturbs(healed, names) && !others.values().any(separates)
    };
    pairs.filter(is_freed).collect()
}

/// Returns whether a fault can break the connection between two nodes without restarting either.
fn disturbs(effect: &Effect<String>, [one, other]: [&String; 2]) -> bool {
    if let Some(suspension) = effect.process() {
        let nodes = &suspension.nodes;
        return suspension.what == NodeFault::Pause && (nodes.contains(one) || nodes.contains(other));
    }
    let covers =
        |from, to| effect.kind().link_sets().iter().any(|set| set.from.contains(from) && set.to.contains(to));
    covers(one, other) || covers(other, one)
}

pub(crate) struct Reconnections(pub broadcast::Receiver<String>);

impl Collector for Reconnections {
    fn collect(&mut self, _: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        loop {
            observed.reconnections.push(match self.0.try_recv() {
                Ok(text) => text,
                Err(TryRecvError::Lagged(heals)) => format!("netsplit repeats `connect` after {heals} heals"),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_plan::{SuspensionFault, plan_testnet};
    use netsplit_spec::Document;

    use super::*;

    #[test]
    fn a_heal_frees_the_neighbours_that_no_other_fault_separates() {
        let text = "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {name: t}\n\
                    spec: {blockTime: 1s, topology: ring, nodes: [{name: n, count: 4}]}";
        let Some(Document::Testnet(testnet)) = netsplit_spec::parse(text, "t.yaml").unwrap().pop() else {
            panic!()
        };
        let plan = plan_testnet(&testnet);
        let fault = |what, node: &str| Effect::Process(SuspensionFault::new(what, vec![node.to_owned()]));
        let pause = fault(NodeFault::Pause, "n-1");
        assert_eq!(freed_pairs(&plan, &pause, &BTreeMap::new()), [(0, 1), (1, 2)]);
        let others = [("other".to_owned(), fault(NodeFault::Pause, "n-2"))].into();
        assert_eq!(freed_pairs(&plan, &pause, &others), [(0, 1)]);
        assert!(freed_pairs(&plan, &fault(NodeFault::Kill, "n-1"), &BTreeMap::new()).is_empty());
    }
}
