//! Manual faults on a cluster. Each is an Experiment without expectations, which the command line or the live
//! page creates, and deletes to heal the fault.

use std::time::Duration;

use kube::{Api, ResourceExt as _, api::ListParams};
use netsplit_engine::faults::Shape;
use netsplit_spec::{Experiment, FaultKind, Testnet, crd};

/// The label on Experiments that netsplit created. Its value is `run`, `hand` (a manual fault) or `restart`.
pub const MADE_BY: &str = "netsplit.dev/made-by";
/// The annotation of an Experiment for which `netsplit run` has started the testnet.
pub const BEGINS_WITH_TESTNET: &str = "netsplit.dev/begins-with-testnet";

/// The duration of a manual fault that has none of its own. It is the longest that a fault can last, one day.
pub const UNTIL_HEALED: Duration = Experiment::LONGEST_FAULT;

/// Returns an experiment that consists of this one fault, which begins immediately.
pub fn of_shape(testnet: &Testnet, shape: &Shape, lasts: Duration) -> Experiment {
    one_fault(testnet, shape.verb(), lasts, shape.kind())
}

/// Returns an experiment that kills a node for the shortest time that a fault can last.
pub fn crash(testnet: &Testnet, node: &str) -> Experiment {
    one_fault(testnet, "restart", Duration::from_secs(1), FaultKind::Kill { kill: vec![node.to_owned()] })
}

/// Returns an experiment without expectations whose only fault begins immediately. `word` is the name of the
/// fault and, with a random suffix, the name of the object.
fn one_fault(testnet: &Testnet, word: &str, lasts: Duration, kind: FaultKind) -> Experiment {
    Experiment {
        name: format!("{word}-{:06x}", rand::random_range(0..1_u32 << 24)),
        testnet: testnet.name.clone(),
        faults: vec![netsplit_spec::Fault {
            name: Some(word.to_owned()),
            ..netsplit_spec::Fault::timed(Duration::ZERO, lasts, kind)
        }],
        expect: Vec::new(),
        baseline: None,
        settle: None,
        abort: None,
        allow_exits: false,
        list_crash_points: false,
        folder: None,
        ttl_seconds_after_finished: None,
        origin: netsplit_spec::Origin::default(),
    }
}

/// Returns whether an Experiment is a manual fault or restart. Every other Experiment is judged.
pub fn is_manual(object: &crd::Experiment) -> bool {
    let made_by = object.labels().get(MADE_BY).map(String::as_str);
    matches!(made_by, Some("hand" | "restart")) && !object.spec.has_expectations()
}

/// Lists the manual faults of a testnet, including those that are over.
pub async fn made_by_hand(api: &Api<crd::Experiment>, testnet: &str) -> kube::Result<Vec<crd::Experiment>> {
    let mut all = api.list(&ListParams::default().labels(&format!("{MADE_BY}=hand"))).await?.items;
    all.retain(|object| object.spec.testnet() == testnet);
    Ok(all)
}

/// Returns the shape of a manual fault.
pub fn shape_of(testnet: &Testnet, object: &crd::Experiment) -> Option<Shape> {
    Shape::of(testnet, &object.read().ok()?.faults.first()?.kind).ok()
}

pub fn is_over(object: &crd::Experiment) -> bool {
    object.status.as_ref().is_some_and(|status| status.finished_at.is_some())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_labelled_experiment_without_expectations_is_manual() {
        for (labels, expect, expected) in [
            (json!({}), json!([]), false),
            (json!({ MADE_BY: "run" }), json!([]), false),
            (json!({ MADE_BY: "hand" }), json!(["agreement"]), false),
            (json!({ MADE_BY: "hand" }), json!([]), true),
            (json!({ MADE_BY: "restart" }), json!([]), true),
        ] {
            let object = json!({ "metadata": { "labels": labels }, "spec": { "expect": expect } });
            assert_eq!(is_manual(&serde_json::from_value(object.clone()).unwrap()), expected, "{object}");
        }
    }
}
