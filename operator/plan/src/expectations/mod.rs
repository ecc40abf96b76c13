//! The expectations of an experiment, one a file: what each records, and how it is judged.

mod agreement;
mod anonymity;
mod converge;
mod download;
mod forks;
mod honest_peer;
mod latency;
mod progress;
mod recover;
mod stall;
mod throughput;
mod validity;

use netsplit_spec::{LatencyLimits, NodeIndex, ValidExpectation};
use serde::{Deserialize, Serialize};

pub(crate) use self::{agreement::fork_text, validity::states_text};
use self::{
    anonymity::Anonymity, converge::Converge, download::Download, forks::Forks, honest_peer::HonestPeer,
    progress::Progress, recover::Recover, stall::Stall,
};
use crate::experiment::{
    ExpectationResult, Observed, Outcome, Reason,
    agreement::{Agreement, Conflict},
    faults::FaultState,
    load::LoadSeen,
    nodes::{Fresh, Nodes},
    pressure::Pressure,
    validity::Validity,
};

/// One expectation of a run. Part of its stored state: another release may have written it, or may read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Judge {
    text: String,
    rule: Rule,
    pub result: Option<ExpectationResult>,
}

/// Times are milliseconds; `fault` is an index into the list of faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Rule {
    Stall(Stall),
    Recover(Recover),
    Progress(Progress),
    Agreement,
    Validity,
    Latency(LatencyLimits),
    Throughput { at_least: u32 },
    HonestPeer(HonestPeer),
    Anonymity(Anonymity),
    Converge(Converge),
    Forks(Forks),
    Download(Download),
}

/// What the rules read.
pub(crate) struct View<'a> {
    pub now_ms: u64,
    pub nodes: &'a Nodes,
    pub faults: &'a [FaultState],
    pub pressure: &'a Pressure,
    pub agreement: &'a Agreement,
    pub validity: Option<&'a Validity>,
    pub load: &'a LoadSeen,
    /// When the run's clock was zero.
    pub zero_ms: u64,
    /// The run is over: judge now.
    pub at_end: bool,
}

impl View<'_> {
    fn is_held(&self, node: NodeIndex) -> bool {
        self.faults.iter().any(|fault| fault.holds(node))
    }
}

/// A judgement without its expectation's text.
struct Ruling {
    outcome: Outcome,
    /// `None` if the expectation is met.
    reason: Option<Reason>,
    detail: String,
    measured_ms: Option<u64>,
}

impl Ruling {
    fn passed(detail: impl Into<String>, measured_ms: Option<u64>) -> Self {
        Self { outcome: Outcome::Passed, reason: None, detail: detail.into(), measured_ms }
    }

    fn invalid(reason: Reason, detail: impl Into<String>) -> Self {
        Self { outcome: Outcome::Invalid, reason: Some(reason), detail: detail.into(), measured_ms: None }
    }

    fn unwatched(nodes: &str) -> Self {
        Self::invalid(Reason::NodeNotWatched, format!("the block stream of {nodes} was disconnected"))
    }

    /// An overloaded host does not excuse two different blocks or states.
    fn broken(reason: Reason, detail: String) -> Self {
        Self { outcome: Outcome::Failed, reason: Some(reason), detail, measured_ms: None }
    }

    /// Failed, or Invalid if the host was overloaded in the window.
    fn missed(
        view: &View<'_>,
        window: (u64, u64),
        reason: Reason,
        detail: String,
        measured_ms: Option<u64>,
    ) -> Self {
        let (outcome, reason, detail) = match view.pressure.excuse(window.0, window.1) {
            Some(excuse) => (Outcome::Invalid, Reason::HostOverloaded, format!("{excuse}; {detail}")),
            None => (Outcome::Failed, reason, detail),
        };
        Self { outcome, reason: Some(reason), detail, measured_ms }
    }
}

impl Judge {
    pub fn new(expectation: &ValidExpectation, fault_ids: &[String], nodes: usize) -> Self {
        let (text, rule) = match *expectation {
            ValidExpectation::Stall { within, fault } => {
                (stall::text(within, &fault_ids[fault]), Rule::Stall(Stall::new(within, fault)))
            }
            ValidExpectation::Recover { within, fault } => {
                (recover::text(within, &fault_ids[fault]), Rule::Recover(Recover::new(within, fault, nodes)))
            }
            ValidExpectation::Progress { within } => {
                (progress::text(within), Rule::Progress(Progress::new(within)))
            }
            ValidExpectation::HonestPeer { ref of, within } => {
                (honest_peer::text(within), Rule::HonestPeer(HonestPeer::new(of, within)))
            }
            ValidExpectation::Anonymity { guessed_at_most } => {
                (anonymity::text(guessed_at_most), Rule::Anonymity(Anonymity::new(guessed_at_most)))
            }
            ValidExpectation::Converge { within, fault } => {
                (converge::text(within, &fault_ids[fault]), Rule::Converge(Converge::new(within, fault)))
            }
            ValidExpectation::Forks(limits) => {
                (forks::text(limits), Rule::Forks(Forks { limits, seen: None }))
            }
            ValidExpectation::Download(wanted) => {
                (download::text(wanted), Rule::Download(Download { wanted, seen: None }))
            }
            ValidExpectation::Agreement => ("agreement".to_owned(), Rule::Agreement),
            ValidExpectation::Validity => ("validity".to_owned(), Rule::Validity),
            ValidExpectation::Latency(limits) => (latency::text(&limits), Rule::Latency(limits)),
            ValidExpectation::Throughput { at_least } => {
                (throughput::text(at_least), Rule::Throughput { at_least })
            }
        };
        Self { text, rule, result: None }
    }

