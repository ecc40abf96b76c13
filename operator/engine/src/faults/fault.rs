//! One fault and its evidence.

use std::{collections::BTreeMap, time::Duration};

use netsplit_backend::{CutEvidence, CutState, ProbeTotals, Proof, Runs};
use netsplit_plan::{Effect, LinkFault, LinkSet, experiment::FaultObserved};
use netsplit_spec::Links;
use tokio::time::Instant;

use super::{Shape, nodes::Stopping, unix_ms};

/// Older evidence is outdated. An agent has as long to answer.
const FRESH: Duration = Duration::from_secs(2);

/// One fault, active or healed.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct Fault {
    /// Unique in the testnet.
    pub id: String,
    /// Unique among its owner's faults; the id in an experiment's state machine.
    pub name: String,
    pub description: String,
    /// `user`, or the experiment's name.
    pub owner: String,
    /// The user's request, for a fault by hand.
    pub shape: Option<Shape>,
    /// Nodes by name.
    pub effect: Effect<String>,
    /// For a `link` fault: its links by node index, with their current quality, which a ramp changes.
    pub(super) change: Option<LinkFault>,
    /// The newest measurement of its links or nodes, as one sentence.
    pub(super) measured: String,
    /// For a clock or a slow disk: the newest measurement of each node.
    pub(super) measured_by_node: BTreeMap<String, String>,
    /// Its proof lacks only a node that another fault holds.
    pub(super) awaits_suspended_node: bool,
    /// Earlier errors of the emulation, which do not count against it. `None` before the first measurement.
    pub(super) earlier_faults: Option<Vec<String>>,
    /// For an upgrade: by node, what it ran before.
    pub(super) ran: BTreeMap<String, Runs>,
    /// For an upgrade: by node, the version that it reported before, if that is known.
    pub(super) versions: BTreeMap<String, String>,
    /// For an upgrade: its nodes run again, and only the versions that they have yet to report can prove it.
    pub(super) awaits_versions: bool,
    /// By node, how it has crashed when this fault asked it to end.
    pub(super) crashes: BTreeMap<String, String>,
    pub since_ms: u64,
    /// The planned end; `None`: it lasts until it is healed.
    pub until: Option<(Instant, u64)>,
    pub applied_at_ms: Option<u64>,
    pub healed_at_ms: Option<u64>,
    /// What contradicts the fault, without repetitions.
    pub violations: Vec<String>,
    pub evidence: Option<CutEvidence>,
    /// When the evidence arrived.
    pub(super) measured_at: Option<Instant>,
    /// It was proven once, and not contradicted since.
    pub was_proven: bool,
    pub(super) stopping: Stopping,
    /// The evidence that proved it, or else the last from its time; kept after its heal.
    pub(super) proof: String,
    /// It ended before this process adopted or healed it. No agent has a rule of it, so its links are open.
    pub(super) has_ended_by_itself: bool,
}

impl Fault {
    /// A fault that is not applied yet. `lasts`: `None` until it is healed.
    pub(crate) fn new(owner: &str, name: &str, effect: Effect<String>, lasts: Option<Duration>) -> Self {
        let since_ms = unix_ms();
        Self {
            id: format!("{owner}/{name}"),
            name: name.to_owned(),
            description: effect.to_string(),
            owner: owner.to_owned(),
            shape: None,
            effect,
            change: None,
            measured: String::new(),
            measured_by_node: BTreeMap::new(),
            awaits_suspended_node: false,
            earlier_faults: None,
            ran: BTreeMap::new(),
            versions: BTreeMap::new(),
            awaits_versions: false,
            crashes: BTreeMap::new(),
            since_ms,
            until: lasts.map(|lasts| (Instant::now() + lasts, since_ms + lasts.as_millis() as u64)),
            applied_at_ms: None,
            healed_at_ms: None,
            violations: Vec::new(),
            evidence: None,
            measured_at: None,
            was_proven: false,
            stopping: Stopping::default(),
            proof: "no evidence".to_owned(),
            has_ended_by_itself: false,
        }
    }

    /// Marks it as applied. Its duration starts now, not with the request: nodes need time to end.
    pub(super) fn begin(&mut self, now: Instant, now_ms: u64) {
        self.applied_at_ms = Some(now_ms);
        let lasts_ms = self.until.map(|(_, until_ms)| until_ms - self.since_ms);
        self.until = lasts_ms.map(|lasts_ms| (now + Duration::from_millis(lasts_ms), now_ms + lasts_ms));
    }

    pub fn links(&self) -> u64 {
        let pairs = |link_set: &LinkSet<String>| {
            let both = link_set.from.iter().filter(|name| link_set.to.contains(name)).count();
            (link_set.from.len() * link_set.to.len() - both) as u64
        };
        self.effect.kind().link_sets().iter().map(pairs).sum()
    }

    /// Packets that its rules have dropped.
    pub fn dropped(&self) -> u64 {
        self.evidence.as_ref().map_or(0, |evidence| evidence.drops)
    }

