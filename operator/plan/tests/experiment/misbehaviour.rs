//! Evidence of misbehaviour in final blocks, and how it ends a run.

use netsplit_plan::experiment::{
    Accusation, ConductObserved, MisbehaviourObserved, Observed, Phase, Reason, Verdict,
};

use crate::world::{World, experiment};

fn against(node: Option<&str>, height: u64) -> MisbehaviourObserved {
    let validator = Some("17".to_owned());
    let accusation =
        Accusation { height, validator, node: node.map(str::to_owned), kind: "double vote".to_owned() };
    MisbehaviourObserved { accusations: vec![accusation], ..MisbehaviourObserved::default() }
}

/// Runs a `join` of full-0, with a takeover after it. `seen` returns the observation for a time.
fn verdict(seen: impl Fn(u64) -> Option<MisbehaviourObserved> + 'static) -> Verdict {
    let edit = Box::new(move |now, observed: &mut Observed| observed.misbehaviour = seen(now));
    let valid = experiment(
        "faults: [{name: new, at: 2s, for: 2s, join: [full-0]}]\n  settle: 4s\n  expect: [{agreement: {}}]",
    );
    World { edit, conduct: ConductObserved::Byzantine(1), ..World::default() }
        .run(&valid, &|tick| tick == 60)
        .verdict
}

#[test]
fn evidence_fails_a_run_only_if_it_is_against_an_honest_node() {
    let failed = verdict(|now| (now == 3_000).then(|| against(Some("validator-1"), 15)));
    assert_eq!((failed.phase, failed.reason_codes()), (Phase::Failed, vec![Reason::Misbehaviour]));
    let said = "block 15 has evidence against validator-1 (validator 17): double vote; seen during `new`";
    assert_eq!(failed.reasons(), [said]);
    assert_eq!(verdict(|now| (now == 3_000).then(|| against(Some("validator-2"), 15))).phase, Phase::Passed);
}

#[test]
fn what_cannot_be_attributed_never_passes_even_after_a_takeover() {
    for (at_ms, seen, said) in [
        (3_000, against(None, 15), "fits no node"),
        (5_000, against(Some("full-0"), 19), "has erased"),
        (100, against(Some("validator-1"), 5), "before this run"),
        (
            6_100,
            MisbehaviourObserved { from_height: 30, ..MisbehaviourObserved::default() },
            "to 29 for evidence",
        ),
    ] {
        let verdict = verdict(move |now| (now == at_ms).then(|| seen.clone()));
        assert_eq!(
            (verdict.phase, verdict.reason_codes()),
            (Phase::Invalid, vec![Reason::MisbehaviourNotJudged])
        );
        assert!(verdict.reasons()[0].contains(said), "{:?}", verdict.reasons());
    }
}

#[test]
fn earlier_evidence_hides_no_later_one_and_counts_on_a_new_testnet() {
    let later = verdict(|now| Some(against(Some("validator-1"), if now < 3_000 { 5 } else { 15 })));
    assert!(later.phase == Phase::Failed && later.reasons()[0].starts_with("block 15 "), "{later:?}");
    let new = |_| Some(MisbehaviourObserved { begins_with_testnet: true, ..against(Some("validator-1"), 5) });
    assert_eq!(verdict(new).phase, Phase::Failed);
}