    /// `NotJudged` if the run ended first.
    pub fn result(&self) -> ExpectationResult {
        self.result.clone().unwrap_or_else(|| ExpectationResult {
            text: self.text.clone(),
            outcome: Outcome::NotJudged,
            reason: Some(Reason::RunEnded),
            detail: "the run ended first".to_owned(),
            measured_ms: None,
        })
    }

    /// To be called before this step's blocks are seen: `height` is the highest final height so far.
    pub fn heal_requested(&mut self, healed: usize, height: u64) {
        if let Rule::Recover(recover) = &mut self.rule {
            recover.heal_requested(healed, height);
        }
    }

    pub fn see(&mut self, fresh: &[Fresh], faults: &[FaultState], nodes: &Nodes) {
        match &mut self.rule {
            Rule::Stall(stall) => stall.see(fresh, faults),
            Rule::Recover(recover) => recover.see(fresh, faults, nodes),
            _ => {}
        }
    }

    /// At each step after the baseline.
    pub fn watch(&mut self, now_ms: u64, observed: &Observed, faults: &[FaultState], nodes: &Nodes) {
        match &mut self.rule {
            Rule::HonestPeer(rule) => rule.watch(now_ms, observed, faults, nodes),
            Rule::Anonymity(rule) => rule.watch(observed.guesses),
            Rule::Converge(rule) => rule.watch(observed.branches, faults),
            Rule::Forks(rule) => rule.seen = Some(observed.branches),
            Rule::Download(rule) => rule.seen.clone_from(&observed.downloaded),
            _ => {}
        }
    }

    /// The chain's highest final height rose, `pause_ms` after it last did.
    pub fn advanced(&mut self, pause_ms: u64, at_ms: u64) {
        if let Rule::Progress(progress) = &mut self.rule {
            progress.advanced(pause_ms, at_ms);
        }
    }

    /// Whether this call has decided it.
    pub fn judge(&mut self, view: &View<'_>) -> bool {
        if self.result.is_some() {
            return false;
        }
        let ruling = match &self.rule {
            Rule::Stall(stall) => stall.judge(view),
            Rule::Recover(recover) => recover.judge(view),
            Rule::Progress(progress) => progress.judge(view),
            Rule::HonestPeer(rule) => rule.judge(view),
            Rule::Anonymity(rule) => rule.judge(view),
            Rule::Converge(rule) => rule.judge(view),
            Rule::Forks(rule) => rule.judge(view),
            Rule::Download(rule) => rule.judge(view),
            Rule::Agreement => agreement::judge(view),
            Rule::Validity => validity::judge(view),
            Rule::Latency(limits) => latency::judge(view, limits),
            Rule::Throughput { at_least } => throughput::judge(view, *at_least),
        };
        self.result = ruling.map(|ruling| ExpectationResult {
            text: self.text.clone(),
            outcome: ruling.outcome,
            reason: ruling.reason,
            detail: ruling.detail,
            measured_ms: ruling.measured_ms,
        });
        self.result.is_some()
    }

    /// A violation fails the run at once, in every phase.
    pub fn is_of_safety(&self) -> bool {
        matches!(self.rule, Rule::Agreement | Rule::Validity)
    }

    /// It is judged at the end of the run.
    pub fn waits_for_end(&self) -> bool {
        match &self.rule {
            Rule::Stall(_) | Rule::Recover(_) | Rule::Converge(_) | Rule::Download(_) => false,
            Rule::HonestPeer(rule) => rule.can_end(),
            _ => true,
        }
    }
}

/// Two nodes and what they reported.
struct Sides<'a> {
    first: &'a str,
    second: &'a str,
    one: String,
    other: String,
}

impl<'a> Sides<'a> {
    fn of(conflict: &Conflict, nodes: &'a Nodes) -> Self {
        let ((first, second), (one, other)) = (conflict.nodes, &conflict.reports);
        Self { first: nodes.name(first), second: nodes.name(second), one: short(one), other: short(other) }
    }
}

fn short(id: &str) -> String {
    id.chars().take(12).collect()
}
