//! The baseline of latency and memory: four CometBFT validators under CometBFT's own load generator, `load`.
//! Its tool `report` then computes the latencies from the stored blocks.

use std::collections::HashMap;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use super::{Change, CometBft, stdout_of};
use crate::harness::{Harness, read, wait_until};

const VALIDATORS: usize = 4;
/// The load is divided among this many validators, with one connection to each.
const CONNECTIONS: u32 = 2;
const TRANSACTION_BYTES: &str = "250";
const HEIGHT: &str = "cometbft_consensus_height{chain_id=\"bench\"}";
const CHANGES: [Change; 2] = [
    // CometBFT does not wait between blocks, whatever the testnet's block time is.
    ["timeout_commit = \"{{ blockMs }}ms\"", "timeout_commit = \"0s\""],
    // The bundled Chain's larger cache would count as CometBFT's memory.
    ["cache_size = 100000", "# cache_size = 100000"],
];

/// Specifies how the baseline is measured.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    CometBft,
    /// A script from the user, which receives the seconds and the rate as arguments, and prints `key=value`
    /// lines.
    Script(&'a Path),
}

/// The result of one run. Latency is in milliseconds, and memory is that of the largest node.
#[derive(Clone, Copy, Debug)]
pub struct Baseline {
    pub latency_mean: f64,
    pub latency_worst: f64,
    pub idle_mib: f64,
    pub loaded_mib: f64,
}

/// Offers `rate` transactions a second for `seconds`.
pub fn measure(harness: &Harness, source: Source<'_>, seconds: u64, rate: u32) -> Result<Baseline> {
    match source {
        Source::CometBft => measure_cometbft(harness, seconds, rate),
        Source::Script(script) => {
            let arguments = [seconds.to_string(), rate.to_string()];
            let output = stdout_of(Command::new("bash").arg(script).args(arguments));
            parse_script_output(&output.with_context(|| format!("{} failed", script.display()))?)
        }
    }
}

fn measure_cometbft(harness: &Harness, seconds: u64, rate: u32) -> Result<Baseline> {
    let cometbft = CometBft::build(&CHANGES)?;
    let testnet = cometbft.start(harness, "bft: {blockTime: 100ms}", VALIDATORS)?;
    let metrics = testnet.metrics_addresses()?;
    wait_until("CometBFT's third block", || Ok(read(&metrics[..1], [HEIGHT])?[0] >= 3.0))?;
    let idle_mib = testnet.largest_memory_mib()?;

    let addresses = testnet.api_addresses()?.into_iter().take(CONNECTIONS as usize);
    let endpoints: Vec<String> = addresses.map(|address| format!("ws://{address}/websocket")).collect();
    // The generator logs its progress, which is of interest only if it fails.
    let load = Command::new(cometbft.program("load"))
        .args(["-c", "1", "-s", TRANSACTION_BYTES, "--broadcast-tx-method", "async"])
        .args(["-T", &seconds.to_string(), "-r", &(rate / CONNECTIONS).to_string()])
        .args(["--endpoints", &endpoints.join(",")])
        .stdin(Stdio::null())
        .output()
        .context("cannot run CometBFT's load generator")?;
    let log = String::from_utf8_lossy(&load.stderr);
    ensure!(load.status.success(), "CometBFT's load generator ended with {}: {}", load.status, log.trim());
    let loaded_mib = testnet.largest_memory_mib()?;

    // `report` cannot open the database while the node has it open.
    let process = format!("/proc/{}", testnet.pids()?.first().context("the testnet has no nodes")?);
    testnet.run(&["kill", "validator-0"])?;
    wait_until("validator-0 to exit", || Ok(!Path::new(&process).exists()))?;
    let report = stdout_of(
        Command::new(cometbft.program("report"))
            .args(["--database-type", "goleveldb", "--data-dir"])
            .arg(testnet.node_folder("validator-0").join("data")),
    )?;
    Ok(Baseline {
        latency_mean: highest_latency_ms(&report, "Average Latency: ")?,
        latency_worst: highest_latency_ms(&report, "Maximum Latency: ")?,
        idle_mib,
        loaded_mib,
    })
}

/// Returns the highest duration that follows `label` in the output of `report`.
fn highest_latency_ms(report: &str, label: &str) -> Result<f64> {
    let latencies = report.lines().filter_map(|line| parse_ms(line.split_once(label)?.1.trim()));
    latencies.reduce(f64::max).with_context(|| format!("CometBFT's report has no `{}`", label.trim()))
}

/// Parses a duration of less than a minute as Go prints it, such as `297.1ms` or `1.2s`.
fn parse_ms(duration: &str) -> Option<f64> {
    [("µs", 0.001), ("ms", 1.0), ("s", 1_000.0)]
        .into_iter()
        .find_map(|(unit, factor)| Some(duration.strip_suffix(unit)?.parse::<f64>().ok()? * factor))
}

fn parse_script_output(text: &str) -> Result<Baseline> {
    let values: HashMap<&str, &str> = text.lines().filter_map(|line| line.trim().split_once('=')).collect();
    let number = |key: &str| -> Result<f64> {
        let value = values.get(key).with_context(|| format!("the baseline printed no {key}"))?;
        value.parse().with_context(|| format!("the baseline's {key} is {value}"))
    };
    Ok(Baseline {
        latency_mean: number("latency_mean_ms")?,
        latency_worst: number("latency_worst_ms")?,
        idle_mib: number("idle_mib")?,
        loaded_mib: number("loaded_mib")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cometbft::changed_chain;

    #[test]
    fn the_changes_apply_to_the_bundled_chain() {
        assert!(changed_chain(&CHANGES).unwrap().contains("timeout_commit = \"0s\""));
    }

    #[test]
    fn the_highest_latency_is_read_in_any_unit() {
        let report = "\tAverage Latency: 297.5ms\n\tAverage Latency: 1.5s\n\tMaximum Latency: 500µs\n";
        assert!((highest_latency_ms(report, "Average Latency: ").unwrap() - 1_500.0).abs() < 1e-9);
        assert!((highest_latency_ms(report, "Maximum Latency: ").unwrap() - 0.5).abs() < 1e-9);
        assert!(highest_latency_ms("", "Average Latency: ").is_err());
    }

    #[test]
    fn figures_are_read_by_name() {
        let text = "latency_mean_ms=297.5\nlatency_worst_ms=566\nidle_mib=17\nloaded_mib=125\nother=1\n";
        let baseline = parse_script_output(text).unwrap();
        assert!((baseline.latency_mean - 297.5).abs() < f64::EPSILON);
        assert!(parse_script_output("idle_mib=17\n").is_err());
        assert!(parse_script_output(&text.replace("=17", "=")).is_err());
    }
}
