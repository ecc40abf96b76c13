//! The judgement of one expectation. Its fields are private, so that an expectation can pass only with
//! [`Evidence`].

use super::{delay::Delay, watch::OpenMiss};
use crate::experiment::{
    ExpectationResult, Expected, Facts, Outcome, Problem, Reason,
    record::view::Record,
    rules::evidence::{Evidence, Need},
};

pub(super) struct Ruling {
    outcome: Outcome,
    /// The reason code, or `None` if the expectation is met.
    reason: Option<Reason>,
    detail: String,
    facts: Box<Facts>,
    measured_ms: Option<u64>,
    /// When the expectation was missed, if that was before this ruling.
    missed_at_ms: Option<u64>,
    /// When the limit began to run, if this is a missed time limit.
    limit_from_ms: Option<u64>,
    /// The miss, if the ruling is Invalid only until a watch has shown whether the chain recovers.
    open: Option<OpenMiss>,
}

impl Ruling {
    fn new(outcome: Outcome, reason: Option<Reason>, detail: String) -> Self {
        Self {
            outcome,
            reason,
            detail,
            facts: Box::default(),
            measured_ms: None,
            missed_at_ms: None,
            limit_from_ms: None,
            open: None,
        }
    }

    pub fn passed(_: Evidence, detail: impl Into<String>, measured_ms: Option<u64>) -> Self {
        Self::new(Outcome::Passed, None, detail.into()).measured(measured_ms)
    }

    /// Returns a Passed ruling, or an Invalid one if the record does not meet all of `needs`.
    pub fn passed_with(
        record: &Record<'_>,
        needs: &[Need],
        detail: String,
        measured_ms: Option<u64>,
    ) -> Self {
        record
            .evidence(needs)
            .map_or_else(Self::invalid_because, |evidence| Self::passed(evidence, detail, measured_ms))
    }

    pub fn invalid(reason: Reason, detail: impl Into<String>) -> Self {
        Self::new(Outcome::Invalid, Some(reason), detail.into())
    }

    /// Returns an Invalid ruling for this problem.
    pub fn invalid_because(Problem { reason, text, facts, .. }: Problem) -> Self {
        Self { facts, ..Self::invalid(reason, text) }
    }

    pub fn not_judged() -> Self {
        Self::new(Outcome::NotJudged, Some(Reason::RunEnded), "the run ended first".to_owned())
    }

    /// Returns a Failed ruling, which stands however busy the host was.
    pub fn failed(miss: Problem) -> Self {
        Self { outcome: Outcome::Failed, ..Self::invalid_because(miss) }
    }

    /// Returns the ruling for a missed time limit. It is Failed, or Invalid if the record has an excuse for
    /// the delay.
    pub fn late(record: &Record<'_>, delay: Delay, miss: Problem) -> Self {
        let excuse = delay.excuse(record);
        let ruling = Self::failed_unless(excuse.clone(), miss.clone()).missed_at(delay.window.to_ms);
        // These excuses explain only a limited delay, so a miss that goes on may outgrow them.
        let is_limited =
            |excuse: &Problem| matches!(excuse.reason, Reason::HostOverloaded | Reason::NodeAnsweredLate);
        let overload = excuse.filter(|excuse| is_limited(excuse) && !delay.awaited.is_empty());
        let limit_from_ms = Some(delay.window.from_ms);
        Self { limit_from_ms, open: overload.map(|overload| OpenMiss { delay, miss, overload }), ..ruling }
    }

    /// Returns a Failed ruling, or an Invalid one if there is an excuse.
    pub fn failed_unless(excuse: Option<Problem>, miss: Problem) -> Self {
        match excuse {
            Some(_) => Self::invalid_because(miss.with_excuse(excuse)),
            None => Self::failed(miss),
        }
    }

    pub fn measured(self, measured_ms: Option<u64>) -> Self {
        Self { measured_ms, ..self }
    }

    pub fn missed_at(self, at_ms: u64) -> Self {
        Self { missed_at_ms: Some(at_ms), ..self }
    }

    /// Returns when the expectation was missed or its evidence was found missing, or `None` if it is met.
    pub fn missed_at_ms(&self, now_ms: u64) -> Option<u64> {
        (self.outcome != Outcome::Passed).then(|| self.missed_at_ms.unwrap_or(now_ms))
    }

    /// Returns whether the ruling is about a time limit that began to run after `at_ms`.
    pub fn began_after(&self, at_ms: u64) -> bool {
        self.limit_from_ms > Some(at_ms)
    }

    /// Returns whether this ruling is closer to a failure than `other`.
    pub fn is_worse_than(&self, other: &Self) -> bool {
        let rank = |ruling: &Self| (ruling.has_failed(), ruling.is_open(), !ruling.is_met());
        rank(self) > rank(other)
    }

    pub fn open_miss(&self) -> Option<&OpenMiss> {
        self.open.as_ref()
    }

    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub fn is_met(&self) -> bool {
        self.outcome == Outcome::Passed
    }

    pub fn has_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    /// Converts the ruling into the result of the expectation with this text.
    pub fn of(self, text: &str, expected: &Expected) -> ExpectationResult {
        let Self { outcome, reason, detail, mut facts, measured_ms, .. } = self;
        if let Some(id) = expected.after.as_ref().filter(|_| facts.fault.is_none()) {
            facts.set_fault(id);
        }
        ExpectationResult {
            text: text.to_owned(),
            outcome,
            reason,
            detail,
            measured_ms,
            expected: expected.clone(),
            facts,
        }
    }
}

impl ExpectationResult {
    /// Makes the result Invalid because of a problem that was found later.
    pub(crate) fn invalidate(&mut self, problem: &Problem) {
        self.outcome = Outcome::Invalid;
        self.reason = Some(problem.reason.clone());
        self.detail = format!("{}; {}", problem.text, self.detail);
        self.facts.add_excuse(&problem.facts);
    }
}
