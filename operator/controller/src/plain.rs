//! Faults by hand on a cluster: plain Experiments, which the command line and the live page make, and delete
//! to heal them.

use std::time::Duration;

use kube::{Api, api::ListParams};
use netsplit_engine::faults::Shape;
use netsplit_spec::{Experiment, FaultKind, Testnet, crd};

/// The label of the Experiments that netsplit has made: `run`, `hand` or `restart`.
pub const MADE_BY: &str = "netsplit.dev/made-by";
/// The annotation of an Experiment for which `netsplit run` has started the testnet.
pub const BEGINS_WITH_TESTNET: &str = "netsplit.dev/begins-with-testnet";

/// A fault without an end of its own lasts for the longest time that a fault can: a day.
pub const UNTIL_HEALED: Duration = Experiment::LONGEST_FAULT;

/// An experiment of this fault alone, from now on.
pub fn of_shape(testnet: &Testnet, shape: &Shape, lasts: Duration) -> Experiment {
    one_fault(testnet, shape.verb(), lasts, shape.kind())
}

/// Kills a node for the shortest time that a fault can have.
pub fn crash(testnet: &Testnet, node: &str) -> Experiment {
    one_fault(testnet, "restart", Duration::from_secs(1), FaultKind::Kill { kill: vec![node.to_owned()] })
}

/// An experiment of one fault that begins at once, without expectations. `word` names the fault and, with a
/// random number, the object.
fn one_fault(testnet: &Testnet, word: &str, lasts: Duration, kind: FaultKind) -> Experiment {
    Experiment {
        name: format!("{word}-{:06x}", rand::random_range(0..1_u32 << 24)),
        testnet: testnet.name.clone(),
        faults: vec![netsplit_spec::Fault {
            name: Some(word.to_owned()),
            at: Duration::ZERO,
            height: None,
            lasts,
            every: None,
            repeat: None,
            ramp: None,
            kind,
        }],
        expect: Vec::new(),
        baseline: None,
        settle: None,
        abort: None,
        allow_exits: false,
        folder: None,
        ttl_seconds_after_finished: None,
        origin: netsplit_spec::Origin::default(),
    }
}

/// The faults by hand of a testnet, also those that are over.
pub async fn made_by_hand(api: &Api<crd::Experiment>, testnet: &str) -> kube::Result<Vec<crd::Experiment>> {
    let mut all = api.list(&ListParams::default().labels(&format!("{MADE_BY}=hand"))).await?.items;
    all.retain(|object| object.spec.testnet() == testnet);
    Ok(all)
}

/// The shape of a fault that was made by hand.
pub fn shape_of(testnet: &Testnet, object: &crd::Experiment) -> Option<Shape> {
    Shape::of(testnet, &object.read().ok()?.faults.first()?.kind).ok()
}

pub fn is_over(object: &crd::Experiment) -> bool {
    object.status.as_ref().is_some_and(|status| status.finished_at.is_some())
}
