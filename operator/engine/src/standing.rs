//! Tracks the current validators and leader, and resolves the faults whose selectors depend on them.

use std::collections::{BTreeMap, HashMap};

use netsplit_observe::NodeView;
use netsplit_plan::{
    Effect, NodeIndex,
    experiment::{Observed, Problem, Reason, State, recording::Aim},
};
use netsplit_spec::{Standing, ValidExperiment};

use crate::Session;

pub(crate) struct LiveSelectors<'a> {
    session: &'a Session,
    valid: &'a ValidExperiment,
    by_address: HashMap<String, NodeIndex>,
    /// The faults whose selectors could not be resolved at the last attempt, each with the reason.
    unresolved: BTreeMap<&'a str, String>,
    /// The calls of [`State::aim`] since the last step.
    pub aims: Vec<Aim>,
}

impl<'a> LiveSelectors<'a> {
    pub fn new(session: &'a Session, valid: &'a ValidExperiment) -> Self {
        let voters = session
            .plan
            .nodes
            .iter()
            .filter_map(|node| Some((session.chain.voter(&session.plan, node)?, node.index)));
        Self { session, valid, by_address: voters.collect(), unresolved: BTreeMap::new(), aims: Vec::new() }
    }

    /// Records the current validators, and resolves the selectors of faults that have not begun. Call this
    /// before each step.
    pub fn take(&mut self, honest: &[&NodeView], state: &mut State, observed: &mut Observed) {
        let standing = self.standing(honest, state, observed).unwrap_or_default();
        if self.session.plan.consensus.is_some() {
            observed.validators =
                standing.powers.iter().map(|(node, _)| self.valid.nodes[*node].clone()).collect();
            for (node, power) in &standing.powers {
                if let Some(seen) = observed.nodes.get_mut(*node) {
                    seen.power = *power;
                }
            }
        }
        for (place, fault) in self.valid.faults.iter().enumerate() {
            let Some(live) = &fault.live else { continue };
            let last_error = self.unresolved.remove(fault.id.as_str());
            if state.faults().any(|requested| requested.plan.id == fault.id) {
                observed.spoiled = observed
                    .spoiled
                    .take()
                    .or(last_error.map(|why| Problem::new(Reason::FaultNotApplied, why).of_fault(&fault.id)));
                continue;
            }
            match netsplit_spec::resolve(live, &self.session.spec, &standing) {
                Ok(kind) => {
                    let effect = Effect::of_valid(fault, &kind);
                    state.aim(place, effect.clone());
                    self.aims.push(Aim { fault: place, effect });
                }
                Err(problems) => drop(self.unresolved.insert(&fault.id, problems.to_string())),
            }
        }
    }

    fn standing(&self, honest: &[&NodeView], state: &State, observed: &Observed) -> Option<Standing> {
        let newest = honest
            .iter()
            .map(|view| &view.consensus)
            .filter(|state| !state.validators.is_empty())
            .max_by_key(|state| state.height)?;
        // Use the streamed heights, because a status may be half a second old.
        let next = honest.iter().map(|view| view.final_height + 1).max()?;
        let node = |(address, power): &(String, u64)| Some((*self.by_address.get(address)?, *power));
        let is_suspended = |node: NodeIndex| {
            let mut suspensions = state.active_faults().filter_map(|fault| fault.effect.process());
            suspensions.any(|process| process.nodes.contains(&node))
        };
        let runs =
            |node: NodeIndex| observed.nodes.get(node).is_some_and(|seen| seen.up) && !is_suspended(node);
        // A validator that is not running proposes nothing, and a fault would have no effect on it.
        let proposers = newest.proposers.iter().skip(next.saturating_sub(newest.height) as usize);
        let leader = proposers
            .filter_map(|place| node(newest.validators.get(*place as usize)?))
            .find(|(node, _)| runs(*node));
        Some(Standing {
            powers: newest.validators.iter().filter_map(node).collect(),
            leader: leader.map(|(node, _)| node),
        })
    }
}
