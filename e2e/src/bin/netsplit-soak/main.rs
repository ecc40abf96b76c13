//! `netsplit-soak` runs the long trials.
//!
//! The first trial is an hour of load with random cuts and kills, after which memory, logs and disk usage
//! must be flat and all nodes must agree. The second repeats experiments next to busy loops, and no run may
//! blame the chain. The third repeats an experiment on shaped links that work as configured, and no run may
//! raise an alarm. In the fourth, all of netsplit's processes hang or die during faults.
//!
//! The exit code is 0 if every check passed, 1 if one failed, 2 for a usage error, and 3 if the soak itself
//! could not finish.

mod agreement;
mod disturb;
mod follow;
mod hour;
mod judge;
mod leftovers;
mod meter;
mod progress;
mod report;
mod shape;
mod trend;

use std::{panic::AssertUnwindSafe, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use netsplit_e2e::{Busy, BusyLoops, Experiment, Lab, Testnet, busy_run, faults_beyond_their_lease};

use crate::{
    progress::Progress,
    report::{Check, Report, Runs},
    shape::Shape,
};

/// The minimum duration. A shorter run ends before there is anything to judge.
const SHORTEST: Duration = Duration::from_mins(2);
/// The number of runs after which the testnet of a declared chain is replaced, because the final audit reads
/// all of its blocks again.
const RUNS_A_DECLARED_TESTNET: u32 = 5;
/// The default lease of a fault on one machine.
const LEASE: Duration = Duration::from_secs(15);

/// Run a testnet for long under load, kills and cuts; say what does not hold.
#[derive(Debug, Parser)]
#[command(name = "netsplit-soak", version)]
struct Cli {
    /// Length of the hour; the rest is scaled by it
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = netsplit_spec::parse_duration)]
    duration: Duration,
    /// Rules what is killed and cut, and when
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Transfers a second
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Only these parts
    #[arg(long, value_delimiter = ',', value_name = "PARTS")]
    only: Vec<Part>,
    /// Runs of the other parts [default: 50 of each experiment beside busy loops and 100 of the others in an hour, at least 5]
    #[arg(long, value_name = "N")]
    runs: Option<u32>,
    /// Write all measurements of the hour into this file, as CSV
    #[arg(long, value_name = "FILE")]
    readings: Option<PathBuf>,
    /// Print the result as JSON on standard output
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Load, kills and cuts
    Hour,
    /// Splits and kills beside two busy loops, again and again
    Busy,
    /// Shaped links with nothing wrong, again and again
    Clean,
    /// All of netsplit hangs or dies in the middle of faults, again and again
    Leases,
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    if cli.duration < SHORTEST {
        eprintln!("netsplit-soak: --duration must be at least {} s", SHORTEST.as_secs());
        return ExitCode::from(2);
    }
    // A lab panics with the reason when it cannot do its work. Its testnets are still taken down.
    match std::panic::catch_unwind(AssertUnwindSafe(|| soak(&cli))) {
        Ok(Ok(true)) => ExitCode::SUCCESS,
        Ok(Ok(false)) => ExitCode::FAILURE,
        Ok(Err(error)) => {
            eprintln!("netsplit-soak: {error:#}");
            ExitCode::from(3)
        }
        Err(_) => ExitCode::from(3),
    }
}

fn soak(cli: &Cli) -> Result<bool> {
    let wanted = |part| cli.only.is_empty() || cli.only.contains(&part);
    let mut report = Report::default();
    if wanted(Part::Hour) {
        let mut lab = Lab::on_the_real_host();
        let shape = Shape::new(cli.duration, cli.seed, cli.rate);
        report.hour = Some(hour::run(&mut lab, &shape, cli.readings.as_deref())?);
    }
    if wanted(Part::Busy) {
        report.busy = Some(busy(cli.runs.unwrap_or_else(|| Shape::busy_runs(cli.duration)))?);
    }
    let runs = cli.runs.unwrap_or_else(|| Shape::other_runs(cli.duration));
    if wanted(Part::Clean) {
        report.clean = Some(clean(runs)?);
    }
    if wanted(Part::Leases) {
        report.leases = Some(leases(runs));
    }
    if cli.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
        eprint!("{}", report.text());
    } else {
        print!("{}", report.text());
    }
    Ok(report.all_met())
}

