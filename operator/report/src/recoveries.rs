//! Describes what the chain did between the faults of a run.

use netsplit_outcome::{FaultOutcome, RunOutcome};

/// Returns a line with the blocks from each heal to the next fault, if any fault began after a heal.
pub fn blocks_between_faults(outcome: &RunOutcome) -> Option<String> {
    let last_start_ms = outcome.faults.iter().filter_map(|fault| fault.applied_at_ms).max();
    let followed = outcome.faults.iter().filter(|fault| fault.healed_at_ms <= last_start_ms);
    let counts: Vec<String> = followed.filter_map(|fault| Some(fault.recovery.blocks?.to_string())).collect();
    (!counts.is_empty()).then(|| format!("new blocks between the faults: {}", counts.join(", ")))
}

/// Describes how the fault's nodes returned, if it was healed.
pub fn describe(fault: &FaultOutcome) -> Option<String> {
    let blocks = fault.recovery.blocks?;
    let stage = |name: &str, took_ms: Option<u64>| match took_ms {
        Some(took_ms) => format!("{name} after {:.1} s", took_ms as f64 / 1_000.0),
        None => format!("no {name}"),
    };
    Some(format!(
        "From the heal to the next fault or the end: {}, {}, {blocks} new block{} on the chain",
        stage("answer", fault.recovery.answer_ms),
        stage("progress", fault.recovery.progress_ms),
        if blocks == 1 { "" } else { "s" }
    ))
}

#[cfg(test)]
mod tests {
    use netsplit_outcome::{Recovery, sample};

    use super::*;

    #[test]
    fn the_summary_counts_the_blocks_between_faults_but_not_those_after_the_last() {
        let fault = |n: u64| FaultOutcome {
            applied_at_ms: Some(n * 2_000),
            healed_at_ms: Some(n * 2_000 + 1_000),
            recovery: Recovery { answer_ms: Some(400), progress_ms: None, blocks: Some(n) },
            ..sample::passed().faults.remove(0)
        };
        let summary = |count| {
            crate::summary(&RunOutcome { faults: (0..count).map(fault).collect(), ..sample::passed() })
        };
        assert!(summary(3).contains("new blocks between the faults: 0, 1\n"), "{}", summary(3));
        assert!(!summary(1).contains("between the faults"));
        assert!(describe(&fault(2)).unwrap().contains("answer after 0.4 s, no progress, 2 new blocks"));
    }
}
