//! The outcome of an experiment: the document that `netsplit run --json` prints.

#[cfg(any(test, feature = "sample"))]
pub mod sample;

mod power_losses;
mod processes;
mod recoveries;

use std::collections::BTreeMap;

pub use netsplit_plan::experiment::{Crash, LostFile, LostKind, MeasuredPace, PowerLoss, Recovery};
use netsplit_plan::experiment::{ExitEvent, Outcome, Reason, TimelineEvent, Verdict};
use netsplit_spec::Links;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::processes::{ProcessOutcome, mebibytes};
pub use crate::{
    background::BackgroundCalls,
    crash_points::{ListedPoint, ListedPoints},
};
use crate::{cost::Cost, forks::Mining, graph::Graph, histogram, software::Ran, table};

/// The outcome of one run. The JSON keys are stable: you may add keys, but never rename one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunOutcome {
    pub experiment: String,
    pub testnet: String,
    /// The start of the run in Unix milliseconds. The timeline's `atMs` counts from here.
    pub started_ms: u64,
    pub verdict: Verdict,
    /// What the reader must know in order not to misread the verdict; `netsplit run` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub faults: Vec<FaultOutcome>,
    pub nodes: Vec<NodeOutcome>,
    /// The software that the nodes ran, in chronological order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub software: Vec<Ran>,
    /// The connections between `nodes` before the first fault. It is absent if this process did not observe
    /// that period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub graph: Option<Graph>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<Cost>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mining: Option<Mining>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace: Option<MeasuredPace>,
    /// The figures of the testnet's load while the experiment ran. They are absent if there was no load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Value>,
    /// The background calls during the run, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub background: BTreeMap<String, BackgroundCalls>,
    pub timeline: Vec<TimelineEvent>,
    /// The exits of the nodes' processes, with `atMs` as in the timeline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exits: Vec<ExitEvent>,
    /// The nodes that hung while no fault was active, if the run did not pass; `netsplit run` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hangs: Vec<netsplit_plan::Hang>,
    /// What each `powerOff` took back on each of its nodes, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub power_losses: Vec<PowerLoss>,
    /// The call at which each fault with `before` found its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<Crash>,
    /// The disk calls of each node, if the experiment has `listCrashPoints`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crash_points: Vec<ListedPoints>,
    /// The links as configured and as measured: before the first fault, under each set of faults, and after
    /// the last fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkSnapshot>,
    #[serde(default, skip_serializing_if = "Series::is_empty")]
    pub series: Series,
    /// The nodes' logs, if the run did not pass; `netsplit run` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<NodeLog>,
    /// The output of each script that was started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scripts: Vec<ScriptOutput>,
}

/// What a user's script has written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScriptOutput {
    /// The text of the script's expectation, or `loadScript`.
    pub text: String,
    /// The end of the script's standard output and standard error.
    pub output: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultOutcome {
    pub id: String,
    /// A description of the fault's effect, and of its links or nodes.
    #[serde(default)]
    pub description: String,
    /// When the fault was applied, in milliseconds since the start of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_at_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healed_at_ms: Option<u64>,
    /// The number of directed links that the fault cuts or changes.
    pub links: u64,
    /// The nodes that the fault affects, if it is a node fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    pub dropped: u64,
    pub proven: bool,
    pub evidence: String,
    #[serde(default)]
    pub recovery: Recovery,
}

