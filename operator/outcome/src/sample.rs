//! Outcomes for tests.

use netsplit_plan::experiment::{
    ExpectationResult, Outcome, Phase, Problem, Reason, TimelineEvent, TimelineKind, Verdict,
};
use netsplit_spec::Links;

use super::{
    FaultOutcome, LinkCounts, LinkOutcome, LinkSnapshot, NodeOutcome, Point, Recovery, RunOutcome, Series,
    migration,
};

fn expectation(text: &str, outcome: Outcome, detail: &str) -> ExpectationResult {
    ExpectationResult {
        text: text.to_owned(),
        outcome,
        reason: (outcome == Outcome::Failed).then_some(Reason::NotRecovered),
        detail: detail.to_owned(),
        measured_ms: Some(412),
        expected: migration::expected(text),
        facts: Box::default(),
    }
}

/// Returns a passed run of 30 s with a split of 10 s.
pub fn passed() -> RunOutcome {
    let link = |from: &str, to: &str| LinkOutcome {
        from: from.to_owned(),
        to: to.to_owned(),
        asked: Links { latency: Some(std::time::Duration::from_millis(20)), ..Links::default() },
        cut: false,
        measured_ms: Some(20.06),
        late_ms: None,
        lost_percent: Some(0.0),
        duplicated_percent: None,
        reordered_percent: None,
        rate: None,
        problem: None,
        awaited: None,
    };
    let point = |n: u64| Point {
        at_ms: n * 250,
        final_heights: vec![n.min(20) + n.saturating_sub(60), n.min(20) + n.saturating_sub(61)],
        heads: Vec::new(),
        committed: Some(n.min(20) * 25 + n.saturating_sub(60) * 25),
        latency_ms: (!(20..60).contains(&n)).then_some(180.0),
    };
    RunOutcome {
        experiment: "split-brain".to_owned(),
        testnet: "quickstart".to_owned(),
        started_ms: 1_800_000_000_000,
        warnings: Vec::new(),
        verdict: Verdict {
            phase: Phase::Passed,
            expectations: vec![
                expectation("stall within 5s", Outcome::Passed, "no block finalized for 15.2 s"),
                expectation("recover within 10s", Outcome::Passed, "every node after 0.41 s"),
            ],
            problems: Vec::new(),
            lasted_ms: 30_000,
        },
        faults: vec![FaultOutcome {
            id: "split".to_owned(),
            description: "a -> b; b -> a".to_owned(),
            applied_at_ms: Some(5_000),
            healed_at_ms: Some(15_000),
            links: 2,
            nodes: Vec::new(),
            dropped: 1_000,
            proven: true,
            evidence: "1000 packets dropped, 600 probes sent and none arrived".to_owned(),
            recovery: Recovery::default(),
        }],
        nodes: ["a", "b"]
            .map(|name| NodeOutcome {
                name: name.to_owned(),
                final_height: 80,
                final_id: "c0ffee".to_owned(),
                peak_memory_bytes: Some(40 << 20),
                processes: Vec::new(),
            })
            .to_vec(),
        load: None,
        timeline: vec![TimelineEvent {
            at_ms: 5_000,
            kind: TimelineKind::FaultApplied,
            text: "split applied".to_owned(),
        }],
        links: vec![LinkSnapshot {
            moment: "before the first fault".to_owned(),
            at_ms: 4_900,
            counts: LinkCounts { as_asked: 2, ..LinkCounts::default() },
            links: vec![link("a", "b"), link("b", "a")],
        }],
        series: Series { points: (0..120).map(point).collect() },
        logs: Vec::new(),
        software: Vec::new(),
        graph: None,
        cost: None,
        mining: None,
        background: std::collections::BTreeMap::new(),
        pace: None,
        power_losses: Vec::new(),
        crashes: Vec::new(),
        crash_points: Vec::new(),
        scripts: Vec::new(),
        hangs: Vec::new(),
        exits: Vec::new(),
    }
}

pub fn failed() -> RunOutcome {
    let mut outcome = passed();
    outcome.verdict.phase = Phase::Failed;
    outcome.verdict.expectations[1] =
        expectation("recover within 10s", Outcome::Failed, "no new final block within 10 s");
    let miss = Problem::new(Reason::NotRecovered, "recover within 10s: no new final block within 10 s");
    outcome.verdict.problems.push(Problem { expectation: Some(1), ..miss });
    outcome
}
