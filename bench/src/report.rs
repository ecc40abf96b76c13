//! The rows of results, and their formatting as a table.

use std::{fmt::Write as _, time::Instant};

use serde::Serialize;

/// Whether a goal is an upper or a lower bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Goal {
    AtMost,
    AtLeast,
}

/// The result of one measurement. Its JSON keys are stable: you may add keys, but never rename one.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Row {
    pub measure: String,
    pub unit: &'static str,
    /// The samples in the order in which they were taken. The list is empty if the measurement failed.
    pub samples: Vec<f64>,
    /// The figure that is compared with the goal. It is the median, unless the measure's name says otherwise.
    pub reached: Option<f64>,
    pub goal: Goal,
    pub to_reach: f64,
    pub baseline: Option<f64>,
    /// Whether the figure must also beat the baseline.
    pub beats_baseline: bool,
    /// The one-minute load average at the time when the row was created.
    pub load_average: f64,
    /// The reason why there is no figure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl Row {
    pub fn new(measure: &str, unit: &'static str, goal: Goal, to_reach: f64) -> Self {
        Self {
            measure: measure.to_owned(),
            unit,
            samples: Vec::new(),
            reached: None,
            goal,
            to_reach,
            baseline: None,
            beats_baseline: false,
            load_average: load_average(),
            problem: None,
        }
    }

    /// Creates a row from the result of a single run.
    pub fn once(
        measure: &str,
        unit: &'static str,
        goal: Goal,
        to_reach: f64,
        measured: Result<f64, &anyhow::Error>,
    ) -> Self {
        let row = Self::new(measure, unit, goal, to_reach);
        match measured {
            Ok(value) => row.median_of(vec![value]),
            Err(error) => row.failed(error),
        }
    }

    /// Sets the row's figure to the median of `samples`.
    pub fn median_of(mut self, samples: Vec<f64>) -> Self {
        self.reached = quantile(&samples, 0.5);
        self.samples = samples;
        self
    }

    /// Sets the row's figure to the `share` quantile of `samples`.
    pub fn quantile_of(mut self, samples: Vec<f64>, share: f64) -> Self {
        self.reached = quantile(&samples, share);
        self.samples = samples;
        self
    }

    pub fn failed(mut self, error: &anyhow::Error) -> Self {
        self.problem = Some(format!("{error:#}"));
        self
    }

    /// Returns whether the goal is met and, if required, the baseline is beaten. Returns `None` if there is
    /// no figure, or if the baseline that it must beat is missing.
    pub fn ok(&self) -> Option<bool> {
        let reached = self.reached?;
        let meets = |bound: f64| match self.goal {
            Goal::AtMost => reached <= bound,
            Goal::AtLeast => reached >= bound,
        };
        if meets(self.to_reach) && self.beats_baseline {
            self.baseline.map(meets)
        } else {
            Some(meets(self.to_reach))
        }
    }
}

/// Returns the sample at the `share` quantile, or `None` if there are no samples.
pub fn quantile(samples: &[f64], share: f64) -> Option<f64> {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().checked_sub(1)?;
    let index = (share * sorted.len() as f64).ceil() as usize;
    sorted.get(index.saturating_sub(1).min(last)).copied()
}

/// Returns the milliseconds that have passed since `since`.
pub fn ms(since: Instant) -> f64 {
    since.elapsed().as_secs_f64() * 1000.0
}

/// Returns the one-minute load average, or 0 if the system does not provide one.
pub fn load_average() -> f64 {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().and_then(|word| word.parse().ok()).unwrap_or(0.0)
}

/// Prints the name of the current measurement. It goes to standard error, because standard output is reserved
/// for the figures.
pub fn progress(what: &str) {
    eprintln!("measuring: {what}");
}

