//! Builds the evidence of a testnet's cuts from the reports of all its agents.

use std::{collections::BTreeSet, time::Instant};

use netsplit_backend::{
    CutEvidence,
    translate::{Names, cut_evidence},
};
use netsplit_links::{CutState, Proof, cuts::Observed};

use super::{Agent, Desired, FRESH, TestnetState};

impl TestnetState {
    pub(in super::super) fn evidence(&mut self, now: Instant) -> Vec<CutEvidence> {
        self.observe(now);
        let names =
            Names::new(self.nodes.iter().filter_map(|(name, node)| Some((name.clone(), node.address()?))));
        let mut evidence = self.tracker.evidence(&self.pairs, now);
        for cut in evidence.iter_mut().filter(|cut| cut.state == CutState::Active && cut.proof.is_proven()) {
            if let Some(silent) = self.silent_node(&cut.id, now) {
                cut.proof = Proof::Unproven(silent);
            }
        }
        // Healing links are probed until they are proven open. Publishing stops the probes of those that are.
        self.publish(now, false);
        evidence.into_iter().map(|evidence| cut_evidence(evidence, &names)).collect()
    }

    /// Returns the nodes whose agents have reported recently.
    pub(in super::super) fn heard(&self, now: Instant) -> BTreeSet<String> {
        let is_fresh = |agent: &Agent| now.saturating_duration_since(agent.reported_at) <= FRESH;
        let heard = self.nodes.iter().filter(|(_, node)| node.agent.as_ref().is_some_and(is_fresh));
        heard.map(|(name, _)| name.clone()).collect()
    }

    /// Returns a message that names one of a cut's nodes whose last report is too old to prove anything, if
    /// there is one.
    fn silent_node(&self, id: &str, now: Instant) -> Option<String> {
        let link_sets = &self.desired.iter().find(|desired| desired.request.id == id)?.request.link_sets;
        let names: BTreeSet<&String> =
            link_sets.iter().flat_map(|link_set| link_set.from.iter().chain(&link_set.to)).collect();
        names.into_iter().find_map(|name| {
            let node = self.nodes.get(name)?;
            let Some(agent) = &node.agent else {
                return node.member.running.then(|| format!("the link agent of {name} is not connected"));
            };
            let age = now.saturating_duration_since(agent.reported_at);
            (age > FRESH).then(|| {
                format!(
                    "not measured for {:.1} s: the link agent of {name} does not answer",
                    age.as_secs_f64()
                )
            })
        })
    }

    /// Passes the agents' reports to the tracker. This must precede any change, so that no expired cut is
    /// renewed unnoticed.
    pub(super) fn observe(&mut self, now: Instant) {
        self.observed_at = Some(now);
        let observed: Vec<Observed> = self.desired.iter().map(|desired| self.observed(desired)).collect();
        self.tracker.observed(&mut self.pairs, &observed, now);
    }

    /// Merges the reports of all agents about a cut.
    fn observed(&self, desired: &Desired) -> Observed {
        let mut observed = Observed {
            id: desired.request.id.clone(),
            drops: desired.earlier_drops,
            rule_missing: false,
            deadline: desired.deadline,
        };
        for agent in self.nodes.values().filter_map(|node| node.agent.as_ref()) {
            let Some(cut) = agent.report.cuts.iter().find(|cut| cut.id == desired.instance) else { continue };
            observed.drops += cut.drops;
            observed.rule_missing |= cut.rule_missing;
            if let Some(deadline) = agent.deadlines.get(&desired.instance) {
                observed.deadline = observed.deadline.min(*deadline);
            }
        }
        observed
    }
}
