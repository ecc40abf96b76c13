//! The summary of a run for the terminal.

use netsplit_outcome::{FaultOutcome, NodeOutcome, RunOutcome};
use netsplit_plan::experiment::{Outcome, Reason};
use serde_json::Value;

use crate::{histogram, recoveries, rows, table};

/// The maximum number of lost changes in a summary. The JSON and the report have more.
const MAX_ROWS: usize = 12;

/// Returns the summary for the terminal.
pub fn summary(outcome: &RunOutcome) -> String {
    let mut out = String::new();
    if !outcome.verdict.expectations.is_empty() {
        let row = |result: &netsplit_plan::experiment::ExpectationResult| {
            vec![result.text.clone(), word(result.outcome).to_owned(), result.detail.clone()]
        };
        let rows: Vec<Vec<String>> = outcome.verdict.expectations.iter().map(row).collect();
        out += &table::render(&["EXPECTED", "RESULT", "SEEN"], &rows);
        out.push('\n');
    }
    if !outcome.faults.is_empty() {
        let row = |fault: &FaultOutcome| {
            let proven = if fault.proven { "yes" } else { "NO" };
            let links = if fault.nodes.is_empty() { fault.links.to_string() } else { "-".to_owned() };
            vec![fault.id.clone(), links, proven.to_owned(), fault.evidence.clone()]
        };
        let rows: Vec<Vec<String>> = outcome.faults.iter().map(row).collect();
        out += &table::render(&["FAULT", ">LINKS", "PROVEN", "EVIDENCE"], &rows);
        out.push('\n');
    }
    out.extend(recoveries::blocks_between_faults(outcome).map(|line| line + "\n\n"));
    out += &lost_files(outcome);
    if !outcome.nodes.is_empty() {
        let row = |node: &NodeOutcome| {
            let id: String = node.final_id.chars().take(12).collect();
            vec![node.name.clone(), node.final_height.to_string(), id]
        };
        let rows: Vec<Vec<String>> = outcome.nodes.iter().map(row).collect();
        out += &table::render(&["NODE", ">FINAL", "BLOCK"], &rows);
        out.push('\n');
    }
    out += &process_table(outcome);
    if outcome.software.len() > 1 {
        out += &table::render(
            &rows::SOFTWARE_COLUMNS,
            &outcome.software.iter().map(rows::software).collect::<Vec<_>>(),
        );
        out.push('\n');
    }
    if let Some(graph) = outcome.graph.as_ref().filter(|graph| !graph.is_as_asked()) {
        out += &graph.to_string();
        out += "\n\n";
    }
    if let Some(mining) = &outcome.mining {
        if !mining.miners.is_empty() {
            out += &table::render(&rows::MINER_COLUMNS, &rows::miners(mining));
        }
        out.extend(mining.forks.iter().map(|fork| format!("{fork}\n")));
        out.push('\n');
    }
    out.extend(outcome.cost.map(|cost| format!("{cost}\n\n")));
    if let Some(load) = &outcome.load {
        let number = |path: &str| load.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
        let unchecked = if outcome.is_load_unchecked() { "; no signature is checked" } else { "" };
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
        out.extend(rows::cost_of_load(outcome).map(|cost| cost + "\n"));
        if !rows::kinds(outcome).is_empty() {
            out += &table::render(&rows::KIND_COLUMNS, &rows::kinds(outcome));
        }
        out.push('\n');
    }
    if !outcome.background.is_empty() {
        out += &table::render(&rows::BACKGROUND_COLUMNS, &rows::background(outcome));
        out.push('\n');
    }
    for log in outcome.logs.iter().filter(|log| !log.lines.is_empty()) {
        let lines = log.lines.join("\n  ");
        let text = format!("{} ({}) logged:\n  {lines}\n\n", log.node, log.state);
        out.push_str(&text);
    }
    out.extend(outcome.warnings.iter().map(|warning| format!("warning: {warning}\n\n")));
    for reason in outcome.verdict.reasons() {
        out.push_str(reason);
        out.push('\n');
    }
    let phase = outcome.verdict.phase.as_str().to_uppercase();
    let seconds = outcome.verdict.lasted_ms as f64 / 1000.0;
    let codes = listed_codes(&outcome.verdict.reason_codes());
    out + &format!("{phase}  {} in {seconds:.1} s{codes}\n", outcome.experiment)
}

