//! The judgement of one expectation. Its fields are private, so that one is met only with [`Evidence`].

use crate::experiment::{
    ExpectationResult, Outcome, Problem, Reason,
    evidence::{Evidence, Need},
    limits::BUSY_PARTS,
    record::Record,
    span::Span,
};

pub(super) struct Ruling {
    outcome: Outcome,
    /// `None` if the expectation is met.
    reason: Option<Reason>,
    detail: String,
    measured_ms: Option<u64>,
    /// When the expectation was missed, if that was before this ruling.
    missed_at_ms: Option<u64>,
}

impl Ruling {
    pub fn passed(_: Evidence, detail: impl Into<String>, measured_ms: Option<u64>) -> Self {
        Self {
            outcome: Outcome::Passed,
            reason: None,
            detail: detail.into(),
            measured_ms,
            missed_at_ms: None,
        }
    }

    /// Passed, or Invalid if the record lacks one of these.
    pub fn passed_with(
        record: &Record<'_>,
        needs: &[Need],
        detail: String,
        measured_ms: Option<u64>,
    ) -> Self {
        record
            .evidence(needs)
            .map_or_else(Self::lacks, |evidence| Self::passed(evidence, detail, measured_ms))
    }

    pub fn invalid(reason: Reason, detail: impl Into<String>) -> Self {
        Self {
            outcome: Outcome::Invalid,
            reason: Some(reason),
            detail: detail.into(),
            measured_ms: None,
            missed_at_ms: None,
        }
    }

    pub fn lacks(Problem { reason, text }: Problem) -> Self {
        Self::invalid(reason, text)
    }

    /// Failed on any host.
    pub fn broken(reason: Reason, detail: String) -> Self {
        Self { outcome: Outcome::Failed, reason: Some(reason), detail, measured_ms: None, missed_at_ms: None }
    }

    /// Failed, or Invalid if the record has an excuse for the window.
    pub fn missed(
        record: &Record<'_>,
        window: Span,
        reason: Reason,
        detail: String,
        measured_ms: Option<u64>,
    ) -> Self {
        Self::unless(record.excuse(window), reason, detail).measured(measured_ms).missed_at(window.to_ms)
    }

    /// As [`missed`](Self::missed), for something that had `limit_ms` of the window to happen.
    pub fn overdue(record: &Record<'_>, window: Span, limit_ms: u64, reason: Reason, detail: String) -> Self {
        Self::unless(record.excuse_lasting(window, limit_ms / BUSY_PARTS), reason, detail)
            .missed_at(window.to_ms)
    }

    /// Failed, or Invalid with this excuse.
    pub fn unless(excuse: Option<Problem>, reason: Reason, detail: String) -> Self {
        match excuse {
            Some(_) => Self::lacks(Problem::new(reason, detail).unless(excuse)),
            None => Self::broken(reason, detail),
        }
    }

    pub fn measured(self, measured_ms: Option<u64>) -> Self {
        Self { measured_ms, ..self }
    }

    pub fn missed_at(self, at_ms: u64) -> Self {
        Self { missed_at_ms: Some(at_ms), ..self }
    }

    /// When the expectation was missed, or found to lack evidence. `None` if it is met.
    pub fn missed_at_ms(&self, now_ms: u64) -> Option<u64> {
        (self.outcome != Outcome::Passed).then(|| self.missed_at_ms.unwrap_or(now_ms))
    }

    pub fn has_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    /// The result of the expectation with this text.
    pub fn of(self, text: &str) -> ExpectationResult {
        let Self { outcome, reason, detail, measured_ms, .. } = self;
        ExpectationResult { text: text.to_owned(), outcome, reason, detail, measured_ms }
    }
}
