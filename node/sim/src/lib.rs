//! Runs the real consensus engine, log and ledger of many nodes in one thread, under virtual time.
//!
//! The simulated faults are lossy and partitioned links, nodes that crash at any effect and forget what was
//! not synced, wrong clocks, a node that loses all its data and restores a snapshot, and one Byzantine
//! validator. A seed determines all of them, so that a failure can be reproduced.
//!
//! ```text
//! seed -> Scenario -> World: events by virtual time -> Engine::step -> outputs -> network -> events
//!                       after each event: Checker (no double vote, fork or loss); at the end: progress
//! ```

mod app;
mod byzantine;
mod checker;
mod fuse;
mod mining;
mod network;
mod node;
mod outcome;
mod rng;
mod scenario;
mod shrink;
mod storage;
mod verifier;
mod world;

use std::sync::Arc;

use netsplit_bft::Verifier;
use netsplit_core::ledger::Rules;

pub use outcome::Outcome;
pub use scenario::{Consensus, Mutation, Scenario, Topology, Wipe};
pub use shrink::shrink;

/// Virtual microseconds.
pub type Micros = u64;

/// One second of virtual time.
pub const SECOND: Micros = 1_000_000;

/// Runs one seed.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Outcome {
    run_scenario(Scenario::of(seed, mutation))
}

pub fn run_scenario(scenario: Scenario) -> Outcome {
    run_with(scenario, &verifier::CachingVerifier::shared())
}

fn run_with(scenario: Scenario, verifier: &Arc<dyn Verifier>) -> Outcome {
    match scenario.rules {
        Rules::Work(rules) => mining::run(scenario, rules),
        Rules::Fixed | Rules::Stake(_) => world::World::new(scenario, Arc::clone(verifier)).run(),
    }
}

/// Runs a scenario twice. A difference between the two runs is also a failure.
fn run_twice(scenario: Scenario) -> Outcome {
    // Whether a signature is good does not depend on the run.
    let verifier = verifier::CachingVerifier::shared();
    let mut first = run_with(scenario.clone(), &verifier);
    let second = run_with(scenario, &verifier);
    if first.failure.is_none() && first.trace != second.trace {
        first.failure = Some(format!("not deterministic: traces {:x} and {:x}", first.trace, second.trace));
    }
    first
}

/// Runs seeds on `threads` threads, and returns the outcomes in the order of the seeds. A panic becomes a
/// failed outcome.
pub fn run_many(
    seeds: std::ops::Range<u64>,
    consensus: Consensus,
    mutation: Option<Mutation>,
    twice: bool,
    threads: usize,
) -> Vec<Outcome> {
    use std::sync::atomic::{AtomicU64, Ordering};
    let next = AtomicU64::new(seeds.start);
    let one = |seed| {
        let scenario = Scenario::of(seed, mutation).under(consensus);
        let run = || if twice { run_twice(scenario) } else { run_scenario(scenario) };
        std::panic::catch_unwind(run).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            let text =
                text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default();
            Outcome { seed, failure: Some(format!("panic: {text}")), ..Outcome::default() }
        })
    };
    let work = || {
        let take = || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| *seed < seeds.end);
        std::iter::from_fn(take).map(one).collect::<Vec<_>>()
    };
    let mut outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("seeds that panic are outcomes")).collect()
    });
    outcomes.sort_by_key(|outcome| outcome.seed);
    outcomes
}
