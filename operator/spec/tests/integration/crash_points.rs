//! The `before` of a fault.

use netsplit_spec::{Experiment, FaultKind, Trigger, validate};
use serde_json::json;

use crate::interpose::read;

#[test]
fn each_repeat_gets_a_lead_in_that_takes_its_trigger() {
    let faults = "{name: a, height: 9, kill: [v-1], for: 2s, every: 5s, repeat: 2, before: {call: sync, phase: start}}, \
                  {after: a, powerOff: [v-2], for: 1s, before: {call: mkdir, path: 'db/*', count: 2}}";
    let (testnet, experiment) = read("", faults).unwrap();
    assert_eq!(serde_json::from_value::<Experiment>(json!(experiment)).unwrap(), experiment);
    assert!(validate(&experiment, &testnet).unwrap_err().to_string().contains("`spec.interpose.disk`"));
    let valid = validate(&experiment, &testnet.started_for(&experiment)).unwrap();
    let faults: Vec<_> =
        valid.faults.iter().map(|it| (it.id.as_str(), it.trigger.unwrap(), it.before.is_some())).collect();
    let call = Trigger::Call { earliest_ms: 0 };
    let after = Trigger::After { first: 1, last: 3, pause_ms: 0, earliest_ms: 0, awaits: None };
    assert_eq!(
        faults,
        [
            ("a.restart/1", Trigger::Height { height: 9, earliest_ms: 0 }, false),
            ("a/1", call, true),
            ("a.restart/2", Trigger::AfterPrevious { pause_ms: 3_000, awaits: None }, false),
            ("a/2", call, true),
            ("fault-1", after, true),
        ]
    );
    assert_eq!(valid.faults[2].kind, FaultKind::Restart { restart: vec![1] });
}

#[test]
fn a_crash_in_the_first_start_needs_a_testnet_that_waits_for_it() {
    let fault = "{kill: [v-0], for: 1s, before: {call: sync, phase: first-start}}";
    let (testnet, experiment) = read("interpose: {disk: true},", fault).unwrap();
    assert!(validate(&experiment, &testnet).unwrap_err().to_string().contains("needs a new testnet"));
    validate(&experiment, &testnet.started_for(&experiment)).unwrap();
}

#[test]
fn a_point_that_cannot_work_is_refused() {
    for (fault, words) in [
        ("restart: [v-0], before: {call: sync}", "before: only a `kill` or a `powerOff`"),
        ("kill: [v], before: {call: sync}", "kill: names 3 nodes"),
        ("kill: ['leader:next'], before: {call: sync}", "known before the run"),
        ("kill: [v-0], before: {path: a}", "call: rename"),
        ("kill: [v-0], before: {call: fsync}", "did you mean `sync`"),
        ("kill: [v-0], before: {call: sync, path: /data/a}", "can match no file"),
        ("kill: [v-0], before: {call: sync, path: ./a}", "can match no file"),
        ("kill: [v-0], before: {call: sync, count: 0}", "before.count"),
        ("kill: [v-0], before: {call: sync, within: 10ms}", "too short"),
        ("kill: [v-0], before: {call: sync, phase: join}", "could sign twice"),
        ("kill: [v-0], at: 3s, before: {call: sync, phase: first-start}", "at: a node has one first start"),
    ] {
        let problems = read("", &format!("{{for: 1s, {fault}}}")).unwrap_err();
        assert!(problems.contains(words), "{fault}: {problems}");
    }
}
