//! Upgrades at an expected halt. The chain has block 29 after 9.5 s, and is to halt before block 30.

use std::ops::Range;

use netsplit_plan::experiment::{ExitCause, ExitObserved, ExitStatus, LogRead, Observed, Phase, Reason};

use crate::shutdowns::exit;
use crate::triggers::log_with_line;
use crate::upgrades::{ends, run};
use crate::world::{EPOCH, Run, World};

const HALT: &str = "{name: up, halt: {height: 30, log: halted, resumeLog: resumed}, upgrade: [validator], to: {program: new}}";
const RECOVER: &str = "recover: {within: 10s, after: up}";

/// The behaviour of the old version, and the line of the new one.
#[derive(Clone)]
struct Old {
    /// The time in which the chain makes no block.
    stops: Range<u64>,
    /// When the first validator logs the line. The others do so after 10 s.
    logs_at: Option<u64>,
    /// When the first validator exits.
    exits_at: Option<u64>,
    /// When its container is started again.
    restarts_at: Option<u64>,
    loses_lines: bool,
    /// When the first validator logs the line of `resumeLog`. The others do so after 18 s.
    resumes_at: Option<u64>,
}

const CORRECT: Old = Old {
    stops: 9_600..16_000,
    logs_at: Some(10_000),
    exits_at: None,
    restarts_at: None,
    loses_lines: false,
    resumes_at: Some(18_000),
};

impl Old {
    fn world(self) -> World {
        let Self { stops, logs_at, exits_at, restarts_at, loses_lines, resumes_at } = self;
        let edit = move |now: u64, observed: &mut Observed| {
            let past = |at: Option<u64>| at.filter(|at| *at <= now);
            observed
                .trigger_logs
                .extend((1..4).map(|node| (node, vec![log_with_line(node, past(Some(10_000)))])));
            let first = LogRead {
                lost: loses_lines.then(|| "its log was rotated".to_owned()),
                restarted_at_ms: past(restarts_at).map(|at| EPOCH + at),
                ..log_with_line(0, past(logs_at))
            };
            observed.resume_logs.extend((1..4).map(|node| (node, log_with_line(node, past(Some(18_000))))));
            let resumed = LogRead { lost: first.lost.clone(), ..log_with_line(0, past(resumes_at)) };
            observed.resume_logs.insert(0, resumed);
            observed.trigger_logs.insert(0, vec![first]);
            let node = &mut observed.nodes[0];
            node.restarts += u32::from(past(restarts_at).is_some());
            if past(exits_at).is_some() && node.restarts == 0 {
                node.up = false;
                node.following = false;
                node.ending = Some(ExitStatus::Code(2));
                node.final_height = 0;
                node.new_blocks.clear();
            }
        };
        World { dead: Box::new(move |now| stops.contains(&now)), edit: Box::new(edit), ..World::default() }
    }

    fn run_with(self, faults: &str, expect: &str) -> Run {
        run(&mut self.world(), &format!("faults: [{faults}]\n  expect: [{expect}]"))
    }

    fn run_edited(self, halt: &str, more: impl Fn(u64, &mut Observed) + 'static) -> Run {
        let mut world = self.world();
        let edit = world.edit;
        world.edit = Box::new(move |now, observed| {
            edit(now, observed);
            more(now, observed);
        });
        run(&mut world, &format!("faults: [{halt}]\n  expect: [{RECOVER}]"))
    }

    fn run(self) -> Run {
        self.run_with(HALT, RECOVER)
    }
}

#[track_caller]
fn passes(run: &Run) {
    assert!(run.verdict.phase == Phase::Passed && run.verdict.reasons().is_empty(), "{:#?}", run.verdict);
}

#[test]
fn each_node_is_upgraded_after_its_own_halt() {
    let first_upgrade_at = |old: Old| {
        let mut world = Old { stops: 9_600..18_000, ..old }.world();
        passes(&run(&mut world, &format!("faults: [{HALT}]\n  expect: [{RECOVER}]")));
        let began = |id: &str| world.applied.iter().find(|applied| applied.1 == id).unwrap().0;
        assert_eq!(began("up/2"), 13_000);
        began("up/1")
    };
    assert_eq!(first_upgrade_at(CORRECT), 13_000);
    assert_eq!(first_upgrade_at(Old { logs_at: Some(13_000), ..CORRECT }), 16_000);
    assert_eq!(first_upgrade_at(Old { exits_at: Some(10_100), ..CORRECT }), 10_100);
    let late_line = Old { exits_at: Some(10_100), logs_at: Some(14_000), ..CORRECT };
    assert_eq!(first_upgrade_at(late_line), 14_000);
}

