//! What a scenario tells the summary of `make test`, which reads these lines (scripts/results.py). The test
//! runner itself knows only whether a test has returned.

/// The scenario returns without having proven anything.
pub(crate) fn skipped(why: &str) {
    eprintln!("\nSKIPPED: {why}");
}

/// A run of an experiment proved nothing, and is made again.
pub(crate) fn repeated(why: &str) {
    eprintln!("\nREPEATED: {why}");
}
