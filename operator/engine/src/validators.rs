//! Collects what a declared chain reports about its validators: their voting power, and evidence against them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use netsplit_chain_api::ChainClient;
use netsplit_observe::NodeView;
use netsplit_plan::experiment::{MisbehaviourObserved, Observed, PowerObserved, State};
use tokio::{task::JoinSet, time::sleep};

use crate::{
    collectors::{Collector, Snapshot},
    unix_ms,
};

/// The number of blocks by which a validator may trail the chain before another node is asked for its power.
const MAX_LAG: u64 = 2;
/// The pause between two such questions about one validator.
const PAUSE: Duration = Duration::from_millis(500);

type Powers = BTreeMap<usize, PowerObserved>;

#[derive(Default)]
pub(crate) struct Validators {
    /// The latest answers about validators that had fallen behind.
    from_peers: Powers,
    asking: JoinSet<Powers>,
}

impl Collector for Validators {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        let Some(chain) = &snapshot.session.plan.declaration else { return };
        if chain.voting_power.is_some() {
            self.ask_about_those_behind(snapshot);
            let newest = |(node, view)| {
                let answers = self.from_peers.get(&node).cloned().into_iter().chain(own_power(view));
                answers.max_by_key(|answer| answer.height)
            };
            observed.voting_powers = snapshot.views.iter().enumerate().map(newest).collect();
        }
        if chain.block.misbehaviour.is_some() {
            observed.misbehaviour = snapshot.session.observer().map(|observer| MisbehaviourObserved {
                from_height: observer.first_height(),
                accusations: observer.accusations(),
                begins_with_testnet: snapshot.valid.begins_with_testnet,
            });
        }
    }
}

impl Validators {
    /// A validator that is down or cut off does not know that it has been jailed, but the node that is furthest
    /// ahead does.
    fn ask_about_those_behind(&mut self, Snapshot { session, views, .. }: &Snapshot<'_>) {
        match self.asking.try_join_next() {
            Some(Ok(answers)) => self.from_peers.extend(answers),
            Some(Err(error)) => tracing::warn!(%error, "cannot ask for the voting power of other nodes"),
            None => {}
        }
        let followed = views.iter().enumerate().filter(|(_, view)| view.following);
        let ahead = followed.max_by_key(|(_, view)| view.final_height).filter(|_| self.asking.is_empty());
        let Some((asked, &NodeView { final_height, .. })) = ahead else { return };
        let validators = session.plan.validators().map(|node| node.index);
        let behind: Vec<usize> =
            validators.filter(|node| views[*node].final_height + MAX_LAG < final_height).collect();
        if !behind.is_empty() {
            self.asking.spawn(ask(Arc::clone(&session.clients[asked]), final_height, behind));
        }
    }
}

async fn ask(client: Arc<dyn ChainClient>, height: u64, nodes: Vec<usize>) -> Powers {
    let mut powers = Powers::new();
    for node in nodes {
        let asked_at_ms = unix_ms();
        match client.power_of(node).await {
            Ok(Some(power)) => {
                powers.insert(
                    node,
                    PowerObserved { asked_at_ms, height, is_from_peer: true, power: Ok(power) },
                );
            }
            Ok(None) => {}
            // The validator's own answers count once it has caught up.
            Err(error) => {
                tracing::debug!(%error, "cannot read the voting power of another node");
                break;
            }
        }
    }
    sleep(PAUSE).await;
    powers
}

fn own_power(view: &NodeView) -> Option<PowerObserved> {
    let power = view.consensus.own_power.clone()?;
    let asked_at_ms = view.answered_at_ms?;
    Some(PowerObserved { asked_at_ms, height: view.told_final_height, is_from_peer: false, power })
}