/// Formats the rows as a human-readable table.
pub fn table(rows: &[Row]) -> String {
    let head = ["measure", "reached", "to reach", "baseline", "ok", "samples", "load"].map(str::to_owned);
    let mut lines = vec![head.to_vec()];
    lines.extend(rows.iter().map(cells));
    let widths: Vec<usize> = (0..head.len())
        .map(|column| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0))
        .collect();
    let mut out = String::new();
    for line in &lines {
        let mut text = String::new();
        for (column, (cell, width)) in line.iter().zip(&widths).enumerate() {
            let written = match column {
                0 | 4 => write!(text, "{cell:<width$}  "),
                _ => write!(text, "{cell:>width$}  "),
            };
            written.expect("writing to a string cannot fail");
        }
        out.push_str(text.trim_end());
        out.push('\n');
    }
    for row in rows {
        if let Some(problem) = &row.problem {
            writeln!(out, "not measured: {}: {problem}", row.measure)
                .expect("writing to a string cannot fail");
        } else if row.ok().is_none() {
            writeln!(out, "not judged: {}: there is no baseline to beat", row.measure)
                .expect("writing to a string cannot fail");
        }
    }
    let met = rows.iter().filter(|row| row.ok() == Some(true)).count();
    writeln!(out, "{met} of {} reached", rows.len()).expect("writing to a string cannot fail");
    out
}

fn cells(row: &Row) -> Vec<String> {
    let figure = |value: Option<f64>| value.map_or("-".to_owned(), |value| number(value, row.unit));
    let sign = if row.goal == Goal::AtMost { "<=" } else { ">=" };
    let ok = match row.ok() {
        None => "-",
        Some(true) => "yes",
        Some(false) => "NO",
    };
    vec![
        row.measure.clone(),
        figure(row.reached),
        format!("{sign} {}", number(row.to_reach, row.unit)),
        figure(row.baseline),
        ok.to_owned(),
        row.samples.len().to_string(),
        format!("{:.1}", row.load_average),
    ]
}

/// Formats a value with about three significant digits, followed by its unit.
fn number(value: f64, unit: &str) -> String {
    let digits = match value.abs() {
        small if small < 10.0 => 2,
        small if small < 100.0 => 1,
        _ => 0,
    };
    format!("{value:.digits$} {unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_samples() {
        let samples: Vec<f64> = (1..=20).rev().map(f64::from).collect();
        assert_eq!(quantile(&samples, 0.5), Some(10.0));
        assert_eq!(quantile(&samples, 0.95), Some(19.0));
        assert_eq!(quantile(&[7.0], 0.95), Some(7.0));
        assert_eq!(quantile(&[], 0.5), None);
    }

    #[test]
    fn a_goal_can_be_missed_and_so_can_the_baseline() {
        let row = |reached, goal| Row::new("m", "ms", goal, 100.0).median_of(vec![reached]);
        let ok = |reached, goal| row(reached, goal).ok();
        assert_eq!((ok(100.0, Goal::AtMost), ok(101.0, Goal::AtMost)), (Some(true), Some(false)));
        assert_eq!((ok(100.0, Goal::AtLeast), ok(99.0, Goal::AtLeast)), (Some(true), Some(false)));
        let mut beaten = row(150.0, Goal::AtLeast);
        beaten.baseline = Some(200.0);
        assert_eq!(beaten.ok(), Some(true), "only shown");
        beaten.beats_baseline = true;
        assert_eq!(beaten.ok(), Some(false));
        beaten.baseline = None;
        assert_eq!(beaten.ok(), None, "there is no baseline");
        beaten.to_reach = 160.0;
        assert_eq!(beaten.ok(), Some(false), "missed whatever the baseline is");
        assert_eq!(Row::new("m", "ms", Goal::AtMost, 1.0).ok(), None, "without a figure nothing is reached");
    }

    #[test]
    fn the_table_says_what_is_missing() {
        let rows = [
            Row::new("fast", "ms", Goal::AtMost, 20.0).median_of(vec![3.0, 4.0]),
            Row::new("gone", "ms", Goal::AtMost, 20.0).failed(&anyhow::anyhow!("no kernel")),
            Row { beats_baseline: true, ..Row::new("alone", "ms", Goal::AtMost, 20.0).median_of(vec![1.0]) },
        ];
        let text = table(&rows);
        assert!(text.contains("not judged: alone: there is no baseline to beat"), "{text}");
        assert!(text.contains("3.00 ms") && text.contains("<= 20.0 ms"), "{text}");
        assert!(text.contains("not measured: gone: no kernel") && text.contains("1 of 3 reached"), "{text}");
    }
}
