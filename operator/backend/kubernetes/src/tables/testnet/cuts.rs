//! Manages the desired cuts of a testnet.

use std::{collections::BTreeSet, time::Instant};

use netsplit_backend::{BackendError, CutRequest};
use netsplit_links::{
    Cut,
    cuts::{Changed, MAX_ADDRESSES, MAX_CUTS},
};

use super::{Awaited, Desired, TestnetState, bad_lease};

impl TestnetState {
    /// Replaces the desired cuts. Returns the previous ones (`None` on the first call), and the agents that
    /// must confirm.
    pub(in super::super) fn set_cuts(
        &mut self,
        requests: Vec<CutRequest>,
        now: Instant,
    ) -> Result<(Option<Vec<CutRequest>>, Awaited), BackendError> {
        self.check(&requests)?;
        self.observe(now);
        let before = std::mem::take(&mut self.desired);
        let were_cuts_known = std::mem::replace(&mut self.are_cuts_known, true);
        let mut changed = Changed::default();
        let mut started = Vec::new();
        for request in requests {
            let deadline = now + request.lease;
            let old = before
                .iter()
                .find(|old| old.request.id == request.id && old.request.link_sets == request.link_sets);
            if let Some(old) = old {
                if now >= old.deadline {
                    changed.lapsed.push((request.id.clone(), now - old.deadline));
                }
                self.desired.push(Desired { request, deadline, ..old.clone() });
            } else {
                changed.started.push(request.id.clone());
                started.push(request.link_sets.clone());
                let instance = self.next_instance;
                self.next_instance += 1;
                self.desired.push(Desired { request, instance, deadline, earlier_drops: 0 });
            }
        }
        let ended = before.iter().filter(|old| !self.desired.iter().any(|new| new.instance == old.instance));
        changed.ended = ended.map(|old| old.request.id.clone()).collect();
        let cuts: Vec<Cut> = self.desired.iter().map(|desired| self.links_cut(&desired.request)).collect();
        self.tracker.changed(&mut self.pairs, &cuts, &changed, now);
        if were_cuts_known && !changed.started.is_empty() {
            self.begin_together(now);
        }
        self.publish(now, true);
        // Agents get no table before every part is known. The last part then waits for all agents.
        let awaited = if self.is_known() { self.awaited(&started) } else { Awaited::default() };
        let before = were_cuts_known.then(|| before.into_iter().map(|old| old.request).collect());
        Ok((before, awaited))
    }

    fn check(&self, requests: &[CutRequest]) -> Result<(), BackendError> {
        let mut ids = BTreeSet::new();
        if requests.len() > MAX_CUTS {
            return Err(BackendError::Invalid(format!(
                "{} cuts exceed the limit of {MAX_CUTS}",
                requests.len()
            )));
        }
        for request in requests {
            let id = &request.id;
            let invalid = |problem: String| Err(BackendError::Invalid(format!("cut {id:?}: {problem}")));
            if id.is_empty() || id.len() > Cut::MAX_ID {
                return invalid(format!("its id must have 1 to {} bytes", Cut::MAX_ID));
            }
            if let Some(problem) = bad_lease(request.lease) {
                return invalid(problem);
            }
            let empty =
                |link_set: &netsplit_backend::LinkSet| link_set.from.is_empty() || link_set.to.is_empty();
            if request.link_sets.is_empty() || request.link_sets.iter().any(empty) {
                return invalid("it cuts nothing".to_owned());
            }
            if !ids.insert(id) {
                return invalid("two cuts have this id".to_owned());
            }
            let mut names =
                request.link_sets.iter().flat_map(|link_set| link_set.from.iter().chain(&link_set.to));
            if let Some(unknown) = names.find(|name| !self.nodes.contains_key(*name)) {
                return Err(BackendError::UnknownNode(unknown.clone()));
            }
        }
        // An agent has at most all nodes as sources of every cut.
        if requests.len() * self.nodes.len() > MAX_ADDRESSES {
            return Err(BackendError::Invalid(format!(
                "{} cuts over {} nodes exceed the number of addresses that an agent supports",
                requests.len(),
                self.nodes.len()
            )));
        }
        Ok(())
    }
}
