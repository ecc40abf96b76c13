//! Seeds that must pass, and injected defects that must be found.

use std::time::Instant;

use netsplit_sim::{Consensus, Mutation, Outcome, SECOND, Scenario, run, run_many, shrink};

/// The number of seeds that are tested here. `make soak` runs ten thousand.
const SEEDS: u64 = 140;

fn threads() -> usize {
    std::thread::available_parallelism().map_or(2, usize::from)
}

/// Runs seeds until one fails, and returns the reason.
fn caught(mutation: Mutation, within: u64) -> String {
    let failure = |seed| run(seed, Some(mutation)).failure.map(|failure| (seed, failure));
    // The same seeds pass without the defect: see above.
    let (seed, failure) =
        (0..within).find_map(failure).unwrap_or_else(|| panic!("{mutation:?} was not caught"));
    println!("{mutation:?}: seed {seed}: {failure}");
    failure
}

#[test]
fn a_disk_that_lies_about_syncs_is_caught() {
    let failure = caught(Mutation::NoFsync, 100);
    assert!(
        ["lost a decision", "double sign", "voted twice", "older than the store"]
            .iter()
            .any(|kind| failure.contains(kind)),
        "{failure}"
    );
}

#[test]
fn accepting_unchecked_certificates_is_caught() {
    caught(Mutation::NoCertificateCheck, 50);
}

#[test]
fn not_replaying_the_log_is_caught() {
    let failure = caught(Mutation::NoReplay, 100);
    assert!(["double sign", "voted twice"].iter().any(|kind| failure.contains(kind)), "{failure}");
}

#[test]
fn deduplication_without_reexchange_is_caught() {
    let failure = caught(Mutation::NoReexchange, 100);
    assert!(failure.contains("stall"), "{failure}");
}

/// If blocks become final too soon, a partition forks the chain.
#[test]
fn a_fork_of_miners_is_caught_and_shrunk() {
    let hasty = |seed| {
        let mut scenario = Scenario::of(seed, None).under(Consensus::Pow);
        if let netsplit_core::ledger::Rules::Work(rules) = &mut scenario.rules {
            rules.final_depth = 1;
        }
        // This test is about partitions, so the clocks are correct.
        scenario.clocks_off_ms.fill(0);
        scenario
    };
    let faults = |scenario: &Scenario| scenario.to_string().lines().count() - 1;
    let forks = |scenario: &Scenario| {
        netsplit_sim::run_scenario(scenario.clone()).failure.is_some_and(|text| text.starts_with("fork"))
    };
    let (shrunk, _) =
        shrink((0..100).map(hasty).find(|scenario| faults(scenario) > 4 && forks(scenario)).expect("a fork"));
    assert!(forks(&shrunk) && faults(&shrunk) <= 2, "{shrunk}");
}

mod extended {
    use super::*;

    #[test]
    fn elected_validators_and_miners_agree() {
        for consensus in [Consensus::Dpos, Consensus::Pow] {
            let outcomes = run_many(0..40, consensus, None, true, 1);
            for outcome in &outcomes {
                assert_eq!(outcome.failure, None, "{consensus:?}, seed {}", outcome.seed);
            }
            let sum = |of: fn(&Outcome) -> u64| outcomes.iter().map(of).sum::<u64>();
            assert!(sum(|o| o.wipes) > 3, "{consensus:?}");
            assert!(
                sum(|o| o.changes) > 20 && sum(|o| o.crashes) > 20 && sum(|o| o.evidence) > 0,
                "{consensus:?}"
            );
        }
    }

    /// Runs each seed twice, for about 30 heights, and expects equal traces.
    #[test]
    fn every_seed_agrees() {
        let start = Instant::now();
        let outcomes = run_many(0..SEEDS, Consensus::Bft, None, true, threads());
        let failed: Vec<&Outcome> = outcomes.iter().filter(|outcome| outcome.failure.is_some()).collect();
        for outcome in failed.iter().take(5) {
            println!("seed {}: {}", outcome.seed, outcome.failure.as_deref().unwrap_or_default());
        }
        let sum = |of: fn(&Outcome) -> u64| outcomes.iter().map(of).sum::<u64>();
        println!("{SEEDS} seeds in {:?}, {} crashes", start.elapsed(), sum(|o| o.crashes));
        assert!(failed.is_empty(), "{} seeds failed; run `netsplit-sim 1 --from SEED`", failed.len());
        // The faults really happen.
        assert!(sum(|o| o.heights) >= 30 * SEEDS);
        assert!(sum(|o| o.crashes) > SEEDS, "crashes");
        assert!(sum(|o| o.crashes_in_boot) > SEEDS / 50, "crashes while booting");
        assert!(sum(|o| o.snapshots) > SEEDS / 30, "snapshots");
        assert!(sum(|o| o.forged) > 10 * SEEDS, "forgeries");
        assert!(sum(|o| o.evidence) > SEEDS, "double votes are proven");
        assert!(outcomes.iter().any(|o| o.max_round >= 4), "rounds");
        let recovery = sum(|o| o.recovery) / SEEDS;
        assert!(recovery < 3 * SECOND, "mean recovery {recovery} us");
    }
}
