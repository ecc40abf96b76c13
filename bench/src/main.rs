//! `netsplit-bench` measures netsplit on this machine, and prints each figure next to its goal and baseline.
//!
//! The rows are listed in [`measures`]. If a row has several runs, it reports their median unless its name
//! says otherwise. A missed goal is printed but is not an error, because the machine may be small or busy, as
//! the load average shows.

mod chains;
mod cometbft;
mod comparison;
mod consensus;
mod cosmos;
mod cut;
mod etcd;
mod ethereum;
mod explore;
mod files;
mod harness;
mod idle_nodes;
mod images;
mod interposer;
mod kubernetes;
mod ledger;
mod links;
mod measures;
mod netns;
mod overhead;
mod peers;
mod propagation;
mod report;
mod scale;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use netsplit_backend_local::{
    AGENT_COMMAND, LAUNCH_COMMAND, ORPHAN_KILLER_COMMAND, SANDBOX_COMMAND, run_agent, run_launcher,
    run_orphan_killer, run_sandbox,
};

use crate::cometbft::baseline::Source;

/// Measure this machine: start-up, transfers, latency, memory, cuts, heals, peers, links, Kubernetes.
#[derive(Debug, Parser)]
#[command(name = "netsplit-bench", version)]
struct Cli {
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Fewer and shorter runs, in one or two minutes
    #[arg(long)]
    quick: bool,
    /// The folder of netsplit and netsplit-node [default: where this program is]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// A script that measures the baseline of latency and memory, in place of CometBFT. It gets the seconds and the rate
    /// as arguments, and prints `key=value` lines for latency_mean_ms, latency_worst_ms, idle_mib and loaded_mib
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Leave the baseline out
    #[arg(long)]
    no_baseline: bool,
    /// Only these rows: up, throughput, comparison, latency, cut, heal, peers, scale, news, consensus, ledger, files, chains, etcd, cosmos, ethereum, devnet, interposer, images, logs, explore, overhead, links, kubernetes
    #[arg(long, value_delimiter = ',', value_name = "ROWS")]
    only: Vec<measures::Part>,
}

fn main() -> ExitCode {
    // The local backend runs its helper processes by executing the current program with a hidden subcommand.
    let result = match std::env::args().nth(1).as_deref() {
        Some(SANDBOX_COMMAND) => run_sandbox().map_err(anyhow::Error::from),
        Some(AGENT_COMMAND) => run_agent().map_err(anyhow::Error::from),
        Some(ORPHAN_KILLER_COMMAND) => run_orphan_killer().map_err(anyhow::Error::from),
        Some(LAUNCH_COMMAND) => match run_launcher(&std::env::args().skip(3).collect::<Vec<_>>()) {
            Ok(code) => return code.into(),
            Err(error) => Err(error.into()),
        },
        Some(chains::NODE_COMMAND) => chains::run_node(&std::env::args().nth(2).unwrap_or_default()),
        Some(cosmos::node::COMMAND) => cosmos::node::run(),
        Some(interposer::CLOCK_COMMAND) => interposer::time_the_clock(),
        _ => bench(&Cli::parse()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("netsplit-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn bench(cli: &Cli) -> Result<()> {
    let programs = match &cli.programs {
        Some(folder) => folder.clone(),
        None => std::env::current_exe()?.parent().context("this program is in no folder")?.to_path_buf(),
    };
    let plan = if cli.quick { measures::Plan::quick() } else { measures::Plan::full() };
    let source = cli.baseline.as_deref().map_or(Source::CometBft, Source::Script);
    let baseline = (!cli.no_baseline).then_some(source);
    let runtime = tokio::runtime::Runtime::new().context("cannot start the runtime")?;
    let harness = harness::Harness::new(&programs)?;
    let rows = runtime.block_on(measures::all(&harness, &plan, &cli.only, baseline));
    if cli.json {
        println!("{}", serde_json::to_string_pretty(&rows)?);
    } else {
        print!("{}", report::table(&rows));
    }
    Ok(())
}
