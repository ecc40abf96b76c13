//! Formats a comparison for the terminal, and as Markdown for a pull request.

use super::{
    Answer, Compared, Comparison, Experiment, Finding,
    statistic::{Change, LEAST_RUNS},
};
use crate::table;
use crate::{figures::Spread, markdown, tally::Tally};

const COLUMNS: [&str; 6] = ["EXPERIMENT", "FIGURE", "OLD", "NEW", "CHANGE", "FINDING"];
const LEGEND: &str = "Figures show the median and range of the runs. Changes show a 90% confidence interval.";

impl Comparison {
    /// Formats the comparison for the terminal.
    pub fn text(&self) -> String {
        let mut lines = vec![table::render(&COLUMNS, &self.rows()), LEGEND.to_owned()];
        lines.extend(self.advice());
        if let Some(decision) = &self.gate {
            lines.push(String::new());
            lines.extend(decision.reasons.iter().cloned());
            lines.push(decision.result.words().to_owned());
        }
        lines.join("\n") + "\n"
    }

    /// Formats the comparison as Markdown for a pull request.
    pub fn markdown(&self) -> String {
        let title = self.gate.as_ref().map_or("Comparison", |decision| decision.result.words());
        let mut parts = vec![format!("### {title}\n")];
        let reasons = self.gate.iter().flat_map(|decision| &decision.reasons);
        let reasons: Vec<String> =
            reasons.map(|reason| format!("- {}\n", markdown::escaped(reason))).collect();
        parts.extend((!reasons.is_empty()).then(|| reasons.concat()));
        parts.push(markdown::table(&COLUMNS, &self.rows()));
        parts.push(format!("{LEGEND}\n"));
        parts.extend(self.advice().map(|advice| advice + "\n"));
        parts.join("\n")
    }

    fn advice(&self) -> Option<String> {
        let needs_more_runs =
            |one: &Experiment| one.old.is_some() && one.new.is_some() && !one.has_enough_runs();
        self.experiments.iter().any(needs_more_runs).then(|| {
            format!(
                "Too few runs to tell: each side needs {LEAST_RUNS} that passed or failed. `netsplit run --repeat 5` \
                 makes five."
            )
        })
    }

    fn rows(&self) -> Vec<Vec<String>> {
        let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let mut rows = Vec::new();
        for experiment in &self.experiments {
            let tally = |side: Option<Tally>| or_none(side.map(|tally| tally.to_string()));
            rows.push(vec![
                experiment.name.clone(),
                "verdicts".to_owned(),
                tally(experiment.old),
                tally(experiment.new),
                String::new(),
                experiment.finding.words().to_owned(),
            ]);
            for one in &experiment.figures {
                let spread = |side: Option<&Spread>| or_none(side.map(|spread| spread.text(one.figure.kind)));
                rows.push(vec![
                    String::new(),
                    one.figure.name.clone(),
                    spread(one.old.as_ref()),
                    spread(one.new.as_ref()),
                    one.change.map_or_default(change),
                    one.finding.words().to_owned(),
                ]);
            }
        }
        rows
    }
}

impl Answer {
    fn words(self) -> &'static str {
        match self {
            Self::NoRegression => "NO REGRESSION",
            Self::Regression => "REGRESSION",
            Self::CannotTell => "CANNOT TELL",
        }
    }
}

impl Experiment {
    /// Explains the gate's finding for the experiment's verdicts.
    pub(super) fn why(&self) -> String {
        let (Some(old), Some(new)) = (self.old, self.new) else { return self.finding.words().to_owned() };
        if self.finding == Finding::Regression {
            format!(
                "it fails in NEW ({new}) for a reason that OLD never had: {}",
                self.new_failures.join("; ")
            )
        } else if self.finding == Finding::FailuresNotComparable {
            format!(
                "it fails in NEW with {}, and the reports do not show whether OLD failed for the same reason",
                self.uncertain_failures.join("; ")
            )
        } else if self.has_enough_runs() && super::gate::is_judged_less_often(&old, &new) {
            format!("more runs neither passed nor failed in NEW ({new}) than in OLD ({old})")
        } else if self.has_enough_runs() {
            format!("it fails more often in NEW ({new}) than in OLD ({old}), which may be chance")
        } else {
            format!("too few runs to tell, {} in OLD and {} in NEW", old.judged(), new.judged())
        }
    }
}

impl Compared {
    /// Explains the gate's finding for this figure.
    pub(super) fn why(&self) -> String {
        let name = &self.figure.name;
        let threshold = (self.threshold.unwrap_or_default() * 1e6).round() / 1e4;
        match (self.finding, self.change) {
            (Finding::Regression, Some(found)) => {
                format!("{name} has changed by {}, and the threshold is {threshold}%", change(found))
            }
            (Finding::TooFewRuns, Some(found)) if found.interval.is_some() => format!(
                "{name} has changed by {}: too few runs to tell whether it is worse by more than {threshold}%",
                change(found)
            ),
            (Finding::MissingInNew, Some(_)) => format!("{name} is missing in some runs of NEW"),
            (finding, _) => format!("{name}: {}", finding.words()),
        }
    }
}

/// Formats a change like `+12% (+4% to +19%)`.
fn change(change: Change) -> String {
    let estimate = percent(change.estimate);
    match change.interval {
        Some(interval) => format!("{estimate} ({} to {})", percent(interval.low), percent(interval.high)),
        None => estimate,
    }
}

fn percent(share: f64) -> String {
    // Adding 0 turns -0 into 0.
    let percent = (share * 1e3).round() / 10.0 + 0.0;
    if percent.is_finite() { format!("{percent:+.1}%") } else { "no bound".to_owned() }
}
