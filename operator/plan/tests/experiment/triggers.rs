//! Faults that begin at a log line or after other faults, and scripts that begin at a height or after another.

use netsplit_plan::experiment::{
    Checked, LogLine, LogRead, Observed, Outcome, Phase, Reason, ScriptEnd, TimelineKind,
};

use crate::upgrades::{ends, run};
use crate::world::{EPOCH, World, after};

/// Returns the log of a node whose last matching line, if any, is from this time.
pub fn log_with_line(node: usize, at: Option<u64>) -> LogRead {
    let line = at.map(|at| LogLine { at_ms: EPOCH + at, text: "the line".to_owned() });
    LogRead { node, first: line.clone(), last: line, ..LogRead::default() }
}

fn logging_at(times: &'static [u64]) -> World {
    let edit = move |now: u64, observed: &mut Observed| {
        observed.trigger_logs.insert(0, vec![log_with_line(1, times.iter().copied().rfind(|at| *at <= now))]);
    };
    World { edit: Box::new(edit), ..World::default() }
}

#[test]
fn a_fault_begins_at_the_first_line_after_the_baseline() {
    let fields = "faults: [{log: {seen: line, within: 20s}, for: 2s, kill: [full-0]}]\n  baseline: 3s\n  expect: [progress]";
    let mut world = logging_at(&[1_000, 9_000, 10_000]);
    assert_eq!(run(&mut world, fields).verdict.phase, Phase::Passed);
    assert_eq!(world.applied[0].0, 9_000);
    ends(&run(&mut logging_at(&[1_000]), fields), Phase::Invalid, &Reason::FaultNotApplied, "only before");
    ends(&run(&mut logging_at(&[30_000]), fields), Phase::Invalid, &Reason::FaultNotApplied, "did not come");
    let mut stopped = World { dead: after(5_000), ..logging_at(&[]) };
    ends(&run(&mut stopped, fields), Phase::Failed, &Reason::NoBlockFinalized, "progress");
}

#[test]
fn a_fault_waits_for_the_last_occurrence_of_another() {
    let fields = "faults: [{name: a, height: 20, for: 2s, every: 4s, repeat: 2, kill: [full-0]}, \
                  {name: b, after: a, wait: 3s, for: 2s, kill: [full-1]}]\n  expect: [agreement]";
    let mut world = World::default();
    assert_eq!(run(&mut world, fields).verdict.phase, Phase::Passed);
    let (began, id, _) = &world.applied[2];
    assert_eq!((id.as_str(), began - world.healed[1].0), ("b", 3_100));
    let mut stopped = World { dead: after(3_000), ..World::default() };
    ends(&run(&mut stopped, fields), Phase::Invalid, &Reason::FaultNotApplied, "waits for height 20");
}

/// Returns a world in which each of two scripts exits with this code as soon as it is due.
fn exiting_with(code: i32) -> World {
    let edit = move |_, observed: &mut Observed| {
        let end = Checked::Script(ScriptEnd::Exited { code, last_line: String::new() });
        observed.checks.extend([0, 1].map(|script| (script, vec![end.clone()])));
    };
    World { edit: Box::new(edit), ..World::default() }
}

#[test]
fn a_script_begins_at_its_height_and_the_next_one_after_its_success() {
    let fields = |height: u64| {
        format!("expect: [script: {{run: a, height: {height}}}, script: {{run: b, afterPrevious: 3s}}]")
    };
    let passed = run(&mut exiting_with(0), &fields(30));
    assert_eq!(passed.verdict.phase, Phase::Passed, "{:#?}", passed.verdict);
    let results = passed.state.timeline().iter().filter(|event| event.kind == TimelineKind::Expectation);
    assert_eq!(results.map(|event| event.at_ms - EPOCH).collect::<Vec<_>>(), [10_100, 13_200]);

    let failed = run(&mut exiting_with(1), &fields(30));
    ends(&failed, Phase::Failed, &Reason::ScriptNotRun, "the script before it");
    assert_eq!(failed.verdict.expectations[1].outcome, Outcome::Invalid);
    ends(
        &run(&mut exiting_with(0), &fields(5)),
        Phase::Invalid,
        &Reason::ScriptNotRun,
        "was to begin at height 5",
    );
    let mut stopped = World { dead: after(5_000), ..exiting_with(0) };
    ends(&run(&mut stopped, &fields(30)), Phase::Invalid, &Reason::ScriptNotRun, "waits for height 30");
}
