//! One fault and its evidence.

use std::{collections::BTreeMap, time::Duration};

use netsplit_backend::{CutEvidence, CutState, ProbeTotals, Proof, Runs};
use netsplit_plan::{
    Effect, LinkFault, LinkSet,
    experiment::{ExitStatus, FaultObserved},
};
use netsplit_spec::Links;
use tokio::time::Instant;

use super::{Shape, Stage, failing_disks::Aftermath, interposed::Interposed, nodes::Stopping, unix_ms};

/// The age after which evidence is outdated. An agent has the same time to answer.
const FRESH: Duration = Duration::from_secs(2);

/// One fault, active or healed.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct Fault {
    /// The fault's id, which is unique in the testnet.
    pub id: String,
    /// The fault's name, which is unique among its owner's faults. An experiment's state machine uses it as
    /// the id.
    pub name: String,
    pub description: String,
    /// The name of the experiment, or `user` for a manual fault.
    pub owner: String,
    /// The user's request, if this is a manual fault.
    pub shape: Option<Shape>,
    /// The fault's effect, with nodes identified by name.
    pub effect: Effect<String>,
    /// The links of a `link` fault by node index, with their current quality, which changes during a ramp.
    pub(super) change: Option<LinkFault>,
    /// The newest measurement of the fault's links or nodes, as one sentence.
    pub(super) measured: String,
    /// The newest measurement of each node, if the fault shifts a clock or slows down a disk.
    pub(super) measured_by_node: BTreeMap<String, String>,
    /// Whether the proof is only waiting for a node that another fault has suspended, or that has yet to
    /// make a call which the fault affects.
    pub(super) awaits_node: bool,
    /// The earlier errors of the link emulation, which do not count against this fault. This is `None` before
    /// the first measurement.
    pub(super) earlier_faults: Option<Vec<String>>,
    /// What each node ran before an upgrade.
    pub(super) ran: BTreeMap<String, Runs>,
    /// The version that each node reported before an upgrade, if it is known.
    pub(super) versions: BTreeMap<String, String>,
    /// Whether the nodes of an upgrade are running again, but have yet to report the versions that can prove
    /// it.
    pub(super) awaits_versions: bool,
    /// The nodes of an upgrade whose containers have exited, each with the time at which that was first seen.
    pub(crate) awaits_kubelet: BTreeMap<String, Instant>,
    /// How each node crashed, if it did so when this fault asked it to shut down.
    pub(super) crashes: BTreeMap<String, ExitStatus>,
    /// The nodes of a join that have not been offered their additions, each with the reason.
    pub(super) without_offer: BTreeMap<String, String>,
    pub(crate) interposed: Interposed,
    pub(super) aftermath: Aftermath,
    pub since_ms: u64,
    /// The planned end, or `None` if the fault lasts until it is healed.
    pub until: Option<(Instant, u64)>,
    pub applied_at_ms: Option<u64>,
    pub healed_at_ms: Option<u64>,
    /// The observations that contradict the fault, without duplicates.
    pub violations: Vec<String>,
    pub evidence: Option<CutEvidence>,
    /// The time at which the evidence arrived.
    pub(super) measured_at: Option<Instant>,
    /// Whether the fault was proven once, and has not been contradicted since.
    pub was_proven: bool,
    pub(super) stopping: Stopping,
    /// The evidence that proved the fault, or else the last evidence from while it was active. It is kept
    /// after the heal.
    pub(super) proof: String,
    /// Whether the fault ended before this process adopted or healed it. No agent then has a rule for it, so
    /// its links are open.
    pub(super) has_ended_by_itself: bool,
}

impl Fault {
    /// Creates a fault that is not applied yet. If `lasts` is `None`, the fault lasts until it is healed.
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
            awaits_node: false,
            earlier_faults: None,
            ran: BTreeMap::new(),
            versions: BTreeMap::new(),
            awaits_versions: false,
            awaits_kubelet: BTreeMap::new(),
            crashes: BTreeMap::new(),
            without_offer: BTreeMap::new(),
            interposed: Interposed::default(),
            aftermath: Aftermath::default(),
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

    /// Marks the fault as applied. Its duration counts from this moment and not from the request, because
    /// nodes need time to shut down.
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

    /// Returns the number of packets that the fault's rules have dropped.
    pub fn dropped(&self) -> u64 {
        self.evidence.as_ref().map_or(0, |evidence| evidence.drops)
    }

    /// Returns the nodes of a node fault.
    pub fn nodes(&self) -> &[String] {
        self.effect.kind().nodes()
    }

    /// Returns the quality that a link fault's links have at the end of its ramp, or `None` for other faults.
    pub fn quality(&self) -> Option<Links> {
        self.effect.link().map(|link| link.links)
    }

    /// Advances the fault's ramp, and returns whether that changed its links.
    pub(super) fn advance_ramp(&mut self, now_ms: u64) -> bool {
        let (Some(link), Some(change)) = (self.effect.link(), self.change.as_mut()) else { return false };
        let links = link.links_after(now_ms.saturating_sub(self.applied_at_ms.unwrap_or(now_ms)));
        std::mem::replace(&mut change.links, links) != links
    }

    /// Returns whether the fault's ramp is still in progress.
    pub(super) fn is_ramping(&self) -> bool {
        self.change.as_ref().is_some_and(|change| self.quality() != Some(change.links))
    }

    pub fn stage(&self) -> Stage {
        if !self.violations.is_empty() {
            Stage::Violated
        } else if self.is_open() {
            Stage::Open
        } else if self.healed_at_ms.is_some() {
            Stage::Healing
        } else if self.is_proven() {
            Stage::Proven
        } else {
            Stage::Applying
        }
    }

    /// Returns whether the newest evidence proves the fault. While the fault is active, the evidence must be
    /// fresh.
    pub fn is_proven(&self) -> bool {
        self.violations.is_empty()
            && self.unmeasured().is_none()
            && self.evidence.as_ref().is_some_and(|evidence| evidence.proof.is_proven())
    }

    /// Returns the age of an active fault's evidence, if that evidence is outdated.
    fn unmeasured(&self) -> Option<Duration> {
        let age = self.measured_at?.elapsed();
        (self.healed_at_ms.is_none() && age > FRESH).then_some(age)
    }

    pub fn is_open(&self) -> bool {
        let seen_open = self.evidence.as_ref().is_some_and(|evidence| evidence.state == CutState::Open);
        self.healed_at_ms.is_some() && (seen_open || self.has_ended_by_itself)
    }

    /// Returns the evidence as one sentence.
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

    /// Returns the evidence that proved the fault, or the reason why it is unproven.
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
            is_proof_pending: self.awaits_versions || (self.awaits_node && !is_healed),
            is_withdrawn: is_healed,
            fates: self.aftermath.fates.clone(),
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
