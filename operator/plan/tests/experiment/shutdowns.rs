//! Nodes that shut down, and the exits of their processes.

use std::time::Duration;

use netsplit_plan::experiment::{
    ConductObserved, ExitCause, ExitObserved, ExitStatus, Observed, Phase, ProcessExit, Reason,
};
use netsplit_spec::ValidExperiment;

use crate::world::{Run, World, experiment};

const RESTART: &str = "faults: [{at: 5s, for: 2s, restart: [validator-2]}]\n  expect: [agreement]";

/// Returns when each repeat of a restart was first requested.
fn starts(applies_after: u64) -> Vec<u64> {
    let mut world = World { applies_after, ..World::default() };
    let fields =
        "faults: [{at: 5s, for: 2s, every: 4s, repeat: 3, restart: [full-0]}]\n  expect: [agreement]";
    let verdict = world.run(&experiment(fields), &|_| false).verdict;
    assert_eq!(verdict.phase, Phase::Passed, "{verdict:#?}");
    world.applied.dedup_by(|next, first| next.1 == first.1);
    world.applied.iter().map(|(at_ms, ..)| at_ms - world.applied[0].0).collect()
}

#[test]
fn a_slow_shutdown_postpones_later_repeats_and_a_quick_one_does_not() {
    assert_eq!(starts(200), [0, 4_000, 8_000]);
    assert_eq!(starts(3_000), [0, 7_000, 14_000]);
}

#[test]
fn a_fault_waits_for_a_shutdown_as_long_as_the_grace_periods_allow() {
    let phase = |seconds| {
        let valid =
            ValidExperiment { extra_shutdown_time: Duration::from_secs(seconds), ..experiment(RESTART) };
        World { applies_after: 20_000, ..World::default() }.run(&valid, &|_| false).verdict.phase
    };
    assert_eq!([0, 25].map(phase), [Phase::Invalid, Phase::Passed]);
}

pub fn exit(process: &str, cause: ExitCause, crashed: bool) -> ProcessExit {
    ProcessExit {
        process: process.to_owned(),
        child_of: None,
        status: ExitStatus::Code(2),
        cause,
        crashed,
        may_have_crashed: false,
        out_of_memory_bytes: None,
        panic: crashed.then(|| "panic: closed channel".to_owned()),
        lines: vec!["first".to_owned(), "last".to_owned()],
    }
}

/// Returns a world in which `validator-2` reports `exit` from the time `from_ms` on.
fn reporting(from_ms: u64, exit: ProcessExit) -> World {
    let edit = move |now: u64, observed: &mut Observed| {
        observed.nodes[2].exits.extend((now >= from_ms).then(|| ExitObserved { id: 7, exit: exit.clone() }));
    };
    World { edit: Box::new(edit), ..World::default() }
}

fn run(mut world: World, fields: &str) -> Run {
    world.run(&experiment(fields), &|_| false)
}

#[test]
fn a_crash_of_any_process_in_a_shutdown_fails_the_run_and_is_named() {
    let child = ProcessExit { child_of: Some("node".to_owned()), ..exit("geth", ExitCause::Shutdown, true) };
    let verdict = run(reporting(5_400, child), RESTART).verdict;
    assert_eq!(verdict.phase, Phase::Failed);
    assert_eq!(
        verdict.reasons(),
        ["validator-2 crashed in its shutdown (process `geth` below `node`), at 5.40s: exited (2); \
          it logged: panic: closed channel"]
    );
}

#[test]
fn a_nonzero_exit_code_in_a_shutdown_is_noted_once_and_does_not_fail_the_run() {
    let Run { verdict, state, .. } = run(reporting(5_400, exit("app", ExitCause::Shutdown, false)), RESTART);
    assert_eq!((verdict.phase, verdict.reasons().len()), (Phase::Passed, 0));
    let note = "validator-2: process `app` exited (2) in the shutdown; it logged: last";
    assert_eq!(state.timeline().iter().filter(|event| event.text == note).count(), 1);
    assert_eq!(state.process_exits().len(), 1);
}

#[test]
fn a_nonzero_exit_code_makes_the_run_invalid_if_the_end_of_the_output_is_lost() {
    let world = || {
        reporting(5_400, ProcessExit { may_have_crashed: true, ..exit("app", ExitCause::Shutdown, false) })
    };
    let verdict = run(world(), RESTART).verdict;
    assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Invalid, vec![Reason::LogNotWhole]));
    assert_eq!(run(world(), &format!("{RESTART}\n  allowExits: true")).verdict.phase, Phase::Passed);
}

