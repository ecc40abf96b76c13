//! What a scenario tells the summary of `make test`, which reads this line (scripts/results.py). The test
//! runner itself knows only whether a test has returned.

/// The scenario returns without having proven anything.
pub(crate) fn skipped(why: &str) {
    eprintln!("\nSKIPPED: {why}");
}
