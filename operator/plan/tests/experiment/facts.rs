//! The typed fields of verdicts, and how they are recovered for the verdicts of earlier releases.

use netsplit_outcome::migration;
use netsplit_plan::experiment::{ExitMoment, ExitStatus, ExpectationKind, Observed, Reason, Verdict};
use serde_json::{Value, json};

use crate::world::{World, experiment, split_brain};

/// Returns the verdict as it is read from JSON that has only the keys of an earlier release.
fn as_earlier(verdict: &Verdict) -> Verdict {
    let mut stored = json!(verdict);
    assert_eq!(&serde_json::from_value::<Verdict>(stored.clone()).expect("a verdict"), verdict);
    stored.as_object_mut().expect("an object").remove("problems");
    for result in
        stored["expectations"].as_array_mut().expect("a list").iter_mut().filter_map(Value::as_object_mut)
    {
        result.retain(|key, _| ["text", "outcome", "reason", "detail", "measuredMs"].contains(&key.as_str()));
    }
    migration::verdict(&mut stored);
    serde_json::from_value(stored).expect("a verdict")
}

#[test]
fn a_miss_has_its_expectation_its_fault_and_its_node() {
    let verdict = split_brain(&mut World { ignores_cuts: true, ..World::default() }).verdict;
    let stored = json!(verdict);
    let (result, problem) = (&stored["expectations"][0], &stored["problems"][0]);
    assert_eq!(json!([result["kind"], result["limitMs"], result["after"]]), json!(["stall", 5_000, "split"]));
    assert_eq!(json!([problem["expectation"], problem["fault"]]), json!([0, "split"]));
    assert_eq!(
        (&stored["reasons"], &stored["reasonCodes"]),
        (&json!([problem["text"]]), &json!(["NotStalled"]))
    );
    let [node] = &verdict.problems[0].facts.nodes[..] else { panic!("{verdict:#?}") };
    assert!(verdict.expectations[0].detail.starts_with(node), "{verdict:#?}");
    assert_eq!(as_earlier(&verdict), verdict);
}

#[test]
fn a_miss_in_an_earlier_turn_has_that_turn() {
    let valid = experiment(
        "faults: [{name: split, at: 5s, for: 10s, every: 20s, repeat: 2, partition: [[validator-0, validator-1], \
         [validator-2, validator-3, full-0, full-1]]}]\n  expect: [{stall: {within: 5s}}]",
    );
    let verdict = World { ignores_cuts: true, ..World::default() }.run(&valid, &|_| false).verdict;
    let (expected, facts) = (&verdict.expectations[0].expected, &verdict.problems[0].facts);
    assert_eq!((expected.kind, expected.after.as_deref()), (ExpectationKind::Stall, Some("split/2")));
    assert_eq!((facts.fault.as_deref(), facts.turn), (Some("split"), Some(1)));
}

#[test]
fn an_exit_has_its_node_its_signal_and_its_moment() {
    let up = Box::new(|node, now| node != 2 || now < 6_900);
    let verdict = split_brain(&mut World { up, ..World::default() }).verdict;
    for verdict in [as_earlier(&verdict), verdict] {
        let facts = &verdict.problems[0].facts;
        let exit = facts.exit.as_ref().unwrap();
        assert_eq!(facts.exited_node(), Some("validator-2"));
        assert_eq!((&exit.status, exit.moment), (&ExitStatus::Signal(9), ExitMoment::DuringRun));
    }
}

#[test]
fn a_silent_node_stays_marked_when_an_overload_excuses_it() {
    let edit = Box::new(|now: u64, observed: &mut Observed| {
        observed.nodes[4].following = now < 19_000;
        observed.host.cpu_pressure = Some(1.0);
    });
    let verdict = split_brain(&mut World { edit, ..World::default() }).verdict;
    for verdict in [as_earlier(&verdict), verdict] {
        let problem = &verdict.problems[0];
        assert_eq!((&problem.reason, problem.facts.silent), (&Reason::HostOverloaded, true), "{verdict:#?}");
        assert_eq!(problem.facts.nodes, ["full-0"]);
    }
}
