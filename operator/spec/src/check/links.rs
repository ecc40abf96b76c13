//! Checks the quality of links.

use std::time::Duration;

use crate::links::Links;
use crate::report::Report;
use crate::units::{Share, format_bits, format_duration};

pub(super) const LONGEST: Duration = Duration::from_secs(10);
/// The maximum latency of a testnet's own links. A healed link must be measured at this latency within the
/// time limit of a proof.
const LONGEST_BASE: Duration = Duration::from_secs(2);
/// The range of rates, in bits per second. Below it, one packet takes seconds. Above it, the machine is the
/// bottleneck.
const RATES: (u64, u64) = (10_000, 100_000_000_000);

/// Checks the links of a fault.
pub(crate) fn check(report: &mut Report, path: &str, links: &Links) {
    report_all(report, path, links.problems());
}

/// Checks the links of a testnet.
pub(crate) fn check_base(report: &mut Report, path: &str, links: &Links) {
    report_all(report, path, base_problems(links));
}

/// Checks a testnet's links whose latency depends on regions. netsplit caps each link's jitter at its
/// latency.
pub(crate) fn check_regional(report: &mut Report, path: &str, links: &Links) {
    report_all(report, path, links.problems_above(LONGEST_BASE));
}

/// Returns the problems of one row of a matrix.
pub(crate) fn row_problems(links: &Links) -> Vec<(&'static str, String)> {
    let mut problems = base_problems(links);
    if links.latency.is_none() {
        problems.push(("latency", "is missing: write it, or remove the row if it is not known".to_owned()));
    }
    problems
}

fn base_problems(links: &Links) -> Vec<(&'static str, String)> {
    let mut problems = links.problems_above(LONGEST_BASE);
    if links.jitter > Some(links.latency.unwrap_or_default()) {
        let problem = "is larger than `latency`: a packet cannot arrive before it was sent";
        problems.push(("jitter", problem.to_owned()));
    }
    problems
}

fn report_all(report: &mut Report, path: &str, problems: Vec<(&'static str, String)>) {
    for (field, problem) in problems {
        report.problem(&format!("{path}.{field}"), problem);
    }
}

impl Links {
    /// Returns each invalid field with a message. It does not compare `jitter` with `latency`, because that
    /// depends on the testnet's links.
    pub fn problems(&self) -> Vec<(&'static str, String)> {
        self.problems_above(LONGEST)
    }

    fn problems_above(&self, longest: Duration) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();
        for (field, value) in [("latency", self.latency), ("jitter", self.jitter)] {
            if let Some(value) = value.filter(|value| *value > longest) {
                let hint = if value < Duration::from_mins(1) {
                    ""
                } else {
                    " (`m` means minutes, `ms` milliseconds)"
                };
                problems.push((field, format!("must be at most {}{hint}", format_duration(longest))));
            }
        }
        if let Some(rate) = self.rate
            && !(RATES.0..=RATES.1).contains(&rate)
        {
            let (least, most) = (format_bits(RATES.0), format_bits(RATES.1));
            problems.push(("rate", format!("must be between {least} and {most}")));
        }
        if self.loss == Some(Share::ALL) {
            problems
                .push(("loss", "no packet would arrive: use a `cut`, which netsplit can prove".to_owned()));
        }
        problems
    }
}