    /// Its nodes, for a fault of nodes.
    pub fn nodes(&self) -> &[String] {
        self.effect.kind().nodes()
    }

    /// The quality that its links have at the end of a ramp; `None` for other faults.
    pub fn quality(&self) -> Option<Links> {
        self.effect.link().map(|link| link.links)
    }

    /// Advances its ramp; returns whether that changes its links.
    pub(super) fn grow(&mut self, now_ms: u64) -> bool {
        let (Some(link), Some(change)) = (self.effect.link(), self.change.as_mut()) else { return false };
        let links = link.links_after(now_ms.saturating_sub(self.applied_at_ms.unwrap_or(now_ms)));
        std::mem::replace(&mut change.links, links) != links
    }

    /// Whether its ramp has not ended yet.
    pub(super) fn is_growing(&self) -> bool {
        self.change.as_ref().is_some_and(|change| self.quality() != Some(change.links))
    }

    /// One word for people and scripts.
    pub fn state(&self) -> &'static str {
        if !self.violations.is_empty() {
            "violated"
        } else if self.is_open() {
            "open"
        } else if self.healed_at_ms.is_some() {
            "healing"
        } else if self.is_proven() {
            "proven"
        } else {
            "applying"
        }
    }

    /// Whether the newest evidence proves it. While the fault is active, evidence must be fresh.
    pub fn is_proven(&self) -> bool {
        self.violations.is_empty()
            && self.unmeasured().is_none()
            && self.evidence.as_ref().is_some_and(|evidence| evidence.proof.is_proven())
    }

    /// The age of the evidence of an active fault, if it is outdated.
    fn unmeasured(&self) -> Option<Duration> {
        let age = self.measured_at?.elapsed();
        (self.healed_at_ms.is_none() && age > FRESH).then_some(age)
    }

    pub fn is_open(&self) -> bool {
        let seen_open = self.evidence.as_ref().is_some_and(|evidence| evidence.state == CutState::Open);
        self.healed_at_ms.is_some() && (seen_open || self.has_ended_by_itself)
    }

    /// The evidence as one sentence.
    pub fn evidence_text(&self) -> String {
        if let Some(violation) = self.violations.first() {
            return violation.clone();
        }
        let Some(evidence) = &self.evidence else { return "no evidence yet".to_owned() };
        if let Some(age) = self.unmeasured() {
            let witness = self.effect.kind().words().witness;
            return format!("not measured for {:.1} s: {witness} does not answer", age.as_secs_f64());
        }
        match &evidence.proof {
            Proof::Unproven(what) | Proof::Violated(what) => what.clone(),
            // Only a cut is proven by dropped packets.
            Proof::Proven if self.effect.cut().is_none() => self.measured.clone(),
            Proof::Proven => {
                let ProbeTotals { probes_sent, controls_received, .. } = evidence.probes;
                format!(
                    "{} packets dropped, {probes_sent} probes sent and none arrived, {controls_received} control probes \
                     arrived",
                    evidence.drops
                )
            }
        }
    }

    /// The evidence that proved it, or why it is unproven.
    pub fn proof_text(&self) -> String {
        let is_past = self.healed_at_ms.is_some() && self.violations.is_empty();
        if self.was_proven || is_past { self.proof.clone() } else { self.evidence_text() }
    }

    pub(super) fn take(&mut self, evidence: CutEvidence) {
        if let Proof::Violated(what) = &evidence.proof {
            self.violate(what.clone());
        }
        self.evidence = Some(evidence);
        self.measured_at = Some(Instant::now());
        if self.is_proven() || !self.was_proven {
            self.was_proven = self.is_proven();
            self.proof = self.evidence_text();
        }
    }

    pub(super) fn observed(&self) -> FaultObserved {
        let is_healed = self.healed_at_ms.is_some();
        // Measurements after the heal prove only that the fault is gone.
        let proven = if is_healed { self.was_proven } else { self.is_proven() };
        let evidence = || if is_healed { self.proof.clone() } else { self.evidence_text() };
        let is_over = self.is_open() || self.awaits_versions;
        FaultObserved {
            id: self.name.clone(),
            applied_at_ms: self.applied_at_ms,
            proven,
            doubt: (!proven && self.evidence.is_some()).then(evidence),
            violations: self.violations.clone(),
            // An upgrade lasts until its nodes run again.
            healed_at_ms: self.healed_at_ms.filter(|_| self.effect.upgrade().is_none() || is_over),
            confirmed_open: is_over,
            is_proof_pending: self.awaits_versions || (self.awaits_suspended_node && !is_healed),
        }
    }

    pub(super) fn violate(&mut self, what: String) {
        if !self.violations.contains(&what) {
            tracing::warn!(fault = %self.id, %what, "the fault is not as configured");
            self.violations.push(what);
            self.was_proven = false;
        }
    }
}
