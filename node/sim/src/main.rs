//! The command line of the simulator: `netsplit-sim SEEDS [--from N] [--mutation NAME]`.
//!
//! It simulates one scenario for each seed and prints a summary. If a scenario fails, it shrinks the first
//! failing one and exits with an error.

use std::time::Instant;

use anyhow::bail;
use clap::Parser;
use netsplit_sim::{Consensus, Mutation, Outcome, SECOND, Scenario, run_many, shrink};

#[derive(Debug, Parser)]
#[command(about = "Runs the consensus simulator over a range of seeds")]
struct Arguments {
    /// The number of consecutive seeds to run. Each seed determines one random scenario.
    #[arg(default_value_t = 100)]
    seeds: u64,
    /// The first seed to run.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// The consensus algorithm that the simulated nodes run.
    #[arg(long, default_value = "bft")]
    consensus: Consensus,
    /// Inject a deliberate defect, to check that the simulator detects it: no-fsync, no-certificate-check,
    /// no-replay or no-reexchange.
    #[arg(long, value_parser = mutation)]
    mutation: Option<Mutation>,
    /// Run each seed only once. By default, each seed runs twice, and fails if the events of the two runs
    /// differ.
    #[arg(long)]
    once: bool,
    /// The number of threads that run seeds in parallel.
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

fn mutation(name: &str) -> Result<Mutation, String> {
    let found = Mutation::ALL.iter().find(|(known, _)| *known == name);
    found
        .map(|(_, mutation)| *mutation)
        .ok_or_else(|| format!("known are {}", Mutation::ALL.map(|(known, _)| known).join(", ")))
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let start = Instant::now();
    let seeds = arguments.from..arguments.from + arguments.seeds;
    let outcomes =
        run_many(seeds, arguments.consensus, arguments.mutation, !arguments.once, arguments.threads);
    let sum = |of: fn(&Outcome) -> u64| outcomes.iter().map(of).sum::<u64>();
    let count = outcomes.len().max(1) as u64;
    println!("{count} seeds in {:.1} s", start.elapsed().as_secs_f64());
    println!(
        "heights {}, virtual seconds {}, messages {}, syncs {}, crashes {} ({} in boot), wipes {} ({} with a snapshot), forged {}, evidence {}, elections or reorganisations {}",
        sum(|o| o.heights),
        sum(|o| o.virtual_time) / SECOND,
        sum(|o| o.messages),
        sum(|o| o.syncs),
        sum(|o| o.crashes),
        sum(|o| o.crashes_in_boot),
        sum(|o| o.wipes),
        sum(|o| o.snapshots),
        sum(|o| o.forged),
        sum(|o| o.evidence),
        sum(|o| o.changes),
    );
    println!(
        "recovery: mean {:.2} s, most {:.2} s; highest round {}",
        sum(|o| o.recovery) as f64 / count as f64 / SECOND as f64,
        outcomes.iter().map(|o| o.recovery).max().unwrap_or(0) as f64 / SECOND as f64,
        outcomes.iter().map(|o| o.max_round).max().unwrap_or(0),
    );
    let failed: Vec<&Outcome> = outcomes.iter().filter(|o| o.failure.is_some()).collect();
    for outcome in failed.iter().take(10) {
        let failure = outcome.failure.as_deref().unwrap_or_default();
        println!("seed {}: {failure}", outcome.seed);
    }
    if let Some(first) = failed.first() {
        let (scenario, outcome) =
            shrink(Scenario::of(first.seed, arguments.mutation).under(arguments.consensus));
        println!(
            "seed {}, shrunk from {} messages to {}:\n{scenario}{}",
            first.seed,
            first.messages,
            outcome.messages,
            outcome.failure.unwrap_or_default()
        );
        bail!("{} of {count} seeds failed", failed.len());
    }
    Ok(())
}