/// Returns a table of lost changes that begins with the latest power loss, or nothing if there are none.
fn lost_files(outcome: &RunOutcome) -> String {
    let mut all = outcome.power_losses.iter().rev().flat_map(|loss| {
        loss.lost.iter().map(|file| vec![loss.fault.clone(), loss.node.clone(), file.to_string()])
    });
    let rows: Vec<Vec<String>> = all.by_ref().take(MAX_ROWS).collect();
    if rows.is_empty() {
        return String::new();
    }
    let more = if all.next().is_some() { "`--json` and `--report` list more files\n" } else { "" };
    table::render(&["POWER LOSS", "NODE", "LOST"], &rows) + more + "\n"
}

fn process_table(outcome: &RunOutcome) -> String {
    let rows = rows::processes(outcome);
    if rows.is_empty() { String::new() } else { table::render(&rows::PROCESS_COLUMNS, &rows) + "\n" }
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
    use netsplit_outcome::{Cost, sample};
    use netsplit_plan::experiment::Problem;

    use super::*;

    #[test]
    fn the_summary_leaves_out_what_does_not_apply() {
        let with = |hashes| {
            let load = serde_json::json!({ "committed": 0, "accepted": 10 });
            let cost = Cost { hashes, cpu_seconds: 0.02 };
            summary(&RunOutcome { cost: Some(cost), load: Some(load), ..sample::passed() })
        };
        let voted = with(0);
        assert!(
            voted.contains("together: 0.020 s of CPU") && voted.contains("10 accepted, 0 finalized (0/s)\n"),
            "{voted}"
        );
        assert!(with(900).contains("together: 900 hashes of work and 0.020 s of CPU"));
    }

    #[test]
    fn the_last_line_has_each_reason_code_once() {
        assert!(summary(&sample::passed()).ends_with(" s\n"));
        let mut failed = sample::failed();
        failed
            .verdict
            .problems
            .extend([Reason::LineLogged, Reason::NotRecovered].map(|code| Problem::new(code, "")));
        assert!(summary(&failed).ends_with(" s (NotRecovered, LineLogged)\n"), "{}", summary(&failed));
    }

    #[test]
    fn the_summary_shows_why_more_transfers_are_finalized_than_accepted() {
        let load = serde_json::json!({ "accepted": 5, "unanswered": 3, "committed": 7 });
        let summary = summary(&RunOutcome { load: Some(load), ..sample::passed() });
        assert!(summary.contains("5 accepted, 3 unanswered, 7 finalized"), "{summary}");
    }

    #[test]
    fn the_summary_mentions_signing_only_if_netsplit_signed_the_load() {
        let with = |signing: f64| {
            let load = serde_json::json!({ "signingSeconds": signing, "seconds": 14.6 });
            summary(&RunOutcome { load: Some(load), ..sample::passed() })
        };
        assert!(with(0.07).contains("signing the load took 0.07 s of CPU in 14.6 s\n"));
        assert!(!with(0.0).contains("signing") && !with(0.004).contains("signing"));
    }

    #[test]
    fn the_summary_counts_every_transaction_and_names_the_most_frequent_error() {
        let load = serde_json::json!({
            "transactions": {"final": 6, "failed": 5, "refused": 4, "lost": 3, "pending": 2, "notSent": 1},
            "mostFrequentError": "mempool is full",
        });
        let summary = summary(&RunOutcome { load: Some(load), ..sample::passed() });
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
        let summary = summary(&RunOutcome { load: Some(load), ..sample::passed() });
        let said = "transfers since the load started: 910 accepted, 900 finalized (30/s); \
                    time to finality: p50 91 ms, p90 120 ms, p99 149 ms, max 180 ms\n  \
                    ≤100 ms █▁ ≤150 ms\n\n";
        assert!(summary.contains(said), "{summary}");
    }
}
