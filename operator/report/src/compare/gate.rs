//! What counts as a regression, and what was found of each thing that is compared. Pure.

use std::str::FromStr;

use serde::Serialize;

use super::{
    failures::Unmatched,
    statistic::{Interval, LEAST_RUNS},
};
use crate::{figures::Kind, tally::Tally};

/// How much worse figures may get: `10%` for all, or `recovery=50%` for those of one kind.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Threshold {
    kind: Option<Kind>,
    share: f64,
}

impl FromStr for Threshold {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (word, amount) = text.split_once('=').map_or((None, text), |(word, amount)| (Some(word), amount));
        let kind = word.map(|word| {
            Kind::ALL.into_iter().find(|kind| kind.as_str() == word).ok_or_else(|| {
                let known = Kind::ALL.map(|kind| kind.as_str().to_owned());
                format!("unknown figure `{word}`{}", netsplit_spec::typo_hint(word, &known))
            })
        });
        let percent = amount.strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
        let percent = percent.filter(|percent| percent.is_finite() && *percent >= 0.0);
        let percent = percent.ok_or("expected a percentage, such as `10%` or `recovery=50%`")?;
        Ok(Self { kind: kind.transpose()?, share: percent / 100.0 })
    }
}

/// The thresholds of a comparison; without any, it gates nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gate<'a>(pub &'a [Threshold]);

impl Gate<'_> {
    pub fn is_asked(self) -> bool {
        !self.0.is_empty()
    }

    /// The last one for its kind, else the last one for all.
    pub fn threshold(self, kind: Kind) -> Option<f64> {
        let last = |wanted| self.0.iter().rfind(|one| one.kind == wanted);
        last(Some(kind)).or_else(|| last(None)).map(|one| one.share)
    }

    pub fn names(self, kind: Kind) -> bool {
        self.0.iter().any(|one| one.kind == Some(kind))
    }
}

/// Serialized by name. Names are stable: add, never rename.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Finding {
    /// Worse by more than the threshold; for verdicts, a reason to fail that OLD never had.
    Regression,
    /// Not worse by more than the threshold.
    WithinThreshold,
    /// These three are found where there is no threshold.
    Worse,
    Better,
    NoChangeSeen,
    TooFewRuns,
    /// Also if only some of the new runs lack it.
    MissingInNew,
    OnlyInNew,
    /// Both sides fail, and the reports do not show whether they do for the same reasons.
    FailuresNotComparable,
}

impl Finding {
    pub fn words(self) -> &'static str {
        match self {
            Self::Regression => "REGRESSION",
            Self::WithinThreshold => "within threshold",
            Self::Worse => "worse",
            Self::Better => "better",
            Self::NoChangeSeen => "no change seen",
            Self::TooFewRuns => "too few runs to tell",
            Self::MissingInNew => "missing in NEW",
            Self::OnlyInNew => "only in NEW",
            Self::FailuresNotComparable => "failures not comparable",
        }
    }

    /// Whether a regression may hide behind it.
    pub fn is_open(self) -> bool {
        matches!(self, Self::TooFewRuns | Self::MissingInNew | Self::FailuresNotComparable)
    }

    /// To be within a threshold has to be shown, too: noise never passes a gate.
    pub(super) fn of_figure(kind: Kind, interval: Option<Interval>, threshold: Option<f64>) -> Self {
        let Some(Interval { low, high }) = interval else { return Self::TooFewRuns };
        let worse_by =
            if kind.is_more_better() { Interval { low: -high, high: -low } } else { Interval { low, high } };
        // 110 / 100 - 1 is a little more than 0.1.
        match threshold.map(|threshold| threshold + 1e-9) {
            Some(threshold) if worse_by.low > threshold => Self::Regression,
            Some(threshold) if worse_by.high <= threshold => Self::WithinThreshold,
            Some(_) => Self::TooFewRuns,
            None if worse_by.low > 0.0 => Self::Worse,
            None if worse_by.high < 0.0 => Self::Better,
            None => Self::NoChangeSeen,
        }
    }

    /// A failure is proven by one run, so one is enough where no old run failed for that reason.
    pub(super) fn of_verdicts(old: &Tally, new: &Tally, unmatched: &Unmatched) -> Self {
        let fails_more_often = new.failed * old.judged() > old.failed * new.judged();
        if !unmatched.new.is_empty() && old.judged() > 0 {
            Self::Regression
        } else if !unmatched.uncertain.is_empty() {
            Self::FailuresNotComparable
        } else if old.judged().min(new.judged()) < LEAST_RUNS
            || fails_more_often
            || is_judged_less_often(old, new)
        {
            Self::TooFewRuns
        } else if new.failed == 0 && old.passed == 0 {
            Self::Better
        } else {
            Self::NoChangeSeen
        }
    }
}

/// A run without a verdict may be the worst one: a node that never answers again makes its run Invalid.
pub(super) fn is_judged_less_often(old: &Tally, new: &Tally) -> bool {
    new.judged() * old.runs < old.judged() * new.runs
}
