//! Collects what a declared chain reports about its validators: their voting power, and evidence against them.

use netsplit_observe::NodeView;
use netsplit_plan::experiment::{MisbehaviourObserved, Observed, PowerObserved, State};

use crate::collectors::{Collector, Snapshot};

pub(crate) struct Validators;

impl Collector for Validators {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        let Some(chain) = &snapshot.session.plan.declaration else { return };
        if chain.voting_power.is_some() {
            observed.voting_powers = snapshot.views.iter().map(power).collect();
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

fn power(view: &NodeView) -> Option<PowerObserved> {
    let power = view.consensus.own_power.clone()?;
    Some(PowerObserved { asked_at_ms: view.answered_at_ms?, height: view.told_final_height, power })
}