impl FaultOutcome {
    /// Returns the ID without the experiment's name, such as `crash` or `crash/2`.
    pub fn name(&self) -> &str {
        self.id.split_once('/').map_or(self.id.as_str(), |(_, name)| name)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeOutcome {
    pub name: String,
    pub final_height: u64,
    pub final_id: String,
    /// The highest resident memory that was measured during the run, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_memory_bytes: Option<u64>,
    /// The node's processes, if it has sidecars.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub processes: Vec<ProcessOutcome>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeLog {
    pub node: String,
    /// The last state of the node's process, such as `exited (101)`. It is empty if the state is not known.
    pub state: String,
    /// The node's log file, relative to the folder of the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// A few lines of the log: the errors, and the last lines if the node has exited.
    pub lines: Vec<String>,
    /// The same selection from the output of each process, if the node has sidecars. It is not stored.
    #[serde(skip)]
    pub lines_by_process: BTreeMap<String, Vec<String>>,
}

/// A time series of the run, with a bounded number of points.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Series {
    pub points: Vec<Point>,
}

impl Series {
    fn is_empty(&self) -> bool {
        self.points.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    /// The time of this point, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The final height of each node, in the order of `nodes`.
    pub final_heights: Vec<u64>,
    /// The height of each node's newest block, final or not, as the node last reported it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub heads: Vec<u64>,
    /// The number of transfers that have been finalized since the load started.
    pub committed: Option<u64>,
    /// The mean time from submission to finality, in milliseconds, of the transfers that were finalized since
    /// the previous point.
    pub latency_ms: Option<f64>,
}

/// All links as measured at one time.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkSnapshot {
    pub moment: String,
    /// The time of the snapshot, in milliseconds since the start of the run.
    pub at_ms: u64,
    #[serde(default)]
    pub counts: LinkCounts,
    /// The measured links. If there are very many, only some are listed, starting with those that are not as
    /// configured.
    pub links: Vec<LinkOutcome>,
}

/// How many links were measured at one time, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LinkCounts {
    pub as_asked: usize,
    pub cut: usize,
    /// The number of links that do not have enough probes yet.
    pub unknown: usize,
    pub not_as_asked: usize,
}

impl LinkCounts {
    pub fn of(links: &[LinkOutcome]) -> Self {
        let mut counts = Self::default();
        for link in links {
            *match link {
                _ if link.problem.is_some() => &mut counts.not_as_asked,
                _ if link.awaited.is_some() => &mut counts.unknown,
                _ if link.cut => &mut counts.cut,
                _ => &mut counts.as_asked,
            } += 1;
        }
        counts
    }