#[test]
fn a_block_beyond_the_halt_fails_even_after_the_line() {
    for stops in [0..0, 9_600..11_500] {
        ends(&Old { stops, ..CORRECT }.run(), Phase::Failed, &Reason::NotHalted, "finalized height 30");
    }
    let passed_already = CORRECT.run_with(&HALT.replace("30", "8"), RECOVER);
    ends(&passed_already, Phase::Invalid, &Reason::FaultNotApplied, "before the end of the baseline");
    let not_proposed =
        Old { stops: 0..0, logs_at: None, ..CORRECT }.run_with(HALT, "script: {run: propose, at: 1s}");
    ends(&not_proposed, Phase::Invalid, &Reason::FaultNotApplied, "had not succeeded");
}

#[test]
fn only_an_exit_with_the_height_and_the_line_is_excused() {
    let without_line = Old { logs_at: None, exits_at: Some(10_000), ..CORRECT };
    for old in [
        without_line.clone(),
        Old { logs_at: Some(4_000), exits_at: Some(4_000), ..CORRECT },
        Old { logs_at: Some(4_000), ..without_line.clone() },
        Old { restarts_at: Some(10_500), logs_at: Some(11_000), ..without_line.clone() },
    ] {
        ends(&old.run_with(HALT, "agreement"), Phase::Failed, &Reason::NodeExited, "validator-0 exited");
    }
    let unread = Old { loses_lines: true, ..without_line }.run();
    ends(&unread, Phase::Invalid, &Reason::FaultNotApplied, "its log was rotated");
}

#[test]
fn a_node_that_exits_before_its_last_block_is_read_needs_the_height_in_its_line() {
    let old = Old { logs_at: Some(9_500), exits_at: Some(9_500), ..CORRECT };
    ends(&old.clone().run(), Phase::Invalid, &Reason::FaultNotApplied, "last seen at height 28");
    let with_height = HALT.replace("halted", "halted at 30");
    passes(&old.clone().run_with(&with_height, RECOVER));
    let seen_below = Old { stops: 9_100..u64::MAX, exits_at: Some(11_000), ..old };
    ends(
        &seen_below.run_with(&with_height, RECOVER),
        Phase::Invalid,
        &Reason::FaultNotApplied,
        "last seen at height 28",
    );
}

#[test]
fn a_stop_without_the_line_or_below_the_height_is_no_halt() {
    let silent = Old { stops: 9_600..u64::MAX, logs_at: None, ..CORRECT };
    ends(&silent.run_with(HALT, "agreement"), Phase::Invalid, &Reason::FaultNotApplied, "logged no line");
    let early = Old { stops: 6_100..u64::MAX, ..CORRECT };
    ends(&early.clone().run(), Phase::Invalid, &Reason::FaultNotApplied, "last seen at height 22");
    ends(&early.run_with(HALT, "progress"), Phase::Failed, &Reason::NoBlockFinalized, "progress");
}

#[test]
fn the_block_at_the_halt_is_no_recovery() {
    let mut world = World { dead: Box::new(|now| now > 9_500 && now != 16_000), ..CORRECT.world() };
    let run = run(&mut world, &format!("faults: [{HALT}]\n  expect: [{RECOVER}]"));
    ends(&run, Phase::Failed, &Reason::NotRecovered, "no new final block");
}

#[test]
fn the_silence_of_a_halt_proves_no_stall_of_another_fault() {
    let faults = format!("{HALT}, {{name: down, height: 28, for: 3s, kill: [full-0]}}");
    let run = CORRECT.run_with(&faults, "stall: {within: 800ms, after: down}");
    ends(&run, Phase::Invalid, &Reason::AllNodesHeld, "proves no stall");
}

#[test]
fn the_silence_of_a_partition_proves_no_halt() {
    let faults = format!("{HALT}, {{height: 29, for: 8s, partition: [[validator-0]], rest: isolate}}");
    let run = Old { stops: 0..0, ..CORRECT }.run_with(&faults, RECOVER);
    ends(&run, Phase::Failed, &Reason::NotHalted, "finalized height 30");
}

#[test]
fn a_node_that_stops_answering_has_not_shown_that_it_has_halted() {
    let mut world = World { following: Box::new(|node, now| node > 0 || now < 10_500), ..CORRECT.world() };
    world.lost_node = Some(0);
    let run = run(&mut world, &format!("faults: [{HALT}]\n  expect: [agreement]"));
    ends(&run, Phase::Invalid, &Reason::FaultNotApplied, "neither answers nor exits");
}

