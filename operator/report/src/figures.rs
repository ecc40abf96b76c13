//! Extracts the figures of a run that can be compared with those of another run. Only the necessary keys of
//! the run's JSON are read, because another release may have written it. It must have been migrated.

use std::{collections::BTreeMap, fmt};

use netsplit_plan::experiment::{ExpectationKind, Expected};
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

/// The quantity that a figure measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// A recovery time in milliseconds.
    Recovery,
    /// A latency in milliseconds.
    Latency,
    /// A throughput in transfers per second.
    Throughput,
    /// A memory size in bytes.
    Memory,
}

impl Kind {
    pub const ALL: [Self; 4] = [Self::Recovery, Self::Latency, Self::Throughput, Self::Memory];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Recovery => "recovery",
            Self::Latency => "latency",
            Self::Throughput => "throughput",
            Self::Memory => "memory",
        }
    }

    pub fn is_more_better(self) -> bool {
        self == Self::Throughput
    }

    /// Formats a value without its unit.
    fn number(self, value: f64) -> String {
        match self {
            Self::Recovery | Self::Latency => format!("{value:.0}"),
            Self::Throughput => format!("{value:.1}"),
            Self::Memory => format!("{:.1}", value / f64::from(1 << 20)),
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Self::Recovery | Self::Latency => " ms",
            Self::Throughput => "/s",
            Self::Memory => " MiB",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// One thing that a run measures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Figure {
    pub kind: Kind,
    /// The figure's name, such as `latency p99`.
    pub name: String,
}

/// Returns the figures of a run. A figure that was not measured is absent, never 0.
pub fn of(outcome: &Value) -> BTreeMap<Figure, f64> {
    let mut figures = BTreeMap::new();
    let mut add = |kind, name: &str, value: Option<f64>| {
        if let Some(value) = value.filter(|value| *value >= 0.0) {
            let known = figures.entry(Figure { kind, name: name.to_owned() }).or_insert(value);
            *known = value.max(*known);
        }
    };
    for expected in outcome["verdict"]["expectations"].as_array().into_iter().flatten() {
        if let Some(name) = recovery(expected) {
            add(Kind::Recovery, &name, expected["measuredMs"].as_f64());
        }
    }
    let load = &outcome["load"];
    // If no transfer became final, the latencies are written as 0.
    if load["committed"].as_u64().is_some_and(|committed| committed > 0) {
        add(Kind::Latency, "latency p50", load["latency"]["p50Ms"].as_f64());
        add(Kind::Latency, "latency p99", load["latency"]["p99Ms"].as_f64());
    }
    add(Kind::Throughput, "throughput", load["committedPerSecond"].as_f64());
    add(Kind::Memory, "memory of a node", largest_node(outcome));
    figures
}

/// Returns the name of the figure that an expectation measures. The name omits the limit, which may change
/// between releases.
fn recovery(result: &Value) -> Option<String> {
    let expected = Expected::deserialize(result).ok()?;
    let name = match expected.kind {
        ExpectationKind::Recover => "recovery",
        ExpectationKind::Converge => "convergence",
        _ => return None,
    };
    Some(expected.after.map_or_else(|| name.to_owned(), |fault| format!("{name} after {fault}")))
}

/// Returns the highest peak memory of any node. Returns `None` if any node's peak is unknown, because that
/// one may be the highest.
fn largest_node(outcome: &Value) -> Option<f64> {
    let peaks = outcome["nodes"].as_array()?.iter().map(|node| node["peakMemoryBytes"].as_f64());
    peaks.collect::<Option<Vec<f64>>>()?.into_iter().reduce(f64::max)
}

/// The values of one figure over several runs. The JSON keys are stable: add new ones, but never rename one.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
    /// All values, in ascending order.
    pub values: Vec<f64>,
}

impl Spread {
    /// Returns the spread of these values, or `None` if there are none.
    pub fn of(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        Some(Self { min: *values.first()?, max: *values.last()?, median: median(&values), values })
    }

    /// Formats the spread like `412 ms (380 to 455)`.
    pub fn text(&self, kind: Kind) -> String {
        let median = format!("{}{}", kind.number(self.median), kind.unit());
        if self.values.len() == 1 {
            return median;
        }
        format!("{median} ({} to {})", kind.number(self.min), kind.number(self.max))
    }
}

/// Returns the median of a slice, which must be sorted and not empty.
pub fn median(sorted: &[f64]) -> f64 {
    f64::midpoint(sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn named(outcome: &Value) -> Vec<String> {
        let mut outcome = outcome.clone();
        netsplit_outcome::migration::outcome(&mut outcome);
        of(&outcome).iter().map(|(figure, value)| format!("{}: {value}", figure.name)).collect()
    }

    #[test]
    fn what_was_measured_is_found_under_a_name_without_its_limit() {
        let outcome = json!({
            "verdict": {"expectations": [
                {"text": "stall within 5s of `split`", "measuredMs": 9},
                {"text": "recover within 5s of the heal of `split`", "measuredMs": 412},
            ]},
            "load": {"committed": 9, "committedPerSecond": 3.5, "latency": {"p50Ms": 80.0, "p99Ms": 95.0}},
            "nodes": [{"peakMemoryBytes": 7}, {"peakMemoryBytes": 5}],
        });
        let expected = [
            "recovery after split: 412",
            "latency p50: 80",
            "latency p99: 95",
            "throughput: 3.5",
            "memory of a node: 7",
        ];
        assert_eq!(named(&outcome), expected);
    }

    #[test]
    fn what_was_not_measured_is_absent() {
        let outcome = json!({
            "verdict": {"expectations": [{"text": "recover within 5s", "measuredMs": null}]},
            "load": {"committed": 0, "committedPerSecond": 0.0, "latency": {"p50Ms": 0.0, "p99Ms": 0.0}},
            "nodes": [{"peakMemoryBytes": 7}, {}],
        });
        assert_eq!(named(&outcome), ["throughput: 0"]);
    }
}
