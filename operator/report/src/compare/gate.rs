//! Defines what counts as a regression, and the finding for each compared item. This module does no I/O.

use std::str::FromStr;

use serde::Serialize;

use super::{
    failures::Unmatched,
    statistic::{Interval, LEAST_RUNS},
};
use crate::{figures::Kind, tally::Tally};

/// The amount by which figures may get worse, such as `10%` for all figures or `recovery=50%` for one kind.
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

/// The thresholds of a comparison. Without any threshold, the comparison is not a gate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gate<'a>(pub &'a [Threshold]);

impl Gate<'_> {
    pub fn is_enabled(self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the last threshold that was given for this kind, or else the last general one.
    pub fn threshold(self, kind: Kind) -> Option<f64> {
        let last = |wanted| self.0.iter().rfind(|one| one.kind == wanted);
        last(Some(kind)).or_else(|| last(None)).map(|one| one.share)
    }

    pub fn names(self, kind: Kind) -> bool {
        self.0.iter().any(|one| one.kind == Some(kind))
    }
}

/// The result of comparing one item. The variant names are serialized and stable: add new ones, but never
/// rename one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Finding {
    /// The figure is worse by more than the threshold. For verdicts, NEW fails for a reason that OLD never
    /// had.
    Regression,
    /// The figure is not worse by more than the threshold.
    WithinThreshold,
    /// The figure is worse. This variant and the next two apply if there is no threshold.
    Worse,
    Better,
    NoChangeSeen,
    TooFewRuns,
    /// The item is missing from NEW, or from some of its runs.
    MissingInNew,
    OnlyInNew,
    /// Both sides fail, and the reports do not show whether the reasons are the same.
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

    /// Returns whether this finding may hide a regression.
    pub fn is_undecided(self) -> bool {
        matches!(self, Self::TooFewRuns | Self::MissingInNew | Self::FailuresNotComparable)
    }

    /// Returns the finding for a figure. Being within the threshold must be shown too, so noisy results never
    /// pass a gate.
    pub(super) fn of_figure(kind: Kind, interval: Option<Interval>, threshold: Option<f64>) -> Self {
        let Some(Interval { low, high }) = interval else { return Self::TooFewRuns };
        let worse_by =
            if kind.is_more_better() { Interval { low: -high, high: -low } } else { Interval { low, high } };
        // Allow for rounding, since `110 / 100 - 1` is slightly more than 0.1 in floating point.
        match threshold.map(|threshold| threshold + 1e-9) {
            Some(threshold) if worse_by.low > threshold => Self::Regression,
            Some(threshold) if worse_by.high <= threshold => Self::WithinThreshold,
            Some(_) => Self::TooFewRuns,
            None if worse_by.low > 0.0 => Self::Worse,
            None if worse_by.high < 0.0 => Self::Better,
            None => Self::NoChangeSeen,
        }
    }

    /// Returns the finding for an experiment's verdicts. A single run proves a failure, so one failed run is
    /// a regression if no old run failed for the same reason.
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

/// Returns whether a smaller share of the runs passed or failed in `new` than in `old`. The other runs may be
/// the worst ones. For example, a node that never answers again makes its run Invalid.
pub(super) fn is_judged_less_often(old: &Tally, new: &Tally) -> bool {
    new.judged() * old.runs < old.judged() * new.runs
}
