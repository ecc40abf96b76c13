//! Faults that begin before a disk call.

use netsplit_plan::experiment::{CallTally, DiskCall, Observed, Phase, PointObserved, PointStage, Reason};
use netsplit_spec::CallKind;

use crate::upgrades::{ends, run};
use crate::world::{Run, World, after};
use PointStage::{Closed, Counting, Crashed, Held, Lapsed, Late};

/// Returns a world whose listener reports each stage of the point of one fault from the given time on.
fn reporting(fault: usize, stages: &'static [(u64, PointStage)]) -> World {
    let edit = move |now: u64, observed: &mut Observed| {
        let Some(&(_, stage)) = stages.iter().rfind(|(at, _)| *at <= now) else { return };
        let call =
            DiskCall { process: "node".to_owned(), call: CallKind::Sync, path: "wal".to_owned(), to: None };
        let similar = vec![CallTally { call: call.clone(), count: 3 }];
        let held = matches!(stage, Held | Crashed).then_some(call);
        observed.points.insert(fault, PointObserved { stage, calls: 0, held, earlier: Vec::new(), similar });
    };
    World { edit: Box::new(edit), ..World::default() }
}

fn crash(world: &mut World, fields: &str) -> Run {
    run(
        world,
        &format!("faults: [{{kill: [full-0], for: 2s, {fields}}}]\n  expect: [recover: {{within: 5s}}]"),
    )
}

fn applied(world: &World) -> Vec<(u64, &str)> {
    world.applied.iter().map(|(at, id, _)| (*at, id.as_str())).collect()
}

#[test]
fn the_report_of_the_call_starts_the_fault_and_the_death_at_it_proves_it() {
    let fields = "height: 20, before: {call: sync}";
    let mut world = reporting(0, &[(0, Counting), (9_000, Held), (9_300, Crashed)]);
    let passed = crash(&mut world, fields);
    assert_eq!((passed.verdict.phase, applied(&world)), (Phase::Passed, vec![(9_000, "fault-0")]));
    assert_eq!(passed.state.crashes().next().unwrap().to_string(), "full-0 crashed before `sync wal`");

    let survives = &[(0, Counting), (9_000, Held)];
    ends(
        &crash(&mut reporting(0, survives), fields),
        Phase::Invalid,
        &Reason::FaultNotProven,
        "held processes",
    );
    let released = &[(0, Counting), (9_000, Held), (9_100, Lapsed)];
    ends(&crash(&mut reporting(0, released), fields), Phase::Invalid, &Reason::FaultViolated, "lease");
    let died_earlier = &[(0, Counting), (9_000, Crashed)];
    ends(
        &crash(&mut reporting(0, died_earlier), fields),
        Phase::Invalid,
        &Reason::FaultNotApplied,
        "ended before",
    );
    ends(&crash(&mut reporting(0, &[]), fields), Phase::Invalid, &Reason::FaultNotApplied, "no report");
}

#[test]
fn a_point_is_missed_only_when_the_listener_has_closed_it() {
    let fields = "at: 5s, before: {call: rename, within: 3s}";
    let missed = crash(&mut reporting(0, &[(0, Counting), (11_000, Closed)]), fields);
    ends(
        &missed,
        Phase::Invalid,
        &Reason::FaultNotApplied,
        "within 3s: full-0 made these similar calls: `sync wal` (3",
    );
    assert_eq!((missed.ended_at, missed.state.armed_points().count()), (11_000, 0));
    let reported_late = &[(0, Counting), (11_000, Held), (11_300, Crashed)];
    assert_eq!(crash(&mut reporting(0, reported_late), fields).verdict.phase, Phase::Passed);
}

#[test]
fn a_lead_in_begins_once_the_point_is_armed_and_its_phase_limits_the_wait() {
    for (phase, lead_in, held_ms, stages) in [
        ("shutdown", "fault-0.restart", 7_100, &[(7_000, Counting), (7_100, Held), (7_300, Crashed)]),
        ("start", "fault-0.restart", 9_500, &[(7_000, Counting), (9_500, Held), (9_800, Crashed)]),
        ("join", "fault-0.join", 9_500, &[(7_000, Counting), (9_500, Held), (9_800, Crashed)]),
    ] {
        let fields = format!("at: 5s, before: {{call: sync, phase: {phase}}}");
        let mut world = reporting(1, stages);
        let passed = crash(&mut world, &fields);
        assert_eq!(passed.verdict.phase, Phase::Passed, "{:#?}", passed.verdict);
        assert_eq!(applied(&world), [(7_000, lead_in), (held_ms, "fault-0")]);
        let missed = crash(&mut reporting(1, &[(7_000, Counting), (11_500, Closed)]), &fields);
        ends(&missed, Phase::Invalid, &Reason::FaultNotApplied, "did not come before full-0 had");
    }
}

#[test]
fn a_crash_in_the_first_start_precedes_the_baseline_and_is_judged() {
    let fields = "before: {call: sync, phase: first-start}";
    let stages = &[(0, Held), (300, Crashed)];
    let mut world = reporting(0, stages);
    let passed = crash(&mut world, fields);
    assert_eq!(passed.verdict.phase, Phase::Passed, "{:#?}", passed.verdict);
    assert!(passed.state.zero_ms() > passed.state.faults().next().unwrap().healed_at_ms);
    assert!(passed.verdict.lasted_ms >= 2_000, "`settle` counts from the baseline");
    let mut stuck = World { dead: after(0), ..reporting(0, stages) };
    ends(&crash(&mut stuck, fields), Phase::Failed, &Reason::NotRecovered, "no new final block");
    ends(
        &crash(&mut reporting(0, &[(0, Late)]), fields),
        Phase::Invalid,
        &Reason::FaultNotApplied,
        "new testnet",
    );
}

#[test]
fn a_recover_also_judges_the_fault_that_the_lead_in_awaits() {
    let fields = "faults: [{name: a, at: 2s, for: 2s, kill: [validator]}, {after: a, awaits: progress, for: 2s, kill: [full-0], \
                  before: {call: sync, phase: start}}]\n  expect: [recover: {within: 3s}]";
    let stages = &[(0, Counting), (15_000, Held), (15_300, Crashed)];
    let mut slow = World { dead: Box::new(|now| (4_000..12_000).contains(&now)), ..reporting(2, stages) };
    ends(&run(&mut slow, fields), Phase::Failed, &Reason::NotRecovered, "`a`");
}

#[test]
fn a_join_does_not_count_as_the_recovery_from_an_earlier_crash() {
    let fields = "faults: [{name: a, at: 2s, for: 2s, kill: [full-0]}, {at: 6s, for: 2s, join: [full-0]}]\n  \
                  expect: [recover: {within: 5s, after: a}]";
    assert_eq!(run(&mut World::default(), fields).verdict.phase, Phase::Passed);
    let mut stuck = World { dead: Box::new(|now| (2_000..8_500).contains(&now)), ..World::default() };
    ends(&run(&mut stuck, fields), Phase::Invalid, &Reason::AllNodesHeld, "has deleted the data of full-0");
}
