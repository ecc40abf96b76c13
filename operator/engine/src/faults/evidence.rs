//! Updates faults with the evidence that backends report.

use netsplit_backend::{BackendError, CutEvidence, CutState, LinksEvidence, ProbeTotals, Proof};
use netsplit_plan::LinkFault;
use tokio::time::Instant;

use super::{Entries, Fault, FaultTable, LinksSeen, changes};
use crate::links::{Review, emulation_fault};

/// Updates the faults that cut links with new evidence, and returns the ids of expired faults.
pub(super) fn judge_cuts(entries: &mut Entries, all: Vec<CutEvidence>) -> Vec<String> {
    let mut expired = Vec::new();
    for evidence in all {
        if let Some(fault) = entries.active.iter_mut().find(|fault| fault.id == evidence.id) {
            match evidence.state {
                CutState::LeaseEnded => {
                    fault.violate(
                        "its lease ended before it was renewed: the links opened by themselves".to_owned(),
                    );
                    expired.push(fault.id.clone());
                }
                CutState::Active => {}
                // This is evidence of an earlier fault with the same id.
                CutState::Healing | CutState::Open => continue,
            }
            fault.take(evidence);
        } else if let Some(fault) = entries.healed.iter_mut().rev().find(|fault| fault.id == evidence.id) {
            match evidence.state {
                CutState::Healing | CutState::Open => fault.evidence = Some(evidence),
                CutState::LeaseEnded => fault.has_ended_by_itself = true,
                CutState::Active => {}
            }
        }
    }
    expired
}

impl FaultTable {
    /// Updates the links, and the faults that change them, with new measurements.
    pub(super) async fn judge_links(&self, entries: &mut Entries, seen: LinksEvidence) {
        let book = self.book();
        let active = changes(&entries.active);
        let cuts = self.cuts(entries);
        // Links on a ramp change too quickly to be measured.
        let ramping: Vec<LinkFault> = entries
            .active
            .iter()
            .filter(|fault| fault.is_ramping())
            .filter_map(|f| f.change.clone())
            .collect();
        let cuts = [cuts, ramping].concat();
        for fault in &mut entries.active {
            let Some(change) = fault.change.clone() else { continue };
            if seen.lease_ended {
                fault.violate(
                    "its lease ended before it was renewed: the links are back at their base".to_owned(),
                );
                continue;
            }
            fault.measured = book.words(&change, &seen);
            let earlier = fault.earlier_faults.get_or_insert_with(|| seen.faults.clone());
            let proof = match emulation_fault(earlier, &seen) {
                Some(problem) => Proof::Unproven(problem),
                None if fault.is_ramping() => {
                    Proof::Unproven(format!("its ramp has reached {}", change.links))
                }
                None => book.judge(&change, &active, &cuts, &seen),
            };
            fault.take(evidence(fault, CutState::Active, proof));
        }
        for fault in &mut entries.healed {
            let Some(change) = fault.change.clone().filter(|_| !fault.is_open()) else { continue };
            let proof = book.judge(&change, &active, &cuts, &seen);
            let state = if proof.is_proven() { CutState::Open } else { CutState::Healing };
            fault.evidence = Some(evidence(fault, state, proof));
        }
        self.links_seen.send_replace(LinksSeen {
            review: book.review(&active, &cuts, &seen),
            emulation_faults: Some(seen.faults.clone()),
        });
        let expired = seen.lease_ended;
        entries.links = seen;
        entries.links_at = Some(Instant::now());
        entries.measured_generation = entries.generation;
        if let Err(error) = self.remove(entries, |fault| fault.change.is_some() && expired).await {
            tracing::error!(%error, "cannot drop an expired fault");
        }
        self.end_measuring(entries).await;
        self.publish(entries);
    }

    /// Records that the backend cannot measure the links, so none of them is known to be as configured.
    pub(super) fn cannot_measure(&self, error: &BackendError) {
        if self.book().has_base() {
            let problem = Some(format!("links cannot be measured: {error}"));
            self.links_seen.send_modify(|seen| {
                seen.review.base_problem = problem;
                seen.review.base_lateness = None;
            });
        }
    }

    /// Stops measuring once no link is shaped and every healed fault is confirmed open.
    async fn end_measuring(&self, entries: &mut Entries) {
        let is_wanted = |fault: &Fault| fault.change.is_some() && !fault.is_open();
        if self.book().has_base() || entries.active.iter().chain(&entries.healed).any(is_wanted) {
            return;
        }
        match self.apply_all(entries).await {
            Ok(()) => self.forget_measures(entries),
            Err(error) => tracing::warn!(%error, "cannot stop measuring the links"),
        }
    }

    pub(super) fn forget_measures(&self, entries: &mut Entries) {
        entries.links = LinksEvidence::default();
        entries.links_at = None;
        self.links_seen.send_modify(|seen| seen.review = Review::default());
    }
}

/// Returns the evidence for a fault that is proven by measurements instead of dropped packets.
pub(super) fn evidence(fault: &Fault, state: CutState, proof: Proof) -> CutEvidence {
    CutEvidence {
        id: fault.id.clone(),
        state,
        drops: 0,
        lease_left_ms: 0,
        probes: ProbeTotals::default(),
        proof,
        problems: Vec::new(),
    }
}