    pub fn measured(self) -> usize {
        self.as_asked + self.cut + self.unknown + self.not_as_asked
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkOutcome {
    pub from: String,
    pub to: String,
    pub asked: Links,
    /// Whether a fault cut the link.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
    /// The measured one-way latency, without jitter.
    pub measured_ms: Option<f64>,
    /// The part of the measured latency that a busy machine added. It is absent below 0.1 ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_ms: Option<f64>,
    pub lost_percent: Option<f64>,
    /// The percentage of the arrived probes that were duplicated. It is absent if none were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicated_percent: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reordered_percent: Option<f64>,
    /// The measured rate in bits per second. It is absent unless the link has a rate that can be measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// How the link differs from `asked`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The reason why it is not known yet whether the link matches `asked`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited: Option<String>,
}

impl RunOutcome {
    /// Returns the outcome of a run of which nothing but the verdict is known.
    pub fn new(experiment: String, testnet: String, started_ms: u64, verdict: Verdict) -> Self {
        Self {
            experiment,
            testnet,
            started_ms,
            verdict,
            warnings: Vec::new(),
            faults: Vec::new(),
            nodes: Vec::new(),
            software: Vec::new(),
            graph: None,
            cost: None,
            mining: None,
            background: BTreeMap::new(),
            pace: None,
            load: None,
            timeline: Vec::new(),
            exits: Vec::new(),
            hangs: Vec::new(),
            power_losses: Vec::new(),
            crashes: Vec::new(),
            crash_points: Vec::new(),
            links: Vec::new(),
            series: Series::default(),
            logs: Vec::new(),
            scripts: Vec::new(),
        }
    }

    /// Returns whether the load ran on a chain that checks no signatures.
    pub fn is_load_unchecked(&self) -> bool {
        self.load.as_ref().is_some_and(|load| load.get("signaturesChecked") == Some(&Value::Bool(false)))
    }

    /// Returns a line with the processor time that netsplit spent on signing the load, or `None` if that time
    /// would be shown as zero. netsplit signs nothing for a Chain with `send`.
    pub fn cost_of_load(&self) -> Option<String> {
        let load = self.load.as_ref()?;
        let signing = load["signingSeconds"].as_f64().filter(|seconds| *seconds > 0.005)?;
        Some(format!("signing the load took {signing:.2} s of CPU in {:.1} s", load["seconds"].as_f64()?))
    }

    pub const KIND_COLUMNS: [&str; 5] = ["KIND", ">FINAL", ">P50 MS", ">P90 MS", ">P99 MS"];

    /// Returns a table row for each kind of transaction in a mixed load.
    pub fn kinds(&self) -> Vec<Vec<String>> {
        let kinds = self.load.iter().filter_map(|load| load["kinds"].as_object()).flatten();
        let numbers = |latency: &Value| {
            ["samples", "p50Ms", "p90Ms", "p99Ms"]
                .map(|key| format!("{:.0}", latency[key].as_f64().unwrap_or(0.0)))
        };
        kinds.map(|(kind, latency)| [kind.clone()].into_iter().chain(numbers(latency)).collect()).collect()
    }

    /// Returns the document that `--json` prints, which omits the fields that only the report needs.
    #[must_use]
    pub fn brief(&self) -> Self {
        Self {
            series: Series::default(),
            links: Vec::new(),
            graph: self.graph.as_ref().map(Graph::brief),
            ..self.clone()
        }
    }

    /// Returns the summary for the terminal.
    pub fn summary(&self) -> String {
        let mut out = String::new();
        if !self.verdict.expectations.is_empty() {
            let row = |result: &netsplit_plan::experiment::ExpectationResult| {
                vec![result.text.clone(), word(result.outcome).to_owned(), result.detail.clone()]
            };
            let rows: Vec<Vec<String>> = self.verdict.expectations.iter().map(row).collect();
            out += &table::render(&["EXPECTED", "RESULT", "SEEN"], &rows);
            out.push('\n');
        }
        if !self.faults.is_empty() {
            let row = |fault: &FaultOutcome| {
                let proven = if fault.proven { "yes" } else { "NO" };
                let links = if fault.nodes.is_empty() { fault.links.to_string() } else { "-".to_owned() };
                vec![fault.id.clone(), links, proven.to_owned(), fault.evidence.clone()]
            };
            let rows: Vec<Vec<String>> = self.faults.iter().map(row).collect();
            out += &table::render(&["FAULT", ">LINKS", "PROVEN", "EVIDENCE"], &rows);
            out.push('\n');
        }
        out.extend(self.blocks_between_faults().map(|line| line + "\n\n"));
        out += &self.lost_files();
        if !self.nodes.is_empty() {
            let row = |node: &NodeOutcome| {
                let id: String = node.final_id.chars().take(12).collect();
                vec![node.name.clone(), node.final_height.to_string(), id]
            };
            let rows: Vec<Vec<String>> = self.nodes.iter().map(row).collect();
            out += &table::render(&["NODE", ">FINAL", "BLOCK"], &rows);
            out.push('\n');
        }
        out += &self.process_table();
        if self.software.len() > 1 {
            out += &table::render(&Ran::COLUMNS, &self.software.iter().map(Ran::row).collect::<Vec<_>>());
            out.push('\n');
        }
        if let Some(graph) = self.graph.as_ref().filter(|graph| !graph.is_as_asked()) {
            out += &graph.to_string();
            out += "\n\n";
        }
        if let Some(mining) = &self.mining {
            if !mining.miners.is_empty() {
                out += &table::render(&Mining::COLUMNS, &mining.rows());
            }
            out.extend(mining.forks.iter().map(|fork| format!("{fork}\n")));
            out.push('\n');
        }
        out.extend(self.cost.map(|cost| format!("{cost}\n\n")));
        if let Some(load) = &self.load {
            let number = |path: &str| load.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
            let unchecked = if self.is_load_unchecked() { "; no signature is checked" } else { "" };
            let latency = if number("/committed") > 0.0 {
                let figures = ["p50", "p90", "p99", "max"]
                    .map(|name| format!("{name} {:.0} ms", number(&format!("/latency/{name}Ms"))));
                format!("; time to finality: {}", figures.join(", "))
            } else {
                String::new()
            };
            // These can become final too, so that more transfers are finalized than were accepted.
            let unanswered = number("/unanswered");
            let unanswered =
                if unanswered > 0.0 { format!("{unanswered:.0} unanswered, ") } else { String::new() };
            let line = format!(
                "transfers since the load started: {:.0} accepted, {unanswered}{:.0} finalized ({:.0}/s)\
                 {latency}{unchecked}\n",
                number("/accepted"),
                number("/committed"),
                number("/committedPerSecond"),
            );
            out.push_str(&line);
            let bars = load.get("latencyHistogram").and_then(Value::as_array).into_iter().flatten();
            let bars: Vec<(f64, u64)> =
                bars.filter_map(|bar| Some((bar["upToMs"].as_f64()?, bar["count"].as_u64()?))).collect();
            out += &histogram::line(&bars);
            out.extend(transactions(load));
            out.extend(self.cost_of_load().map(|cost| cost + "\n"));
            if !self.kinds().is_empty() {
                out += &table::render(&Self::KIND_COLUMNS, &self.kinds());
            }
            out.push('\n');
        }
        if !self.background.is_empty() {
            out += &table::render(&Self::BACKGROUND_COLUMNS, &self.background_rows());
            out.push('\n');
        }
        for log in self.logs.iter().filter(|log| !log.lines.is_empty()) {
            let lines = log.lines.join("\n  ");
            let text = format!("{} ({}) logged:\n  {lines}\n\n", log.node, log.state);
            out.push_str(&text);
        }
        out.extend(self.warnings.iter().map(|warning| format!("warning: {warning}\n\n")));
        for reason in self.verdict.reasons() {
            out.push_str(reason);
            out.push('\n');
        }
        let phase = self.verdict.phase.as_str().to_uppercase();
        let seconds = self.verdict.lasted_ms as f64 / 1000.0;
        let codes = listed_codes(&self.verdict.reason_codes());
        out + &format!("{phase}  {} in {seconds:.1} s{codes}\n", self.experiment)
    }
}

/// Returns the distinct reason codes in parentheses, so that a user can look them up in the manual.
fn listed_codes(codes: &[Reason]) -> String {
    let distinct = codes
        .iter()
        .enumerate()
        .filter(|(n, code)| **code != Reason::Unspecified && !codes[..*n].contains(code));
    let names: Vec<String> = distinct.map(|(_, code)| code.to_string()).collect();
    if names.is_empty() { String::new() } else { format!(" ({})", names.join(", ")) }
}

/// Describes what happened to the load's transactions. Reports of earlier releases do not have these counts.
fn transactions(load: &Value) -> Option<String> {
    let counts = load.get("transactions")?;
    let states = [
        ("final", "final"),
        ("failed", "failed"),
        ("refused", "refused"),
        ("lost", "lost"),
        ("pending", "pending"),
        ("notSent", "not sent"),
    ];
    let counts = states.map(|(key, state)| format!("{} {state}", counts[key].as_u64().unwrap_or(0)));
    let intended =
        load["transactions"]["failedAsIntended"].as_u64().map(|count| format!("{count} failed as intended"));
    let counts: Vec<String> = counts.into_iter().chain(intended).collect();
    let error = load["mostFrequentError"].as_str().map(|error| format!("most frequent error: {error}\n"));
    let earlier = load["finalBeforeRestart"].as_u64().map(|count| {
        format!(" since a loss of blocks restarted the load; about {count} more had been final before")
    });
    Some(format!(
        "transactions: {}{}\n{}",
        counts.join(", "),
        earlier.unwrap_or_default(),
        error.unwrap_or_default()
    ))
}

fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Passed => "passed",
        Outcome::Failed => "FAILED",
        Outcome::Invalid => "invalid",
        Outcome::NotJudged => "not judged",
    }
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::Problem;