#[test]
fn a_process_that_outlasts_its_grace_period_makes_the_run_invalid() {
    let overdue = |from_ms| reporting(from_ms, exit("signer", ExitCause::GraceExpired, false));
    for fields in [
        RESTART.to_owned(),
        RESTART.replace("]}]", "], killAfter: 1m}]"),
        RESTART.replace("restart: [validator-2]", "upgrade: [validator-2], to: {program: new}"),
        RESTART.replace("restart", "leave"),
        format!("{RESTART}\n  allowExits: true"),
    ] {
        let verdict = run(overdue(5_400), &fields).verdict;
        assert_eq!((verdict.phase, verdict.reason_codes()), (Phase::Invalid, vec![Reason::FaultNotProven]));
        let reason = &verdict.reasons()[0];
        assert!(
            reason.contains("process `signer`") && reason.contains("`gracePeriod`"),
            "{fields}: {reason}"
        );
    }
    let byzantine = World { conduct: ConductObserved::Byzantine(1), ..overdue(5_400) };
    let interrupted = reporting(5_400, exit("node", ExitCause::Killed, false));
    for world in [overdue(0), byzantine, interrupted] {
        assert_eq!(run(world, &RESTART.replace("]}]", "], killAfter: 20ms}]")).verdict.phase, Phase::Passed);
    }
}

#[test]
fn an_overdue_shutdown_hides_no_failure() {
    let world =
        World { lost_node: Some(2), ..reporting(5_400, exit("node", ExitCause::GraceExpired, false)) };
    assert_eq!(
        run(world, &RESTART.replace("agreement", "recover: {within: 5s}")).verdict.phase,
        Phase::Failed
    );
}

#[test]
fn a_possible_crash_does_not_count_before_the_baseline() {
    let unclear = ProcessExit { may_have_crashed: true, ..exit("app", ExitCause::Shutdown, false) };
    let following = Box::new(|node, now| node != 0 || now >= 2_000);
    let Run { verdict, state, .. } = run(World { following, ..reporting(1_000, unclear) }, RESTART);
    assert_eq!((verdict.phase, state.process_exits().len()), (Phase::Passed, 1), "{verdict:?}");
}

#[test]
fn a_crash_is_ignored_if_it_precedes_the_run_or_exits_are_allowed_or_the_node_is_byzantine() {
    let crash = |from_ms| reporting(from_ms, exit("node", ExitCause::Shutdown, true));
    let earlier = run(crash(0), RESTART);
    assert_eq!((earlier.verdict.phase, earlier.state.process_exits().len()), (Phase::Passed, 0));
    assert_eq!(run(crash(5_400), &format!("{RESTART}\n  allowExits: true")).verdict.phase, Phase::Passed);
    let byzantine = World { conduct: ConductObserved::Byzantine(1), ..crash(5_400) };
    assert_eq!(run(byzantine, RESTART).verdict.phase, Phase::Passed);
}

#[test]
fn an_old_crash_that_a_late_agent_reports_is_not_from_this_run() {
    let World { edit: report, .. } = reporting(3_000, exit("node", ExitCause::Shutdown, true));
    let edit = Box::new(move |now, observed: &mut Observed| {
        report(now, observed);
        observed.nodes[2].are_exits_unknown = now < 3_000;
    });
    assert_eq!(run(World { edit, ..World::default() }, RESTART).verdict.phase, Phase::Passed);
}

#[test]
fn a_sidecar_that_exits_fails_the_run_while_its_node_still_shuts_down() {
    let world = reporting(3_000, exit("signer", ExitCause::ByItself, false));
    let verdict = run(world, "expect: [agreement]").verdict;
    assert_eq!(verdict.phase, Phase::Failed);
    assert_eq!(
        verdict.reasons(),
        ["validator-2 exited during the run (process `signer`), at 3.00s: exited (2); \
          it logged: last"]
    );
}

#[test]
fn an_exit_that_a_fault_asks_for_is_no_failure() {
    let world = reporting(5_400, exit("node", ExitCause::ByItself, false));
    let fields = "faults: [{at: 5s, for: 2s, disk: [validator-2], full: true}]\n  expect: [agreement]";
    assert_eq!(run(world, fields).verdict.phase, Phase::Passed);
}

#[test]
fn the_verdict_names_a_node_that_exited_before_the_baseline_even_if_another_is_still_starting() {
    let edit = |_, observed: &mut Observed| observed.nodes[3].stays_down = true;
    let world = World {
        up: Box::new(|node, _| node != 3),
        following: Box::new(|node, _| node != 0),
        edit: Box::new(edit),
        ..World::default()
    };
    let Run { verdict, ended_at, .. } = run(world, "expect: [agreement]");
    assert!(verdict.phase == Phase::Invalid && ended_at < 3_000, "{ended_at}: {verdict:#?}");
    assert!(
        verdict.reasons()[0].starts_with("validator-3 has exited before the run (killed (9))"),
        "{verdict:#?}"
    );
}

#[test]
fn a_fault_does_not_excuse_an_exit_that_came_before_its_signal() {
    for fields in [RESTART.to_owned(), RESTART.replace("restart", "kill")] {
        let verdict = run(reporting(5_400, exit("node", ExitCause::ByItself, false)), &fields).verdict;
        assert_eq!((verdict.phase, &verdict.reason_codes()[0]), (Phase::Failed, &Reason::NodeExited));
    }
}