const EXITS: Old = Old { exits_at: Some(10_100), ..CORRECT };

#[test]
fn only_a_halt_with_an_exit_needs_a_resume_log() {
    let halt = HALT.replace(", resumeLog: resumed", "");
    passes(&CORRECT.run_with(&halt, RECOVER));
    for expect in [RECOVER, ""] {
        ends(&EXITS.run_with(&halt, expect), Phase::Invalid, &Reason::FaultNotProven, "set `halt.resumeLog`");
    }
    let stuck = Old { stops: 9_600..u64::MAX, ..EXITS }.run_with(&halt, RECOVER);
    ends(&stuck, Phase::Failed, &Reason::NotRecovered, "no new final block");
}

#[test]
fn the_resume_line_has_to_come_from_the_new_version() {
    for (old, why) in [
        (Old { resumes_at: None, ..EXITS }, "validator-0 has logged no line"),
        (Old { resumes_at: None, ..CORRECT }, "validator-0 has logged no line"),
        (Old { resumes_at: Some(10_100), ..EXITS }, "validator-0 has logged no line"),
        (Old { resumes_at: None, loses_lines: true, ..EXITS }, "its log was rotated"),
    ] {
        ends(&old.run(), Phase::Invalid, &Reason::FaultNotProven, why);
    }
}

#[test]
fn a_run_waits_for_a_resume_line_that_is_read_late() {
    for expect in [RECOVER, ""] {
        passes(&Old { resumes_at: Some(25_000), ..EXITS }.run_with(HALT, expect));
    }
}

#[test]
fn a_line_from_a_later_replay_of_the_block_proves_nothing() {
    let faults = format!("{HALT}, {{height: 32, for: 2s, kill: [validator-0]}}");
    passes(&Old { resumes_at: Some(16_000), ..EXITS }.run_with(&faults, "agreement"));
    let replayed = Old { resumes_at: Some(22_000), ..EXITS }.run_with(&faults, "agreement");
    ends(&replayed, Phase::Invalid, &Reason::FaultNotProven, "validator-0 has logged no line");
}

#[test]
fn the_height_in_a_line_counts_only_if_the_nodes_bear_it_out() {
    let halt = HALT.replace("halted", "halted at 30");
    let unread = Old { logs_at: Some(9_500), exits_at: Some(9_500), ..CORRECT };
    let all_short = Old { stops: 9_100..u64::MAX, ..unread.clone() }.run_with(&halt, RECOVER);
    ends(&all_short, Phase::Invalid, &Reason::FaultNotApplied, "may have exited at its halt");
    let behind = unread.run_edited(&halt, |now, observed| {
        let node = &mut observed.nodes[0];
        node.read_until_ms = (now > 10_000).then_some(EPOCH + now);
        if (9_500..15_000).contains(&now) {
            node.final_height = 28;
            node.new_blocks.clear();
        }
    });
    ends(&behind, Phase::Invalid, &Reason::FaultNotProven, "began below height 29");
}

#[test]
fn a_halt_excuses_the_crash_of_a_sidecar_only_if_that_has_logged_the_line() {
    for cause in [ExitCause::ByItself, ExitCause::Shutdown] {
        let logged_by = |process: &'static str| {
            EXITS.run_edited(HALT, move |now, observed| {
                observed.trigger_logs.get_mut(&0).unwrap()[0].matched_by.insert(process.to_owned());
                let crash = ExitObserved { id: 7, exit: exit("app", cause, true) };
                observed.nodes[0].exits.extend((now >= 10_200).then_some(crash));
            })
        };
        passes(&logged_by("app"));
        ends(&logged_by("node"), Phase::Failed, &Reason::NodeExited, "process `app`");
    }
}

#[test]
fn the_height_in_a_line_does_not_count_if_the_node_is_seen_below_it_afterwards() {
    let old = Old { stops: 9_600..u64::MAX, logs_at: Some(9_500), exits_at: Some(11_000), ..CORRECT };
    let run = old.run_edited(&HALT.replace("halted", "halted at 30"), |now, observed| {
        if (9_500..11_000).contains(&now) {
            observed.nodes[0].final_height = 28;
            observed.nodes[0].new_blocks.clear();
        }
    });
    ends(&run, Phase::Invalid, &Reason::FaultNotApplied, "last seen at height 28");
}