    use super::*;

    #[test]
    fn the_summary_leaves_out_what_does_not_apply() {
        let summary = |hashes| {
            let load = serde_json::json!({ "committed": 0, "accepted": 10 });
            let cost = Cost { hashes, cpu_seconds: 0.02 };
            RunOutcome { cost: Some(cost), load: Some(load), ..sample::passed() }.summary()
        };
        let voted = summary(0);
        assert!(
            voted.contains("together: 0.020 s of CPU") && voted.contains("10 accepted, 0 finalized (0/s)\n"),
            "{voted}"
        );
        assert!(summary(900).contains("together: 900 hashes of work and 0.020 s of CPU"));
    }

    #[test]
    fn the_last_line_has_each_reason_code_once() {
        assert!(sample::passed().summary().ends_with(" s\n"));
        let mut failed = sample::failed();
        failed
            .verdict
            .problems
            .extend([Reason::LineLogged, Reason::NotRecovered].map(|code| Problem::new(code, "")));
        assert!(failed.summary().ends_with(" s (NotRecovered, LineLogged)\n"), "{}", failed.summary());
    }

    #[test]
    fn the_summary_shows_why_more_transfers_are_finalized_than_accepted() {
        let load = serde_json::json!({ "accepted": 5, "unanswered": 3, "committed": 7 });
        let summary = RunOutcome { load: Some(load), ..sample::passed() }.summary();
        assert!(summary.contains("5 accepted, 3 unanswered, 7 finalized"), "{summary}");
    }