/// Runs experiments next to busy loops. Each must be Passed, or Invalid because the host was overloaded, but
/// never Failed.
fn busy(runs: u32) -> Result<Runs> {
    let testnet = Testnet::new("busy");
    let etcd = Testnet { chain: "{name: etcd}", validators: 3, ..Testnet::new("busy") };
    let split = Experiment::halves("busy").expect_all_within("5s");
    let kill = |recovery: &str| {
        let fault = "kill: [validator-0]".to_owned();
        let experiment =
            Experiment { name: "kill".to_owned(), fault, lasts: 2, ..Experiment::halves("busy") };
        experiment.expect(&format!("recover: {{within: {recovery}}}")).expect("agreement: {}")
    };
    let name = "a busy machine is never a failing chain";
    let trial = |testnet: &Testnet, experiment: &Experiment, what: &str, runs: u32| {
        let how = format!("of {what} beside two busy loops");
        let mut result = run_repeatedly(name, testnet, experiment, &how, runs, true)?;
        result.check.detail = format!("{what}: {}", result.check.detail);
        anyhow::Ok(result)
    };
    let mut trials =
        vec![trial(&testnet, &split, "a split", runs)?, trial(&testnet, &kill("5s"), "a kill", runs)?];
    for done in (0..runs).step_by(RUNS_A_DECLARED_TESTNET as usize) {
        // etcd may need several elections.
        trials.push(trial(&etcd, &kill("15s"), "a kill of etcd", RUNS_A_DECLARED_TESTNET.min(runs - done))?);
    }
    let wrong: Vec<&str> =
        trials.iter().filter(|trial| !trial.check.is_met).map(|trial| trial.check.detail.as_str()).collect();
    let detail = if wrong.is_empty() { format!("{runs} runs of each experiment") } else { wrong.join("; ") };
    Ok(Runs {
        passed: trials.iter().map(|trial| trial.passed).sum(),
        host_overloaded: trials.iter().map(|trial| trial.host_overloaded).sum(),
        check: Check { name, is_met: wrong.is_empty(), detail },
    })
}

/// Checks that links that work as configured are measured as such in every run, despite their jitter and
/// loss.
fn clean(runs: u32) -> Result<Runs> {
    let links = "latency: 20ms, jitter: 4ms, loss: 0.5%, duplicate: 1%, reorder: 1%";
    let testnet = Testnet { links, load: 20, ..Testnet::new("clean") };
    let mut experiment = Experiment::halves("clean").expect("progress: {within: 10s}");
    "link: {from: [validator-0], to: [validator-1, validator-2], latency: 60ms, jitter: 10ms, loss: 2%}"
        .clone_into(&mut experiment.fault);
    let name = "links that are as configured raise no alarm";
    run_repeatedly(name, &testnet, &experiment, "with nothing wrong", runs, false)
}

fn run_repeatedly(
    name: &'static str,
    testnet: &Testnet,
    experiment: &Experiment,
    how: &str,
    runs: u32,
    beside_loops: bool,
) -> Result<Runs> {
    ensure!(runs > 0, "a trial of no runs shows nothing");
    let lab = Lab::on_the_real_host();
    let progress = Progress::new();
    let file = lab.write("testnet.yaml", &testnet.yaml());
    lab.ok(&["up", "-f", &file, "--detach"]);
    let file = lab.write("experiment.yaml", &experiment.yaml());
    let (mut passed, mut host_overloaded) = (0, 0);
    let mut wrong = Vec::new();
    let loops = beside_loops.then(BusyLoops::start);
    for run in 1..=runs {
        let came_to = busy_run(&lab, &file);
        progress.say(&format!("run {run} of {runs} {how}: {came_to:?}"));
        match came_to {
            Busy::Passed => passed += 1,
            Busy::HostOverloaded => host_overloaded += 1,
            Busy::Wrong(why) => wrong.push(format!("run {run}: {why}")),
        }
    }
    drop(loops);
    lab.ok(&["down"]);
    lab.assert_nothing_left();
    let detail = if wrong.is_empty() { format!("{runs} runs") } else { wrong.join("; ") };
    Ok(Runs { passed, host_overloaded, check: Check { name, is_met: wrong.is_empty(), detail } })
}

fn leases(times: u32) -> Check {
    let lab = Lab::on_the_real_host();
    let progress = Progress::new();
    let wrong = faults_beyond_their_lease(&lab, LEASE, times, |line| progress.say(line));
    let detail = if wrong.is_empty() { format!("{times} times each") } else { wrong.join("; ") };
    Check {
        name: "no fault outlives its lease, though all of netsplit hangs or dies",
        is_met: wrong.is_empty(),
        detail,
    }
}
