//! Converts the parts of a verdict to those of an Experiment's status. Their keys are the same as in the verdict's
//! JSON, but the texts whose length a node determines are left out.

use netsplit_plan::experiment::{ExpectationKind, ExpectationResult, Facts, NodeExit, Problem, Verdict};
use netsplit_spec::crd::{ExitStatus, ExpectationStatus, FactsStatus, ProblemStatus};

/// Every node of a large testnet may have a problem of its own, and the object has to fit into etcd.
const MAX_PROBLEMS: usize = 32;

pub fn expectation(result: &ExpectationResult) -> ExpectationStatus {
    let expected = &result.expected;
    ExpectationStatus {
        text: result.text.clone(),
        outcome: format!("{:?}", result.outcome),
        reason: result.reason.as_ref().map(ToString::to_string),
        detail: result.detail.clone(),
        measured_ms: result.measured_ms.and_then(|ms| i64::try_from(ms).ok()),
        kind: (expected.kind != ExpectationKind::Unknown).then(|| expected.kind.to_string()),
        limit_ms: expected.limit_ms.and_then(|ms| i64::try_from(ms).ok()),
        after: expected.after.clone(),
        facts: facts(&result.facts),
    }
}

pub fn problems(verdict: &Verdict) -> Vec<ProblemStatus> {
    let exit = |NodeExit { status, moment, .. }: &NodeExit| ExitStatus {
        status: status.to_string(),
        code: status.code(),
        signal: status.signal(),
        moment: moment.to_string(),
    };
    let problem = |problem: &Problem| ProblemStatus {
        reason: problem.reason.to_string(),
        expectation: problem.expectation.map(|index| index as i64),
        exit: problem.facts.exit.as_ref().map(exit),
        facts: facts(&problem.facts),
    };
    verdict.problems.iter().take(MAX_PROBLEMS).map(problem).collect()
}

fn facts(facts: &Facts) -> FactsStatus {
    FactsStatus {
        fault: facts.fault.clone(),
        turn: facts.turn.map(i64::from),
        nodes: facts.nodes.clone(),
        process: facts.process.clone(),
        silent: facts.silent,
        standstill: facts.standstill,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_status_has_the_keys_of_the_verdict_for_a_bounded_number_of_problems() {
        let exit = json!({
            "reason": "NodeExited", "fault": "crash", "turn": 2, "nodes": ["a-0"], "process": "app",
            "exit": {"status": "killed (6)", "signal": 6, "moment": "inShutdown"},
        });
        let verdict = json!({
            "phase": "Failed", "expectations": [], "reasons": vec!["it exited"; 100], "problems": vec![&exit; 100],
            "lastedMs": 0,
        });
        let status = problems(&serde_json::from_value(verdict).unwrap());
        assert_eq!(json!(status), json!(vec![exit; MAX_PROBLEMS]));
    }
}