    #[test]
    fn the_summary_mentions_signing_only_if_netsplit_signed_the_load() {
        let summary = |signing: f64| {
            let load = serde_json::json!({ "signingSeconds": signing, "seconds": 14.6 });
            RunOutcome { load: Some(load), ..sample::passed() }.summary()
        };
        assert!(summary(0.07).contains("signing the load took 0.07 s of CPU in 14.6 s\n"));
        assert!(!summary(0.0).contains("signing") && !summary(0.004).contains("signing"));
    }

    #[test]
    fn the_summary_counts_every_transaction_and_names_the_most_frequent_error() {
        let load = serde_json::json!({
            "transactions": {"final": 6, "failed": 5, "refused": 4, "lost": 3, "pending": 2, "notSent": 1},
            "mostFrequentError": "mempool is full",
        });
        let summary = RunOutcome { load: Some(load), ..sample::passed() }.summary();
        let said = "transactions: 6 final, 5 failed, 4 refused, 3 lost, 2 pending, 1 not sent\n\
                    most frequent error: mempool is full\n";
        assert!(summary.contains(said), "{summary}");
    }

    #[test]
    fn the_totals_of_a_restarted_load_say_what_they_leave_out() {
        let load = serde_json::json!({ "transactions": {}, "finalBeforeRestart": 43 });
        assert!(
            transactions(&load).unwrap().contains("restarted the load; about 43 more had been final before")
        );
    }

    #[test]
    fn the_summary_has_the_latency_of_transfers() {
        let load = serde_json::json!({
            "committed": 900, "accepted": 910, "committedPerSecond": 30.2, "signaturesChecked": true,
            "latency": {"p50Ms": 91.2, "p90Ms": 120.0, "p99Ms": 148.9, "maxMs": 180.4},
            "latencyHistogram": [{"upToMs": 100.0, "count": 800}, {"upToMs": 150.0, "count": 100}],
        });
        let summary = RunOutcome { load: Some(load), ..sample::passed() }.summary();
        let said = "transfers since the load started: 910 accepted, 900 finalized (30/s); \
                    time to finality: p50 91 ms, p90 120 ms, p99 149 ms, max 180 ms\n  \
                    ≤100 ms █▁ ≤150 ms\n\n";
        assert!(summary.contains(said), "{summary}");
    }
}
